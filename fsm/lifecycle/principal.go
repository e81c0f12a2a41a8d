package lifecycle

import (
	"fmt"
	"slices"
	"strings"
)

// Role says what a principal may do with the keys that its grant names.
type Role string

const (
	Admin        Role = "admin"
	Operator     Role = "operator"
	Approver     Role = "approver"
	Signer       Role = "signer"
	Auditor      Role = "auditor"
	ConsumerRole Role = "consumer"
)

// Roles lists every role.
var Roles = []Role{Admin, Operator, Approver, Signer, Auditor, ConsumerRole}

// Grant is a role for all keys whose name matches Keys. In Keys, '*' matches any characters.
type Grant struct {
	Role Role   `cbor:"1,keyasint" json:"role"`
	Keys string `cbor:"2,keyasint" json:"keys"`
}

// ParseGrant reads "signer:ci-*". "auditor" means "auditor:*".
func ParseGrant(s string) (Grant, error) {
	g := Grant{Role: Role(s), Keys: "*"}
	for i := 0; i < len(s); i++ {
		if s[i] == ':' {
			g.Role, g.Keys = Role(s[:i]), s[i+1:]
			break
		}
	}
	return g, g.Check()
}

// Check validates the grant.
func (g Grant) Check() error {
	if !slices.Contains(Roles, g.Role) {
		return fmt.Errorf("unknown role %q: choose one of %v", string(g.Role), Roles)
	}
	if err := checkPattern("key-name", g.Keys); err != nil {
		return fmt.Errorf("role %s: %w, for example %s:ci-*", g.Role, err, g.Role)
	}
	return nil
}

// checkPattern validates a name in which '*' matches any characters. what is the noun for the
// error.
func checkPattern(what, s string) error {
	if s == "" || len(s) > MaxNameBytes {
		return fmt.Errorf("a %s pattern has 1 to %d characters", what, MaxNameBytes)
	}
	if strings.Trim(s, nameCharacters+"*") != "" {
		return fmt.Errorf("%s pattern %q: use a-z, 0-9, '-' and '*'", what, s)
	}
	return nil
}

func (g Grant) String() string { return string(g.Role) + ":" + g.Keys }

// Matches reports whether the grant is for this key.
func (g Grant) Matches(name KeyID) bool { return match(g.Keys, string(name)) }

// LeadsTeam reports whether the grant is the admin role on a pattern of the form PREFIX-*. Other
// patterns do not separate one team's names from another's.
func (g Grant) LeadsTeam() bool {
	return g.Role == Admin && strings.HasSuffix(g.Keys, "-*") && strings.Count(g.Keys, "*") == 1
}

// match compares s with a pattern, in which only '*' is special. It takes linear time: after
// a mismatch it returns only to the last '*'.
func match(pattern, s string) bool {
	p, i, star, mark := 0, 0, -1, 0
	for i < len(s) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, mark = p, i
			p++
		case p < len(pattern) && pattern[p] == s[i]:
			p, i = p+1, i+1
		case star >= 0:
			mark++
			p, i = star+1, mark
		default:
			return false
		}
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern)
}

// PrincipalKind is person or service. Nodes are no principals: they have their own table and
// their own calls.
type PrincipalKind string

const (
	Person  PrincipalKind = "person"
	Service PrincipalKind = "service"
)

// Principal is a person or a service that may call.
type Principal struct {
	Rev       uint64        `cbor:"1,keyasint"`
	Name      string        `cbor:"2,keyasint"`
	Kind      PrincipalKind `cbor:"3,keyasint"`
	Grants    []Grant       `cbor:"4,keyasint,omitempty"`
	SSHKeys   []string      `cbor:"5,keyasint,omitempty"` // authorized_keys lines without options
	Certs     []string      `cbor:"6,keyasint,omitempty"` // hex SHA-256 of the SPKI of each accepted client certificate
	Created   Origin        `cbor:"7,keyasint"`
	RevokedAt Instant       `cbor:"8,keyasint,omitempty"`
	RevokedBy string        `cbor:"9,keyasint,omitempty"`

	// Identities select the tokens of identity providers that identify the principal.
	Identities []Identity `cbor:"10,keyasint,omitempty"`
	// Narrowed is the last entry that removed a certificate or an identity of the principal,
	// or let one of its tokens also identify another principal. Maintained from Format 4 on.
	Narrowed uint64 `cbor:"11,keyasint,omitempty"`
	// Team is the key pattern of the team lead who created this service account, such as pay-*.
	// From Format 6 on.
	Team string `cbor:"12,keyasint,omitempty"`
	// SSOOnly makes single sign-on the only way to authenticate as the principal. Its SSH keys still
	// sign changes and approvals. From Format 6 on.
	SSOOnly bool `cbor:"13,keyasint,omitempty"`
	// Registered has an element for each credential that was added at Format 7 or later.
	Registered []Registration `cbor:"14,keyasint,omitempty"`
	// ReportedCerts are the elements of Certs for which a certificate was revoked as compromised.
	// BlockedCerts are those that no longer log in: all of them, unless the admins would be locked out.
	// From Format 10 on.
	ReportedCerts []string `cbor:"15,keyasint,omitempty" json:",omitempty"`
	BlockedCerts  []string `cbor:"16,keyasint,omitempty" json:",omitempty"`
}

