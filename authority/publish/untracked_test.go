package publish_test

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestUnstoredCertificateMayOutlastNewestCACertificate(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format8, 1)
	leaf := p.Corp[0].Issue(t, "a.test", nil)
	p.Pass(time.Hour)
	p.MoveToShortLivedRoot("short", time.Hour)
	p.Pass(2 * time.Hour)
	v, serial := p.Ledger.View(), leaf.Serial()
	status, err := publish.CertificateStatusByIssuer(v, sha256.Sum256(leaf.Cert.RawIssuer), lifecycle.NewRawSerial(serial[:]), v.Clock(), true)
	if err != nil || status.Deadline == nil || !strings.Contains(status.Deadline.String(), "raise-format") {
		t.Errorf("got the deadline %v (%v), want the end of the CA's CRLs", status.Deadline, err)
	}
}
