package state

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

// A key that was reported as compromised cannot be registered again, under any name or in any role.
// Formats before 8 allowed that, so their reports also block the key where it is used.
//
// A report does not take a key from a principal that already has it. Reports are unsigned and open to
// team leads, so they could otherwise lock out every admin. Only a removal does that, and it has the
// checks against a lockout. The report of a login certificate has its own; see reportedlogin.go.

func hashSPKI(spki []byte) string {
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:])
}

// A publicKey has the names under which a key may have been reported.
type publicKey struct {
	source   lifecycle.Source
	spkiHash string // "" for a FIDO key
}

func keyFromHash(spkiHash string) publicKey {
	return publicKey{lifecycle.ClientCertSource(spkiHash), spkiHash}
}

func keyFromSSH(key sshsig.Key) publicKey {
	return publicKey{lifecycle.FromSSHKey.Of(key.Fingerprint()), key.SPKIHash()}
}

// loginKeys returns the SSH keys and client certificates of p, which may be nil.
func loginKeys(p *lifecycle.Principal) (keys []publicKey) {
	if p == nil {
		return nil
	}
	for _, key := range sshKeys(p) {
		keys = append(keys, keyFromSSH(key))
	}
	for _, hash := range p.Certs {
		keys = append(keys, keyFromHash(hash))
	}
	return keys
}

// reports returns the sources with a prefix that were reported as compromised.
func (r rows) reports(prefix lifecycle.Source) (found []*lifecycle.RevokedSource) {
	ascend(r.hot, TableRevokedSources, string(prefix), func(row *lifecycle.RevokedSource) bool {
		if row.At != 0 {
			found = append(found, row)
		}
		return true
	})
	return found
}

// loginReports returns the reports whose source is the key, as any principal used it.
func (r rows) loginReports(key publicKey) []*lifecycle.RevokedSource {
	found, asCert := r.reports(key.source), lifecycle.ClientCertSource(key.spkiHash)
	if key.spkiHash != "" && key.source != asCert {
		found = append(found, r.reports(asCert)...)
	}
	return slices.DeleteFunc(found, func(report *lifecycle.RevokedSource) bool {
		credential := report.Source.Credential()
		return credential != key.source && credential != asCert
	})
}

// A keySet contains public keys by their sources.
type keySet map[lifecycle.Source]bool

func (s keySet) add(keys []publicKey) {
	for _, key := range keys {
		s[key.source] = true
		if key.spkiHash != "" {
			s[lifecycle.ClientCertSource(key.spkiHash)] = true
		}
	}
}

func (s keySet) has(key publicKey) bool {
	return s[key.source] || (key.spkiHash != "" && s[lifecycle.ClientCertSource(key.spkiHash)])
}

// reportedKeySet returns the keys of all reported logins, ACME accounts and identity providers.
func (r rows) reportedKeySet() keySet {
	set := keySet{}
	for _, report := range r.reports("") {
		if report.Source.Shareable() {
			set[report.Source.Credential()] = true
		}
		detail := report.Reported
		if detail == nil && report.Source.Kind() != lifecycle.FromIDP { // a provider may have new keys by now
			detail = r.sourceDetail(report.Source)
		}
		for _, hash := range detail.Keys() {
			set[lifecycle.ClientCertSource(hash)] = true
		}
	}
	return set
}

// checkNewKeys refuses a compromised key in next, unless it is in old too.
func (x *tx) checkNewKeys(subject string, old, next []publicKey) Outcome {
	added := slices.DeleteFunc(slices.Clone(next), func(key publicKey) bool { return slices.Contains(old, key) })
	if len(added) == 0 || x.Cluster().Format < command.Format8 {
		return Outcome{}
	}
	reported := rows{x.freeze()}.reportedKeySet()
	for _, key := range added {
		if reported.has(key) || (key.spkiHash != "" && x.compromisedCert(key.spkiHash)) {
			return refuse(KeyCompromised, subject, "the key %s was reported as compromised and cannot be registered again: generate a new key pair", key.source.Name())
		}
	}
	return Outcome{}
}

