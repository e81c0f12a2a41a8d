package state_test

import (
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// importWithKID imports the key pair that nextTransferStep delivers.
func (f *fixture) importWithKID(name lifecycle.KeyID, kid string) *command.CreateKey {
	c, key := newDealtKey(name, f.nodes[0]), bind(name, 1, "every holder")
	c.Sharing = &command.Sharing{Provenance: lifecycle.Imported, SPKI: key.SPKI, KID: key.KID, ImportedKID: kid}
	return c
}

func TestImportedKIDNeedsFormat6(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format5)
	f.no(state.FormatTooLow, f.importWithKID(ci, "legacy"))
}

func TestImportedKIDBelongsToOneKey(t *testing.T) {
	f := newFixture(t)
	first := f.importWithKID(ci, "legacy")
	f.ok(first)
	f.ok(f.importWithKID("racer", "legacy"))
	f.completeTransfers(1)
	next := func() command.Body { return nextTransferStep(f.l.View(), f.l.View().OpenTransfers("racer", 1)[0]) }
	f.ok(next())
	f.ok(next())
	f.no(state.AlreadyExists, next())

	thumbprint, v := first.Sharing.KID, f.l.View()
	if v.ResolveKID("", "legacy") != thumbprint || v.ResolveKID("racer", "legacy") != "legacy" || v.VerifierKID(thumbprint) != "legacy" {
		t.Error("the kid does not belong to the import that finished first")
	}
	f.ok(revoke(lifecycle.KeyCompromise))
	for _, kid := range []string{"legacy", thumbprint[:8], thumbprint + "-2"} {
		f.no(state.AlreadyExists, f.importWithKID("other", kid))
	}
}

func TestImportedKIDSyntax(t *testing.T) {
	f := newFixture(t)
	hash := func(b []byte) string {
		sum := sha256.Sum256(b)
		return base64.RawURLEncoding.EncodeToString(sum[:])
	}
	for kid, valid := range map[string]bool{
		"1": true, "did:web:corp.test#key-1": true, "ab+c/d=": true, "key 2024": true,
		hash(f.importWithKID(ci, "").Sharing.SPKI): true, hash([]byte("a future key")): false,
		"..": false, " a": false, `a"`: false, "a\n": false, "\u0430": false, strings.Repeat("a", 256): false,
	} {
		if err := f.importWithKID(ci, kid).Check(); (err == nil) != valid {
			t.Errorf("kid %q: %v", kid, err)
		}
	}
}
