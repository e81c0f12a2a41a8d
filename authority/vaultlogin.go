package authority

import (
	"context"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

// RenewVaultLogin commits the renewal of a login that the node has verified. If the disk or the
// principal's share of the table is full, it stores nothing, and the client logs in again in time.
func (p *Peer) RenewVaultLogin(ctx context.Context, c *command.RenewVaultLogin) (state.Outcome, error) {
	n, err := p.identify(ctx, "vault-login.renew", p.id)
	if err != nil || p.s.full() {
		return state.Outcome{}, err
	}
	o, err := p.s.proposeAs(ctx, "node:"+n.Name, c)
	if CodeOf(err) == state.LimitReached {
		return state.Outcome{}, nil
	}
	return o, err
}

// RevokeVaultLogin commits the revocation of a login that the node has verified.
func (p *Peer) RevokeVaultLogin(ctx context.Context, c *command.RevokeVaultLogin) (state.Outcome, error) {
	n, err := p.identify(ctx, "vault-login.revoke", p.id)
	if err != nil {
		return state.Outcome{}, err
	}
	return p.s.proposeAs(ctx, "node:"+n.Name, c)
}

// CreateACMESecret creates the cluster's first ACME secret, unless it has one. A node needs it for a
// Vault client that logs in while no mount exists.
func (p *Peer) CreateACMESecret(ctx context.Context) error {
	if _, err := p.identify(ctx, "acme-secret.create", p.id); err != nil {
		return err
	}
	c := p.s.View().Cluster()
	if c.ACMESecret != nil {
		return nil
	}
	if err := p.s.proposeACMESecret(ctx, c); err != nil && p.s.View().Cluster().ACMESecret == nil {
		return err
	}
	return nil
}
