package authority

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Credential is a caller's credential: the key of a client certificate, a bearer token of this
// cluster, or one of an identity provider. All are looked up in the replicated state. The certificate itself proves nothing,
// because every voter has a CA key and a stolen voter could issue one for any name.
type Credential struct {
	CertSPKI string // hex SHA-256 of a client certificate's SPKI; TLS has proven the key
	Token    string // the bearer token as sent
	Remote   string // network address, for the audit record
	Looks    bool   // the request only reads what the console shows, or signs out, so a session of the console is enough

	// Principal selects one of the principals that a person's ID token matches. Any other credential
	// must belong to it. "" = the credential's only principal.
	Principal string
	// VaultLogin lets Principal select for a workload's JWT too.
	VaultLogin bool

	Verifier *idp.Verifier // remembers tokens of identity providers; nil = each is verified every time
}

// Caller is an authenticated principal.
type Caller struct {
	Principal string
	Person    lifecycle.PersonID  // who logged in as Principal with single sign-on; "" for other credentials
	PersonSub lifecycle.PersonSub // identifies Person
	TokenID   string              // "" if the credential is not a token of this cluster
	KeyHash   []byte              // of the key pair with which an ACME account signed the request; nil for others
	Remote    string
	Admission lifecycle.Admission   // for credentials other than tokens of this cluster: the check of the credential, on which the right to sign depends
	Shown     string                // issuer, subject and id of an identity provider's token, for the journal
	Claims    lifecycle.TokenClaims // of an identity provider's token; nil for other credentials
	Source    lifecycle.Source      // the credential, as recorded in what the caller creates

	isSession bool // TokenID is a session of the console
	parent    sessionParent
	binding   *Binding // with which an ACME client registers an account

	earliestIssue lifecycle.Instant // of an identity provider's token
}

// Owner returns the owner of what the caller creates for itself.
func (c Caller) Owner() lifecycle.Owner {
	return lifecycle.Owner{Principal: c.Principal, Person: c.Person, PersonSub: c.PersonSub}
}

// TokenPrefix is the prefix of every bearer token, so that secret scanners find leaked
// ones.
const TokenPrefix = "chy_"

// maxTokenBytes bounds how much is hashed for an unknown caller.
const maxTokenBytes = 256

// Authenticate finds the principal of a credential. The error says no more than the owner
// of a valid credential needs to know.
func Authenticate(v *state.View, c Credential, now time.Time) (Caller, error) {
	caller, err := resolve(v, c, now)
	switch {
	case err != nil:
		return Caller{}, err
	case c.Principal != "" && c.Principal != caller.Principal:
		return Caller{}, fmt.Errorf("%w: the credential belongs to %s, but the request selects %.80q", ErrUnauthenticated, caller.Principal, c.Principal)
	case caller.Person == "" && v.Principal(caller.Principal).SSOOnly:
		return Caller{}, fmt.Errorf("%w: %s is limited to single sign-on: run chancery login --sso PROVIDER", ErrUnauthenticated, caller.Principal)
	case caller.earliestIssue < 0 && caller.personRevoked(v):
		return Caller{}, fmt.Errorf("%w: an admin revoked the logins of %s, and an ID token without the claim iat may predate that: make %s include the claim",
			ErrUnauthenticated, caller.Person.Name(), caller.Person.Provider())
	case caller.personRevoked(v):
		return Caller{}, fmt.Errorf("%w: an admin revoked the logins of %s: unless the account is disabled at the provider, wait a minute, then run chancery login --sso %s",
			ErrUnauthenticated, caller.Person.Name(), caller.Person.Provider())
	case caller.earliestIssue < 0 && caller.loginRevoked(v):
		return Caller{}, fmt.Errorf("%w: JWTs like this one were reported as compromised, and one without the claim iat may predate that: make %s include the claim",
			ErrUnauthenticated, caller.Admission.IDP)
	case caller.loginRevoked(v):
		return Caller{}, fmt.Errorf("%w: the JWT may predate the report of a compromise: get a new one from %s, at least a minute after the report",
			ErrUnauthenticated, caller.Admission.IDP)
	}
	return caller, nil
}

// checkKeyNotBlocked rejects a key of p that was registered again after it was reported as compromised.
func checkKeyNotBlocked(v *state.View, p *lifecycle.Principal, key lifecycle.Source) error {
	if v.KeyBlocked(p, key) {
		return fmt.Errorf("%w: the key %s was reported as compromised: ask an admin to grant %s a new key; if no admin can log in, run chancery principal rescue",
			ErrUnauthenticated, key.Name(), p.Name)
	}
	return nil
}

// loginRevoked reports whether the caller has a JWT that may predate the report of a compromise.
func (c Caller) loginRevoked(v *state.View) bool {
	return c.Admission.IDP != "" && v.JWTRevoked(state.JWTLogin{Principal: c.Principal, Provider: c.Admission.IDP, Rule: c.Source, Claims: c.Claims,
		Person: c.Person, PersonSub: c.PersonSub, EarliestIssue: c.earliestIssue})
}

// personRevoked reports whether the caller has an ID token that may predate its person's revocation. Such
// a token could otherwise replace everything that the revocation ended.
func (c Caller) personRevoked(v *state.View) bool {
	if c.Person == "" || c.Admission.IDP == "" {
		return false
	}
	return slices.ContainsFunc(v.PersonSources(c.Person, c.PersonSub), func(s lifecycle.Source) bool {
		at := v.CompromisedAt(s)
		return at != 0 && c.earliestIssue <= at
	})
}

