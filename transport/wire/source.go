package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

const (
	// PathRevokeSources takes a RevokeSources.
	PathRevokeSources = "/v1/sources/revoke"
	// QuerySource selects the certificates that were derived from a source, directly or through tokens.
	QuerySource = "source"
	// QueryPerson selects what a person requested. Its value is PROVIDER/NAME, PROVIDER/sub/VALUE, or
	// NAME if only one identity provider has single sign-on.
	QueryPerson = "person"
)

// RevokeSources reports credentials or nodes as compromised, and ends what was derived from them.
//
// If the last source is unrecorded:NAME, the SSH keys, client certificates and JWT rules of that
// principal cover only what it obtained with them. So does the form KIND:NAME@PRINCIPAL.
type RevokeSources struct {
	Sources []lifecycle.Source `json:"sources"`
}

// Derived lists what was derived from the credentials that an operation revokes.
type Derived struct {
	// Ended is set if the operation revokes the tokens and accounts, and ends the renewal of the
	// certificates. Otherwise they stay valid.
	Ended bool `json:"ended"`

	Tokens       []string         `json:"tokens"`        // IDs of API tokens
	ACMEAccounts []string         `json:"acme_accounts"` // IDs
	JoinTokens   []string         `json:"join_tokens"`   // IDs of unused ones
	Certificates LiveCertificates `json:"certificates"`

	// Unrecorded counts the certificates of the same principals that were issued before state
	// format 6. Any credential of those principals may have requested them.
	Unrecorded LiveCertificates `json:"unrecorded_certificates"`

	// TestIdentities lists the consumers whose test identity ends. It is set only for a compromise.
	TestIdentities []string `json:"test_identities,omitempty"`
	// Proposals lists the IDs of the open proposals that are rejected. It is set only for a compromise.
	Proposals []string `json:"proposals,omitempty"`
}
