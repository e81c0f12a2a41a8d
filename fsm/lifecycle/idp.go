package lifecycle

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/internal/quote"
)

// IDP is an identity provider. Callers authenticate with tokens that it signed, and need no
// secret from this cluster. The identities of principals say whom a token identifies.
type IDP struct {
	Rev      uint64   `cbor:"1,keyasint"`
	Name     string   `cbor:"2,keyasint"`
	Issuer   string   `cbor:"3,keyasint"` // of its tokens, exactly; spiffe://<trust domain> for tokens without an issuer
	Audience string   `cbor:"4,keyasint"` // which its tokens must contain
	Source   string   `cbor:"5,keyasint,omitempty"`
	CA       string   `cbor:"6,keyasint,omitempty"` // PEM of the CA for the host of its keys; empty = the system roots of the node
	Keys     []IDPKey `cbor:"7,keyasint"`
	Created  Origin   `cbor:"8,keyasint"`
	KeysAt   Instant  `cbor:"9,keyasint"` // last change of Keys

	// Narrowed is the last entry that took a right from somebody with a token of this
	// provider. Tokens that were checked in an older state are checked again.
	Narrowed uint64 `cbor:"10,keyasint,omitempty"`

	SSO *SSO `cbor:"11,keyasint,omitempty" json:",omitempty"` // nil = its tokens identify workloads
}

// FixedKeys is the Source of an identity provider whose keys were given in a file and are not
// fetched. Otherwise Source is the URL of the keys. If it is empty, the provider's discovery
// document has the URL.
const FixedKeys = "file"

// Fetched reports whether the leader keeps the keys up to date.
func (p *IDP) Fetched() bool { return p.Source != FixedKeys }

// IDPKey is a public key of an identity provider.
type IDPKey struct {
	KID  string `cbor:"1,keyasint,omitempty"`
	Alg  string `cbor:"2,keyasint,omitempty"` // of its signatures; "" = any that the key supports
	SPKI []byte `cbor:"3,keyasint"`
}

// Same reports whether both keys verify the same signatures.
func (k IDPKey) Same(other IDPKey) bool {
	return k.KID == other.KID && k.Alg == other.Alg && string(k.SPKI) == string(other.SPKI)
}

// KeysLost reports whether a key in old is missing in now.
func KeysLost(old, now []IDPKey) bool { return lost(old, now, IDPKey.Same) }

// Limits of identity providers, each with its reason.
const (
	MaxIDPs         = 64  // the leader fetches a document of each every few minutes
	MaxIDPKeys      = 64  // the largest providers publish ten
	MaxIdentities   = 16  // of a principal
	MaxClaims       = 8   // of an identity
	maxClaimBytes   = 512 // a subject of GitHub has some 100 bytes
	maxIssuerBytes  = 512 // of a URL that is in every token
	maxClaimName    = 128
	MaxIDPCertBytes = 16 << 10 // PEM of a CA with the certificates above it
)

// spiffeScheme is the beginning of every SPIFFE id.
const spiffeScheme = "spiffe://"

