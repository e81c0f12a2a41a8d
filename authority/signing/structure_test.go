package signing_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// errElsewhere is what the log says no with.
var errElsewhere = errors.New("the log says no")

// recordResult notes the order of what a structure goes through.
type recordResult struct {
	w     *fixture
	steps []string
	fail  string // the step that goes wrong
	on    func(step string)
}

func (d *recordResult) step(name string) error {
	d.steps = append(d.steps, name)
	if d.on != nil {
		d.on(name)
	}
	if d.fail == name {
		return errElsewhere
	}
	return nil
}

func (d *recordResult) structure() signing.Structure {
	used := d.w.store.Calls(hsmtest.OpSign)
	key := func(want int) {
		if got := d.w.store.Calls(hsmtest.OpSign) - used; got != want {
			d.w.t.Errorf("the key was used %d times after %v, want %d", got, d.steps, want)
		}
	}
	return signing.Structure{Verb: "cert.issue",
		Make:     func(signing.Authorization) ([]byte, error) { key(0); return []byte("tbs"), d.step("make") },
		Announce: func(context.Context) error { key(0); return d.step("announce") },
		Record:   func(context.Context, []byte) (uint64, error) { key(1); return 77, d.step("enter") }}
}

// buildCertificateKey has the key ci-ca of purpose certificate.
func buildCertificateKey(t *testing.T) (*fixture, *recordResult, *lifecycle.Instance) {
	f := build(t)
	i := f.create("ci-ca", lifecycle.ForCertificate, lifecycle.ES256, nil)
	return f, &recordResult{w: f}, i
}

func TestStructure(t *testing.T) {
	f, d, i := buildCertificateKey(t)
	sig, err := f.signer.SignStructure(ctx, f.request("ci-ca"), d.structure())
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(d.steps, []string{"make", "announce", "enter"}) || sig.RecordIndex != 77 || sig.KID != i.KID {
		t.Errorf("steps %v, signature %+v", d.steps, sig)
	}
	if err := hsm.VerifySignature(lifecycle.ES256, i.SPKI, hsm.Digest(lifecycle.ES256, []byte("tbs")), sig.Bytes); err != nil {
		t.Error(err)
	}
	if f.entries.Load() != 0 {
		t.Error("recorded as a strict signature too")
	}
	if n := f.audit.count(audit.SignReleased); n != 1 {
		t.Errorf("%d released in the audit", n)
	}
	for _, r := range f.audit.records {
		if r.Verb != "cert.issue" {
			t.Errorf("audited as %s", r.Verb)
		}
	}
}

// TestStructureIsVerified: no policy lets a certificate or CRL leave unverified. A wrong one
// would be recorded for good.
func TestStructureIsVerified(t *testing.T) {
	f := build(t)
	f.create("ci-ca", lifecycle.ForCertificate, lifecycle.ES256, func(p *lifecycle.Policy) { p.VerifyOneIn = 1000 })
	f.store.WrongSignatures(true)
	for range 3 {
		d := &recordResult{w: f}
		_, err := f.signer.SignStructure(ctx, f.request("ci-ca"), d.structure())
		code(t, err, "keystore_unavailable")
		if slices.Contains(d.steps, "enter") {
			t.Error("it was recorded")
		}
	}
}

// TestStructureRefused shows what each refusal leaves undone.
func TestStructureRefused(t *testing.T) {
	for _, c := range []struct {
		fail  string
		steps []string
		used  int // of the key
	}{
		{"make", []string{"make"}, 0},
		{"announce", []string{"make", "announce"}, 0},
		{"enter", []string{"make", "announce", "enter"}, 1},
	} {
		f, d, _ := buildCertificateKey(t)
		before := f.store.Calls(hsmtest.OpSign)
		d.fail = c.fail
		sig, err := f.signer.SignStructure(ctx, f.request("ci-ca"), d.structure())
		if !errors.Is(err, errElsewhere) || sig.Bytes != nil || !slices.Equal(d.steps, c.steps) || f.store.Calls(hsmtest.OpSign)-before != c.used {
			t.Errorf("%s: %v, %v, key used %d times", c.fail, err, d.steps, f.store.Calls(hsmtest.OpSign)-before)
		}
		if f.audit.count(audit.SignReleased) != 0 || f.audit.count(audit.SignRefused) != 1 {
			t.Errorf("%s: audit says %d released, %d refused", c.fail, f.audit.count(audit.SignReleased), f.audit.count(audit.SignRefused))
		}
	}
}

