package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Samples returns what a consumer can offer to its running verifier, to test that it rejects revoked
// keys and certificates. It needs the consumer's own token. Filter: wire.QuerySubjectKeys.
func (c *Client) Samples(ctx context.Context, consumer, key string, opts ...Option) (*wire.Samples, error) {
	return one[wire.Samples](ctx, c, wire.Path(wire.PathSamples, consumer), append(opts, c.allowBacklog, Query(wire.QueryKey, key)))
}

// isSample reports whether input is the message of the key's sample, or its digest. Every consumer can
// read that signature, so it must not verify as a release.
func (t trusted) isSample(input []byte) bool {
	for _, purpose := range []lifecycle.Purpose{lifecycle.ForArtifact, lifecycle.ForToken} {
		signed := lifecycle.SampleMessage(purpose, t.alg, t.kid)
		switch t.alg.Hash() {
		case lifecycle.SHA256:
			signed = new(sha256.Sum256(signed))[:]
		case lifecycle.SHA384:
			signed = new(sha512.Sum384(signed))[:]
		}
		if bytes.Equal(input, signed) {
			return true
		}
	}
	return false
}

// isSampleToken reports whether payload is the claims of a JWT sample.
func isSampleToken(payload []byte) bool {
	_, claims, _ := bytes.Cut(lifecycle.SampleMessage(lifecycle.ForToken, "", ""), []byte("."))
	return len(payload) < len(claims) && base64.RawURLEncoding.EncodeToString(payload) == string(claims)
}
