package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// Principal is a person or a service that may call. Roles are written "role:key-glob".
type Principal struct {
	Name      string                  `json:"name"`
	Kind      lifecycle.PrincipalKind `json:"kind"`
	Roles     []string                `json:"roles"`
	SSHKeys   []string                `json:"ssh_keys"`             // authorized_keys lines
	Certs     []string                `json:"certs"`                // hex SHA-256 of the public keys (SPKI) of client certificates
	JWTs      []string                `json:"jwts"`                 // identity provider and claims of tokens that stand for it
	ExactJWTs []string                `json:"exact_jwts,omitempty"` // those of jwts that match only top-level strings, without patterns
	Tokens    int                     `json:"tokens"`               // that are valid
	Created   Origin                  `json:"created"`
	RevokedAt Time                    `json:"revoked_at"`
	RevokedBy Text                    `json:"revoked_by"`

	Team string `json:"team,omitempty"` // the key pattern whose admins manage this service account

	SSOOnly bool `json:"sso_only,omitempty"` // it authenticates only with single sign-on

	// CompromisedKeys has its SSH keys and client certificates that were reported as compromised, as
	// ssh:FINGERPRINT or cert:HASH. No principal can be given them again.
	CompromisedKeys []lifecycle.Source `json:"compromised_keys,omitempty"`
}

// AddPrincipal adds a principal or changes one. With add or take, the named roles, keys and
// credentials are added or removed; with replace, they replace all existing ones.
type AddPrincipal struct {
	Name    string                  `json:"name"`
	Kind    lifecycle.PrincipalKind `json:"kind,omitempty"` // "" = service, or person if it has SSH keys
	Roles   []string                `json:"roles"`
	SSHKeys []string                `json:"ssh_keys,omitempty"`
	Certs   []string                `json:"certs,omitempty"`
	JWTs    []string                `json:"jwts,omitempty"` // "github repository_id=123 ref=refs/heads/main"
	Replace bool                    `json:"replace,omitempty"`
	Add     bool                    `json:"add,omitempty"`     // an existing principal gets these in addition
	Take    bool                    `json:"take,omitempty"`    // an existing principal loses these
	Comment string                  `json:"comment,omitempty"` // the reason, for those who approve the change

	// SSOOnly limits the principal to single sign-on, which revokes its tokens, ACME accounts and client
	// certificates. With take, it lifts the limit.
	SSOOnly bool `json:"sso_only,omitempty"`

	// Compromised reports the removed credentials as RevokeSources does, in the same change. It requires
	// take, and an admin of all keys.
	Compromised bool `json:"compromised,omitempty"`
}

// Token is a bearer token without its secret.
type Token struct {
	ID        string `json:"id"`
	Principal string `json:"principal"`
	Label     string `json:"label"`
	ExpiresAt Time   `json:"expires_at"`
	Created   Origin `json:"created"`
	RevokedAt Time   `json:"revoked_at"`

	// Unsigned is set if the token was created without a signature while the cluster required them.
	// It can neither sign nor issue.
	Unsigned bool `json:"unsigned,omitempty"`

	// SigningKey is the public key that signs the token's changes, as in authorized_keys. It is empty if the
	// token has none, or if an SSH key of the principal has replaced it.
	SigningKey string `json:"signing_key,omitempty"`

	// ACME is set if the token is an ACME account, which has a key pair and no secret.
	ACME *TokenAccount `json:"acme,omitempty"`

	// Source is the credential that created it, if that was recorded.
	Source lifecycle.Source `json:"source,omitempty"`
	// PersonID is the person who created it, as PROVIDER/NAME.
	PersonID lifecycle.PersonID `json:"person_id,omitempty"`
	// PersonSub identifies that person under any name, as PROVIDER/sub/VALUE.
	PersonSub lifecycle.PersonSub `json:"person_sub,omitempty"`
}

// TokenAccount has the further fields of an ACME account.
type TokenAccount struct {
	Issuer  string   `json:"issuer"`
	Contact []string `json:"contact"`
}

// BindAccount asks for a binding, with which one ACME account can be opened.
type BindAccount struct {
	Principal string                 `json:"principal"`
	Issuer    string                 `json:"issuer"`
	TTL       lifecycle.Milliseconds `json:"ttl,omitempty"`  // 0 = a day
	Uses      int                    `json:"uses,omitempty"` // number of accounts; 0 = one
}

// RotateACMESecret makes the leader choose a new secret, which authenticates the texts that ACME
// clients send back.
type RotateACMESecret struct {
	AtOnce bool `json:"at_once,omitempty"` // unused bindings and open orders become invalid at once
}

