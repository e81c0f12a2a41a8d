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

func TestPublishingImportedKIDNeedsAllKeys(t *testing.T) {
	f := newFixture(t)
	create := func(name lifecycle.KeyID, kid string, publish bool) *command.CreateKey {
		c := f.importWithKID(name, kid)
		c.Policy.Publish = publish
		return c
	}
	f.ok(create("team-private", "a", false))
	f.ok(create("team-public", "b", true))
	f.ok(create("team-plain", "", false))
	published, sharing := lifecycle.Policy{Publish: true}, create("team-new", "c", false).Sharing
	for name, test := range map[string]struct {
		body    command.Body
		leadMay bool
	}{
		"import and publish":          {create("team-new", "c", true), false},
		"import":                      {create("team-new", "c", false), true},
		"import without a kid":        {create("team-new", "", true), true},
		"publish":                     {&command.SetPolicy{Key: "team-private", Policy: published}, false},
		"publish without a kid":       {&command.SetPolicy{Key: "team-plain", Policy: published}, true},
		"change a published key":      {&command.SetPolicy{Key: "team-public", Policy: lifecycle.Policy{Publish: true, Issuer: "other"}}, true},
		"import into a published key": {&command.PrepareVersion{Key: "team-public", Sharing: sharing}, false},
		"import into a private key":   {&command.PrepareVersion{Key: "team-private", Sharing: sharing}, true},
	} {
		for keys, want := range map[string]bool{"team-*": test.leadMay, "*": true} {
			p := &lifecycle.Principal{Name: "lead", Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: keys}}}
			if why := f.l.View().MissingReferencePermission(p, test.body); (why == "") != want {
				t.Errorf("%s as admin:%s: got denial %q, want allowed = %v", name, keys, why, want)
			}
		}
	}
}

func TestReappliedRecordCannotMoveImportedKID(t *testing.T) {
	f := newFixture(t)
	revoked := func(thumbprint, kid string) state.GroupOutcome {
		return f.forged(lifecycle.Withdrawal{Kind: lifecycle.VersionRevoked, Key: "lost", Version: 1, Reason: lifecycle.Superseded,
			PublicKeys: []lifecycle.WithdrawnKey{{KID: thumbprint, ImportedKID: kid}}})
	}
	lost, other := bind("lost", 1, "").KID, f.importWithKID("other", "reserved")
	revoked(lost, "reserved")
	revoked(other.Sharing.KID, "reserved")
	f.no(state.AlreadyExists, other)

	f.ok(f.importWithKID(ci, "taken"))
	f.completeTransfers(1)
	if g := revoked(lost, "taken"); !g.NeedsReview() {
		t.Errorf("another key pair has the kid, but the record needs no review: %+v", g)
	}
}
