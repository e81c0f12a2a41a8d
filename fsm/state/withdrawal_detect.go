package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// detectWithdrawals compares the old and new content of the rows that the entry changed. Handlers
// therefore cannot forget a record, whichever command reaches them.
func (x *tx) detectWithdrawals() []lifecycle.Withdrawal {
	d := detector{tx: x}
	for i := range x.writes {
		switch w := &x.writes[i]; w.table {
		case TableVersions:
			onUpdate(w, d.version)
		case TableInstances:
			d.instance(hotChange[lifecycle.Instance](w))
		case TableKeys:
			onUpdate(w, d.policy)
		case TableIssuers:
			onUpdate(w, d.issuer)
		case TablePrincipals:
			onUpdate(w, d.principal)
		case TableTokens:
			onUpdate(w, d.token)
		case TableRevokedSources:
			d.source(hotChange[lifecycle.RevokedSource](w))
		case TableParentCRLs:
			d.parentCRL(hotChange[lifecycle.ParentCRL](w))
		case TableConsumers:
			onUpdate(w, d.consumer)
		case TableNodes:
			onUpdate(w, d.node)
		case TableCluster:
			onUpdate(w, d.cluster)
			onUpdate(w, d.offlineKeys)
		case TableIDPs:
			d.provider(hotChange[lifecycle.IDP](w))
		case TableProfiles:
			d.profile(hotChange[lifecycle.Profile](w))
		case TableProposals:
			d.proposal(hotChange[lifecycle.Proposal](w))
		case TableRevoked:
			d.trackedCertificate(w)
		case TableUntracked:
			d.untrackedCertificate(w)
		}
	}
	return d.found
}

// hotChange returns a hot row before and after the entry. Either is nil if the row did not exist.
func hotChange[T any](w *write) (old, now *T) {
	old, _ = w.was.(*T)
	now, _ = w.is.(*T)
	return old, now
}

func onUpdate[T any](w *write, fn func(old, now *T)) {
	if old, now := hotChange[T](w); old != nil && now != nil {
		fn(old, now)
	}
}

func decodeRow[T any](x *tx, b []byte) *T {
	row := new(T)
	if err := command.Unmarshal(b, row); err != nil {
		panic(&Corruption{Index: x.index, Err: fmt.Errorf("record withdrawals: %w", err)})
	}
	return row
}

func sameEncoding[T any](a, b T) bool { return bytes.Equal(command.Marshal(a), command.Marshal(b)) }

type detector struct {
	*tx
	found []lifecycle.Withdrawal
}

func (d *detector) add(w lifecycle.Withdrawal) {
	if c := w.Certificate; c != nil {
		c.CA = d.intermediateID(c.ID.KID)
	}
	d.found = append(d.found, w)
}

// isNew reports whether this entry created the revocation.
func (d *detector) isNew(r *lifecycle.Revocation) bool { return r != nil && r.Index == d.index }

// versionWithdrawal describes a version, or only one node's instance if node is set.
func (r rows) versionWithdrawal(kind lifecycle.WithdrawalKind, v *lifecycle.Version, node lifecycle.NodeID) lifecycle.Withdrawal {
	w := lifecycle.Withdrawal{Kind: kind, Key: v.Key, Version: v.Number, Node: node, CreatedAt: v.Created.At}
	for _, i := range r.PublicKeys(v) {
		if node == "" || i.Node == node || v.Shared != nil {
			hash := sha256.Sum256(i.SPKI)
			k := lifecycle.WithdrawnKey{KID: i.KID, Hash: hash[:]}
			if v.Shared != nil {
				k.ImportedKID = v.Shared.ImportedKID
			}
			w.PublicKeys = append(w.PublicKeys, k)
		}
	}
	return w
}

func withRevocation(w lifecycle.Withdrawal, r *lifecycle.Revocation, distrust bool) lifecycle.Withdrawal {
	w.Reason, w.Comment, w.By = r.Reason, r.Comment, r.By
	w.RevokedAt, w.InvalidityAt, w.Distrust = r.At, r.CompromisedSince, distrust
	return w
}

