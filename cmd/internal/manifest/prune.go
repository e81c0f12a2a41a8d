package manifest

import (
	"context"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

// prune removes what the file omits and could restore. Revoking a principal or a key is permanent,
// so it does neither. It also spares the kit's admin, without which the kit cannot restore a backup.
func (p *planner) prune() {
	for _, name := range sortedKeys(p.state.principals) {
		belongsToKit := p.state.kit != nil && slices.Contains(p.state.principals[name].Certs, p.state.kit.RecoveryKeySHA256)
		if p.file.principals[name] == nil && !belongsToKit {
			want := p.state.principals[name]
			want.Roles = nil
			p.setPrincipal(name, want)
		}
	}
	for _, name := range sortedKeys(p.state.profiles) {
		stored := p.state.profiles[name]
		if stored.Builtin || p.file.profiles[name] != nil {
			continue
		}
		c := p.add(Delete, Profiles, name, nil)
		c.before, c.reload, c.basedOn = stored.Terms, reloadProfile(name), client.BasedOn(&stored)
		c.body = &command.DropProfile{Name: name}
		c.send = func(ctx context.Context, conn *client.Client, comment string, opts ...client.Option) (*wire.Operation, error) {
			return conn.DropProfile(ctx, name, wire.DropProfile{Comment: comment}, opts...)
		}
		p.require(c, permission.ProfileEdit, "")
		p.profileChanges[name] = c
		delete(p.profiles, name)
		if builtin := pki.Builtin(name); builtin != nil {
			p.profiles[name] = builtin.Terms
			p.plan.Warnf("deleting %s restores the built-in profile of that name", c.Object())
		}
	}
	for _, name := range sortedKeys(p.state.idps) {
		if p.file.idps[name] != nil {
			continue
		}
		c := p.add(Delete, IDPs, name, nil)
		c.before, c.reload, c.narrows = p.state.idps[name], reloadIDP(name), true
		c.send = func(ctx context.Context, conn *client.Client, _ string, opts ...client.Option) (*wire.Operation, error) {
			return conn.RemoveIDP(ctx, name, opts...)
		}
		p.require(c, permission.PrincipalEdit, "")
		p.idpChanges[name] = c
		delete(p.idps, name)
	}
}
