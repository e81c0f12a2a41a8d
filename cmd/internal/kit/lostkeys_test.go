package kit

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestLostKeys(t *testing.T) {
	dealt := func(escrow []byte) *lifecycle.SharedVersion {
		return &lifecycle.SharedVersion{Provenance: lifecycle.Dealt, Escrow: escrow}
	}
	for name, test := range map[string]struct {
		purpose lifecycle.Purpose
		issuer  lifecycle.KeyID
		version lifecycle.Version
		lost    bool
	}{
		"distributed CA":      {purpose: lifecycle.ForCertificate, version: lifecycle.Version{State: lifecycle.Active}, lost: true},
		"shared, no escrow":   {purpose: lifecycle.ForSSH, version: lifecycle.Version{State: lifecycle.Active, Shared: dealt(nil)}, lost: true},
		"suspended":           {purpose: lifecycle.ForArtifact, version: lifecycle.Version{State: lifecycle.Suspended, SuspendedFrom: lifecycle.Active}, lost: true},
		"published":           {purpose: lifecycle.ForCode, version: lifecycle.Version{State: lifecycle.PreActivation, PublishedAt: 1}, lost: true},
		"escrowed":            {purpose: lifecycle.ForSSH, version: lifecycle.Version{State: lifecycle.Active, Shared: dealt([]byte("envelope"))}},
		"imported":            {purpose: lifecycle.ForSSH, version: lifecycle.Version{State: lifecycle.Active, Shared: &lifecycle.SharedVersion{Provenance: lifecycle.Imported}}},
		"deactivated":         {purpose: lifecycle.ForArtifact, version: lifecycle.Version{State: lifecycle.Deactivated}},
		"token":               {purpose: lifecycle.ForToken, version: lifecycle.Version{State: lifecycle.Active}},
		"code with an issuer": {purpose: lifecycle.ForCode, issuer: "corp", version: lifecycle.Version{State: lifecycle.Active}},
	} {
		l := lostKeys{pinned: map[lifecycle.KeyID]bool{}}
		test.version.Key, test.version.Number = "k", 1
		if err := l.addRow(state.TableKeys, command.Marshal(lifecycle.Key{ID: "k", Purpose: test.purpose, Issuer: test.issuer})); err != nil {
			t.Fatal(err)
		}
		if err := l.addRow(state.TableVersions, command.Marshal(test.version)); err != nil {
			t.Fatal(err)
		}
		if named := strings.HasPrefix(strings.Join(l.failures, ""), "k version 1 "); named != test.lost {
			t.Errorf("%s: got the failures %q, want one: %t", name, l.failures, test.lost)
		}
	}
}