func resolve(v *state.View, c Credential, now time.Time) (Caller, error) {
	switch {
	case idp.IsToken(c.Token):
		identify := c.Verifier.IdentifyAs
		if c.VaultLogin {
			identify = c.Verifier.IdentifyByRole
		}
		who, err := identify(v, c.Token, c.Principal, lifecycle.Instant(now.UnixMilli()))
		if err != nil {
			return Caller{}, fmt.Errorf("%w: %w", ErrUnauthenticated, err)
		}
		return Caller{Principal: who.Principal, Person: who.Person, PersonSub: who.Admission.PersonSub, Remote: c.Remote,
			Admission: who.Admission, Shown: who.Token, Claims: who.Claims, Source: who.Rule, earliestIssue: who.EarliestIssue()}, nil
	case c.Token != "":
		return byToken(v, c, lifecycle.Instant(now.UnixMilli()))
	case c.CertSPKI != "":
		p := v.PrincipalByCert(c.CertSPKI)
		if p == nil || p.RevokedAt != 0 {
			return Caller{}, fmt.Errorf("%w: the client certificate belongs to no principal of this cluster", ErrUnauthenticated)
		}
		caller := Caller{Principal: p.Name, Remote: c.Remote, Source: lifecycle.ClientCertSource(c.CertSPKI)}
		if err := checkKeyNotBlocked(v, p, caller.Source); err != nil {
			return Caller{}, err
		}
		caller.Admission.Index = v.Position().Index
		return caller, nil
	}
	return Caller{}, fmt.Errorf("%w: send a client certificate or a bearer token", ErrUnauthenticated)
}

// Valid reports whether the credential of an authenticated caller is still valid. Whatever outlasts
// one request, such as a tunnel or an event stream, must end when it returns false.
func (c Caller) Valid(v *state.View, now lifecycle.Instant) bool {
	if p := v.Principal(c.Principal); p == nil || p.RevokedAt != 0 {
		return false
	}
	if c.TokenID != "" {
		t := v.Token(c.TokenID)
		return t != nil && t.RevokedAt == 0 && !t.Ended(now) && !c.ParentRevoked(v)
	}
	return v.Admits(c.Principal, c.Admission) && !c.loginRevoked(v) && (c.Admission.IDP == "" || now < c.Admission.ExpiresAt)
}

func byToken(v *state.View, c Credential, now lifecycle.Instant) (Caller, error) {
	session := strings.HasPrefix(c.Token, SessionPrefix)
	if session && !c.Looks {
		return Caller{}, &Denied{Why: "a session of the console can only look at what the console shows"}
	}
	if len(c.Token) > maxTokenBytes || !session && !strings.HasPrefix(c.Token, TokenPrefix) {
		return Caller{}, fmt.Errorf("%w: a bearer token begins with %s, or is a JWT of an identity provider", ErrUnauthenticated, TokenPrefix)
	}
	t := v.TokenBySecret(HashToken(c.Token))
	if t == nil || t.RevokedAt != 0 || secretReported(v, c.Token) {
		return Caller{}, fmt.Errorf("%w: the token is unknown or was revoked", ErrUnauthenticated)
	}
	if t.Ended(now) {
		return Caller{}, fmt.Errorf("%w: the token %s expired at %s", ErrUnauthenticated, t.ID, t.ExpiresAt)
	}
	p := v.Principal(t.Principal)
	if p == nil || p.RevokedAt != 0 {
		return Caller{}, fmt.Errorf("%w: the token's principal was revoked", ErrUnauthenticated)
	}
	if t.Created.By == p.Name {
		if err := checkKeyNotBlocked(v, p, t.Source.Credential()); err != nil {
			return Caller{}, err
		}
	}
	caller := Caller{Principal: p.Name, TokenID: t.ID, Remote: c.Remote, Source: lifecycle.FromToken.Of(t.ID)}
	if t.Owner().Person != "" && !session {
		return Caller{}, fmt.Errorf("%w: token %s is recorded as a console session, but is not one", ErrUnauthenticated, t.ID)
	}
	if session {
		caller.isSession = true
		caller.Person, caller.PersonSub = t.Owner().Person, t.Owner().PersonSub
		var err error
		if caller.parent, err = parseSessionParent(c.Token, t); err != nil || caller.ParentRevoked(v) {
			return Caller{}, fmt.Errorf("%w: the credential that opened this session was revoked or changed: run chancery console again", ErrUnauthenticated)
		}
	}
	return caller, nil
}

// secretReported reports whether the ID within a token's secret was reported as compromised. A client
// that signs its changes chooses the hash, so it can register an old secret under a new ID.
func secretReported(v *state.View, token string) bool {
	_, afterPrefix, _ := strings.Cut(token, "_")
	id, _, _ := strings.Cut(afterPrefix, "_")
	return v.CompromisedAt(lifecycle.FromToken.Of(id)) != 0
}

// HashToken returns the hash under which a token is stored. A plain hash is enough, because
// the secret has 256 random bits.
func HashToken(token string) [sha256.Size]byte { return sha256.Sum256([]byte(token)) }

// SPKIHash returns the hash under which a client certificate's key is registered.
func SPKIHash(spki []byte) string {
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:])
}
