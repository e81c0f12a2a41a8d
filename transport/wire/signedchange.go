package wire

import (
	"encoding/base64"
	"net/url"
	"strconv"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// HeaderSignature carries a ChangeSignature, or SignatureOffer.
const HeaderSignature = "Chancery-Signature"

// SignatureOffer asks the leader for SigningInputs even if the cluster does not require signatures.
const SignatureOffer = "offer"

// HeaderNewKey carries the Ed25519 public key that the client has generated for a new token or
// enrollment, as in authorized_keys. The leader ignores it if that gets no signing key. A request to enroll
// sends the enrollment's key in it, to offer a signature with that key.
const HeaderNewKey = "Chancery-New-Key"

// HeaderRead carries the digest of the values from which a change was built. The change fails with
// PreconditionFailed if the object that it replaces has other values.
const HeaderRead = "Chancery-Read"

// PreviewNamespace is the SSHSIG namespace in which a preview tries the caller's key. No node accepts
// a signature in it.
const PreviewNamespace = "chancery-preview"

// WarningTokenCannotSign is in the Warnings of a preview whose caller may be unable to sign the change.
const WarningTokenCannotSign = "the real change requires your signature, which a token cannot provide: use an SSH key from ssh-agent or --sign-as, or a client certificate"

// SigningInputs accompany the error signature_required. They are what a client cannot know when it
// builds the statement of a change. A compromised leader chooses them, so the client uses only values
// that the statement lets Apply check, or that it can check itself.
type SigningInputs struct {
	Cluster      string   `json:"cluster"`
	Epoch        uint64   `json:"epoch"`
	Actor        string   `json:"actor"`
	SSHKeys      []string `json:"ssh_keys"` // of the actor, for selecting a key in ssh-agent
	BaseRevision uint64   `json:"base_revision"`
	Base         []byte   `json:"base,omitempty"` // CBOR of the values that the change replaces

	// TokenKey is the public key that signs changes for the caller's API token, if it has one.
	TokenKey string `json:"token_key,omitempty"`

	Kind  uint16            `json:"kind"`
	Plan  []byte            `json:"plan"`  // CBOR of the command as the leader planned it
	Nodes map[string]string `json:"nodes"` // ids by name

	// Person and PersonSub identify who logged in as Actor with single sign-on. They are omitted until
	// every node can verify a statement that contains them.
	Person    lifecycle.PersonID  `json:"person_id,omitempty"`
	PersonSub lifecycle.PersonSub `json:"person_sub,omitempty"`
}

// ChangeSignature is a caller's signature over a change, with the values that the client chose in
// place of the leader. They are in a header so that a retry has the same request digest.
type ChangeSignature struct {
	Armored []byte

	TokenID  string
	Verifier []byte            // the hash of a bearer token, or the public key of a join token
	Time     lifecycle.Instant // the expiry or compromise time in the statement; 0 = none
}

// Encode returns the value of HeaderSignature.
func (s *ChangeSignature) Encode() string {
	v := url.Values{"signature": {base64.RawURLEncoding.EncodeToString(s.Armored)}}
	if s.TokenID != "" {
		v.Set("token", s.TokenID)
		v.Set("verifier", base64.RawURLEncoding.EncodeToString(s.Verifier))
	}
	if s.Time != 0 {
		v.Set("time", strconv.FormatInt(int64(s.Time), 10))
	}
	return v.Encode()
}

// ParseChangeSignature parses the result of ChangeSignature.Encode.
func ParseChangeSignature(header string) (*ChangeSignature, error) {
	invalid := Errorf(Invalid, "%s must be %s, or signature=BASE64URL with optional token, verifier and time", HeaderSignature, SignatureOffer)
	v, err := url.ParseQuery(header)
	if err != nil {
		return nil, invalid
	}
	s := &ChangeSignature{TokenID: v.Get("token")}
	if s.Armored, err = base64.RawURLEncoding.DecodeString(v.Get("signature")); err != nil || len(s.Armored) == 0 {
		return nil, invalid
	}
	if s.Verifier, err = base64.RawURLEncoding.DecodeString(v.Get("verifier")); err != nil {
		return nil, invalid
	}
	if v.Has("time") {
		ms, err := strconv.ParseInt(v.Get("time"), 10, 64)
		if err != nil || ms <= 0 {
			return nil, invalid
		}
		s.Time = lifecycle.Instant(ms)
	}
	return s, nil
}

// PathChangeStatement is the route of the statement that was signed for a request id.
const PathChangeStatement = "/v1/log/statements/{name}"

// ChangeStatement is the evidence of who ordered a change.
type ChangeStatement struct {
	RequestID string `json:"request_id"`
	Actor     string `json:"actor"`
	Index     uint64 `json:"index"` // of the Raft entry
	At        Time   `json:"at"`
	Statement string `json:"statement"`
	Signature string `json:"signature"`  // armored, in the namespace chancery-change; empty if the statement is redacted
	PublicKey string `json:"public_key"` // the key that signed, as in authorized_keys

	// TokenID is set if PublicKey is the signing key of an API token that is still in the state.
	// TokenRequestID is then the request that created that token and registered the key.
	TokenID        string `json:"token_id,omitempty"`
	TokenRequestID string `json:"token_request_id,omitempty"`
}