func (d *detector) version(old, now *lifecycle.Version) {
	record := func(kind lifecycle.WithdrawalKind) lifecycle.Withdrawal { return d.versionWithdrawal(kind, now, "") }
	entered := func(s lifecycle.State) bool { return now.State == s && old.State != s }
	switch r := now.Revocation; {
	case d.isNew(r) && r.Reason == lifecycle.CertificateHold:
		d.add(withRevocation(record(lifecycle.VersionSuspended), r, false))
	case d.isNew(r):
		d.add(withRevocation(record(lifecycle.VersionRevoked), r, now.Distrusted))
	case entered(lifecycle.Suspended):
		d.add(record(lifecycle.VersionSuspended))
	case now.RolledBackAt != old.RolledBackAt:
		d.add(record(lifecycle.VersionRolledBack))
	case old.State == lifecycle.Suspended && slices.ContainsFunc(d.leaves, func(l Leaf) bool { return l.Kind == EventKeyResumed }):
		w := record(lifecycle.VersionResumed)
		w.RevokedAt = old.SinceAt
		d.add(w)
	case entered(lifecycle.Deactivated) && old.State == lifecycle.Active && d.Key(now.Key).Active != 0:
		d.add(record(lifecycle.VersionSuperseded))
	case entered(lifecycle.Deactivated):
		d.add(record(lifecycle.VersionDeactivated))
	case old.InTrustSet() && !now.InTrustSet():
		d.add(record(lifecycle.VersionUnpublished))
	}
	if old.Shared != nil && now.Shared != nil {
		for _, node := range now.Shared.Exposed {
			if !slices.Contains(old.Shared.Exposed, node) {
				d.add(d.versionWithdrawal(lifecycle.InstanceExposed, now, node))
			}
		}
	}
}

func (d *detector) instance(_, now *lifecycle.Instance) {
	if now == nil || !d.isNew(now.Revocation) {
		return
	}
	if v := d.Version(now.Key, now.Version); v != nil && !d.isNew(v.Revocation) { // otherwise the version's record covers it
		d.add(withRevocation(d.versionWithdrawal(lifecycle.InstanceRevoked, v, now.Node), now.Revocation, now.Condition == lifecycle.InstanceBad))
	}
}

func sameApprovals(a, b []lifecycle.ApprovalRule) bool { return slices.EqualFunc(a, b, sameEncoding) }

// policyExceeds reports whether p may allow something with k that limit refuses.
func (r rows) policyExceeds(k *lifecycle.Key, p, limit *lifecycle.Policy) bool {
	return r.comparablePolicy(k, *p).Widens(r.comparablePolicy(k, *limit)) || !sameApprovals(p.Approvals, limit.Approvals)
}

func (d *detector) policy(old, now *lifecycle.Key) {
	// A restore may bring back the former algorithm, whose callers still need to send digests.
	before, after := old.PolicyWithDigests(), now.PolicyWithDigests()
	if old.PolicyVersion != now.PolicyVersion && d.policyExceeds(now, &before, &after) {
		d.add(lifecycle.Withdrawal{Kind: lifecycle.PolicyNarrowed, Key: now.ID, Remaining: &lifecycle.Remaining{Policy: &after}})
	}
	if old.Alg != now.Alg || old.Bits != now.Bits { // only Format6 has entries that change them
		d.add(lifecycle.Withdrawal{Kind: lifecycle.AlgorithmChanged, Key: now.ID, Remaining: &lifecycle.Remaining{Alg: now.Alg, Bits: now.Bits}})
	}
}

// issuerExceeds reports whether t may allow something that limit refuses.
func issuerExceeds(t, limit *lifecycle.IssuerTerms) bool {
	return missing(t.ACME, limit.ACME) || limitsExceed(t, limit) || (limit.StrictIssuance && !t.StrictIssuance) ||
		(t.ACMEChallenges != nil && !sameEncoding(t.ACMEChallenges, limit.ACMEChallenges))
}

