package scancmd

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/cmd/internal/scan"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	maxBatch       = wire.MaxLookup / 2 // a find adds at most two elements to a list
	maxBatchBytes  = 8 << 20
	maxPrivateKeys = 20_000
	maxSkipped     = 10_000
)

// A find is an object whose matches are being looked up.
type find struct {
	scan.Find
	at          place
	inDirectory bool // its file was not named as an argument
	trusted     bool // it is in a trusted source

	kid       string              // of its key, or in a JWT's header
	keyHashes []string            // of its key
	issuerKID string              // of an SSH certificate whose signature is valid
	sshCA     ssh.PublicKey       // likewise
	issuers   []string            // hashes that identify the issuer of an X.509 certificate
	serial    lifecycle.RawSerial // of a certificate
	notAfter  time.Time           // of a certificate; zero if it never expires
	signed    string              // KID:SERIAL, once a CA of ours has proved to be its issuer
	revoked   bool                // a CA of ours has issued this certificate, and it is revoked or withdrawn
}

// A matcher looks finds up in batches, and retains only what is ours.
type matcher struct {
	lookup func(wire.Lookup) (*wire.LookupResult, error)
	leaked bool
	flags  string // appended to each command
	report report
	count  int // of all finds

	inventory *inventory // nil without --all
	offline   bool       // lookup asks no cluster

	batch      []*find
	batchBytes int
	restricted []wire.MatchType
	listed     map[entry]int // index in report.Items or report.Skipped

	// The cluster cannot identify the key of a certificate that it has not stored. finish pairs the two
	// by the key's hash, if the sources contain both.
	privateKeys map[string]*find
	unrecorded  map[string][]pairing
}

// An entry is listed once, however often a file repeats it.
type entry struct {
	path, file string
	kind       scan.Kind
	identity   string
}

type pairing struct {
	certificate *find
	match       wire.Match
}

func newMatcher(leaked bool, flags string) *matcher {
	return &matcher{leaked: leaked, flags: flags, report: report{Items: []item{}, Skipped: []skipped{}},
		listed: map[entry]int{}, privateKeys: map[string]*find{}, unrecorded: map[string][]pairing{}}
}

// skip lists something that was not checked. Only a gap in git's objects is tolerable.
func (m *matcher) skip(at place, reason string) {
	m.addSkipped(skipped{place: at, Reason: reason, tolerable: at.History})
}

func (m *matcher) addSkipped(s skipped) {
	if len(m.report.Skipped) >= maxSkipped {
		s.Place, s.Reason = scan.Place{}, "more was skipped than can be listed; scan it separately"
	}
	key := entry{s.Path, s.listedFile(), scan.Unreadable, fmt.Sprint(s.Reason, s.tolerable, s.Trusted)}
	if _, ok := m.listed[key]; !ok {
		m.listed[key] = len(m.report.Skipped)
		m.report.Skipped = append(m.report.Skipped, s)
	}
}

// listedFile treats all objects of a git pack as one file, because each version of a file is an object.
func (p place) listedFile() string {
	if p.History {
		return ""
	}
	return p.File
}

func (m *matcher) add(f find) error {
	m.count++
	if f.trusted {
		return m.addTrusted(f)
	}
	if f.Kind == scan.Unsupported && m.inventory != nil { // it matters as much as a locked key
		f.Kind = scan.Unreadable
	}
	switch f.Kind {
	case scan.Unreadable:
		m.addSkipped(skipped{place: f.at, Reason: f.Problem, tolerable: (f.inDirectory && f.InArchive) || f.History})
		return nil
	case scan.Unopened:
		m.addSkipped(skipped{place: f.at, Reason: f.Problem, tolerable: f.inDirectory || f.InDiff || f.History})
		return nil
	case scan.Unsupported:
		m.addSkipped(skipped{place: f.at, Reason: f.Problem, tolerable: true})
		return nil
	}
	return m.enqueue(f)
}

// enqueue adds a find to the batch, and looks up a full batch.
func (m *matcher) enqueue(f find) error {
	f.identify()
	m.batch, m.batchBytes = append(m.batch, &f), m.batchBytes+len(f.X509)+len(f.SSHCertificate)+len(f.SPKI)
	if f.Token != nil {
		m.batchBytes += f.Token.Size()
	}
	if len(m.batch) < maxBatch && m.batchBytes < maxBatchBytes {
		return nil
	}
	return m.flush()
}

