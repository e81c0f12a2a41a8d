//go:build extended && cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"crypto/rsa"
	"errors"
	"testing"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestSharedKeysOnProfiles(t *testing.T) {
	escrow, escrowSPKI := hsmtest.NewKey(t, lifecycle.RS256)
	for name, tt := range map[string]struct {
		profile string
		without uint // a mechanism
		alg     lifecycle.Algorithm
		deals   bool
	}{
		"Luna":                  {profile: "luna7", alg: lifecycle.ES256},
		"CloudHSM":              {profile: "cloudhsm5", alg: lifecycle.ES256, deals: true},
		"CloudHSM with RSA-AES": {profile: "cloudhsm5", without: ckmCloudHSMAESKWP, alg: lifecycle.PS256, deals: true},
		"YubiHSM":               {profile: "yubihsm2", alg: lifecycle.ES384},
		"YubiHSM with RSA":      {profile: "yubihsm2", alg: lifecycle.RS256},
	} {
		t.Run(name, func(t *testing.T) {
			tokens := newProfile(t, tt.profile)
			if tt.without != 0 {
				tokens.set(t, "nomechanism", tt.without)
			}
			s, ctx := open(t, tokens.Config("a")), hsmtest.Context(t)
			spec := hsmtest.SpecFor(t, tt.alg)
			transport, err := s.TransportKey(ctx, spec.ID)
			if err != nil {
				t.Fatal(err)
			}
			recipients := [][]byte{transport, escrowSPKI}
			dealt, err := s.Deal(ctx, spec, recipients)
			if !tt.deals {
				if !errors.Is(err, hsm.ErrCannotWrap) {
					t.Fatalf("Deal = %v, want ErrCannotWrap", err)
				}
				dealt, err = hsm.DealInMemory(spec, recipients)
			}
			if err != nil {
				t.Fatal(err)
			}
			if _, err := envelope.Open(escrow.(*rsa.PrivateKey), dealt.Envelopes[1]); err != nil {
				t.Errorf("open the escrow: %v", err)
			}

			other, _ := hsmtest.NewKey(t, tt.alg)
			d := hsm.Delivery{Spec: spec, SPKI: dealt.SPKI, Envelope: hsmtest.Seal(t, transport, other)}
			if _, err := s.Receive(ctx, d); !errors.Is(err, hsm.ErrMismatch) {
				t.Errorf("Receive of another key = %v, want ErrMismatch", err)
			}
			d.Envelope = dealt.Envelopes[0]
			mustReceive(t, s, d)
			wantOnlyKeyPair(t, s, d)
			if err := s.Destroy(ctx, spec.ID, d.SPKI); err != nil {
				t.Error(err)
			}
			wantObjects(t, s, 0)
			if n := tokens.logins(t); n != 1 {
				t.Errorf("%d logins, want 1", n)
			}
		})
	}
}

// wantOnlyKeyPair checks that the token lists the delivered key pair, and has no other object.
func wantOnlyKeyPair(t *testing.T, s *Store, d hsm.Delivery) {
	t.Helper()
	objects, err := s.Inventory(hsmtest.Context(t))
	if err != nil || len(objects) != 1 || objects[0].Label != d.Spec.Label || !bytes.Equal(objects[0].SPKI, d.SPKI) {
		t.Errorf("Inventory = %+v, %v; want the received key pair", objects, err)
	}
	wantObjects(t, s, 2)
}

func TestReceiveResumesOnYubiHSM(t *testing.T) {
	s, d := receiveInterrupted(t, newProfile(t, "yubihsm2"), pkcs11.CKR_DEVICE_ERROR,
		[]receiveStep{{"C_UnwrapKey", 1}, {"C_SetAttributeValue", 1}, {"C_SignInit", 3}, {"C_DestroyObject", 3}})
	wantOnlyKeyPair(t, s, d)
}
