package scancmd

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/scan"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	maxKeyPairs     = 100_000
	maxPlaces       = 20 // in each list of a key pair
	maxSubjectBytes = 256

	inventoryMemory = 16 << 20 // added to softMemoryLimit
)

// A keyStatus tells whether a SOURCE has a private key, and whether a trusted source trusts it.
type keyStatus string

const (
	statusExposed keyStatus = "exposed" // both
	statusPrivate keyStatus = "private"
	statusTrusted keyStatus = "trusted"
	statusPublic  keyStatus = "public" // neither
)

// keyStatuses is the order of the output.
var keyStatuses = []keyStatus{statusExposed, statusPrivate, statusTrusted, statusPublic}

// A keyPair is everything that the scan has found about one public key.
type keyPair struct {
	SPKIHash       string    `json:"spki_sha256"`     // "" if the key exists only in SSH's format
	SSHFingerprint string    `json:"ssh_fingerprint"` // "" if SSH has no format for it
	Algorithm      string    `json:"algorithm"`
	Status         keyStatus `json:"status"`
	Subjects       []string  `json:"subjects"`
	ExpiresAt      wire.Time `json:"expires_at,omitzero"` // of the certificate that expires last

	Private    []place `json:"private"`
	Public     []place `json:"public"`
	TrustedBy  []trust `json:"trusted_by"`
	MorePlaces int     `json:"more_places,omitempty"`
	Note       string  `json:"note,omitempty"` // why a private key may be trusted nevertheless

	id           string // the first of a find's keyHashes
	neverExpires bool   // one of its certificates
	morePrivate  bool   // Private is incomplete
	locked       *place // of an encrypted copy in a SOURCE
	unverified   *place // of a certificate that a trusted CA may have issued
}

// A trust is a place in a trusted source that has a key, or the CA of its certificate.
type trust struct {
	place
	CA   string `json:"ca,omitempty"` // its subject or SSH fingerprint
	Note string `json:"note,omitempty"`
}

// compared describes what the status private is based on.
type compared struct {
	Sources int      `json:"trusted_sources"` // that have a key
	Keys    int      `json:"trusted_keys"`
	Limits  []string `json:"limits"`
}

// An inventory joins finds by their public key. It includes the cluster's keys, because they may be the
// CAs of others, and omits them only from its result.
type inventory struct {
	now     time.Time
	byID    map[string]*keyPair
	keys    []*keyPair // in the order in which they were found
	omitted int        // finds beyond maxKeyPairs

	managed map[string]bool // the IDs of the keys in the report's items
	valid   map[string]bool // those that are listed as valid private keys

	certificates certificateSet

	trustedFinds, trustedSources int
	gaps                         []skipped
}

func newInventory(now time.Time) *inventory {
	return &inventory{now: now, byID: map[string]*keyPair{}, managed: map[string]bool{}, valid: map[string]bool{}, certificates: newCertificateSet()}
}

// claim records that the report's items list a find.
func (inv *inventory) claim(f *find, status wire.MatchStatus) {
	if len(f.keyHashes) == 0 {
		return
	}
	inv.managed[f.keyHashes[0]] = true
	if f.Kind == scan.PrivateKey && isValid(status) {
		inv.valid[f.keyHashes[0]] = true
	}
}

// add records a key or certificate, after the cluster has been asked about it.
func (inv *inventory) add(f *find) {
	key := inv.keyOf(f)
	if key == nil {
		inv.omitted++
		return
	}
	if f.Kind == scan.Certificate {
		inv.addCertificate(key, f)
	}
	switch {
	case f.trusted && inv.hasExpired(f.notAfter):
		key.addPlace(&key.Public, f.at)
		key.Note = fmt.Sprintf("its certificate at %s has expired, but a verifier that pins it may not check that", f.at)
	case f.trusted:
		key.addTrust(trust{place: f.at})
	case f.Kind == scan.PrivateKey:
		if !key.addPlace(&key.Private, f.at) {
			key.morePrivate = true
		}
	default:
		key.addPlace(&key.Public, f.at)
		if f.Locked && key.locked == nil {
			key.locked = new(f.at)
		}
	}
}

