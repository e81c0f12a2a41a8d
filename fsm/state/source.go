package state

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

// A token, an ACME account, a join token and a certificate each record the credential that requested
// them, and the person who used it. A routine revocation of that credential leaves them valid, so that
// rotating a token does not stop a fleet's renewals. RevokeSources ends them.

// TableRevokedSources has a lifecycle.RevokedSource for each source that was removed or compromised.
const TableRevokedSources Table = "revokedsources"

// EventSourceRevoked records that a source, and what was derived from it, was revoked as compromised.
const EventSourceRevoked = "source.revoked"

func init() {
	eventRegistry[EventSourceRevoked] = lifecycle.SourceRevoked
	entries[command.KindRevokeSources] = &entry[*command.RevokeSources]{apply: (*tx).revokeSources, mayWithdraw: true, free: true}
}

// CompromisedAt returns when a source was last revoked as compromised, or 0 if it never was. Whatever
// was derived from the source at or before that time has ended.
func (r rows) CompromisedAt(s lifecycle.Source) (at lifecycle.Instant) {
	for _, key := range r.coveringSources(s) {
		if c := get[lifecycle.RevokedSource](r.hot, TableRevokedSources, string(key)); c != nil {
			at = max(at, c.At)
		}
	}
	return at
}

// coveringSources returns s and the wider sources that include it. Some of them may be "".
func (r rows) coveringSources(s lifecycle.Source) [3]lifecycle.Source {
	if s.Principal() == "" || r.Cluster().Format < command.Format7 {
		return [...]lifecycle.Source{s, s.Provider(), ""}
	}
	return [...]lifecycle.Source{s, s.Provider(), s.Credential()}
}

// CompromisedUses returns the uses of a credential that were revoked as compromised, by principals that
// could have created an ACME binding with it.
func (v *View) CompromisedUses(credential lifecycle.Source) (uses []lifecycle.Source) {
	for _, r := range list[lifecycle.RevokedSource](v.hot, TableRevokedSources, string(credential)+"@") {
		if p := v.Principal(r.Source.Principal()); r.At != 0 && r.Source.Credential() == credential && (p == nil || mayCreateTokens(p)) {
			uses = append(uses, r.Source)
		}
	}
	return uses
}

// KnowsSource reports whether a key, a JWT rule or an identity provider is registered, or was removed
// at format 6 or later.
func (v *View) KnowsSource(s lifecycle.Source) bool {
	if s.Principal() != "" {
		return v.credentialHolders().has(s.Credential(), s.Principal())
	}
	return get[lifecycle.RevokedSource](v.hot, TableRevokedSources, string(s)) != nil || s.Kind() == lifecycle.FromIDP && v.IDP(s.Name()) != nil ||
		slices.ContainsFunc(v.Principals(), func(p *lifecycle.Principal) bool { return slices.Contains(CredentialsOf(p), s) })
}

func (x *tx) revokedSource(s lifecycle.Source) lifecycle.RevokedSource {
	if old := get[lifecycle.RevokedSource](x.hot, TableRevokedSources, string(s)); old != nil {
		return *old
	}
	return lifecycle.RevokedSource{Source: s}
}

// noteRemoved records a routine removal, so that an admin can report the source as compromised later.
func (x *tx) noteRemoved(s lifecycle.Source, principal string, detail *lifecycle.SourceDetail) {
	if x.Cluster().Format >= command.Format6 {
		row := x.revokedSource(s)
		if row.Principal != "" && row.Principal != principal && x.Cluster().Format >= command.Format7 {
			x.noteRemoved(s.UsedBy(row.Principal), row.Principal, nil) // the row has room for only one former holder
		}
		row.Principal = principal
		if x.Cluster().Format >= command.Format8 {
			row.Removed = detail
		}
		put(x, TableRevokedSources, string(s), &row)
	}
}

func (x *tx) noteRemovedCredentials(old, now *lifecycle.Principal) {
	kept := CredentialsOf(now)
	for _, s := range CredentialsOf(old) {
		if !slices.Contains(kept, s) {
			x.noteRemoved(s, old.Name, credentialDetail(old, s))
		}
	}
}

// CompromiseReads returns the rows that CompromisedAt reads, for Header.Reads.
func (v *View) CompromiseReads(s lifecycle.Source) (refs []command.RowRef) {
	for _, key := range v.coveringSources(s) {
		if key != "" {
			refs = append(refs, command.RowRef{Table: string(TableRevokedSources), Key: string(key), Rev: v.tx().revision(TableRevokedSources, string(key))})
		}
	}
	return refs
}

