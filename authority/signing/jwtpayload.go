package signing

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// claimSet contains the claims of a token that is about to be signed.
type claimSet struct {
	values map[string]any
	// payload is the JSON that the caller wants signed unchanged, and sent contains its claims.
	// Both are nil if Chancery encodes the claims.
	payload []byte
	sent    map[string]any
}

// parsePayload parses claims in base64url. It accepts only the canonical encoding, so that the
// token contains exactly the text that the caller sent.
func parsePayload(encoded string) (claimSet, error) {
	payload, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || base64.RawURLEncoding.EncodeToString(payload) != encoded {
		return claimSet{}, authority.Refuse(state.ClaimsRefused, "encode the claims as the second part of a JWT, without padding or line breaks", "the payload is not canonical base64url")
	}
	values, err := parseClaims(payload)
	if err != nil {
		return claimSet{}, err
	}
	return claimSet{values: values, payload: payload, sent: maps.Clone(values)}, nil
}

// encode returns the JSON to sign, once completeClaims has run on the values.
func (c claimSet) encode(k *lifecycle.Key) ([]byte, error) {
	if c.payload != nil {
		// completeClaims only adds claims. It refuses a value that contradicts the policy.
		for _, name := range slices.Sorted(maps.Keys(c.values)) {
			if _, ok := c.sent[name]; !ok {
				return nil, authority.Refuse(state.ClaimsRefused, "chancery key policy get "+string(k.ID), "the payload must contain the claim %s, because it is signed unchanged", name)
			}
		}
		return c.payload, nil
	}
	var body bytes.Buffer
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(c.values); err != nil {
		return nil, fmt.Errorf("encode the claims: %w", err)
	}
	return bytes.TrimRight(body.Bytes(), "\n"), nil
}
