package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (p *pki) vaultMounts(mounts ...string) *command.SetSettings {
	s := p.l.View().Cluster().Settings
	s.VaultMounts = mounts
	return &command.SetSettings{Settings: s}
}

func TestVaultMountRejectsDistributedKey(t *testing.T) {
	p := newPKI(t)
	p.no(state.Invalid, p.vaultMounts("pki="+string(corp)))
	p.ok(p.vaultMounts("pki="+string(root), "int=later"))

	// A key that is created after its mount must not block other changes.
	p.ok(newIssuer("later", lifecycle.IssuingIssuer, root, p.nodes...))
	p.ok(p.vaultMounts("int=later", "transit=*"))
}

func TestVaultMountsRequireFormat7(t *testing.T) {
	p := newPKIWithFormat(t, command.Format6)
	if o := p.l.Do(t, p.vaultMounts("transit=*")); o.Code != state.FormatTooLow {
		t.Errorf("got %v, want %s", o.Err(), state.FormatTooLow)
	}
}
