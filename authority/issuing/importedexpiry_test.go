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

func TestSuccessorUnderCompromisedCADoesNotCount(t *testing.T) {
	c, old, other := newCluster(t), externalCA(t, nil, "Old CA", nil), externalCA(t, nil, "Other CA", nil)
	c.importCA("old", old, nil)
	c.importCA("other", other, nil)
	key := pkitest.Key(t)
	c.importCertificates("old", externalLeaf(old, 2, key))
	c.log.Pass(t, 290*24*time.Hour)
	must(c.tryIssue(c.live(), "other", "renewed.test", key))
	c.log.Must(t, &command.Revoke{Key: "other", Reason: lifecycle.KeyCompromise})
	c.log.Pass(t, 4*24*time.Hour)
	if !slices.ContainsFunc(must(issuing.Due(c.View(), c.Now(), true)), func(body command.Body) bool {
		w, ok := body.(*command.WarnExpiring)
		return ok && len(w.Imported) == 1
	}) {
		t.Error("the imported certificate gets no warning, although verifiers reject its successor")
	}
}
