package issuing

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestCertificateOfRevokedPrincipalStaysValidButIsNotRenewed(t *testing.T) {
	f, key := build(t), newKey(t)
	f.keep()
	cert, err := f.service.Issue(ctx, f.order(key, "a.test"))
	if err != nil {
		t.Fatal(err)
	}
	f.ledger.Must(t, &command.RevokePrincipal{Name: "web-01"})
	f.keep()
	if row, err := f.ledger.View().Certificate(cert.Serial); err != nil || row.State != lifecycle.CertIssued {
		t.Errorf("got %+v, %v", row, err)
	}
	_, err = f.renewWithKey(t, cert, key)
	code(t, err, "denied")
}
