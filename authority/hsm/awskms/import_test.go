package awskms

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// transfer takes the steps of a node that receives a shared key.
type transfer struct {
	hsm.Delivery
	t   *testing.T
	key crypto.Signer
}

func newTransfer(t *testing.T, alg lifecycle.Algorithm) *transfer {
	key, spki := hsmtest.NewKey(t, alg)
	return &transfer{hsm.Delivery{Spec: hsmtest.SpecFor(t, alg), SPKI: spki}, t, key}
}

func (x *transfer) announce(ctx context.Context, s *Store) error {
	transport, err := s.TransportKeyFor(ctx, x.Spec)
	if err == nil {
		x.Envelope = hsmtest.Seal(x.t, transport, x.key)
	}
	return err
}

func (x *transfer) run(ctx context.Context, s *Store) error {
	if x.Envelope == nil {
		if err := x.announce(ctx, s); err != nil {
			return err
		}
	}
	_, err := s.Receive(ctx, x.Delivery)
	return err
}

// cancel removes the transport key and the copy, as the cleanup of a closed transfer does.
func (x *transfer) cancel(ctx context.Context, s *Store) error {
	if err := s.DestroyTransportKey(ctx, x.Spec.ID); err != nil {
		return err
	}
	if err := s.Destroy(ctx, x.Spec.ID, x.SPKI); !errors.Is(err, hsm.ErrNotFound) {
		return err
	}
	return nil
}

func (x *transfer) ref() hsm.Ref { return hsm.Ref{ID: x.Spec.ID, SPKI: x.SPKI, Alg: x.Spec.Alg} }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestCrashDuringImport stops a node before and after each request of an import. Every KMS key must
// then be reported, and be removable through that report.
func TestCrashDuringImport(t *testing.T) {
	steps := []string{"CreateKey", "GetParametersForImport", "ImportKeyMaterial", "GetPublicKey", "CreateAlias"}
	for _, step := range steps {
		for _, applied := range []bool{false, true} {
			for _, fate := range []string{"resumed", "canceled", "disk lost", "file damaged"} {
				t.Run(fmt.Sprintf("%s/applied=%t/%s", step, applied, fate), func(t *testing.T) {
					f, x, ctx := newFakeKMS(t), newTransfer(t, lifecycle.ES256), t.Context()
					s := f.start()
					f.fail(fault{operation: step, code: "Crash", applied: applied})
					wantError(t, "import", x.run(ctx, s), hsm.ErrUnavailable)
					check(t, s.Close())
					f.fail()
					s = f.start()
					f.advance(consistencyWindow)

					// Only a lost response to CreateKey leaves a key that the node has not recorded.
					want := 0
					if step == "CreateKey" && applied {
						want = 1
					}
					switch fate {
					case "resumed":
						check(t, x.run(ctx, s))
						hsmtest.SignAndVerify(t, s, x.ref(), "resumed")
						want++
					case "canceled":
						check(t, x.cancel(ctx, s))
					case "disk lost":
						want = f.billedImports()
						check(t, os.RemoveAll(f.dir))
					case "file damaged":
						want = f.billedImports()
						check(t, os.WriteFile(s.imports.path(x.Spec.ID), []byte("{"), 0o600))
						inventory(t, s, want)
						check(t, s.DestroyTransportKey(ctx, x.Spec.ID))
					}
					for _, o := range inventory(t, s, want) {
						check(t, s.Destroy(ctx, o.ID, o.SPKI))
					}
					if ids, err := s.TransportKeys(ctx); err != nil || len(ids) > 0 || f.billedImports() > 0 {
						t.Errorf("TransportKeys = %v, %v, and KMS has %d unreported keys", ids, err, f.billedImports())
					}
				})
			}
		}
	}
}

func TestImportIsEventuallyConsistent(t *testing.T) {
	f, x := newFakeKMS(t), newTransfer(t, lifecycle.ES384)
	s := f.start()
	f.advance(time.Hour)
	f.change(func() { f.delay = time.Minute })
	for _, want := range []error{hsm.ErrNotVisible, hsm.ErrUnavailable, nil} {
		for range 2 {
			wantError(t, "import", x.run(t.Context(), s), want)
		}
		f.advance(time.Minute)
	}
	if n := f.count("CreateKey"); n != 1 {
		t.Errorf("%d CreateKey requests", n)
	}
	inventory(t, s, 1)
	f.setState(f.target(s.alias(x.Spec.ID)), "PendingImport")
	if o := inventory(t, s, 1)[0]; o.Disabled != "" {
		t.Errorf("a stale response disabled the key: %s", o.Disabled)
	}
	f.advance(consistencyWindow)
	if o := inventory(t, s, 1)[0]; o.Disabled == "" {
		t.Error("deleted key material is not reported")
	}
}

