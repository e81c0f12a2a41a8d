package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

// Every node sees the API tokens that reach it, so a token alone proves nothing to Apply. A token can have
// a signing key, whose private half no node sees. That key signs only changes, only for its token, and
// only while the token is valid. Approvals and recoveries accept only the keys in the principal's row.
//
// A principal with an SSH key has no token keys, so that the creator of a token cannot bypass that key.

// MakesChanges reports whether a principal has a role whose changes need a signature: admin or operator
// of any key. p may be nil.
func MakesChanges(p *lifecycle.Principal) bool {
	return permission.Holds(p, permission.ConsumerEdit, "")
}

// GetsTokenKey reports whether a new token of the principal may have a signing key.
func (r rows) GetsTokenKey(principal string) bool {
	p := get[lifecycle.Principal](r.hot, TablePrincipals, principal)
	return r.Cluster().Format >= command.Format10 && MakesChanges(p) && len(p.SSHKeys) == 0
}

// HasTokenKey reports whether a principal has a valid token whose key signs changes.
func (v *View) HasTokenKey(principal string) bool {
	return slices.ContainsFunc(v.Tokens(), func(t *lifecycle.Token) bool { return t.Principal == principal && t.SignsChanges(v.Clock()) })
}

// tokenWithKey returns the principal's token that bearer specifies, if key is its signing key. The token
// and the key may have ended.
func (r rows) tokenWithKey(principal string, bearer lifecycle.Source, key sshsig.Key) *lifecycle.Token {
	if bearer.Kind() != lifecycle.FromToken {
		return nil
	}
	t := get[lifecycle.Token](r.hot, TableTokens, bearer.Name())
	if t == nil || t.Principal != principal || t.SigningKey != key.String() {
		return nil
	}
	return t
}

// checkSigningKey rejects a key that is neither the actor's own, nor that of the token in the header.
// An enrolment is signed only by the key that came with it, which signs nothing else.
func (x *tx) checkSigningKey(p *lifecycle.Principal, key sshsig.Key, body command.Body) Outcome {
	if c, ok := body.(*command.EnrolConsumer); ok {
		if c.Consumer != p.Name || !x.isEnrolmentKey(p.Name, key) {
			return refuse(SignatureRequired, c.Consumer, "the enrolment is signed with %s, which is not the key of the consumer's unused enrolment", key.Fingerprint())
		}
		return Outcome{}
	}
	if hasOwnKey(p, key) {
		return Outcome{}
	}
	t := x.tokenWithKey(p.Name, x.head.Source, key)
	switch {
	case t == nil || t.RevokedAt != 0 || t.SigningKeyEnded:
		return refuse(SignatureRequired, "", "the change is signed with %s, which is not a key of %s or was removed", key.Fingerprint(), p.Name)
	case t.Ended(x.now()): // this can happen to an honest leader, and SignatureRequired is reported as an attack
		return refuse(TokenExpired, t.ID, "the change is signed with the key of a token that expired at %s", t.ExpiresAt)
	}
	return Outcome{}
}

// hasOwnKey reports whether key is an SSH key of p, or the key of one of its client certificates.
func hasOwnKey(p *lifecycle.Principal, key sshsig.Key) bool {
	return slices.Contains(sshKeys(p), key) || slices.Contains(p.Certs, key.SPKIHash())
}

// SignerSource returns the credential to record for a signature of p that has been verified. bearer is
// the credential that authenticated the request.
func (r rows) SignerSource(p *lifecycle.Principal, bearer lifecycle.Source, key sshsig.Key) lifecycle.Source {
	if !hasOwnKey(p, key) && (r.tokenWithKey(p.Name, bearer, key) != nil || r.isEnrolmentKey(p.Name, key)) {
		return bearer
	}
	return SigningKeySource(p, key)
}

// checkTokenKey rejects a signing key that the token must not have.
func (x *tx) checkTokenKey(c *command.AddToken) Outcome {
	if c.SigningKey != "" && !x.GetsTokenKey(c.Principal) {
		return refuse(Denied, c.Principal, "only the token of an admin or operator without an SSH key can have a signing key: create the token again")
	}
	return Outcome{}
}

// endTokenKeys stops the keys of a principal's tokens from signing. That is final, because the removal of
// an SSH key needs no signature, and must not bring them back.
func (x *tx) endTokenKeys(principal string) {
	for _, t := range list[lifecycle.Token](x.freeze(), TableTokens, "") {
		if t.Principal == principal && t.SignsChanges(x.now()) {
			row := *t
			row.SigningKeyEnded = true
			put(x, TableTokens, row.ID, &row)
		}
	}
}

// HasPermanentSigningAdmin reports whether an admin of all keys can sign changes with an SSH key or a client
// certificate. The keys of tokens do not count, because they expire.
func (v *View) HasPermanentSigningAdmin() bool {
	x := v.tx()
	return x.hasSigningAdmin(x.kitAdmin())
}

// checkAdminTokenKeyRemains rejects an entry that takes away the best token key of the admins, if they
// have no other way to sign. The report of a compromise is applied anyway.
func (x *tx) checkAdminTokenKeyRemains(before rows, body command.Body) Outcome {
	if x.Cluster().Format < command.Format10 || !x.requiresSignatures() || !x.changedAdminLogins() {
		return Outcome{}
	}
	if kind := body.Kind(); kind == command.KindRevokeSources || kind == command.KindReapplyWithdrawals {
		return Outcome{}
	}
	after := rows{x.freeze()}
	if after.adminTokenKeysEnd(x.now()) >= before.adminTokenKeysEnd(x.now()) || x.hasSigningAdmin(x.kitAdmin()) {
		return Outcome{}
	}
	return refuse(IllegalTransition, "", "this is the last admin of all keys who can sign changes, and the change could lock it out: "+
		"first run chancery token create ADMIN --out FILE, or chancery principal grant ADMIN --ssh-key FILE")
}

// adminTokenKeysEnd returns until when an admin of all keys can sign with a token's key, or 0 if none can.
// It looks no further ahead than lastingToken.
func (r rows) adminTokenKeysEnd(now lifecycle.Instant) (end lifecycle.Instant) {
	ascend(r.hot, TableTokens, "", func(t *lifecycle.Token) bool {
		if t.SignsChanges(now) && administers(get[lifecycle.Principal](r.hot, TablePrincipals, t.Principal).Grants) {
			end = max(end, t.ExpiresAt)
		}
		return true
	})
	return min(end, now.Add(lastingToken))
}
