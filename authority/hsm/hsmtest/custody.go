package hsmtest

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"errors"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// NewKey generates a private key in memory and returns it with its SPKI.
func NewKey(t testing.TB, alg lifecycle.Algorithm) (crypto.Signer, []byte) {
	t.Helper()
	key, err := hsm.GenerateInMemory(alg, lifecycle.MinRSABits)
	if err != nil {
		t.Fatal(err)
	}
	spki, err := hsm.MarshalSPKI(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return key, spki
}

// Seal builds an envelope or fails the test.
func Seal(t testing.TB, recipient []byte, key crypto.Signer) []byte {
	t.Helper()
	sealed, err := envelope.Seal(recipient, key)
	if err != nil {
		t.Fatal(err)
	}
	return sealed
}

// wantContents checks the number of key pairs and the list of transport keys.
func wantContents(t *testing.T, ks hsm.KeyStore, pairs int, transport ...hsm.ObjectID) {
	t.Helper()
	if objects, err := ks.Inventory(Context(t)); err != nil || len(objects) != pairs {
		t.Errorf("Inventory = %+v, %v; want %d key pairs", objects, err, pairs)
	}
	if ids, err := ks.(hsm.Custodian).TransportKeys(Context(t)); err != nil || !slices.Equal(ids, transport) {
		t.Errorf("TransportKeys = %v, %v; want %v", ids, err, transport)
	}
	if h := ks.Health(); !h.OK {
		t.Errorf("Health = %+v", h)
	}
}

// testCustody follows one shared key through the Custodian contract. It uses a single
// transport key because generating one takes seconds.
func testCustody(t *testing.T, f Factory) {
	ks := open(t, f)
	c, ok := ks.(hsm.Custodian)
	if !ok {
		t.Skip("the driver does not implement hsm.Custodian")
	}
	spec := SpecFor(t, f.one())
	transport, err := hsm.TransportKeyFor(Context(t), c, spec)
	escrow, escrowSPKI := NewKey(t, lifecycle.RS256)
	var dealt hsm.Dealt
	_, isImporter := ks.(hsm.Importer)
	if err == nil {
		dealt, err = c.Deal(Context(t), spec, [][]byte{transport, escrowSPKI})
		if isImporter && errors.Is(err, hsm.ErrCannotWrap) {
			dealt, err = hsm.DealInMemory(spec, [][]byte{transport, escrowSPKI})
		}
	}
	if errors.Is(err, hsm.ErrCannotWrap) && f.MayNotWrap {
		t.Logf("this device cannot share keys: %v", err)
		if err := c.DestroyTransportKey(Context(t), spec.ID); err != nil {
			t.Error(err)
		}
		wantContents(t, ks, 0)
		return
	} else if err != nil {
		t.Fatal(err)
	}
	recovered, err := envelope.Open(escrow.(*rsa.PrivateKey), dealt.Envelopes[1])
	if err != nil {
		t.Fatalf("open the escrow: %v", err)
	}
	if spki, err := hsm.MarshalSPKI(recovered.Public()); err != nil || !bytes.Equal(spki, dealt.SPKI) {
		t.Errorf("the escrow contains a different key (%v)", err)
	}

	if err := ks.Close(); err != nil {
		t.Fatal(err)
	}
	ks = open(t, f)
	c = ks.(hsm.Custodian)
	wantContents(t, ks, 0, spec.ID)
	if again, err := hsm.TransportKeyFor(Context(t), c, spec); err != nil || !bytes.Equal(again, transport) {
		t.Fatalf("the transport key changed after a restart (%v)", err)
	}

	good := dealt.Envelopes[0]
	flipped := func(i int) []byte {
		b := bytes.Clone(good)
		b[i] ^= 1
		return b
	}
	other, otherSPKI := NewKey(t, spec.Alg)
	for name, tt := range map[string]struct {
		envelope []byte
		want     error
	}{
		"empty":               {nil, hsm.ErrEnvelope},
		"truncated":           {good[:len(good)-8], hsm.ErrEnvelope},
		"another recipient":   {dealt.Envelopes[1], hsm.ErrEnvelope},
		"damaged AES key":     {flipped(10), hsm.ErrEnvelope},
		"damaged private key": {flipped(len(good) - 1), hsm.ErrEnvelope},
	} {
		if _, err := c.Receive(Context(t), hsm.Delivery{Spec: spec, SPKI: dealt.SPKI, Envelope: tt.envelope}); !errors.Is(err, tt.want) {
			t.Errorf("Receive(%s) = %v, want %v", name, err, tt.want)
		}
		wantContents(t, ks, 0, spec.ID)
	}
	if _, err := c.Receive(Context(t), hsm.Delivery{Spec: spec, SPKI: dealt.SPKI, Envelope: Seal(t, transport, other)}); !errors.Is(err, hsm.ErrMismatch) {
		t.Errorf("Receive(another key) = %v, want ErrMismatch", err)
	}
	if isImporter { // the transport key is used up
		wantContents(t, ks, 0)
		if transport, err = hsm.TransportKeyFor(Context(t), c, spec); err != nil {
			t.Fatal(err)
		}
		good = Seal(t, transport, recovered)
	}
	wantContents(t, ks, 0, spec.ID)

	delivery := hsm.Delivery{Spec: spec, SPKI: dealt.SPKI, Envelope: good}
	for range 2 { // the second call retries after a lost response
		o, err := c.Receive(Context(t), delivery)
		if err != nil || o.ID != spec.ID || o.Label != spec.Label || !bytes.Equal(o.SPKI, dealt.SPKI) {
			t.Fatalf("Receive = %+v, %v", o, err)
		}
		if err := o.Attributes.CheckReceived(); err != nil && ks.Driver() != hsm.DriverSoft {
			t.Errorf("the received key is not protected: %v", err)
		}
		SignAndVerify(t, ks, RefTo(o, spec.Alg), "shared")
		wantContents(t, ks, 1)
	}
	if _, err := c.Receive(Context(t), hsm.Delivery{Spec: spec, SPKI: otherSPKI, Envelope: good}); !errors.Is(err, hsm.ErrExists) {
		t.Errorf("Receive over another key = %v, want ErrExists", err)
	}
	if _, err := hsm.TransportKeyFor(Context(t), c, spec); !errors.Is(err, hsm.ErrExists) {
		t.Errorf("TransportKey after Receive = %v, want ErrExists", err)
	}
	if err := errors.Join(c.DestroyTransportKey(Context(t), spec.ID), ks.Destroy(Context(t), spec.ID, dealt.SPKI)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Receive(Context(t), delivery); !errors.Is(err, hsm.ErrNotFound) {
		t.Errorf("replaying the envelope after Destroy = %v, want ErrNotFound", err)
	}
	wantContents(t, ks, 0)
}

func testOwnKeyIsNotAdoptable(t *testing.T, f Factory) {
	ks := open(t, f)
	c, ok := ks.(hsm.Custodian)
	if !ok {
		t.Skip("the driver does not implement hsm.Custodian")
	}
	o := Generate(t, ks, f.one())
	ref := RefTo(o, f.one())
	SignAndVerify(t, ks, ref, "fills the key cache")
	ref.Locator = hsm.Locator("pkcs11:object=" + o.Label)
	want := hsm.ErrNotAdoptable
	if ks.Driver() == hsm.DriverSoft {
		want = hsm.ErrNotFound
	}
	if _, err := c.Locate(Context(t), ref); !errors.Is(err, want) {
		t.Errorf("Locate = %v, want %v", err, want)
	}
	if _, err := ks.Sign(Context(t), ref, InputFor(ref.Alg, "m")); !errors.Is(err, want) {
		t.Errorf("Sign = %v, want %v", err, want)
	}
}