func (x *tx) checkNewSPKI(subject string, spki []byte) Outcome {
	return x.checkNewKeys(subject, nil, []publicKey{keyFromHash(hashSPKI(spki))})
}

// checkTeamKeys keeps a team lead from registering a key of another principal or of an identity provider,
// in any form. Registration needs only the public key, and the lead could then report it.
func (x *tx) checkTeamKeys(old *lifecycle.Principal, next *command.PrincipalRecord) Outcome {
	if x.Cluster().Format < command.Format8 || !IsTeamLead(x.principal(x.head.Actor)) {
		return Outcome{}
	}
	v, taken := x.view(), keySet{}
	for _, other := range v.Principals() {
		if other.Name == next.Name || other.RevokedAt != 0 {
			continue
		}
		protected := lifecycle.Principal{SSHKeys: other.SSHKeys}
		if x.Cluster().Format >= command.Format8 { // earlier formats let two certificates share a source, and a report spares the other
			protected.Certs = other.Certs
		}
		taken.add(loginKeys(&protected))
	}
	for _, provider := range v.IDPs() {
		taken.add(providerKeys(provider))
	}
	had := loginKeys(old)
	for _, key := range loginKeys(&lifecycle.Principal{SSHKeys: next.SSHKeys, Certs: next.Certs}) {
		if taken.has(key) && !slices.Contains(had, key) {
			return refuse(Denied, next.Name, "another principal or an identity provider has the key %s: generate a new key pair", key.source.Name())
		}
	}
	return Outcome{}
}

// isBlocked reports whether the key's certificate was reported, or p was given the key after its report,
// which formats before 8 allowed.
func (r rows) isBlocked(p *lifecycle.Principal, key publicKey) bool {
	registeredAgain := slices.ContainsFunc(r.loginReports(key), func(report *lifecycle.RevokedSource) bool {
		if report.Enforced {
			return false
		}
		holder := report.Source.Principal()
		return holder == "" || holder == p.Name || p.Created.At > report.FirstReport()
	})
	if !registeredAgain && !hasBlockedCert(p, key) {
		return false
	}
	// A recovery retains the key that signed it, because its replacement may be lost.
	recovery := r.Cluster().Recovery
	return recovery == nil || !recovery.Held || lifecycle.ClientCertSource(hashSPKI(recovery.SPKI)) != lifecycle.ClientCertSource(key.spkiHash)
}

// hasBlockedCert compares sources, because a caller's source has only a prefix of the key's hash.
func hasBlockedCert(p *lifecycle.Principal, key publicKey) bool {
	return key.spkiHash != "" && slices.ContainsFunc(p.BlockedCerts, func(hash string) bool {
		return lifecycle.ClientCertSource(hash) == lifecycle.ClientCertSource(key.spkiHash)
	})
}

// KeyBlocked reports whether a source is an SSH key or a client certificate of p that must be rejected,
// because it was reported as compromised.
func (v *View) KeyBlocked(p *lifecycle.Principal, s lifecycle.Source) bool {
	switch s.Kind() {
	case lifecycle.FromClientCert:
		return v.isBlocked(p, keyFromHash(s.Name()))
	case lifecycle.FromSSHKey:
		return slices.ContainsFunc(loginKeys(p), func(key publicKey) bool { return key.source == s && v.isBlocked(p, key) })
	default:
		return false
	}
}

// UsesUnblockedBy returns the uses of keys that a repeated report of the sources would unblock. Format 7
// stores only the time of the last report, so a principal that was created in between would seem older.
func (v *View) UsesUnblockedBy(sources []lifecycle.Source) (uses []lifecycle.Source) {
	if v.Cluster().Format != command.Format7 {
		return nil
	}
	repeated := v.DerivedFrom(sources...)
	for _, p := range v.Principals() {
		for _, key := range loginKeys(p) {
			blockedByTime := slices.ContainsFunc(v.loginReports(key), func(report *lifecycle.RevokedSource) bool {
				return repeated.Includes(report.Source) && p.Created.At > report.FirstReport()
			})
			use := key.source.UsedBy(p.Name)
			if blockedByTime && p.RevokedAt == 0 && v.CompromisedAt(use) == 0 {
				uses = append(uses, use)
			}
		}
	}
	return uses
}

