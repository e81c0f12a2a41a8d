package signing

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// SignJWS signs each message as the payload of a JWS (RFC 7515) and returns the compact
// form without the payload (appendix F). Chancery alone decides the header: alg is the
// key's, and kid the instance's. The key must sign bytes, and its policy must allow JWS.
// Token keys sign claims with SignJWT.
func (s *Signer) SignJWS(ctx context.Context, req Request, inputs []Input) ([]Item, error) {
	j, err := s.admit(req)
	if err != nil {
		return nil, err
	}
	header, err := json.Marshal(struct {
		Alg string `json:"alg"`
		KID string `json:"kid"`
	}{string(j.alg()), j.right.Instance.KID})
	if err != nil {
		return nil, fmt.Errorf("encode the JWS header: %w", err)
	}
	head := base64.RawURLEncoding.AppendEncode(nil, header)
	framed := make([]Input, len(inputs))
	for i, in := range inputs {
		if in.Message == nil {
			return nil, authority.Refuse(state.Invalid, "send messages", "a JWS signs its payload, not a digest of it")
		}
		// base64url makes the signed text a third longer than the payload, and the limit
		// applies to the payload.
		if len(in.Message) > MaxPayloadBytes {
			return nil, authority.Refuse(state.TooLarge, "sign a digest instead", "a payload of %d bytes: at most %d are signed as a JWS", len(in.Message), MaxPayloadBytes)
		}
		framed[i].Message = base64.RawURLEncoding.AppendEncode(append(append([]byte(nil), head...), '.'), in.Message)
	}
	items, err := s.sign(ctx, j, "jws", framed)
	if err != nil {
		return nil, err
	}
	for i := range items {
		if items[i].Err == nil {
			items[i].JWS, items[i].Err = compact(&items[i], head)
		}
	}
	return items, nil
}

// MaxPayloadBytes bounds the payload of a JWS, so that the signed text stays within
// MaxMessageBytes.
const MaxPayloadBytes = 48<<10 - 256

func compact(it *Item, head []byte) ([]byte, error) {
	sig, err := JOSESignature(it.Alg, it.Bytes)
	if err != nil {
		return nil, err
	}
	it.Kind = lifecycle.InputJWS
	b := append(append([]byte(nil), head...), '.', '.')
	return base64.RawURLEncoding.AppendEncode(b, sig), nil
}
