package api

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"math"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(posting("lookup", wire.PathLookup, "Identify keys, tokens and certificates by their hashes and kids", (*call).lookup).
		ofKind(read, wire.MaxAdminBytes).answers(of[wire.LookupResult]()))
}

// A matcher serves one lookup. Each match needs the permission of the route that shows its object, except
// that every role may identify a CA or a certificate that it already has. A scan would otherwise miss leaks.
type matcher struct {
	*call
	principal *lifecycle.Principal // of the caller
	matches   []wire.Match
}

func (c *call) lookup(in *wire.Lookup) (any, error) {
	if err := c.may(permission.CertRead, ""); err != nil { // every role has it
		return nil, err
	}
	if max(len(in.KIDs), len(in.Keys), len(in.Tokens), len(in.Issuers), len(in.Serials)) > wire.MaxLookup {
		return nil, wire.Errorf(wire.Invalid, "each list may have at most %d elements", wire.MaxLookup)
	}
	for _, text := range slices.Concat(in.Keys, in.Tokens, in.Issuers) {
		if hash, err := hex.DecodeString(text); err != nil || len(hash) != sha256.Size || text != strings.ToLower(text) {
			return nil, wire.Errorf(wire.Invalid, "keys, tokens and issuers must be SHA-256 hashes in lowercase hex")
		}
	}
	m := &matcher{call: c, principal: c.snap.Principal(c.caller.Principal), matches: []wire.Match{}}
	m.matchKIDs(setOf(in.KIDs))
	m.matchIssuers(setOf(in.Issuers))
	m.matchTokens(setOf(in.Tokens))
	m.matchLogins(setOf(in.Keys))
	if in.Providers {
		m.matchProviders()
	}
	for hash := range setOf(in.Keys) {
		if err := m.matchSubjectKey(hash); err != nil {
			return nil, err
		}
	}
	for query := range setOf(in.Serials) {
		if err := m.matchSerial(query); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(m.matches, func(a, b wire.Match) int { return strings.Compare(a.Query, b.Query) })
	return wire.LookupResult{Matches: m.matches, Restricted: m.restricted()}, nil
}

func setOf(list []string) map[string]bool {
	set := make(map[string]bool, len(list))
	for _, element := range list {
		set[element] = true
	}
	return set
}

func lookupHash(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// allows is like may, but records no denial: an omitted match is not a refused request.
func (m *matcher) allows(verb permission.Verb, key lifecycle.KeyID) bool {
	return access.Decide(m.principal, verb, key).Allowed
}

func (m *matcher) readsAllKeys() bool {
	return slices.ContainsFunc(m.principal.Grants, func(g lifecycle.Grant) bool { return g.Keys == "*" })
}

func (m *matcher) restricted() (types []wire.MatchType) {
	if !m.readsAllKeys() {
		types = append(types, wire.MatchSigningKey)
	}
	if !m.allows(permission.PrincipalRead, "") {
		types = append(types, wire.MatchSSHLogin, wire.MatchCertLogin, wire.MatchProvider)
	}
	if !m.allows(permission.TokenEdit, "") {
		types = append(types, wire.MatchToken, wire.MatchJoinToken)
	}
	if !m.allows(permission.ConsumerRead, allKeys) {
		types = append(types, wire.MatchEnrolment)
	}
	return types
}

// statusOf returns the status of a credential or certificate. expiresAt is 0 if it does not expire.
func (m *matcher) statusOf(revoked bool, expiresAt lifecycle.Instant) wire.MatchStatus {
	switch {
	case revoked:
		return wire.MatchRevoked
	case expiresAt != 0 && m.now() > expiresAt:
		return wire.MatchExpired
	}
	return wire.MatchGood
}

func (m *matcher) matchKIDs(kids map[string]bool) {
	for kid := range kids {
		instances := m.snap.InstancesByKID(m.snap.ResolveKID("", kid))
		if len(instances) == 0 || !m.allows(permission.KeyRead, instances[0].Key) {
			continue
		}
		i := instances[0]
		v := m.snap.Version(i.Key, i.Version)
		match := wire.Match{Query: kid, Type: wire.MatchSigningKey, Status: wire.MatchGood, Name: string(i.Key), ID: i.KID, Version: i.Version,
			Owner: m.snap.Key(i.Key).Owner, PublicKey: i.SPKI, Final: v.State.Terminal()}
		// A key that was revoked for another reason than a compromise may still be published.
		switch r := cmp.Or(i.KIDRevocation(v), v.Revocation); {
		case r != nil && r.Reason != lifecycle.CertificateHold, publish.KIDStatus(m.snap.View, i.KID, true).Answer == publish.Revoked:
			match.Status, match.Final = wire.MatchRevoked, match.Final || r != nil && r.Reason.IsCompromise()
		case v.Withdrawn || v.State == lifecycle.Deactivated && !v.InTrustSet():
			match.Status = wire.MatchWithdrawn
		case v.State == lifecycle.Suspended:
			match.Status = wire.MatchOnHold
		}
		m.matches = append(m.matches, match)
	}
}

func (m *matcher) matchProviders() {
	if !m.allows(permission.PrincipalRead, "") {
		return
	}
	for _, p := range m.snap.IDPs() {
		for _, k := range p.PublicKeys() {
			m.matches = append(m.matches, wire.Match{Type: wire.MatchProvider, Status: wire.MatchGood, Name: p.Name, ID: k.KID,
				PublicKey: k.SPKI, Issuer: p.Issuer, Audience: p.Audience})
		}
	}
}

func (m *matcher) matchIssuers(hashes map[string]bool) {
	if len(hashes) == 0 {
		return
	}
	for _, ca := range m.snap.CACerts("") {
		cert, err := userinput.ParseCertificate(ca.DER)
		if err != nil {
			continue // it cannot issue either
		}
		for _, hash := range []string{lookupHash(cert.RawSubject), lookupHash(cert.SubjectKeyId)} {
			if hashes[hash] {
				m.matches = append(m.matches, wire.Match{Query: hash, Type: wire.MatchIssuer, Status: m.statusOf(m.issuerRevoked(ca.KID), m.snap.LastCAExpiry(ca)),
					Name: string(ca.Issuer), ID: ca.KID, PublicKey: cert.RawSubjectPublicKeyInfo})
			}
		}
	}
}

func (m *matcher) matchTokens(hashes map[string]bool) {
	if len(hashes) == 0 {
		return
	}
	add := func(hash string, match wire.Match) {
		if match.Query = hash; hashes[hash] {
			m.matches = append(m.matches, match)
		}
	}
	for _, t := range m.Service.Tokens(m.snap.View, m.caller) {
		p := m.snap.Principal(t.Principal)
		add(hex.EncodeToString(t.Hash), wire.Match{Type: wire.MatchToken, Status: m.statusOf(t.RevokedAt != 0 || p == nil || p.RevokedAt != 0, t.ExpiresAt),
			ID: t.ID, Owner: t.Principal, ExpiresAt: wire.Time(t.ExpiresAt), Final: m.snap.CompromisedAt(lifecycle.FromToken.Of(t.ID)) != 0})
	}
	for _, con := range m.snap.Consumers() {
		if slices.ContainsFunc(con.Keys, m.reads().consumersOf) {
			add(hex.EncodeToString(con.EnrolHash), wire.Match{Type: wire.MatchEnrolment, Status: m.statusOf(con.RetiredAt != 0, con.EnrolExpiresAt),
				Name: con.Name, Owner: con.Owner, ExpiresAt: wire.Time(con.EnrolExpiresAt), Final: con.RetiredAt != 0})
		}
	}
	if m.allows(permission.NodeEdit, "") {
		for _, t := range m.snap.JoinTokens() {
			public := t.PublicKey
			if len(t.MACKey) == sha256.Size {
				public = compose.JoinPublicKey([sha256.Size]byte(t.MACKey))
			}
			add(lookupHash(public), wire.Match{Type: wire.MatchJoinToken, Status: m.statusOf(t.UsedBy != "", t.ExpiresAt), ID: t.ID, Owner: t.Created.By, ExpiresAt: wire.Time(t.ExpiresAt)})
		}
	}
}

// matchLogins finds the keys with which principals and nodes authenticate, or did until they were
// reported as compromised.
func (m *matcher) matchLogins(hashes map[string]bool) {
	if len(hashes) == 0 {
		return
	}
	type holder struct{ hash, name string }
	added, all := map[holder]bool{}, m.allows(permission.PrincipalRead, "")
	add := func(hash string, typ wire.MatchType, name string, revoked bool) {
		if !added[holder{hash, name}] && (all || name == m.principal.Name || state.InTeamOf(m.principal, m.snap.Principal(name))) {
			added[holder{hash, name}] = true
			m.matches = append(m.matches, wire.Match{Query: hash, Type: typ, Status: m.statusOf(revoked, 0), Owner: name, Final: revoked})
		}
	}
	for _, p := range m.snap.Principals() {
		for _, line := range p.SSHKeys {
			if key, err := sshsig.ParseAuthorizedKey(line); err == nil {
				sum, _ := base64.RawStdEncoding.DecodeString(strings.TrimPrefix(key.Fingerprint(), "SHA256:")) // Fingerprint has encoded it
				if hash := hex.EncodeToString(sum); hashes[hash] {
					add(hash, wire.MatchSSHLogin, p.Name, p.RevokedAt != 0)
				}
			}
		}
		for _, hash := range p.Certs {
			if hashes[hash] {
				add(hash, wire.MatchCertLogin, p.Name, p.RevokedAt != 0)
			}
		}
	}
	for hash := range hashes {
		sum, _ := hex.DecodeString(hash) // validated by lookup
		for _, name := range m.snap.CompromisedHolders(lifecycle.FromSSHKey.Of("SHA256:" + base64.RawStdEncoding.EncodeToString(sum))) {
			add(hash, wire.MatchSSHLogin, name, true)
		}
		for _, name := range m.snap.CompromisedHolders(lifecycle.ClientCertSource(hash)) {
			add(hash, wire.MatchCertLogin, name, true)
		}
		if n := m.snap.Node(lifecycle.NodeID(hash)); n != nil && m.allows(permission.NodeRead, "") {
			removed := n.Status == lifecycle.Removed
			m.matches = append(m.matches, wire.Match{Query: hash, Type: wire.MatchNode, Status: m.statusOf(removed, 0), Name: n.Name, Final: removed})
		}
	}
}

// matchSubjectKey finds the certificates of a key: one that is still valid for each issuer and requester or,
// if there is none, the one that best explains why.
func (m *matcher) matchSubjectKey(query string) error {
	hash, _ := hex.DecodeString(query) // validated by lookup
	var valid []wire.Match
	var invalid wire.Match
	add := func(match wire.Match) {
		if match.Status == wire.MatchOnHold && match.ExpiresAt != 0 && m.statusOf(false, match.ExpiresAt.Instant()) == wire.MatchExpired {
			match.Status = wire.MatchExpired // no release would make the key usable again
		}
		switch match.Query = query; {
		case match.Status == wire.MatchGood || match.Status == wire.MatchOnHold:
			if !slices.ContainsFunc(valid, func(other wire.Match) bool { return other.Name == match.Name && other.Owner == match.Owner }) {
				valid = append(valid, match)
			}
		case invalid.Status != wire.MatchRevoked || match.Final && !invalid.Final:
			invalid = match
		}
	}
	for row, err := range m.snap.AllCertificates(state.CertQuery{SPKIHash: hash}) {
		if err := cmp.Or(err, m.r.Context().Err()); err != nil {
			return err
		}
		add(m.storedMatch(row))
	}
	imported, err := m.snap.ImportedWithKey(hash, math.MaxInt)
	if err != nil {
		return err
	}
	for _, cert := range imported {
		add(m.untrackedMatch(m.snap.CACertByKID(cert.ID.KID).Issuer, cert.ID.KID, cert.Revocation, cert))
	}
	// The revoked certificate may be unstored or archived. The mark may also be that of a signing key.
	if len(valid) == 0 && !invalid.Final && m.readsAllKeys() {
		if because, err := m.snap.Compromised(hash); err != nil {
			return err
		} else if because != "" {
			add(wire.Match{Type: wire.MatchCertificate, Status: wire.MatchRevoked, Final: true})
		}
	}
	if len(valid) == 0 && invalid.Query != "" {
		valid = append(valid, invalid)
	}
	m.matches = append(m.matches, valid...)
	return nil
}

// matchSerial returns the status of a certificate, whether or not the cluster has a record of it.
func (m *matcher) matchSerial(query string) error {
	kid, text, _ := strings.Cut(query, ":")
	id := lifecycle.UntrackedID{KID: kid, Serial: lifecycle.RawSerial(text)}
	if id.Serial.Check() != nil {
		return wire.Errorf(wire.Invalid, "serials must have the form KID:SERIAL, with the serial number in lowercase hex")
	}
	var issuer lifecycle.KeyID
	if ca := m.snap.CACertByKID(kid); ca != nil {
		issuer = ca.Issuer
	} else if ca := m.snap.SSHKeyOf(kid); ca != nil && m.allows(permission.KeyRead, ca.Key) {
		issuer = ca.Key
	} else {
		return nil
	}
	serial, _ := lifecycle.SerialOf(id.Serial.Bytes()) // no row has the zero serial
	row, errRow := m.snap.Certificate(serial)
	revocation, errRevocation := m.snap.Untracked(id)
	imported, errImported := m.snap.ImportedCertificate(id)
	if err := cmp.Or(errRow, errRevocation, errImported); err != nil {
		return err
	}
	match := m.untrackedMatch(issuer, kid, revocation, imported)
	if row != nil && row.IssuerKID == kid {
		match = m.storedMatch(row)
	}
	if match.Status == wire.MatchGood && m.sshCAWithdrawn(kid) {
		match.Status = wire.MatchWithdrawn
	}
	match.Query = query
	m.matches = append(m.matches, match)
	return nil
}

func (m *matcher) storedMatch(row *lifecycle.Certificate) wire.Match {
	match := m.certificateMatch(row.Issuer, row.IssuerKID, row.Revocation, row.NotAfter)
	match.ID = row.Serial.String()
	if m.reads().certificate(row) {
		match.Owner = row.Requester
	}
	// A host's key stays good, because it can still renew its certificate.
	if match.Status == wire.MatchGood && len(row.Hosts) == 0 && m.sshCAWithdrawn(row.IssuerKID) {
		match.Status = wire.MatchWithdrawn
	}
	return match
}

// sshCAWithdrawn reports whether kid is a withdrawn SSH CA key, whose certificates ssh rejects.
func (m *matcher) sshCAWithdrawn(kid string) bool {
	ca := m.snap.SSHKeyOf(kid)
	return ca != nil && m.snap.Version(ca.Key, ca.Version).Withdrawn
}

// untrackedMatch describes a certificate without a row. revocation and imported may be nil.
func (m *matcher) untrackedMatch(issuer lifecycle.KeyID, kid string, revocation *lifecycle.UntrackedRevocation, imported *state.Imported) wire.Match {
	var r *lifecycle.CertRevocation
	if revocation != nil {
		r = &revocation.CertRevocation
	}
	if imported == nil {
		return m.certificateMatch(issuer, kid, r, 0)
	}
	match := m.certificateMatch(issuer, kid, r, imported.NotAfter)
	match.ID = string(imported.ID.Serial)
	return match
}

func (m *matcher) certificateMatch(issuer lifecycle.KeyID, kid string, r *lifecycle.CertRevocation, notAfter lifecycle.Instant) wire.Match {
	held := r != nil && r.Reason == lifecycle.CertificateHold
	match := wire.Match{Type: wire.MatchCertificate, Status: m.statusOf(r != nil && !held || m.issuerRevoked(kid), notAfter), Name: string(issuer),
		ExpiresAt: wire.Time(notAfter), Final: r != nil && r.Reason.IsCompromise()}
	if held && match.Status != wire.MatchRevoked { // signatures are verified with expired certificates too
		match.Status = wire.MatchOnHold
	}
	return match
}

// issuerRevoked reports whether a revocation or hold of a CA key invalidates its certificates.
func (m *matcher) issuerRevoked(kid string) bool {
	if ca := m.snap.CACertByKID(kid); ca != nil {
		if revoked := m.snap.RevokedInChain(ca); revoked == nil || m.snap.CAKeyDistrustedAt(ca) != 0 {
			return revoked != nil
		}
		// Whoever has a leaked key can present any chain of its CA.
		return !m.snap.HasValidChain(ca, m.now())
	}
	return m.snap.SSHCARevocation(kid) != nil
}