func (d *detector) issuer(old, now *lifecycle.Issuer) {
	if issuerExceeds(&old.IssuerTerms, &now.IssuerTerms) {
		d.add(lifecycle.Withdrawal{Kind: lifecycle.IssuerNarrowed, Key: now.Name, Remaining: &lifecycle.Remaining{Issuer: &now.IssuerTerms}})
	}
	for _, l := range d.leaves {
		if l.Kind == EventCRLImported && l.Key == now.Name {
			d.add(lifecycle.Withdrawal{Kind: lifecycle.CRLImported, Key: now.Name, CRLNumber: now.Imported.CRL.Number, PublicKeys: []lifecycle.WithdrawnKey{{KID: l.KID}}})
		}
	}
}

func principalAccess(p *lifecycle.Principal) *lifecycle.Remaining {
	return &lifecycle.Remaining{Grants: p.Grants, SSHKeys: p.SSHKeys, Certs: p.Certs, Identities: p.Identities, SSOOnly: p.SSOOnly}
}

func principalExceeds(p *lifecycle.Principal, limit *lifecycle.Remaining) bool {
	return lifecycle.GrantsLost(p.Grants, limit.Grants) || missing(p.SSHKeys, limit.SSHKeys) ||
		missing(p.Certs, limit.Certs) || lifecycle.IdentitiesLost(p.Identities, limit.Identities) || limit.SSOOnly && !p.SSOOnly
}

func (d *detector) principal(old, now *lifecycle.Principal) {
	switch access := principalAccess(now); {
	case old.RevokedAt != now.RevokedAt:
		d.add(lifecycle.Withdrawal{Kind: lifecycle.PrincipalRevoked, Name: now.Name, CreatedAt: now.Created.At})
	case principalExceeds(old, access):
		d.add(lifecycle.Withdrawal{Kind: lifecycle.PrincipalNarrowed, Name: now.Name, CreatedAt: now.Created.At, Remaining: access})
	}
}

func (d *detector) token(old, now *lifecycle.Token) {
	switch {
	case old.RevokedAt != now.RevokedAt:
		if d.tx.principal(now.Principal) != nil { // otherwise the principal's record covers it
			d.add(lifecycle.Withdrawal{Kind: lifecycle.TokenRevoked, Name: now.ID, RevokedAt: now.RevokedAt})
		}
	case now.Account == nil:
	case !bytes.Equal(old.Hash, now.Hash):
		d.add(lifecycle.Withdrawal{Kind: lifecycle.AccountRekeyed, Name: now.ID})
	default:
		all := now.Account.Authorizations
		if len(all) > 0 && all[len(all)-1].Status == lifecycle.NameGivenUp && !sameEncoding(all, old.Account.Authorizations) {
			d.add(lifecycle.Withdrawal{Kind: lifecycle.AuthorizationDeactivated, Name: now.ID, Deactivated: all[len(all)-1:]})
		}
	}
}

func (d *detector) source(old, now *lifecycle.RevokedSource) {
	if now.At != 0 && (old == nil || old.At != now.At) {
		d.add(lifecycle.Withdrawal{Kind: lifecycle.SourceRevoked, Name: string(now.Source), Source: now.Reported})
	}
}

func (d *detector) consumer(old, now *lifecycle.Consumer) {
	if len(old.EnrolHash) > 0 && !bytes.Equal(old.EnrolHash, now.EnrolHash) && now.RetiredAt == 0 {
		d.add(lifecycle.Withdrawal{Kind: lifecycle.EnrollmentClosed, Name: now.Name})
	}
	if withdrawsTestIdentity(old, now) {
		d.add(lifecycle.Withdrawal{Kind: lifecycle.TestIdentityEnded, Name: now.Name})
	}
}

