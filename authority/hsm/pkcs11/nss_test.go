//go:build extended && cgo && !nopkcs11

package pkcs11

import (
	"crypto/rsa"
	"errors"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestConformanceOfNSS(t *testing.T) {
	hsmtest.Run(t, func(t *testing.T) hsmtest.Factory {
		f := factory(hsmtest.NewNSS(t))
		f.Duplicate = nil // a second pair takes the first one's place
		f.Offers = []lifecycle.Algorithm{lifecycle.ES256, lifecycle.ES384, lifecycle.RS256, lifecycle.PS256}
		f.Slow = true // its RSA keys take a second each
		return f
	})
}

func TestDealBetweenSoftHSMAndNSS(t *testing.T) {
	soft, nss := open(t, hsmtest.NewSoftHSM(t, "a").Config("a")), open(t, hsmtest.NewNSS(t))
	escrow, escrowSPKI := hsmtest.NewKey(t, lifecycle.RS256)
	deal := func(from, to *Store, spec hsm.Spec) hsm.Delivery {
		transport, err := to.TransportKey(hsmtest.Context(t), spec.ID)
		if err != nil {
			t.Fatal(err)
		}
		dealt, err := from.Deal(hsmtest.Context(t), spec, [][]byte{transport, escrowSPKI})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := envelope.Open(escrow.(*rsa.PrivateKey), dealt.Envelopes[1]); err != nil {
			t.Errorf("open the escrow of a %s key: %v", spec.Alg, err)
		}
		return hsm.Delivery{Spec: spec, SPKI: dealt.SPKI, Envelope: dealt.Envelopes[0]}
	}
	spec := hsmtest.SpecFor(t, lifecycle.PS256)
	mustReceive(t, soft, deal(nss, soft, spec))

	// NSS lets an unwrapped RSA key decrypt, whatever the template says.
	if _, err := nss.Receive(hsmtest.Context(t), deal(soft, nss, spec)); !errors.Is(err, hsm.ErrCannotWrap) || !strings.Contains(err.Error(), "decrypt") {
		t.Errorf("Receive of an RSA key on NSS = %v, want ErrCannotWrap", err)
	}
	spec.Alg, spec.Bits = lifecycle.ES384, 0
	mustReceive(t, nss, deal(soft, nss, spec))
	wantObjects(t, soft, 2)
	wantObjects(t, nss, 2)
}