func (inv *inventory) hasExpired(notAfter time.Time) bool {
	return !notAfter.IsZero() && inv.now.After(notAfter)
}

// keyOf returns nil if the key is new, and the inventory is full.
func (inv *inventory) keyOf(f *find) *keyPair {
	var id string
	if len(f.keyHashes) > 0 {
		id = f.keyHashes[0]
	} else { // a certificate for a key of an unsupported type
		facts, _ := lifecycle.ReadCertificate(f.X509) // the scanner has read it
		id = hashOf(facts.SPKI)
	}
	if key := inv.byID[id]; key != nil || len(inv.keys) == maxKeyPairs {
		return key
	}
	key := &keyPair{id: id, Algorithm: algorithmOf(f), Subjects: []string{}, Private: []place{}, Public: []place{}, TrustedBy: []trust{}}
	if f.SPKI != nil || f.SSHKey == nil {
		key.SPKIHash = id
	}
	if f.SSHKey != nil {
		sum := sha256.Sum256(f.SSHKey)
		key.SSHFingerprint = "SHA256:" + base64.RawStdEncoding.EncodeToString(sum[:])
	}
	inv.byID[id] = key
	inv.keys = append(inv.keys, key)
	return key
}

func algorithmOf(f *find) string {
	public, _ := pqx509.ParsePKIXPublicKey(f.SPKI) // nil if the key has no such form
	switch key := public.(type) {
	case *rsa.PublicKey:
		return fmt.Sprintf("RSA-%d", key.N.BitLen())
	case *ecdsa.PublicKey:
		return fmt.Sprintf("ECDSA-P%d", key.Params().BitSize)
	case ed25519.PublicKey:
		return "Ed25519"
	case *mldsa.PublicKey:
		return key.Parameters().String()
	}
	if key, err := userinput.ParseSSHKey(f.SSHKey); err == nil {
		return key.Type()
	}
	return "unknown"
}

// sameFile reports whether two places differ only within a file, or within a git pack.
func (p place) sameFile(other place) bool {
	return p.Path == other.Path && p.Commit == other.Commit && p.listedFile() == other.listedFile()
}

// addPlace adds a place to one of k's lists, once for each file. If the list is full, it only counts the
// place, and returns false.
func (k *keyPair) addPlace(list *[]place, at place) bool {
	if slices.ContainsFunc(*list, at.sameFile) {
		return true
	}
	if len(*list) == maxPlaces {
		k.MorePlaces++
		return false
	}
	*list = append(*list, at)
	return true
}

func (k *keyPair) addTrust(t trust) {
	switch {
	case slices.ContainsFunc(k.TrustedBy, func(old trust) bool { return old.CA == t.CA && old.sameFile(t.place) }):
	case len(k.TrustedBy) == maxPlaces:
		k.MorePlaces++
	default:
		k.TrustedBy = append(k.TrustedBy, t)
	}
}

// directTrust returns the places that have the key itself.
func (k *keyPair) directTrust() []trust {
	return slices.DeleteFunc(slices.Clone(k.TrustedBy), func(t trust) bool { return t.CA != "" })
}

// describeCertificate adds the subject and the expiry of one of k's certificates.
func (k *keyPair) describeCertificate(subject string, notAfter time.Time) {
	if subject = cleanSubject(subject); subject != "" && len(k.Subjects) < maxPlaces && !slices.Contains(k.Subjects, subject) {
		k.Subjects = append(k.Subjects, subject)
	}
	k.neverExpires = k.neverExpires || notAfter.IsZero()
	if k.neverExpires {
		k.ExpiresAt = 0
	} else {
		k.ExpiresAt = max(k.ExpiresAt, wire.AsTime(notAfter))
	}
}

// cleanSubject makes hostile text safe to print.
func cleanSubject(subject string) string {
	if subject = userinput.Redact(subject); len(subject) > maxSubjectBytes {
		subject = strings.ToValidUTF8(subject[:maxSubjectBytes], "") + "..."
	}
	return printable(subject)
}