func (d *detector) node(old, now *lifecycle.Node) {
	add := func(kind lifecycle.WithdrawalKind) {
		d.add(lifecycle.Withdrawal{Kind: kind, Node: now.ID, Name: now.Name})
	}
	switch {
	case now.QuarantineIndex == d.index && now.DrainedUntil != 0:
		add(lifecycle.NodeDrained)
	case now.QuarantineIndex == d.index:
		add(lifecycle.NodeQuarantined)
	case now.Status == lifecycle.Removed && d.Cluster().Format >= command.Format6 && (old.Status != now.Status || old.Compromised != now.Compromised):
		reason := lifecycle.CessationOfOperation
		if now.Compromised {
			reason = lifecycle.KeyCompromise
		}
		d.add(lifecycle.Withdrawal{Kind: lifecycle.NodeRemoved, Node: now.ID, Name: now.Name, Reason: reason})
	case old.Status != now.Status && now.Status == lifecycle.Removed:
		add(lifecycle.NodeRemoved)
	case old.Status != now.Status && now.Status == lifecycle.Member:
		add(lifecycle.NodeReadmitted)
	case old.Signer && !now.Signer:
		add(lifecycle.NodeQuarantined)
	}
	for _, s := range now.Seals {
		switch before := old.Seal(s.ID); {
		case before == nil:
			d.add(lifecycle.Withdrawal{Kind: lifecycle.NodeSealed, Node: now.ID, Name: s.ID, Key: s.Key})
		case before.LiftedAt != s.LiftedAt:
			d.add(lifecycle.Withdrawal{Kind: lifecycle.NodeUnsealed, Node: now.ID, Name: s.ID, Key: s.Key})
		}
	}
}

func (d *detector) cluster(old, now *lifecycle.Cluster) {
	tightened := now.Settings.RequiresSignatures() && !old.Settings.RequiresSignatures()
	if rules := now.Settings.Approvals; tightened || !sameApprovals(old.Settings.Approvals, rules) {
		d.add(lifecycle.Withdrawal{Kind: lifecycle.ApprovalsChanged, Name: now.Name, Remaining: &lifecycle.Remaining{Approvals: rules, SignedChanges: tightened}})
	}
	if s := now.ACMESecret; old.ACMESecret != nil && s != nil && s.Newest.Rotated.Index == d.index && len(s.Former) == 0 {
		d.add(lifecycle.Withdrawal{Kind: lifecycle.ACMESecretRevoked, Name: now.Name})
	}
}

func sameProviderSettings(a, b *lifecycle.IDP) bool {
	return a.Issuer == b.Issuer && a.Audience == b.Audience && a.Source == b.Source && a.CA == b.CA && a.PersonClaim() == b.PersonClaim()
}

func (d *detector) provider(old, now *lifecycle.IDP) {
	switch {
	case old == nil:
	case now == nil:
		d.add(lifecycle.Withdrawal{Kind: lifecycle.ProviderRemoved, Name: old.Name})
	case !sameProviderSettings(old, now) || lifecycle.KeysLost(old.PublicKeys(), now.Keys):
		limit := *now
		if now.SSO != nil { // journals retain the record, and must not contain the client secret
			limit.SSO = &lifecycle.SSO{PersonClaim: now.SSO.PersonClaim}
		}
		d.add(lifecycle.Withdrawal{Kind: lifecycle.ProviderNarrowed, Name: now.Name, Remaining: &lifecycle.Remaining{Provider: &limit}})
	}
}

func (d *detector) profile(old, now *lifecycle.Profile) {
	switch {
	case now == nil:
	case now.Dropped:
		d.add(lifecycle.Withdrawal{Kind: lifecycle.ProfileDropped, Name: now.Name})
	case old == nil || old.Dropped || old.Exceeds(&now.ProfileTerms): // a new profile may override a built-in one
		d.add(lifecycle.Withdrawal{Kind: lifecycle.ProfileNarrowed, Name: now.Name, Remaining: &lifecycle.Remaining{Profile: &now.ProfileTerms}})
	}
}