// AccountBinding is what an ACME client calls external account binding. Only this answer
// contains it.
type AccountBinding struct {
	Account   string   `json:"account"` // the id that the account will have
	Principal string   `json:"principal"`
	Issuer    string   `json:"issuer"`
	KeyID     string   `json:"eab_kid"`
	HMACKey   string   `json:"eab_hmac_key"` // base64url
	Directory string   `json:"directory"`    // of the node that answers; every node has one
	ExpiresAt Time     `json:"expires_at"`
	RequestID string   `json:"request_id"`
	Position  Position `json:"position"`

	// Approval is set if the binding needs approval. It works once that operation's proposal is executed, and
	// then expires later by the time that it has waited.
	Approval *Operation `json:"approval,omitempty"`
}

// CreateToken asks for a bearer token of a principal.
type CreateToken struct {
	Principal string                 `json:"principal"`
	Label     string                 `json:"label,omitempty"`
	TTL       lifecycle.Milliseconds `json:"ttl,omitempty"` // 0 = the server's default
}

// CreatedToken contains the secret of a new token. A repeated request does not return it
// again, because only its hash is stored.
type CreatedToken struct {
	Token
	Secret    string   `json:"token"` // "chy_..."; empty for a repeated request
	RequestID string   `json:"request_id"`
	Position  Position `json:"position"`

	// PrivateKey is the private half of SigningKey, as an OpenSSH private key file. The SDK generates it, and
	// no node ever has it. Store it beside the token's file, under that file's name followed by ".key".
	PrivateKey string `json:"-"`

	// Approval is set if the token needs approval. It works once that operation's proposal is executed, and
	// then expires later by the time that it has waited.
	Approval *Operation `json:"approval,omitempty"`
}

// Namespace and first line of a login challenge. A client signs a challenge only in this
// SSHSIG namespace and only if it begins with this line. So no server can obtain a signature
// under an approval by calling it a login.
const (
	LoginNamespace = "chancery-login"
	LoginPreamble  = "chancery-login/1\n"
)

// ChallengeRequest names who wants to log in: a principal, or the SHA-256
// fingerprint of an SSH key as `ssh-keygen -l` prints it.
type ChallengeRequest struct {
	Principal   string `json:"principal,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"`
}

// Challenge is the text to sign, unchanged.
type Challenge struct {
	Challenge string `json:"challenge"`
	Namespace string `json:"namespace"` // always LoginNamespace
	ExpiresAt Time   `json:"expires_at"`

	// SignedToken is set if the cluster requires signed changes. The client then draws the token and
	// signs it as a change, in place of the challenge. Otherwise the token can neither sign nor issue.
	SignedToken *SignedToken `json:"signed_token,omitempty"`
}

// SignedToken has the values for the statement that creates a login's token.
type SignedToken struct {
	Cluster   string `json:"cluster"`
	Epoch     uint64 `json:"epoch"`
	Principal string `json:"principal"`
	ExpiresAt Time   `json:"expires_at"`
}

// LoginRequest returns a challenge with an armored SSH signature over it.
type LoginRequest struct {
	Challenge string `json:"challenge"`
	Signature string `json:"signature"`
}

// Login is a session: a token that is valid for some hours.
type Login struct {
	Principal string   `json:"principal"`
	TokenID   string   `json:"token_id"`
	Token     string   `json:"token"`
	ExpiresAt Time     `json:"expires_at"`
	Position  Position `json:"position"`
}

// WhoAmI is the principal that the cluster takes the caller for.
type WhoAmI struct {
	Principal string                  `json:"principal"`
	Kind      lifecycle.PrincipalKind `json:"kind"`
	Roles     []string                `json:"roles"`
	Via       string                  `json:"via"` // certificate or token
	TokenID   Text                    `json:"token_id"`
	IDP       Text                    `json:"idp,omitempty"` // whose token it is, when not the cluster's own
	ExpiresAt Time                    `json:"expires_at"`
	Cluster   string                  `json:"cluster"`
	Node      string                  `json:"node"`
	Position  Position                `json:"position"`

	TokenKey string `json:"token_key,omitempty"` // the public key that signs changes for the token

	Person    string              `json:"person,omitempty"`     // who logged in with single sign-on
	PersonID  lifecycle.PersonID  `json:"person_id,omitempty"`  // PROVIDER/NAME
	PersonSub lifecycle.PersonSub `json:"person_sub,omitempty"` // PROVIDER/sub/VALUE
}

// RenewCredential asks for a new certificate for the caller's own key.
type RenewCredential struct{}

// Credential is the new certificate of a principal.
type Credential struct {
	Principal   string `json:"principal"`
	Certificate string `json:"certificate"` // PEM
	ExpiresAt   Time   `json:"expires_at"`
}

// CanI asks whether the caller may do something: a verb as on the command line ("sign", "key
// revoke", "principal add"), and a key name if the verb needs one.
type CanI struct {
	Verb string `json:"verb"`
	Key  string `json:"key,omitempty"`
}

// Decision is the answer, with the grant that allows it or the roles that would.
type Decision struct {
	Allowed bool   `json:"allowed"`
	Verb    string `json:"verb"`
	Key     Text   `json:"key"`
	Grant   Text   `json:"grant"`
	Why     string `json:"why"`
}