// callerSource returns the credential to record in a row that the entry creates. A signing key counts
// before a bearer token, because the token alone could not have caused the entry.
func (x *tx) callerSource() lifecycle.Source {
	if with := x.proposerCredential(); with != nil {
		return with.Source
	}
	if x.Cluster().Format < command.Format6 || x.proposalID != "" { // the entry of a proposal is its last approver's
		return ""
	}
	if x.statement == nil {
		return x.head.Source
	}
	key, _ := sshsig.ClaimedSigner(x.head.Signatures[0]) // checkCaller has verified it
	return x.SignerSource(x.principal(x.head.Actor), x.head.Source, key)
}

// SigningKeySource returns the source for a key with which a principal has signed.
func SigningKeySource(p *lifecycle.Principal, key sshsig.Key) lifecycle.Source {
	if hash := key.SPKIHash(); slices.Contains(p.Certs, hash) {
		return lifecycle.ClientCertSource(hash)
	}
	return lifecycle.FromSSHKey.Of(key.Fingerprint())
}

// CredentialsOf returns a principal's SSH keys, client certificates and JWT rules as sources.
func CredentialsOf(p *lifecycle.Principal) (sources []lifecycle.Source) {
	for _, key := range sshKeys(p) {
		sources = append(sources, lifecycle.FromSSHKey.Of(key.Fingerprint()))
	}
	for _, hash := range p.Certs {
		sources = append(sources, lifecycle.ClientCertSource(hash))
	}
	for _, rule := range p.Identities {
		sources = append(sources, rule.Source())
	}
	return sources
}

// Ancestry returns a source, followed by the sources from which it was derived through tokens.
func (v *View) Ancestry(s lifecycle.Source) (chain []lifecycle.Source) {
	seen := map[lifecycle.Source]bool{"": true} // a faulty leader can record a cycle
	holders := v.credentialHolders()
	for !seen[s] {
		seen[s], chain = true, append(chain, s)
		if t := v.Token(s.Name()); t != nil && s.Kind() == lifecycle.FromToken {
			s = v.inheritedSource(holders, t)
		}
	}
	return chain
}

// inheritedSource returns the source that replaces a token once its row is collected.
func (r rows) inheritedSource(h holderMap, t *lifecycle.Token) lifecycle.Source {
	if uses := h.usesBy(t); len(uses) == 1 && r.Cluster().Format >= command.Format7 {
		return uses[0]
	}
	return t.Source
}

// UnrecordedUses returns the FromUnrecorded sources of the principals that may have used a token or a
// provider before format 6. Their older certificates could stem from it.
func (v *View) UnrecordedUses(s lifecycle.Source) []lifecycle.Source { return unrecordedUses(v.hot, s) }

func unrecordedUses(h *hot, s lifecycle.Source) (sources []lifecycle.Source) {
	if t := get[lifecycle.Token](h, TableTokens, s.Name()); s.Kind() == lifecycle.FromToken && t != nil && t.Source == "" && t.Account == nil {
		sources = append(sources, lifecycle.FromUnrecorded.Of(t.Principal))
	}
	if s.Kind() == lifecycle.FromIDP {
		for _, r := range list[NameRow](h, TableIdentities, s.Name()+"\x00") {
			sources = append(sources, lifecycle.FromUnrecorded.Of(r.Name))
		}
		for _, r := range list[lifecycle.RevokedSource](h, TableRevokedSources, string(lifecycle.FromJWTRule.Of(s.Name()+"/"))) {
			if r.Principal != "" {
				sources = append(sources, lifecycle.FromUnrecorded.Of(r.Principal))
			}
		}
	}
	return sources
}

func (x *tx) revokeSources(c *command.RevokeSources) Outcome {
	x.endSources(c.Sources, x.now(), rows{x.freeze()}.sourceDetail)
	return Outcome{Subject: string(c.Sources[0])}
}

