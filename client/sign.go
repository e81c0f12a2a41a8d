package client

import (
	"context"
	"encoding/base64"
	"net/http"
	"slices"

	"github.com/chancery-project/chancery/transport/wire"
)

// sign sends a request whose answer is useless after a deadline. It may be repeated on other
// nodes, because a second signature does no harm.
func sign[T any](ctx context.Context, c *Client, to target, in any, opts []Option) (*T, error) {
	cl := newCall(http.MethodPost, to.path, opts)
	cl.body, cl.deadline, cl.target = in, c.cfg.SignDeadline, to
	return answerTo[T](ctx, c, cl)
}

// issue sends a request for a certificate. Requests with the same group go to the same nodes.
func issue[T any](ctx context.Context, c *Client, path, group string, in any, opts []Option) (*T, error) {
	return send[T](ctx, c, http.MethodPost, path, in, append(slices.Clip(opts), func(cl *call) { cl.target.path = group }))
}

// Sign makes one signature over r.Message or r.Digest. The message may be empty, but not nil. It may
// have wire.MaxUploadBytes for an ML-DSA key, and wire.MaxMessageBytes for other keys.
func (c *Client) Sign(ctx context.Context, key string, r wire.SignRequest, opts ...Option) (*wire.Signature, error) {
	to := target{path: wire.Path(wire.PathSign, key), kid: r.KID}
	var body any = r
	switch {
	case r.Message == nil || len(r.Digest) > 0 || len(r.Items) > 0:
	case len(r.Message) == 0:
		body = struct {
			wire.SignRequest
			Message string `json:"message"` // without omitempty
		}{SignRequest: r}
	case len(r.Message) > wire.MaxMessageBytes && r.Format != wire.FormatJWS:
		if err := checkUploadSize(r.Message); err != nil {
			return nil, err
		}
		to.upload, body, opts = true, nil, append(slices.Clip(opts), uploading(r.Message, r.Format, r.KID))
	}
	return sign[wire.Signature](ctx, c, to, body, opts)
}

// SignBatch signs all r.Items. The results have the same order, and each has its own error.
func (c *Client) SignBatch(ctx context.Context, key string, r wire.SignRequest, opts ...Option) (*wire.Signatures, error) {
	return sign[wire.Signatures](ctx, c, target{path: wire.Path(wire.PathSign, key), kid: r.KID, batch: true}, r, opts)
}

// SignJWT makes a JWT.
func (c *Client) SignJWT(ctx context.Context, key string, r wire.JWTRequest, opts ...Option) (*wire.JWT, error) {
	return sign[wire.JWT](ctx, c, target{path: wire.Path(wire.PathJWT, key)}, r, opts)
}

// Verify asks the cluster to verify a signature or token. A KeySet does it without the
// cluster. The limits of r.Message are those of Sign.
func (c *Client) Verify(ctx context.Context, key string, r wire.VerifyRequest, opts ...Option) (*wire.Verification, error) {
	var body any = r
	switch {
	case r.Message == nil || len(r.Digest) > 0:
	case len(r.Message) == 0:
		body = struct {
			wire.VerifyRequest
			Message string `json:"message"` // without omitempty
		}{VerifyRequest: r}
	case len(r.Message) > wire.MaxMessageBytes && r.Token == "" && !fitsJSON(r):
		if err := checkUploadSize(r.Message); err != nil {
			return nil, err
		}
		body, opts = nil, append(slices.Clip(opts), uploading(r.Message, r.Format, r.KID), func(cl *call) {
			cl.header.Set(wire.HeaderMessageSignature, base64.StdEncoding.EncodeToString(r.Signature))
		})
	}
	return ask[wire.Verification](ctx, c, wire.Path(wire.PathVerify, key), body, opts)
}

// fitsJSON reports whether a node reads r as JSON. That includes messages slightly above
// wire.MaxMessageBytes, which a node refuses as an upload unless the key is ML-DSA.
func fitsJSON(r wire.VerifyRequest) bool {
	if len(r.Message) > wire.MaxSignBytes {
		return false
	}
	b, err := encode(r)
	return err == nil && len(b) <= wire.MaxSignBytes
}