// Check validates the settings of an identity provider.
func (p *IDP) Check() error {
	if err := CheckName("identity provider", p.Name); err != nil {
		return err
	}
	if len(p.Issuer) > maxIssuerBytes || len(p.Source) > maxIssuerBytes {
		return fmt.Errorf("a URL of more than %d bytes", maxIssuerBytes)
	}
	if domain, ok := strings.CutPrefix(p.Issuer, spiffeScheme); ok {
		if domain == "" || outside(domain, "-_.") || strings.ToLower(domain) != domain {
			return fmt.Errorf("issuer %q is no SPIFFE trust domain: write it like spiffe://example.org", p.Issuer)
		}
		if p.Source == "" {
			return fmt.Errorf("the trust domain %s does not say where its keys are: name its bundle, a file or an https URL", domain)
		}
	} else if p.Issuer == "" || !Printable(p.Issuer) || strings.TrimSpace(p.Issuer) != p.Issuer {
		return fmt.Errorf("issuer %q must not be empty or have control characters or surrounding spaces", p.Issuer)
	} else if p.Source == "" && checkHTTPS("issuer", p.Issuer) != nil {
		return fmt.Errorf("issuer %q is not a plain https URL, so its keys cannot be discovered: pass them with --jwks", p.Issuer)
	}
	if p.Source != "" && p.Source != FixedKeys {
		if err := checkKeysURL(p.Source); err != nil {
			return err
		}
	}
	if p.Audience == "" || len(p.Audience) > maxClaimBytes || !Printable(p.Audience) {
		return fmt.Errorf("an audience has 1 to %d characters: it is what callers ask their provider for a token for", maxClaimBytes)
	}
	if len(p.CA) > MaxIDPCertBytes || !Printable(strings.ReplaceAll(p.CA, "\n", "")) {
		return fmt.Errorf("the CA is no PEM of at most %d bytes", MaxIDPCertBytes)
	}
	return p.checkSSO()
}

// ExtendedURLs reports whether a valid provider has an issuer or a JWKS URL that requires state
// format 5.
func (p *IDP) ExtendedURLs() bool {
	return !strings.HasPrefix(p.Issuer, spiffeScheme) && checkHTTPS("issuer", p.Issuer) != nil ||
		p.Source != "" && p.Fetched() && checkHTTPS("JWKS URL", p.Source) != nil
}

// checkKeysURL accepts any path and query, because nothing is appended to a JWKS URL.
func checkKeysURL(s string) error {
	host, isHTTPS := strings.CutPrefix(s, "https://")
	if end := strings.IndexAny(host, "/?"); end >= 0 {
		host = host[:end]
	}
	if !isHTTPS || CheckPublicURL("https://"+host) != nil || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' || r == '#' }) {
		return fmt.Errorf("JWKS URL %q must have the form https://HOST/PATH, without a user, a fragment or spaces", s)
	}
	return nil
}

func checkHTTPS(what, s string) error {
	if err := CheckPublicURL(s); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if !strings.HasPrefix(s, "https://") {
		return fmt.Errorf("%s: %q does not begin with https://", what, s)
	}
	return nil
}

// Claim is a claim of a token and its required value.
type Claim struct {
	Name  string `cbor:"1,keyasint"`
	Value string `cbor:"2,keyasint"`

	// Has requires Value as one of the claim's space-separated OAuth scopes (RFC 6749, section 3.3).
	// From Format 6 on.
	Has bool `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

// hasOperator replaces "=" in a Claim with Has. Claim names contain no spaces, so no older rule can
// be read that way.
const hasOperator = " has "

// scopeClaims are the claims that list scopes. Has is limited to them, because a caller can often
// choose a part of another claim, such as an environment's name in sub.
var scopeClaims = []string{"scope", "scp"}

// Identity selects tokens of an identity provider: those with all of these claims identify
// the principal.
type Identity struct {
	IDP    string  `cbor:"1,keyasint"`
	Claims []Claim `cbor:"2,keyasint"`

	// Extended makes * a wildcard, and lets a rule match lists, numbers, Booleans and nested
	// claims. Without it, each value must equal a top-level string. From Format 5 on.
	Extended bool `cbor:"3,keyasint,omitempty" json:",omitempty"`
}

// ParseIdentity reads "github repository_id=123 ref=refs/heads/main". A value with spaces is
// quoted: environment="production eu". One scope is written as "scope has sign". The result matches
// exactly; see ParseRule.
func ParseIdentity(s string) (Identity, error) {
	const example = "write it like 'github repository_id=123 ref=refs/heads/main'"
	name, rest, _ := strings.Cut(strings.TrimSpace(s), " ")
	id := Identity{IDP: name}
	for rest = strings.TrimLeft(rest, " "); rest != ""; rest = strings.TrimLeft(rest, " ") {
		claim, after, ok := strings.Cut(rest, "=")
		first, scope, has := strings.Cut(rest, hasOperator)
		if has = has && !strings.Contains(first, "="); has {
			claim, after = strings.TrimRight(first, " "), strings.TrimLeft(scope, " ")
		} else if !ok {
			return id, fmt.Errorf("%q is no claim with a value: %s", rest, example)
		}
		var value string
		if strings.HasPrefix(after, `"`) {
			quoted, err := strconv.QuotedPrefix(after)
			if err != nil {
				return id, fmt.Errorf("the value of %s has no closing quote", claim)
			}
			if value, err = strconv.Unquote(quoted); err != nil {
				return id, fmt.Errorf("the value of %s: %w", claim, err)
			}
			rest = after[len(quoted):]
		} else {
			value, rest, _ = strings.Cut(after, " ")
		}
		id.Claims = append(id.Claims, Claim{Name: claim, Value: value, Has: has})
	}
	if err := id.Check(); err != nil {
		return id, fmt.Errorf("%w: %s", err, example)
	}
	return id, nil
}

