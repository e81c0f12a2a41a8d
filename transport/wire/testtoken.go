package wire

// PathTestTokens takes a TestTokenRequest.
const PathTestTokens = "/v1/consumers/{name}/test-tokens"

// TestTokenRequest asks for JWTs of a consumer's test identity. The cluster chooses all of their claims.
type TestTokenRequest struct {
	Key string `json:"key"`
}

// TestTokens has one JWT of each key pair that may sign now. They are real credentials.
type TestTokens struct {
	Key     string           `json:"key"`
	Tokens  []TestToken      `json:"tokens"`
	Missing []CanaryNotReady `json:"missing,omitempty"` // key pairs whose node did not sign
}

// TestToken is a JWT of a consumer's test identity.
type TestToken struct {
	KID   string `json:"kid"` // as in SampleID
	Token string `json:"token"`
}
