package wire

// TestIdentity is the name under which a consumer's probe logs in. The cluster issues real certificates and
// JWTs for it.
type TestIdentity struct {
	Name     string   `json:"name"`               // a common name, an SSH login, or the subject of a JWT
	DNS      []string `json:"dns,omitempty"`      // further names in X.509 certificates
	URIs     []string `json:"uris,omitempty"`     // likewise
	Audience string   `json:"audience,omitempty"` // of JWTs; required with a JWT key
	Issuer   string   `json:"issuer,omitempty"`   // the iss claim of JWTs; "" = that of the key's policy
}

// TestCredentials describes who can use a test identity.
type TestCredentials struct {
	ProbeKey  string   `json:"probe_key,omitempty"` // hex SHA-256 of its SubjectPublicKeyInfo
	Tokens    []string `json:"tokens,omitempty"`    // IDs of the API tokens that can obtain JWTs
	GrantedBy []string `json:"granted_by"`          // the principals that set it or gave access to it

	// ExcludedKeys were added to the consumer after the identity was set, so it gets no credentials of them.
	ExcludedKeys []string `json:"excluded_keys,omitempty"`
	// SuspendedKeys give it no credentials, because a grantor may no longer request the same ones.
	SuspendedKeys []string `json:"suspended_keys,omitempty"`

	// EnrolmentPending means that an enrolment waits for RegisterConsumer.AcceptEnrolment.
	EnrolmentPending bool `json:"enrolment_pending,omitempty"`
}