// SignsWith reports whether a role of the principal allows it to sign with the key.
func (p *Principal) SignsWith(key KeyID) bool {
	return slices.ContainsFunc(p.Grants, func(g Grant) bool { return g.Role == Signer && g.Matches(key) })
}

// Token is a bearer token. Only the hash of its secret is stored.
type Token struct {
	Rev       uint64  `cbor:"1,keyasint"`
	ID        string  `cbor:"2,keyasint"` // shown by `token list`
	Principal string  `cbor:"3,keyasint"`
	Hash      []byte  `cbor:"4,keyasint"` // SHA-256 of the secret
	Label     string  `cbor:"5,keyasint,omitempty"`
	ExpiresAt Instant `cbor:"6,keyasint"`
	Created   Origin  `cbor:"7,keyasint"`
	RevokedAt Instant `cbor:"8,keyasint,omitempty"`

	// Account is set if the token is an ACME account, which has a key pair and no secret.
	// Hash is then AccountHash. From Format 4 on.
	Account *Account `cbor:"9,keyasint,omitempty"`

	// Unsigned is set if the token was created without a signature under signed_changes=required.
	// The leader could have created it, so it can neither sign nor issue. From Format 5 on.
	Unsigned bool `cbor:"10,keyasint,omitempty"`

	// Source is the credential that created the token, or the binding of an ACME account. From Format 6 on.
	// From Format 7 on, it includes the credential's principal if that need not be Created.By.
	Source Source `cbor:"11,keyasint,omitempty"`
	// Person created the token or the binding. From Format 6 on.
	Person PersonID `cbor:"12,keyasint,omitempty"`
	// PersonSub identifies Person. From Format 7 on.
	PersonSub PersonSub `cbor:"13,keyasint,omitempty"`

	// SigningKey is the public key that signs the token's changes, as in authorized_keys. From Format 10 on.
	SigningKey string `cbor:"14,keyasint,omitempty" json:",omitempty"`
	// SigningKeyEnded is set once the principal has got an SSH key, which replaces SigningKey.
	SigningKeyEnded bool `cbor:"15,keyasint,omitempty" json:",omitempty"`
}

// SignsChanges reports whether the token is valid, and has a key that signs changes.
func (t *Token) SignsChanges(now Instant) bool {
	return t.SigningKey != "" && !t.SigningKeyEnded && t.RevokedAt == 0 && !t.Ended(now)
}

// Ended reports whether the token has expired.
func (t *Token) Ended(now Instant) bool { return now >= t.ExpiresAt }

// JoinToken lets one new node join, once.
type JoinToken struct {
	Rev       uint64  `cbor:"1,keyasint"`
	ID        string  `cbor:"2,keyasint"`
	MACKey    []byte  `cbor:"3,keyasint"` // verifies a proof, and can also create one; empty if PublicKey is set
	ExpiresAt Instant `cbor:"4,keyasint"`
	Created   Origin  `cbor:"5,keyasint"`
	UsedBy    NodeID  `cbor:"6,keyasint,omitempty"`
	Place     Place   `cbor:"7,keyasint,omitzero"`
	PublicKey []byte  `cbor:"8,keyasint,omitempty"` // Ed25519, verifies a proof; from format 5 on
	Source    Source  `cbor:"9,keyasint,omitempty"` // the credential that created it; from format 6 on

	Person    PersonID  `cbor:"10,keyasint,omitempty"` // who created it; from format 6 on
	PersonSub PersonSub `cbor:"11,keyasint,omitempty"` // identifies Person; from format 7 on
}
