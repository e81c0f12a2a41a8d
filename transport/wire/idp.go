package wire

// IDP is an identity provider, whose tokens stand for principals.
type IDP struct {
	Name     string   `json:"name"`
	Issuer   string   `json:"issuer"`
	Audience string   `json:"audience"`
	Source   string   `json:"source"` // of its keys: discovery, file, or a URL
	Keys     []IDPKey `json:"keys"`
	KeysAt   Time     `json:"keys_at"` // they were changed last
	Created  Origin   `json:"created"`
	CA       string   `json:"ca,omitempty"` // PEM; verifies the host of its keys

	SSO          bool     `json:"sso,omitempty"`           // people log in at this provider; the audience is the OAuth client ID
	Scopes       []string `json:"scopes,omitempty"`        // requested in addition to openid, email and profile
	PersonClaim  string   `json:"person_claim,omitempty"`  // identifies the person
	ClientSecret string   `json:"client_secret,omitempty"` // published to unauthenticated callers
}

// IDPKey is a public key of an identity provider.
type IDPKey struct {
	KID string `json:"kid"`
	Alg Text   `json:"alg"` // "" = what fits the key

	PublicKey string `json:"public_key,omitempty"` // base64 of the DER SubjectPublicKeyInfo
}

// AddIDP adds an identity provider, or changes one. Its keys are fetched from where its
// discovery document says, from JWKSURL, or not at all with JWKS.
type AddIDP struct {
	Name     string `json:"name"`
	Issuer   string `json:"issuer"`   // of its tokens, to the letter; spiffe://<trust domain> for SPIFFE
	Audience string `json:"audience"` // that its tokens must name
	CA       string `json:"ca,omitempty"`
	JWKS     string `json:"jwks,omitempty"` // a JWK set
	JWKSURL  string `json:"jwks_url,omitempty"`
	Replace  bool   `json:"replace,omitempty"`
	Comment  string `json:"comment,omitempty"` // why, for those who have to approve it

	SSO          bool     `json:"sso,omitempty"`           // people log in at this provider; the audience is the OAuth client ID
	Scopes       []string `json:"scopes,omitempty"`        // requested in addition to openid, email and profile
	PersonClaim  string   `json:"person_claim,omitempty"`  // identifies the person; "" = email
	ClientSecret string   `json:"client_secret,omitempty"` // published to unauthenticated callers
}

// LoginProvider is an identity provider at which people log in with OpenID Connect.
type LoginProvider struct {
	Name         string   `json:"name"`
	Issuer       string   `json:"issuer"`
	ClientID     string   `json:"client_id"`
	ClientSecret string   `json:"client_secret,omitempty"`
	Scopes       []string `json:"scopes"`       // all that a login requests; add offline_access for a refresh token
	CA           string   `json:"ca,omitempty"` // PEM; verifies the provider's TLS certificate
}
