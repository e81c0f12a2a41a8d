package issuing_test

import (
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestImportedCertificatesGetOneExpiryWarning(t *testing.T) {
	c, old := newCluster(t), externalCA(t, nil, "Old CA", nil)
	c.importCA("old", old, nil)
	key := pkitest.Key(t)
	forgotten, renewed, retired := externalLeaf(old, 2, pkitest.Key(t)), externalLeaf(old, 3, key), externalLeaf(old, 4, pkitest.Key(t))
	c.importCertificates("old", forgotten, renewed, retired)
	must(c.revoke("ada", lifecycle.Superseded, retired))
	wantWarnings := func(want ...lifecycle.RawSerial) {
		t.Helper()
		var got []lifecycle.RawSerial
		for _, body := range must(issuing.Due(c.View(), c.Now(), true)) {
			if w, ok := body.(*command.WarnExpiring); ok {
				for _, id := range w.Imported {
					got = append(got, id.Serial)
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("warnings for %q, want %q", got, want)
		}
	}
	c.log.Pass(t, 290*24*time.Hour)
	wantWarnings()
	must(c.tryIssue(c.live(), "old", "renewed.test", key))
	c.log.Pass(t, 4*24*time.Hour)
	wantWarnings("02")
	c.run(1)
	wantWarnings()
}
