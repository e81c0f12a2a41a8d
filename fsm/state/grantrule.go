package state

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// From Format 10 on, the rule for principal.write covers every new role and every new credential for
// another principal. The rule for cluster.write covers every new member and every change of the settings.
// TestEveryKindIsGovernedOrExempt has the reason for each kind that neither covers.

func init() {
	entries[command.KindAuthorizeBinding] = &entry[*command.AuthorizeBinding]{
		apply:        (*tx).authorizeBinding,
		permission:   permission.TokenEdit,
		noReferences: "its permission covers every principal and issuer",
		noBase:       "it replaces nothing",
		approval: func(x *tx, c *command.AuthorizeBinding) *lifecycle.ApprovalRule {
			return x.credentialRule(c.Principal != x.head.Actor)
		},
	}
}

// credentialRule returns the rule for principal.write if a command gives access to another principal.
func (x *tx) credentialRule(givesAccess bool) *lifecycle.ApprovalRule {
	if !givesAccess || x.Cluster().Format < command.Format10 {
		return nil
	}
	return x.clusterRule(lifecycle.ApprovePrincipals)
}

// clusterChangeRule returns the rule for cluster.write if a command adds a member or changes a setting.
func (x *tx) clusterChangeRule(changes bool) *lifecycle.ApprovalRule {
	if !changes || x.Cluster().Format < command.Format10 {
		return nil
	}
	return x.clusterRule(lifecycle.ApproveCluster)
}

// onlyWithdrawsSettings reports whether next equals the current settings, apart from Vault mounts and backup
// recipients that it removes. The kit's recipient must stay, or a restore would become impossible.
func (x *tx) onlyWithdrawsSettings(next lifecycle.Settings) bool {
	cluster := x.Cluster()
	old := cluster.Settings
	if !missing(next.VaultMounts, old.VaultMounts) {
		next.VaultMounts = old.VaultMounts
	}
	if old.Backup != nil && next.Backup != nil && !missing(next.Backup.Recipients, old.Backup.Recipients) {
		kit := cluster.Kit
		dropsKit := kit != nil && slices.Contains(old.Backup.Recipients, kit.BackupRecipient) && !slices.Contains(next.Backup.Recipients, kit.BackupRecipient)
		if !dropsKit {
			backup := *next.Backup
			backup.Recipients = old.Backup.Recipients
			next.Backup = &backup
		}
	}
	return bytes.Equal(command.Marshal(&old), command.Marshal(&next))
}

// promotionRule exempts the votes that the cluster assigns by itself, because a join token promised them.
func (x *tx) promotionRule(c *command.SetNodeRoles) *lifecycle.ApprovalRule {
	n := x.Node(c.ID)
	if n == nil || classifyNodeRoles(x, c) != ClassCaller {
		return nil
	}
	gainsVote := !n.Voter && (c.Voter || (c.Vote != "" && c.Vote != n.Vote))
	return x.clusterChangeRule(gainsVote || (c.Signer && !n.Signer))
}

// challengeRule applies to ACME challenges, which let clients without a binding act as a principal.
func (x *tx) challengeRule(issuer lifecycle.KeyID, next *lifecycle.ACMEChallenges) *lifecycle.ApprovalRule {
	if next == nil {
		return nil
	}
	var old lifecycle.ACMEChallenges
	if is := x.Issuer(issuer); is != nil && is.ACMEChallenges != nil {
		old = *is.ACMEChallenges
	}
	return x.credentialRule(next.Principal != old.Principal || missing(next.Types, old.Types) || missing(next.Networks, old.Networks))
}

// widensAccess reports whether a command gives a principal a role or a credential. old is nil for a new one.
func widensAccess(old *lifecycle.Principal, next *command.PrincipalRecord) bool {
	if old == nil {
		old = &lifecycle.Principal{}
	}
	return addsAccess(old, next)
}

// authorizeBinding changes no row, because the executed proposal is the record. A binding has the limits
// of a token.
func (x *tx) authorizeBinding(c *command.AuthorizeBinding) Outcome {
	p := x.principal(c.Principal)
	switch {
	case p == nil:
		return refuse(PrincipalNotFound, c.Principal, "no such principal, or it was revoked")
	case p.SSOOnly:
		return refuseSSOOnly(p)
	case c.ExpiresAt <= x.now():
		return refuse(TokenExpired, c.Principal, "the binding would expire before it exists")
	case c.ExpiresAt > x.now().Add(x.Cluster().Settings.MaxTokenTTL):
		return refuse(Invalid, c.Principal, "the binding's TTL must not exceed max_token_ttl, which is %s", x.Cluster().Settings.MaxTokenTTL)
	}
	if o := x.checkAccountUsable(c.Principal, c.Issuer); !o.OK() {
		return o
	}
	return Outcome{Subject: c.Principal}
}

// onlyRemovesAccess reports whether a command takes roles or credentials from a principal, and gives none.
func (x *tx) onlyRemovesAccess(body command.Body) bool {
	c, ok := body.(*command.AddPrincipal)
	if !ok || x.Cluster().Format < command.Format10 {
		return false
	}
	old := x.principal(c.Principal.Name)
	return old != nil && old.Kind == c.Principal.Kind && !addsAccess(old, &c.Principal)
}

// makeRoom refuses a new proposal if too many are open. Parts of change sets have a limit of their own. A
// removal is never refused: it replaces the requester's oldest one for the same principal instead.
func (x *tx) makeRoom(p *lifecycle.Proposal) Outcome {
	var all, own int
	var removals []*lifecycle.Proposal
	ascend(x.freeze(), TableProposals, proposalWaits, func(other *lifecycle.Proposal) bool {
		sameRequester := other.RequestedBy == p.RequestedBy
		switch {
		case other.Removal:
			if sameRequester && other.Subject == p.Subject {
				removals = append(removals, other)
			}
		case other.Part == p.Part:
			all++
			if sameRequester {
				own++
			}
		}
		return true
	})
	switch {
	case p.Removal:
		if len(removals) >= command.MaxOpenRemovals {
			oldest := slices.MinFunc(removals, byOpening)
			x.endProposal(oldest, lifecycle.ProposalExpired, "a newer removal replaced it") // a withdrawal would end its reports
		}
	case p.Part:
		if all >= command.MaxOpenParts || own >= 2*command.MaxSetChanges {
			return refuse(LimitReached, p.RequestedBy, "%d changes wait in change sets, %d of them your own: withdraw a proposal, or have it approved or rejected", all, own)
		}
	case all >= command.MaxOpenProposals || own >= command.MaxOpenOfOne:
		return refuse(LimitReached, p.RequestedBy, "%d proposals wait, %d of them your own: withdraw some, or have them approved or rejected", all, own)
	}
	return Outcome{}
}

func byOpening(a, b *lifecycle.Proposal) int { return cmp.Compare(a.OpenedIndex, b.OpenedIndex) }