func (d *detector) proposal(old, now *lifecycle.Proposal) {
	if old == nil && now != nil && (now.Status == lifecycle.ProposalRejected || now.Status == lifecycle.ProposalWithdrawn) {
		d.add(lifecycle.Withdrawal{Kind: lifecycle.ProposalCanceled, Name: now.ID})
	}
}

func certificateWithdrawal(issuer lifecycle.KeyID, c *lifecycle.WithdrawnCertificate, r *lifecycle.CertRevocation) lifecycle.Withdrawal {
	c.Scope = r.Scope
	return lifecycle.Withdrawal{Kind: lifecycle.CertificateRevoked, Key: issuer, Certificate: c,
		Reason: r.Reason, Comment: r.Comment, By: r.By, RevokedAt: r.At, InvalidityAt: r.InvalidityAt}
}

// describeCertificate converts a row. get reads other rows of the same state.
func describeCertificate(c *lifecycle.Certificate, get func(Table, string) []byte) *lifecycle.WithdrawnCertificate {
	out := &lifecycle.WithdrawnCertificate{ID: lifecycle.UntrackedID{KID: c.IssuerKID, Serial: lifecycle.NewRawSerial(c.Serial[:])},
		NotAfter: c.NotAfter, KeyHash: c.SPKIHash, Requester: c.Requester, Person: c.Person}
	if c.SSH() {
		// A certificate that was only announced has no stored encoding.
		if cert, err := lifecycle.ReadSSHCertificate(get(TableCertDERs, serialKey(c.Serial))); err == nil {
			out.SSHKey = bytes.Clone(cert.Key)
		}
	}
	return out
}

func (d *detector) trackedCertificate(entry *write) {
	row := d.touch(TableCertificates, serialKey(serialAt(entry.key)))
	if row == nil || row.new == nil {
		return // an expired entry was pruned
	}
	if d.touch(TableUntracked, entry.key) != nil {
		return // that row also has the public key; see revokeKeyless
	}
	c := decodeRow[lifecycle.Certificate](d.tx, row.new)
	switch {
	case c.CompletedTest(): // records are never deleted, and there is a test every day; see revokeTestCertificates
	case entry.new != nil:
		described := describeCertificate(c, d.coldGet)
		if reason := c.Revocation.Reason; reason.IsCompromise() && !d.BlocksKey(c, reason) {
			described.KeyHash = nil // a restore that has lost the row would block the key
		}
		d.add(certificateWithdrawal(c.Issuer, described, c.Revocation))
	case entry.old != nil && c.Revocation == nil:
		w := certificateWithdrawal(c.Issuer, describeCertificate(c, d.coldGet), decodeRow[lifecycle.Certificate](d.tx, row.old).Revocation)
		w.Kind, w.By = lifecycle.CertificateReleased, ""
		d.add(w)
	}
}

func (d *detector) untrackedCertificate(change *write) {
	row := change.new
	if row == nil {
		row = change.old
	}
	if row == nil {
		return
	}
	r, key := decodeRow[lifecycle.UntrackedRevocation](d.tx, row), []byte(change.key)
	id := lifecycle.UntrackedID{KID: base64.RawURLEncoding.EncodeToString(key[:sha256.Size]), Serial: lifecycle.NewRawSerial(key[sha256.Size:])}
	w := certificateWithdrawal("", &lifecycle.WithdrawnCertificate{ID: id, NotAfter: r.NotAfter,
		KeyHash: r.SPKIHash, Requester: r.Requester, Person: r.Person, SSHKey: r.SSHKey, SSHKeyID: r.SSHKeyID}, &r.CertRevocation)
	if ca := d.holder(id.KID); ca != nil {
		w.Key = ca.Key
	}
	if change.new == nil {
		w.Kind, w.By = lifecycle.CertificateReleased, ""
	}
	d.add(w)
}