// TestStructureAtRelease revokes while the entry is on its way: it stands in the log, and the
// release check keeps it in.
func TestStructureAtRelease(t *testing.T) {
	f, d, _ := buildCertificateKey(t)
	d.on = func(step string) {
		if step == "enter" {
			f.ledger.Must(t, &command.SuspendVersion{Key: "ci-ca", Version: 1})
		}
	}
	_, err := f.signer.SignStructure(ctx, f.request("ci-ca"), d.structure())
	code(t, err, "key_suspended")
}

func TestStructureByAWrongClock(t *testing.T) {
	f, d, _ := buildCertificateKey(t)
	f.clock = errors.New("off by a year")
	_, err := f.signer.SignStructure(ctx, f.request("ci-ca"), d.structure())
	code(t, err, "clock_unsure")
	if slices.Contains(d.steps, "announce") || slices.Contains(d.steps, "enter") {
		t.Errorf("got as far as %v", d.steps)
	}
}

func TestStructureNeedsItsPurpose(t *testing.T) {
	f, d, _ := buildCertificateKey(t)
	_, err := f.signer.SignStructure(ctx, f.request("ci"), d.structure())
	code(t, err, "wrong_purpose")
	_, err = f.signer.Sign(ctx, f.request("ci-ca"), []signing.Input{hello})
	code(t, err, "wrong_purpose")
	if len(d.steps) > 0 {
		t.Errorf("got as far as %v", d.steps)
	}
}

func TestStructureAudit(t *testing.T) {
	f, d, _ := buildCertificateKey(t)
	before := f.store.Calls(hsmtest.OpSign)
	f.audit.failBatch = errDisk
	if _, err := f.signer.SignStructure(ctx, f.request("ci-ca"), d.structure()); !errors.Is(err, authority.ErrAudit) || f.store.Calls(hsmtest.OpSign) != before {
		t.Errorf("%v; the key was used without a record: %t", err, f.store.Calls(hsmtest.OpSign) != before)
	}
}

// TestUphold signs with a version that signs nothing new, until it is not trusted.
func TestUphold(t *testing.T) {
	f, d, old := buildCertificateKey(t)
	self := signing.Request{Caller: authority.Caller{Principal: "node:n1"}, ID: newID(), Key: "ci-ca"}
	f.ledger.Must(t, &command.PrepareVersion{Key: "ci-ca", Version: 2, Instances: []command.Intent{{Node: f.ledger.NodeID(), CKAID: lifecycle.CKAID{9}}}})
	_, err := f.signer.SignAsNode(ctx, self, 2, d.structure())
	code(t, err, "no_active_version")
	f.activate("ci-ca", 2)
	if v := f.ledger.View().Version("ci-ca", 1); v.State != lifecycle.Deactivated {
		t.Fatalf("version 1 is %s", v.State)
	}
	sig, err := f.signer.SignAsNode(ctx, self, 1, d.structure())
	if err != nil || sig.KID != old.KID {
		t.Fatalf("a retired version: %+v, %v", sig, err)
	}
	if _, err := f.signer.SignStructure(ctx, self, d.structure()); err == nil {
		t.Error("a node passed for a caller")
	}
	f.ledger.Must(t, &command.Revoke{Key: "ci-ca", Versions: []uint64{1}, Reason: lifecycle.Superseded})
	if _, err = f.signer.SignAsNode(ctx, self, 1, d.structure()); err != nil {
		t.Errorf("a version that was revoked but is still trusted: %v", err)
	}
	f.ledger.Must(t, &command.Revoke{Key: "ci-ca", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	_, err = f.signer.SignAsNode(ctx, self, 1, d.structure())
	code(t, err, "no_active_version")
}
