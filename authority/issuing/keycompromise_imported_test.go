package issuing_test

import (
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestReportOfImportedCodeCertificate(t *testing.T) {
	c, key := newCluster(t), pkitest.Key(t)
	vendor, other := externalCA(t, nil, "Vendor", nil), externalCA(t, nil, "Other", nil)
	c.importCA("vendor", vendor, nil)
	c.importCA("other", other, nil)
	spec := keySpec("code", &authority.SharingSpec{PublicKey: spkiOf(key), Chain: [][]byte{externalLeaf(vendor, 7, key).Raw}})
	spec.Purpose = "code"
	must(c.CreateKey(t.Context(), c.as("ada"), spec))
	c.activate("code", key)
	reportSerial := func(issuer lifecycle.KeyID) {
		id := lifecycle.UntrackedID{KID: c.View().CACerts(issuer)[0].KID, Serial: "07"}
		c.log.Must(t, &command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.KeyCompromise}}})
	}
	reportSerial("other")
	c.wantVersion("code", lifecycle.Active)
	reportSerial("vendor")
	c.wantVersion("code", lifecycle.Compromised)
}
