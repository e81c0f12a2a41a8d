package lifecycle

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// A Source identifies what a token, an ACME account or a certificate was derived from. Its form is
// KIND:NAME, such as token:3f9c2a7be01d4c58. Rows have one from Format 6 on.
//
// Several principals can have the same SSH key, client certificate or JWT rule. From Format 7 on,
// KIND:NAME@PRINCIPAL stands for one principal's use of such a credential.
type Source string

// SourceKind is the part of a Source before the colon. The values are stored and never change.
type SourceKind string

// The kinds of sources.
const (
	FromToken      SourceKind = "token"      // an API token or an ACME account, by ID
	FromClientCert SourceKind = "cert"       // the key of a client certificate, by a prefix of its hash
	FromSSHKey     SourceKind = "ssh"        // by fingerprint
	FromJWTRule    SourceKind = "jwt"        // PROVIDER/HASH
	FromIDP        SourceKind = "idp"        // every JWT rule of a provider
	FromPrincipal  SourceKind = "principal"  // every credential of a principal
	FromNode       SourceKind = "node"       // the node that certified a key, by a prefix of its ID
	FromUnrecorded SourceKind = "unrecorded" // a credential of the named principal that was used before Format 6
	FromFirstKey   SourceKind = "key"        // the first key of certificates that renewed themselves to other keys, by a prefix of its hash
	FromPerson     SourceKind = "person"     // a PersonID or a PersonSub; rows record it in addition to the credential
)

// SourceKinds lists every kind.
var SourceKinds = []SourceKind{FromToken, FromClientCert, FromSSHKey, FromJWTRule, FromIDP, FromPrincipal, FromNode, FromUnrecorded, FromFirstKey, FromPerson}

const (
	// sourceDigits keeps certificate rows small. A collision can only make a revocation cover more.
	sourceDigits   = 16
	maxSourceBytes = 384 // a PersonSub has up to 323
)

// Of returns the source of this kind with a name. Kinds that use a hash have their own constructors.
func (k SourceKind) Of(name string) Source { return Source(string(k) + ":" + name) }

func hashPrefix(digits string) string { return digits[:min(len(digits), sourceDigits)] }

// ClientCertSource returns the source for an element of Principal.Certs.
func ClientCertSource(spkiHash string) Source { return FromClientCert.Of(hashPrefix(spkiHash)) }

// FirstKeySource returns the source of the certificates that descend from a public key, through
// renewals that changed the key without a credential.
func FirstKeySource(spkiHash []byte) Source {
	return FromFirstKey.Of(hashPrefix(hex.EncodeToString(spkiHash)))
}

// Source returns the source of the certificates whose keys the node certified.
func (n NodeID) Source() Source { return FromNode.Of(hashPrefix(string(n))) }

// Source returns the source of what JWTs that match the rule have requested. It ignores Extended,
// as the removal of a rule does.
func (i Identity) Source() Source {
	sum := sha256.Sum256([]byte(i.String()))
	return FromJWTRule.Of(i.IDP + "/" + hashPrefix(hex.EncodeToString(sum[:])))
}

// Kind returns the part before the colon.
func (s Source) Kind() SourceKind {
	kind, _, _ := strings.Cut(string(s), ":")
	return SourceKind(kind)
}

// Name returns the part after the colon.
func (s Source) Name() string {
	_, name, _ := strings.Cut(string(s), ":")
	return name
}

// Shareable reports whether s is an SSH key, a client certificate or a JWT rule.
func (s Source) Shareable() bool {
	kind := s.Kind()
	return kind == FromSSHKey || kind == FromClientCert || kind == FromJWTRule
}

// UsedBy returns the source for a principal's use of s. It returns s if s is not shareable, or already
// has a principal.
func (s Source) UsedBy(principal string) Source {
	if !s.Shareable() || s.Principal() != "" {
		return s
	}
	return s + "@" + Source(principal)
}

// Credential returns s without its principal.
func (s Source) Credential() Source {
	if credential, _, ok := strings.Cut(string(s), "@"); ok && s.Shareable() {
		return Source(credential)
	}
	return s
}

// Principal returns the principal that UsedBy added, or "" if there is none.
func (s Source) Principal() string {
	return strings.TrimPrefix(string(s[len(s.Credential()):]), "@")
}