// endSources stores a row for each derived token too, so that a check reads only one source.
func (x *tx) endSources(sources []lifecycle.Source, at lifecycle.Instant, describe func(lifecycle.Source) *lifecycle.SourceDetail) {
	before := x.freeze()
	derive := derivedFrom
	if x.Cluster().Format < command.Format7 {
		derive = derivedInFormat6
	}
	d := derive(before, x.now(), sources)
	for _, s := range slices.Clone(d.Sources) {
		for _, unrecorded := range unrecordedUses(before, s) {
			d.add(unrecorded)
		}
	}
	for _, consumer := range (rows{before}).TestIdentitiesEndedBy(d) {
		x.endTestIdentity(consumer, "a credential was reported as compromised")
	}
	for _, p := range (rows{before}).ProposalsEndedBy(d) {
		x.endReportedProposal(p)
	}
	for _, s := range d.Sources {
		x.markSourceCompromised(s, at)
		x.addReportedDetail(s, describe(s))
		if t := get[lifecycle.Token](x.hot, TableTokens, s.Name()); s.Kind() == lifecycle.FromToken && t != nil && t.RevokedAt == 0 {
			x.endToken(t)
			x.openFence(EventTokenRevoked, "", nil, t.ID)
		}
		if s.Kind() == lifecycle.FromPerson { // nodes reject the ID tokens that were issued until now
			x.openFence(EventTokenRevoked, "", nil, string(s))
		}
		if s.Kind() == lifecycle.FromIDP && x.IDP(s.Name()) != nil {
			x.removeIDP(&command.RemoveIDP{Name: s.Name()})
		}
	}
	for _, t := range d.JoinTokens {
		expired := *t
		expired.ExpiresAt = expired.Created.At - 1
		put(x, TableJoinTokens, t.ID, &expired)
	}
}

func (x *tx) markSourceCompromised(s lifecycle.Source, at lifecycle.Instant) {
	row := x.revokedSource(s)
	if x.Cluster().Format >= command.Format8 {
		row.Enforced = row.Enforced || row.At == 0
		row.FirstAt = cmp.Or(row.FirstReport(), at)
	}
	row.At = max(at, row.At+1) // a binding compares the two
	put(x, TableRevokedSources, string(s), &row)
	x.record(Leaf{Kind: EventSourceRevoked, Detail: string(s)})
}

func (x *tx) addReportedDetail(s lifecycle.Source, detail *lifecycle.SourceDetail) {
	if detail != nil && x.Cluster().Format >= command.Format8 {
		row := x.revokedSource(s)
		row.Reported = mergeDetails(row.Reported, detail)
		put(x, TableRevokedSources, string(s), &row)
	}
}

// reapplyToSource dates the compromise at this entry if that is later than the record, because a
// certificate may have renewed itself since the restore.
func (x *tx) reapplyToSource(w *lifecycle.Withdrawal) Outcome {
	s := lifecycle.Source(w.Name)
	known := x.revokedSource(s).Reported
	switch {
	case s.Check() != nil:
		return incompleteRecord()
	case x.CompromisedAt(s) >= x.now() && sameEncoding(known, mergeDetails(known, w.Source)):
		return unchanged()
	}
	before := rows{x.freeze()}
	x.endSources([]lifecycle.Source{s}, max(x.now(), x.head.At), func(derived lifecycle.Source) *lifecycle.SourceDetail {
		switch {
		case derived != s:
			return before.sourceDetail(derived)
		case s.Kind() == lifecycle.FromIDP: // it may have received new keys since the report
			return w.Source
		default:
			return mergeDetails(before.sourceDetail(s), w.Source)
		}
	})
	return Outcome{}
}

// endLogins revokes the tokens that a principal got by logging in with an SSH key that it no longer has.
func (x *tx) endLogins(p *lifecycle.Principal) (ended bool) {
	kept := CredentialsOf(p)
	for _, t := range list[lifecycle.Token](x.freeze(), TableTokens, "") {
		isLogin := t.Principal == p.Name && t.Created.By == p.Name && t.Label == command.LoginLabel && t.Source.Kind() == lifecycle.FromSSHKey
		key := t.Source
		if x.Cluster().Format >= command.Format7 {
			key = key.Credential()
		}
		if isLogin && t.RevokedAt == 0 && !t.Ended(x.now()) && !slices.Contains(kept, key) {
			x.endToken(t)
			ended = true
		}
	}
	return ended
}

// adoptOrphans passes the source and person of each collected token on to what was derived from that token.
func (x *tx) adoptOrphans(collected map[lifecycle.Source]*lifecycle.Token) {
	holders := x.credentialHolders()
	for _, t := range list[lifecycle.Token](x.freeze(), TableTokens, "") {
		row := *t
		for range len(collected) { // bounded, because a faulty leader can record a cycle
			parent := collected[row.Source]
			if parent == nil {
				break
			}
			// A token that a proposal created has a person, but no source.
			row.Source = cmp.Or(x.inheritedSource(holders, parent), row.Source)
			if row.Person == "" {
				row.Person, row.PersonSub = parent.Person, parent.PersonSub
			}
			if parent.Source == "" {
				break
			}
		}
		if row.Source != t.Source || row.Person != t.Person {
			put(x, TableTokens, row.ID, &row)
		}
	}
}