func (i Identity) String() string {
	s := i.IDP
	for _, c := range i.Claims {
		value := c.Value
		if value == "" || strings.ContainsAny(value, " \"") {
			value = quote.String(value)
		}
		operator := "="
		if c.Has {
			operator = hasOperator
		}
		s += " " + c.Name + operator + value
	}
	return s
}

// Check validates the identity.
func (i Identity) Check() error {
	if err := CheckName("identity provider", i.IDP); err != nil {
		return err
	}
	if len(i.Claims) == 0 || len(i.Claims) > MaxClaims {
		return fmt.Errorf("an identity names %d claims: 1 to %d are needed", len(i.Claims), MaxClaims)
	}
	for n, c := range i.Claims {
		if !isClaimName(c.Name) {
			return fmt.Errorf("%q is no name of a claim", short(c.Name))
		}
		if len(c.Value) > maxClaimBytes || !Printable(c.Value) {
			return fmt.Errorf("the value of %s has more than %d bytes or a control character", c.Name, maxClaimBytes)
		}
		if c.Has && (!slices.Contains(scopeClaims, c.Name) || c.Value == "" || strings.Contains(c.Value, " ")) {
			return fmt.Errorf("'has' requires the claim %s and one scope, as in 'scope has sign'", strings.Join(scopeClaims, " or "))
		}
		for _, other := range i.Claims[:n] {
			if other.Name == c.Name && (!c.Has || !other.Has || other.Value == c.Value) {
				return fmt.Errorf("the claim %s is named twice, and all must match", c.Name)
			}
		}
	}
	return nil
}

func isClaimName(s string) bool {
	return s != "" && len(s) <= maxClaimName && Printable(s) && !strings.ContainsAny(s, " =\"")
}

// HasScope reports whether the identity matches a single scope, which requires format 6.
func (i Identity) HasScope() bool {
	return slices.ContainsFunc(i.Claims, func(c Claim) bool { return c.Has })
}

// Same reports whether both are the same identity.
func (i Identity) Same(other Identity) bool {
	return i.Extended == other.Extended && i.String() == other.String()
}

// IdentitiesLost reports whether an identity in old is missing in now.
func IdentitiesLost(old, now []Identity) bool { return lost(old, now, Identity.Same) }

// Admission says how a caller without a token of this cluster was authenticated. It is stored
// with the request, so that the right to sign can be checked again later.
type Admission struct {
	Index     uint64  `cbor:"1,keyasint"`           // the state in which the credential was checked
	IDP       string  `cbor:"2,keyasint,omitempty"` // the provider of the token; "" = a client certificate
	ExpiresAt Instant `cbor:"3,keyasint,omitempty"` // of that token

	// PersonSub is set if that token is a person's. From Format 7 on.
	PersonSub PersonSub `cbor:"4,keyasint,omitempty" json:",omitempty"`
}