// Provider returns the identity provider of a JWT rule, or "" for other kinds.
func (s Source) Provider() Source {
	if s.Kind() != FromJWTRule {
		return ""
	}
	provider, _, _ := strings.Cut(s.Name(), "/")
	return FromIDP.Of(provider)
}

// Check validates the form of a source. Apply calls it, so a new kind needs a new format.
func (s Source) Check() error {
	for _, kind := range SourceKinds {
		if s.Kind() == kind && s.Name() != "" && len(s) <= maxSourceBytes && Printable(string(s)) {
			return nil
		}
	}
	return fmt.Errorf("source %q must have the form KIND:NAME, such as token:3f9c2a7be01d4c58 or idp:github", short(string(s)))
}

// A RevokedSource is a credential that was removed from a principal, or any source that was revoked as
// compromised.
type RevokedSource struct {
	Rev    uint64 `cbor:"1,keyasint"`
	Source Source `cbor:"2,keyasint"`

	// At is the time of the last compromise, or 0 after a routine removal. What was derived later is not
	// affected, because a JWT rule or a provider can be added again.
	At Instant `cbor:"3,keyasint"`

	// Principal is the last principal from which the credential was removed, if any.
	Principal string `cbor:"4,keyasint,omitempty"`

	// The other fields are set from Format 8 on.

	Removed  *SourceDetail `cbor:"5,keyasint,omitempty" json:",omitempty"` // the source at its last removal
	Reported *SourceDetail `cbor:"6,keyasint,omitempty" json:",omitempty"` // what its reports cover
	FirstAt  Instant       `cbor:"7,keyasint,omitempty" json:",omitempty"` // see FirstReport

	// Enforced is set if Apply has refused to register the source's key ever since the first report.
	Enforced bool `cbor:"8,keyasint,omitempty" json:",omitempty"`
}

// FirstReport returns the time of the earliest compromise that is recorded, or 0.
func (r *RevokedSource) FirstReport() Instant { return cmp.Or(r.FirstAt, r.At) }

// Holder returns the principal that had the credential, or "" if none is recorded.
func (r *RevokedSource) Holder() string { return cmp.Or(r.Source.Principal(), r.Principal) }

// A SourceDetail identifies a source's credential if it is registered again under another name.
type SourceDetail struct {
	// KeyHashes has the hex SHA-256 of each SPKI of an SSH key, an ACME account or an identity provider.
	KeyHashes []string  `cbor:"1,keyasint,omitempty" json:"key_hashes,omitempty"`
	Issuer    string    `cbor:"2,keyasint,omitempty" json:"issuer,omitempty"` // of an identity provider
	Rule      *Identity `cbor:"3,keyasint,omitempty" json:"rule,omitempty"`
}

// Keys returns KeyHashes, or nil if d is nil.
func (d *SourceDetail) Keys() []string {
	if d == nil {
		return nil
	}
	return d.KeyHashes
}

// Check validates the detail of a source. d may be nil.
func (d *SourceDetail) Check(s Source) error {
	for _, hash := range d.Keys() {
		if raw, err := hex.DecodeString(hash); err != nil || len(raw) != sha256.Size {
			return fmt.Errorf("key hash %q is not a hex SHA-256", short(hash))
		}
	}
	if d == nil || d.Rule == nil {
		return nil
	}
	if d.Rule.Source() != s.Credential() {
		return fmt.Errorf("the rule does not belong to the source %q", short(string(s)))
	}
	return d.Rule.Check()
}

// A Registration records who gave a principal an SSH key, a client certificate or a JWT rule. That
// caller may be able to log in with it. From Format 7 on.
type Registration struct {
	Credential Source    `cbor:"1,keyasint"`
	By         string    `cbor:"2,keyasint"`
	Source     Source    `cbor:"3,keyasint,omitempty"` // the credential of By
	Person     PersonID  `cbor:"4,keyasint,omitempty"`
	PersonSub  PersonSub `cbor:"5,keyasint,omitempty"`

	// Root is the credential from which Source was derived, if Source is a token. It outlasts the token's row.
	Root Source `cbor:"6,keyasint,omitempty"`
}
