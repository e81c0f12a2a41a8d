package client

import (
	"context"
	"net/http"

	"github.com/chancery-project/chancery/transport/wire"
)

// answerTo carries out a call. It returns nil with an error, so that nobody takes an empty answer
// for a real one.
func answerTo[T any](ctx context.Context, c *Client, cl *call) (*T, error) {
	out := new(T)
	if _, err := c.do(ctx, cl, out); err != nil {
		return nil, err
	}
	return out, nil
}

// one gets a single object.
func one[T any](ctx context.Context, c *Client, path string, opts []Option) (*T, error) {
	cl := newCall(http.MethodGet, path, opts)
	cl.read = !cl.stale
	out, err := answerTo[T](ctx, c, cl)
	if err == nil {
		c.rememberRead(path, out)
	}
	return out, err
}

// value is one for answers that are no pointers.
func value[T any](ctx context.Context, c *Client, path string, opts []Option) (v T, err error) {
	p, err := one[T](ctx, c, path, opts)
	if err != nil {
		return v, err
	}
	return *p, nil
}

func list[T any](ctx context.Context, c *Client, path string, opts []Option) (wire.List[T], error) {
	return value[wire.List[T]](ctx, c, path, opts)
}

// ask sends a question that needs a body and changes nothing.
func ask[T any](ctx context.Context, c *Client, path string, question any, opts []Option) (*T, error) {
	cl := newCall(http.MethodPost, path, opts)
	cl.body, cl.read = question, !cl.stale
	return answerTo[T](ctx, c, cl)
}

// CreateKey makes a key. With Wait, it returns when the first version has reached the level.
func (c *Client) CreateKey(ctx context.Context, k wire.CreateKey, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathKeys, "", k, opts)
}

// Keys lists keys, sorted by name. Filters: wire.QuerySelector, QueryPurpose, QueryState,
// QueryOwner.
func (c *Client) Keys(ctx context.Context, opts ...Option) (wire.List[wire.KeySummary], error) {
	return list[wire.KeySummary](ctx, c, wire.PathKeys, opts)
}

// Key returns one key with its versions and instances.
func (c *Client) Key(ctx context.Context, name string, opts ...Option) (*wire.Key, error) {
	return one[wire.Key](ctx, c, wire.Path(wire.PathKey, name), withHistory(opts))
}

// Versions lists the versions of a key, newest first.
func (c *Client) Versions(ctx context.Context, name string, opts ...Option) (wire.List[wire.Version], error) {
	return list[wire.Version](ctx, c, wire.Path(wire.PathVersions, name), withHistory(opts))
}

// maxHistoryBytes limits a response that lists every key pair that a key has ever had.
const maxHistoryBytes = 256 << 20

func withHistory(opts []Option) []Option {
	return append([]Option{func(cl *call) { cl.maxBytes = maxHistoryBytes }}, opts...)
}

// History lists what happened to a key, oldest first.
func (c *Client) History(ctx context.Context, name string, opts ...Option) (wire.List[wire.Event], error) {
	return list[wire.Event](ctx, c, wire.Path(wire.PathHistory, name), opts)
}

// Policy returns the policy of a key. Its Version is the revision for IfMatch.
func (c *Client) Policy(ctx context.Context, name string, opts ...Option) (*wire.Policy, error) {
	return one[wire.Policy](ctx, c, wire.Path(wire.PathPolicy, name), opts)
}

// SetPolicy replaces the policy of a key and needs IfMatch.
func (c *Client) SetPolicy(ctx context.Context, name string, p wire.SetPolicy, opts ...Option) (*wire.Operation, error) {
	return send[wire.Operation](ctx, c, http.MethodPut, wire.Path(wire.PathPolicy, name), p, opts)
}

// Rotate makes the next version.
func (c *Client) Rotate(ctx context.Context, name string, r wire.Rotate, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRotate, name, r, opts)
}

// Activate makes a published version the signing one.
func (c *Client) Activate(ctx context.Context, name string, v wire.VersionVerb, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathActivate, name, v, opts)
}

// Suspend stops a version from signing until Resume.
func (c *Client) Suspend(ctx context.Context, name string, v wire.VersionVerb, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathSuspend, name, v, opts)
}

// Resume ends a suspension.
func (c *Client) Resume(ctx context.Context, name string, v wire.VersionVerb, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathResume, name, v, opts)
}

// Deactivate makes a version stop signing for good. Its signatures still verify.
func (c *Client) Deactivate(ctx context.Context, name string, v wire.VersionVerb, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathDeactivate, name, v, opts)
}

// Revoke revokes a key, some of its versions or one instance.
func (c *Client) Revoke(ctx context.Context, name string, r wire.Revoke, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRevoke, name, r, opts)
}

// Replace revokes versions of a key and makes the next one at once, for emergencies.
func (c *Client) Replace(ctx context.Context, name string, r wire.Replace, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathReplace, name, r, opts)
}

// Destroy orders the erasure of a version's private keys, or cancels such an order.
func (c *Client) Destroy(ctx context.Context, name string, d wire.Destroy, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathDestroy, name, d, opts)
}

// Export returns the public keys of a key: its trust set as a JWK Set (RFC 7517), or a
// selection by wire.QueryFormat (pem, der, jwks, ssh, krl), QueryVersion, QueryKID and QueryNode.
func (c *Client) Export(ctx context.Context, name string, opts ...Option) ([]byte, error) {
	return value[[]byte](ctx, c, wire.Path(wire.PathExport, name), opts)
}