func (m *matcher) finish() error {
	if err := m.flush(); err != nil {
		return err
	}
	for _, hash := range slices.Sorted(maps.Keys(m.unrecorded)) {
		for _, pair := range m.unrecorded[hash] {
			if key := m.privateKeys[hash]; key != nil {
				key.X509, key.SSHCertificate = pair.certificate.X509, pair.certificate.SSHCertificate
				m.list(key, pair.match)
			}
		}
	}
	return nil
}

func hashOf(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// identify computes what a lookup needs. None of it is secret, or can stand in for a secret.
func (f *find) identify() {
	for _, key := range [][]byte{f.SPKI, f.SSHKey} {
		if key != nil {
			f.keyHashes = append(f.keyHashes, hashOf(key))
		}
	}
	f.kid, _ = publish.Thumbprint(f.SPKI) // our keys have one
	switch {
	case f.Token != nil:
		f.kid = f.Token.KID
	case f.X509 != nil:
		cert, err := userinput.ParseCertificate(f.X509)
		facts, errFacts := lifecycle.ReadCertificate(f.X509)
		if err != nil || errFacts != nil {
			return // only its key can match
		}
		f.serial, f.notAfter, f.issuers = lifecycle.NewRawSerial(facts.Serial), cert.NotAfter, []string{hashOf(cert.RawIssuer)}
		if len(cert.AuthorityKeyId) > 0 { // the CA may have been renamed
			f.issuers = append(f.issuers, hashOf(cert.AuthorityKeyId))
		}
	case f.SSHCertificate != nil:
		f.identifySSH()
	}
}

// identifySSH derives the serial number as authority.IdentifySSHCertificate does.
func (f *find) identifySSH() {
	key, _ := userinput.ParseSSHKey(f.SSHCertificate) // the scanner has parsed it
	cert := key.(*ssh.Certificate)
	unsigned := *cert
	unsigned.Signature = nil
	tbs := userinput.EncodableSSHKey(&unsigned).Marshal()
	tbs = tbs[:len(tbs)-4] // the length of the empty signature
	ca, ok := cert.SignatureKey.(ssh.CryptoPublicKey)
	if !ok || cert.SignatureKey.Verify(tbs, cert.Signature) != nil {
		return
	}
	f.sshCA = cert.SignatureKey
	if spki, err := x509.MarshalPKIXPublicKey(ca.CryptoPublicKey()); err == nil {
		f.issuerKID, _ = publish.Thumbprint(spki) // our keys have one
	}
	hash := sha256.Sum256(tbs)
	f.serial = lifecycle.NewRawSerial(binary.BigEndian.AppendUint64(append([]byte{2}, hash[:15]...), cert.Serial))
	if serial, err := pki.ParseSSHKeyID(cert.KeyId); err == nil && serial.SSH() == cert.Serial {
		f.serial = lifecycle.NewRawSerial(serial[:])
	}
	if cert.ValidBefore <= math.MaxUint32 {
		f.notAfter = time.Unix(int64(cert.ValidBefore), 0)
	}
}

// matches holds the results of lookups by query.
type matches map[string][]wire.Match

func (ms matches) of(query string, types ...wire.MatchType) []wire.Match {
	return slices.DeleteFunc(slices.Clone(ms[query]), func(m wire.Match) bool { return !slices.Contains(types, m.Type) })
}

// providerKeys returns the keys with which the cluster would verify t as a login. A provider also signs
// JWTs for other audiences.
func (ms matches) providerKeys(t *scan.Token) (keys []wire.Match) {
	for _, key := range ms[""] {
		issuerFits := t.Issuer == key.Issuer || strings.HasPrefix(key.Issuer, "spiffe://") // a JWT-SVID may have any iss
		kidFits := t.KID == "" || key.ID == "" || t.KID == key.ID
		if key.Type == wire.MatchProvider && issuerFits && kidFits && slices.Contains(t.Audiences, key.Audience) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (m *matcher) request(q wire.Lookup, into matches) error {
	size := 0
	for _, list := range []*[]string{&q.KIDs, &q.Keys, &q.Tokens, &q.Issuers, &q.Serials} {
		slices.Sort(*list)
		*list = slices.DeleteFunc(slices.Compact(*list), func(s string) bool { return s == "" })
		size += len(*list)
	}
	if size == 0 && !q.Providers {
		return nil
	}
	result, err := m.lookup(q)
	if err != nil {
		return err
	}
	for _, match := range result.Matches {
		into[match.Query] = append(into[match.Query], match)
	}
	m.restricted = result.Restricted
	return nil
}

// flush looks up the batch. A second request has the serial numbers of the certificates that our CAs
// have provably signed.
func (m *matcher) flush() error {
	var first, second wire.Lookup
	for _, f := range m.batch {
		first.KIDs = append(first.KIDs, f.kid, f.issuerKID)
		first.Keys = append(first.Keys, f.keyHashes...)
		first.Tokens = append(first.Tokens, hex.EncodeToString(f.TokenHash))
		first.Issuers = append(first.Issuers, f.issuers...)
		first.Providers = first.Providers || f.Kind == scan.JWT
	}
	found := matches{}
	if err := m.request(first, found); err != nil {
		return err
	}
	for _, f := range m.batch {
		if kid := f.signer(found); kid != "" && f.serial.Check() == nil {
			f.signed = kid + ":" + string(f.serial)
			second.Serials = append(second.Serials, f.signed)
		}
	}
	if err := m.request(second, found); err != nil {
		return err
	}
	for _, f := range m.batch {
		switch f.Kind {
		case scan.JWT:
			m.matchJWT(f, found)
		case scan.APIToken:
			m.matchToken(f, found)
		default:
			m.matchKey(f, found)
			if m.inventory != nil {
				m.inventory.add(f)
			}
		}
	}
	clear(m.batch)
	m.batch, m.batchBytes = m.batch[:0], 0
	return nil
}

// signer returns the kid of the CA of ours that signed a certificate, or "".
func (f *find) signer(found matches) string {
	for _, ca := range found.of(f.issuerKID, wire.MatchSigningKey) {
		if ca.ID == f.issuerKID {
			return ca.ID
		}
	}
	for _, hash := range f.issuers {
		for _, ca := range found.of(hash, wire.MatchIssuer) {
			cert, errCert := userinput.ParseCertificate(f.X509)
			key, errKey := x509.ParsePKIXPublicKey(ca.PublicKey)
			if errCert == nil && errKey == nil && (&x509.Certificate{PublicKey: key}).CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil {
				return ca.ID
			}
		}
	}
	return ""
}

// skipIfRestricted reports an unmatched secret as unchecked, if the caller cannot read all of these types.
func (m *matcher) skipIfRestricted(f *find, what string, types ...wire.MatchType) {
	if m.leaked && slices.ContainsFunc(types, func(t wire.MatchType) bool { return slices.Contains(m.restricted, t) }) {
		m.skip(f.at, what+" may belong to this cluster, but your roles do not let you identify it; ask an admin to scan it")
	}
}

func (m *matcher) matchToken(f *find, found matches) {
	if m.offline {
		m.addSkipped(skipped{place: f.at, Reason: "only its cluster can check a Chancery token; scan it without --offline"})
		return
	}
	tokens := found.of(hex.EncodeToString(f.TokenHash), wire.MatchToken, wire.MatchEnrolment, wire.MatchJoinToken)
	for _, match := range tokens {
		m.list(f, match)
	}
	if len(tokens) == 0 {
		m.skipIfRestricted(f, "a Chancery token", wire.MatchToken)
	}
}

// expiring returns a match with the expiry of the object that was found.
func expiring(match wire.Match, at time.Time) wire.Match {
	if match.ExpiresAt = 0; !at.IsZero() {
		match.ExpiresAt = wire.AsTime(at)
		if isValid(match.Status) && time.Now().After(at) {
			match.Status = wire.MatchExpired
		}
	}
	return match
}

// matchJWT lists one JWT for each file, key and status: the one that expires last. A log may have millions.
func (m *matcher) matchJWT(f *find, found matches) {
	t, ours := f.Token, false
	for _, match := range append(found.of(f.kid, wire.MatchSigningKey), found.providerKeys(t)...) {
		if match = expiring(match, t.Expiry); !t.Expiry.IsZero() && time.Now().After(t.Expiry) {
			match.Status = wire.MatchExpired // whatever became of its key
		}
		i, listed := m.listed[f.entry(match)]
		if listed && cmp.Or(m.report.Items[i].ExpiresAt, math.MaxInt64) >= cmp.Or(match.ExpiresAt, math.MaxInt64) {
			ours = true
		} else if t.SignedBy(match.PublicKey) {
			if listed {
				m.report.Items[i].place, m.report.Items[i].ExpiresAt = f.at, match.ExpiresAt
			}
			m.list(f, match)
			ours = true
		}
	}
	if !ours && (t.Expiry.IsZero() || time.Now().Before(t.Expiry)) {
		m.skipIfRestricted(f, "a JWT", wire.MatchSigningKey, wire.MatchProvider)
	}
}

// worst returns the first match that is revoked or withdrawn, or else on hold, or else the first of all.
func worst(matches []wire.Match) wire.Match {
	i := slices.IndexFunc(matches, func(match wire.Match) bool { return isDistrusted(match.Status) })
	if i < 0 {
		i = slices.IndexFunc(matches, func(match wire.Match) bool { return match.Status == wire.MatchOnHold })
	}
	return matches[max(0, i)]
}

// matchKey lists every use of a private key, because each needs its own revocation. Of a public key or
// certificate, it lists the worst.
func (m *matcher) matchKey(f *find, found matches) {
	all := slices.DeleteFunc(found.of(f.kid, wire.MatchSigningKey), func(key wire.Match) bool { return !bytes.Equal(key.PublicKey, f.SPKI) })
	for _, cert := range found.of(f.signed, wire.MatchCertificate) {
		// Other matches do not count: revoking a key here has no effect on another CA's certificate for it.
		f.revoked = f.revoked || isDistrusted(cert.Status)
		held := cert.Status == wire.MatchOnHold
		cert = expiring(cert, f.notAfter)
		if held { // signatures are verified with expired certificates too
			cert.Status = wire.MatchOnHold
		}
		if all = append(all, cert); cert.ID == "" && len(f.keyHashes) > 0 {
			if pairs := m.unrecorded[f.keyHashes[0]]; !slices.ContainsFunc(pairs, func(p pairing) bool { return p.match.Query == cert.Query }) {
				m.unrecorded[f.keyHashes[0]] = append(pairs, pairing{f, cert})
			}
		}
	}
	types := []wire.MatchType{wire.MatchSSHLogin, wire.MatchCertLogin, wire.MatchNode}
	if len(all) == 0 || f.Kind == scan.PrivateKey { // otherwise, the key's other certificates are beside the point
		types = append(types, wire.MatchCertificate)
	}
	for _, hash := range f.keyHashes {
		all = append(all, found.of(hash, types...)...)
	}
	if f.Kind != scan.PrivateKey {
		if len(all) > 0 {
			m.list(f, worst(all))
		}
		return
	}
	// A bare match says only that the key was reported as compromised, which another revocation implies.
	isBare := func(match wire.Match) bool { return match.Type == wire.MatchCertificate && match.Name == "" }
	revoked := slices.ContainsFunc(all, func(match wire.Match) bool { return !isBare(match) && match.Status == wire.MatchRevoked })
	for _, match := range all {
		if !isBare(match) || !revoked {
			m.list(f, match)
			revoked = revoked || isBare(match)
		}
	}
	if !slices.ContainsFunc(all, func(match wire.Match) bool { return match.Final || isValid(match.Status) }) {
		m.skipIfRestricted(f, "a private key", wire.MatchSigningKey, wire.MatchSSHLogin)
	}
	if m.offline {
		return // no certificate is ours
	}
	if hash := f.keyHashes[0]; m.privateKeys[hash] == nil && len(m.privateKeys) < maxPrivateKeys {
		m.privateKeys[hash] = &find{Find: scan.Find{Kind: f.Kind}, at: f.at, keyHashes: f.keyHashes}
	} else if m.privateKeys[hash] == nil && m.leaked {
		m.skip(f.at, fmt.Sprintf("only the first %d private keys were compared with unstored certificates", maxPrivateKeys))
	} else if key := m.privateKeys[hash]; key != nil && key.at.History {
		key.at = f.at // a copy outside git's objects fails the scan even if it is revoked
	}
}

func (f *find) entry(match wire.Match) entry {
	return entry{f.at.Path, f.at.listedFile(), f.Kind, fmt.Sprintln(f.at.History, match.Query, match.Type, match.Name, match.ID, match.Owner, match.Status)}
}

func (m *matcher) list(f *find, match wire.Match) {
	if m.inventory != nil {
		m.inventory.claim(f, match.Status)
	}
	key := f.entry(match)
	if _, ok := m.listed[key]; ok {
		return
	}
	m.listed[key] = len(m.report.Items)
	next := []string{}
	for _, command := range commands(f, match, m.leaked) {
		next = append(next, command+m.flags)
	}
	m.report.Items = append(m.report.Items, item{place: f.at, Kind: f.Kind, Status: match.Status, Owner: match.Owner,
		Description: describe(f, match), ExpiresAt: match.ExpiresAt, Next: next})
}
