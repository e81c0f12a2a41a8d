package probe

import (
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSampleBelowMappedAddressConstraint(t *testing.T) {
	root := pkitest.Root(t, "root")
	leaf := root.Issue(t, "a.test", nil)
	sample := wire.Sample{Certificate: leaf.Cert.Raw, Chain: [][]byte{root.ExcludingMappedAddresses(t)}}
	sample.KID = root.KID
	sample.Serial = leaf.Serial().String()
	if items, err := verifyAll(lifecycle.ForCertificate, []wire.Sample{sample}); err != nil || len(items) != 1 {
		t.Errorf("got %d samples and %v, want one", len(items), err)
	}
}
