package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// IDPs lists the identity providers whose tokens stand for principals.
func (c *Client) IDPs(ctx context.Context, opts ...Option) (wire.List[wire.IDP], error) {
	return list[wire.IDP](ctx, c, wire.PathIDPs, opts)
}

// IDP by name.
func (c *Client) IDP(ctx context.Context, name string, opts ...Option) (*wire.IDP, error) {
	return one[wire.IDP](ctx, c, wire.Path(wire.PathIDP, name), opts)
}

// AddIDP adds an identity provider, or with Replace changes one.
func (c *Client) AddIDP(ctx context.Context, p wire.AddIDP, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathIDPs, "", p, opts)
}

// RemoveIDP ends an identity provider: its tokens stand for nobody any more.
func (c *Client) RemoveIDP(ctx context.Context, name string, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRemoveIDP, name, struct{}{}, opts)
}

// LoginProviders lists the identity providers at which people log in. It requires no credential.
func (c *Client) LoginProviders(ctx context.Context, opts ...Option) (wire.List[wire.LoginProvider], error) {
	return list[wire.LoginProvider](ctx, c, wire.PathLoginProviders, opts)
}
