package issuing

import (
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestSSHCertificateDoesNotReplaceX509(t *testing.T) {
	v := newSSHHost(t).ledger.View()
	names, end := []string{"a.test"}, v.Clock().Add(lifecycle.Minute)
	for _, old := range []*lifecycle.Certificate{{DNS: names, NotAfter: end}, {Hosts: names, NotAfter: end}} {
		if got, err := health.NewValidity(v, v.Clock()).Reissued(old); err != nil || got != old.SSH() {
			t.Errorf("Reissued(certificate with SSH = %t) = %t, %v", old.SSH(), got, err)
		}
	}
}