func TestImportedKeyInUseIsNeverDeleted(t *testing.T) {
	f, x, ctx := newFakeKMS(t), newTransfer(t, lifecycle.ES256), t.Context()
	s := f.start()
	check(t, x.announce(ctx, s))
	older, err := s.imports.load(x.Spec.ID)
	check(t, err)
	f.advance(time.Hour)
	inventory(t, s, 0) // a key that awaits its import is not an orphan
	check(t, x.run(ctx, s))

	// The key is old, and its alias is not visible yet.
	f.change(func() { f.aliases[s.alias(x.Spec.ID)] = fakeAlias{older.ARN, f.clock.Add(time.Minute)} })
	s = f.start()
	o := inventory(t, s, 1)[0]
	wantError(t, "Destroy", s.Destroy(ctx, o.ID, o.SPKI), hsm.ErrNotVisible)
	f.advance(consistencyWindow)
	wantError(t, "Destroy", s.Destroy(ctx, o.ID, o.SPKI), hsm.ErrMismatch)

	// An older copy of the data directory returns.
	check(t, s.imports.save(x.Spec.ID, older))
	check(t, s.DestroyTransportKey(ctx, x.Spec.ID))
	hsmtest.SignAndVerify(t, s, x.ref(), "still there")

	// Another node starts on a copy of it.
	pending := newTransfer(t, lifecycle.ES256)
	check(t, pending.announce(ctx, s))
	n2 := f.open(func(c *hsm.Config) { c.AWSKMS.Namespace = "test/n2" })
	check(t, n2.DestroyTransportKey(ctx, pending.Spec.ID))
	if n := f.count("ScheduleKeyDeletion"); n != 0 {
		t.Errorf("%d ScheduleKeyDeletion requests", n)
	}
}

func TestRejectedImports(t *testing.T) {
	for name, tt := range map[string]struct {
		sealed lifecycle.Algorithm // of another key in the envelope
		delay  time.Duration
		want   error
		text   string
	}{
		"expired":       {delay: 24 * time.Hour, want: hsm.ErrCannotWrap, text: "chancery ceremony request"},
		"another key":   {sealed: lifecycle.ES256, want: hsm.ErrMismatch, text: "different key"},
		"another curve": {sealed: lifecycle.ES384, want: hsm.ErrCannotWrap, text: "IncorrectKeyMaterial"},
	} {
		t.Run(name, func(t *testing.T) {
			f, x := newFakeKMS(t), newTransfer(t, lifecycle.ES256)
			s := f.start()
			if tt.sealed != "" {
				x.key, _ = hsmtest.NewKey(t, tt.sealed)
			}
			check(t, x.announce(t.Context(), s))
			f.advance(tt.delay)
			if err := x.run(t.Context(), s); !errors.Is(err, tt.want) || !strings.Contains(err.Error(), tt.text) {
				t.Errorf("Receive = %v", err)
			}
			check(t, s.DestroyTransportKey(t.Context(), x.Spec.ID))
			if keys, aliases := f.billedImports(), f.count("CreateAlias"); keys+aliases > 0 {
				t.Errorf("%d keys remain after %d CreateAlias requests", keys, aliases)
			}
		})
	}
}

func TestImportRetriesCreateOneKey(t *testing.T) {
	f, x := newFakeKMS(t), newTransfer(t, lifecycle.ES256)
	s := f.start()
	check(t, os.Remove(f.dir))
	wantError(t, "import", x.run(t.Context(), s), os.ErrNotExist)
	check(t, os.Mkdir(f.dir, 0o700))
	f.fail(fault{operation: "GetParametersForImport", code: "ThrottlingException"})
	wantError(t, "import", x.run(t.Context(), s), hsm.ErrBusy)
	f.fail(fault{operation: "GetParametersForImport", code: "AccessDeniedException"})
	if err := x.run(t.Context(), s); !errors.Is(err, hsm.ErrDenied) || errors.Is(err, hsm.ErrCannotWrap) {
		t.Errorf("import before the tag is visible = %v", err)
	}
	f.advance(consistencyWindow)
	wantError(t, "import", x.run(t.Context(), s), hsm.ErrCannotWrap)
	f.fail()
	check(t, x.run(t.Context(), s))
	if n := f.count("CreateKey"); n != 1 {
		t.Errorf("%d CreateKey requests", n)
	}
}

func TestFormerHolderImportsAgain(t *testing.T) {
	f, x := newFakeKMS(t), newTransfer(t, lifecycle.ES256)
	s := f.start()
	check(t, x.run(t.Context(), s))
	f.setState(f.target(s.alias(x.Spec.ID)), "PendingDeletion")
	if err := x.announce(t.Context(), s); !errors.Is(err, hsm.ErrCannotWrap) || !strings.Contains(err.Error(), "delete-alias") {
		t.Fatalf("TransportKeyFor = %v", err)
	}
	f.change(func() { delete(f.aliases, s.alias(x.Spec.ID)) })
	check(t, x.announce(t.Context(), s))
	check(t, x.run(t.Context(), s))
	hsmtest.SignAndVerify(t, s, x.ref(), "again")
}

// keystore check takes these steps if the IAM policy permits no import. A key or file that remained
// would keep the node from bootstrapping.
func TestDeniedImportLeavesNothing(t *testing.T) {
	f, x, ctx := newFakeKMS(t), newTransfer(t, lifecycle.ES256), t.Context()
	f.fail(fault{operation: "GetParametersForImport", code: codeAccessDenied}, fault{operation: "ImportKeyMaterial", code: codeAccessDenied})
	s := f.start()
	for range 2 {
		wantError(t, "import", x.announce(ctx, s), hsm.ErrDenied)
	}
	check(t, s.DestroyTransportKey(ctx, x.Spec.ID))
	f.advance(consistencyWindow)
	inventory(t, f.start(), 0)
	if ids, err := s.TransportKeys(ctx); err != nil || len(ids) > 0 || f.billedImports() > 0 {
		t.Errorf("TransportKeys = %v, %v, and KMS has %d billed keys", ids, err, f.billedImports())
	}
}