func (k *keyPair) status() keyStatus {
	switch private, trusted := len(k.Private) > 0, len(k.TrustedBy) > 0; {
	case private && trusted:
		return statusExposed
	case private:
		return statusPrivate
	case trusted:
		return statusTrusted
	}
	return statusPublic
}

func (inv *inventory) skip(at place, reason string) {
	inv.gaps = append(inv.gaps, skipped{place: at, Reason: reason})
}

// result returns the keys that the cluster does not manage, the most urgent first. Call it once.
func (inv *inventory) result() []*keyPair {
	inv.trustThroughCAs()
	if inv.omitted > 0 {
		inv.skip(place{Path: "..."}, fmt.Sprintf("only %d key pairs are listed, and %d further finds are not; scan the sources separately", maxKeyPairs, inv.omitted))
	}
	keys := []*keyPair{}
	for _, key := range inv.keys {
		key.Status = key.status()
		if key.Status != statusPrivate {
			key.Note = ""
		}
		if key.Status == statusPrivate && key.unverified != nil {
			inv.skip(*key.unverified, "a trusted CA may have issued this certificate for a private key, but its chain has an unsupported algorithm or encoding; check it with openssl verify")
		}
		if key.Status == statusTrusted && key.locked != nil {
			inv.skip(*key.locked, fmt.Sprintf("%s trusts this locked private key, so only its password protects it; replace it", key.TrustedBy[0].place))
		}
		// An expired certificate of ours must not hide that something else still trusts its key.
		if inv.managed[key.id] && (key.Status != statusExposed || inv.valid[key.id]) {
			continue
		}
		if key.morePrivate {
			inv.skip(key.Private[0], fmt.Sprintf("only %d places of this private key are listed; scan the sources separately to list all", maxPlaces))
		}
		keys = append(keys, key)
	}
	slices.SortStableFunc(keys, func(a, b *keyPair) int {
		byStatus := cmp.Compare(slices.Index(keyStatuses, a.Status), slices.Index(keyStatuses, b.Status))
		return cmp.Or(byStatus, cmp.Compare(len(b.Note), len(a.Note)))
	})
	return keys
}

// reportInventory adds the inventory to the report, with everything that may make it wrong.
func (m *matcher) reportInventory(trusted []string) {
	inv, r := m.inventory, &m.report
	r.Compared = &compared{Sources: inv.trustedSources, Limits: []string{}}
	for _, key := range inv.keys {
		if len(key.TrustedBy) > 0 { // before result adds trust through CAs
			r.Compared.Keys++
		}
	}
	r.Keys = inv.result()
	for _, gap := range inv.gaps {
		m.addSkipped(gap)
	}
	if len(trusted) > 0 {
		r.Compared.Limits = append(r.Compared.Limits, "a key is matched to its CA only if its certificate chain was found too")
	}
	if slices.ContainsFunc(trusted, func(source string) bool { return strings.HasPrefix(strings.ToLower(source), "tls://") }) {
		r.Compared.Limits = append(r.Compared.Limits, "a TLS server shows only one of its certificates, and not the CAs of its clients")
	}
	if len(trusted) > 0 && inv.certificates.hasRevoked {
		r.Compared.Limits = append(r.Compared.Limits, "this cluster's revoked certificates count as untrusted, but a server without its CRL or KRL accepts them")
	}
	r.NotSearched = append(r.NotSearched, "other key formats, such as age and XML")
	if m.offline {
		r.NotSearched = append(r.NotSearched, "JWTs")
	}
	if len(m.restricted) > 0 {
		r.Warnings = append(r.Warnings, "your roles hide some of the cluster's keys, so they may be listed as unmanaged; ask an admin to scan")
	}
	doubtful := 0
	for _, key := range r.Keys {
		if key.Note != "" {
			doubtful++
		}
	}
	if doubtful > 0 {
		r.Warnings = append(r.Warnings, output.Count(doubtful, "private key")+" may be trusted after all; see "+output.Plural(doubtful, "its note", "their notes"))
	}
}

// count returns the number of keys with a status.
func (r report) count(status keyStatus) (n int) {
	for _, key := range r.Keys {
		if key.Status == status {
			n++
		}
	}
	return n
}