// checkKeyNotBlocked refuses a signature by a blocked key of p.
func (x *tx) checkKeyNotBlocked(p *lifecycle.Principal, key sshsig.Key) Outcome {
	if x.Cluster().Format >= command.Format8 && (rows{x.freeze()}).isBlocked(p, keyFromSSH(key)) {
		return refuse(KeyCompromised, p.Name, "the key %s was reported as compromised: sign with another key of %s", key.Fingerprint(), p.Name)
	}
	return Outcome{}
}

// withoutBlockedKeys returns p with only the keys that work, for the checks against a lockout.
func (x *tx) withoutBlockedKeys(p *lifecycle.Principal) *lifecycle.Principal {
	if x.Cluster().Format < command.Format8 {
		return p
	}
	// A recovery retains the key that signed it only until its confirmation, so a blocked one never counts.
	current := rows{x.freeze()}
	blocked := func(p *lifecycle.Principal, key publicKey) bool {
		return hasBlockedCert(p, key) || current.isBlocked(p, key)
	}
	if x.recovering() { // its entries must not depend on Held, which isBlocked reads
		blocked = hasBlockedCert
	}
	usable := *p
	usable.Certs = slices.DeleteFunc(slices.Clone(p.Certs), func(hash string) bool { return blocked(p, keyFromHash(hash)) })
	usable.SSHKeys = slices.DeleteFunc(slices.Clone(p.SSHKeys), func(line string) bool {
		key, err := sshsig.ParseAuthorizedKey(line)
		return err == nil && blocked(p, keyFromSSH(key))
	})
	return &usable
}

// workingLogin is r.loginOf without blocked keys, and without the providers that have only such keys in r.
func (x *tx) workingLogin(r rows, p *lifecycle.Principal, usable func(*lifecycle.IDP) bool) loginLevel {
	enforced := x.Cluster().Format >= command.Format8 && !x.recovering()
	return r.loginOf(x.withoutBlockedKeys(p), x.clock, func(provider *lifecycle.IDP) bool {
		blocked := enforced && r.hasOnlyBlockedKeys(provider)
		return usable(provider) && !blocked
	})
}

// ReportedKeysOf returns the SSH keys and client certificates that were reported as compromised for a
// principal.
func (v *View) ReportedKeysOf(principal string) (keys []lifecycle.Source) {
	for _, report := range slices.Concat(v.reports(lifecycle.FromSSHKey.Of("")), v.reports(lifecycle.FromClientCert.Of(""))) {
		if report.Holder() == principal {
			keys = append(keys, report.Source.Credential())
		}
	}
	return slices.Compact(keys)
}

// A ReportedKey is a key that is registered although it was reported as compromised.
type ReportedKey struct {
	Holder  lifecycle.Source // a principal or an identity provider
	Key     lifecycle.Source
	Blocked bool // nodes reject it

	LastAdmin bool // its certificate was reported, but the admins would be locked out without it
}

// RegisteredReportedKeys returns the compromised keys that principals and identity providers still have.
func (v *View) RegisteredReportedKeys() (found []ReportedKey) {
	reported := v.reportedKeySet()
	for _, p := range v.Principals() {
		if len(reported) == 0 && len(p.ReportedCerts) == 0 {
			continue
		}
		for _, key := range loginKeys(p) {
			certificateReported := slices.Contains(p.ReportedCerts, key.spkiHash)
			if p.RevokedAt == 0 && (reported.has(key) || certificateReported) {
				blocked := v.isBlocked(p, key)
				found = append(found, ReportedKey{Holder: lifecycle.FromPrincipal.Of(p.Name), Key: key.source, Blocked: blocked, LastAdmin: certificateReported && !blocked})
			}
		}
	}
	for _, p := range v.IDPs() {
		for _, k := range p.PublicKeys() {
			if key := keyFromHash(hashSPKI(k.SPKI)); reported.has(key) {
				found = append(found, ReportedKey{Holder: lifecycle.FromIDP.Of(p.Name), Key: key.source, Blocked: v.ProviderKeyBlocked(p, k)})
			}
		}
	}
	return found
}
