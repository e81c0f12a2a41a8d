package signing_test

import (
	"crypto/sha256"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var hello = signing.Input{Message: []byte("hello")}

// TestReleaseCheck changes something while the HSM is at work: whatever was admitted, no
// signature leaves.
func TestReleaseCheck(t *testing.T) {
	for name, c := range map[string]struct {
		change func(f *fixture)
		want   string // code, or "" for is
		is     error
	}{
		"key revoked":         {change: func(f *fixture) { f.ledger.Must(f.t, &command.Revoke{Key: "ci", Reason: lifecycle.KeyCompromise}) }, want: "key_revoked"},
		"key superseded":      {change: func(f *fixture) { f.ledger.Must(f.t, &command.Revoke{Key: "ci", Reason: lifecycle.Superseded}) }, want: "key_revoked"},
		"key suspended":       {change: func(f *fixture) { f.ledger.Must(f.t, &command.SuspendVersion{Key: "ci", Version: 1}) }, want: "key_suspended"},
		"version deactivated": {change: func(f *fixture) { f.ledger.Must(f.t, &command.DeactivateVersion{Key: "ci", Version: 1}) }, want: "no_active_version"},
		"instance revoked": {change: func(f *fixture) {
			f.ledger.Must(f.t, &command.Revoke{Key: "ci", Node: f.ledger.NodeID(), Reason: lifecycle.KeyCompromise})
		}, want: "instance_not_here"},
		"instance lost": {change: func(f *fixture) {
			f.ledger.Must(f.t, &command.ReportCondition{Key: "ci", Version: 1, Node: f.ledger.NodeID(), Condition: lifecycle.Lost})
		}, want: "instance_not_here"},
		"node quarantined": {change: func(f *fixture) {
			f.ledger.Must(f.t, &command.SetNodeStatus{ID: f.ledger.NodeID(), Status: lifecycle.Quarantined})
		}, want: "instance_not_here"},
		"caller revoked": {change: func(f *fixture) { f.ledger.Must(f.t, &command.RevokePrincipal{Name: "robot"}) }, want: "denied"},
		"role narrowed": {change: func(f *fixture) {
			f.ledger.Must(f.t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "robot", Kind: lifecycle.Service}})
		}, want: "denied"},
		"token revoked": {change: func(f *fixture) { f.ledger.Must(f.t, &command.RevokeToken{ID: "token-robot"}) }, want: "denied"},
		"token expired": {change: func(f *fixture) {
			f.ledger.Pass(f.t, 24*time.Hour)
			f.ledger.Must(f.t, &command.MarkCheckpoint{})
		}, want: "denied"},
		"sealed here":             {change: func(f *fixture) { f.seal.Store(&lifecycle.Seal{ID: "1", By: "uid 0"}) }, want: "sealed"},
		"sealed here for the key": {change: func(f *fixture) { f.seal.Store(&lifecycle.Seal{ID: "1", Key: "ci", By: "uid 0"}) }, want: "sealed"},
		"sealed, as the cluster remembers": {change: func(f *fixture) {
			f.ledger.Must(f.t, &command.ReportSeal{Node: f.ledger.NodeID(), ID: "0011223344556677", By: "uid 0", SealedAt: 1})
		}, want: "sealed"},
		"rotated": {change: func(f *fixture) {
			f.ledger.Must(f.t, &command.PrepareVersion{Key: "ci", Version: 2, Instances: []command.Intent{{Node: f.ledger.NodeID(), CKAID: ledgertest.CKAID("ci2")}}})
			f.activate("ci", 2)
		}, want: "conflict"},
		"replaced": {change: func(f *fixture) { f.ledger.Must(f.t, replacement(f)) }, want: "being_replaced"},
		"replaced by what is ready": {change: func(f *fixture) {
			f.ledger.Must(f.t, replacement(f))
			f.bind("ci", 2)
		}, want: "conflict"},
		"lease lost": {change: func(f *fixture) { f.ledger.TakeLease("test") }, is: ledger.ErrNoLease},
		"policy narrowed": {change: func(f *fixture) {
			k := f.ledger.View().Key("ci")
			p := k.Policy
			p.Inputs = []string{lifecycle.InputDigest}
			f.ledger.Must(f.t, &command.SetPolicy{Key: "ci", Policy: p})
		}, want: "conflict"},
		"left out of the callers": {change: func(f *fixture) {
			p := f.ledger.View().Key("ci").Policy
			p.AllowedCallers = []string{"other-*"}
			f.ledger.Must(f.t, &command.SetPolicy{Key: "ci", Policy: p})
		}, want: "denied"},
		"request too old":   {change: func(f *fixture) { f.elapsed.Store(int64(time.Minute)) }, want: "too_late"},
		"instance unusable": {change: func(f *fixture) { f.usable = errors.New("spki differs") }, want: "instance_not_here"},
	} {
		t.Run(name, func(t *testing.T) {
			f := build(t)
			type result struct {
				items []signing.Item
				err   error
			}
			release := f.store.Hang(hsmtest.OpSign)
			done := make(chan result, 1)
			go func() {
				items, err := f.sign(hello)
				done <- result{items, err}
			}()
			until(t, "the HSM is asked", func() bool { return f.store.Calls(hsmtest.OpSign) == 1 })
			c.change(f)
			release()
			r := <-done
			if r.items != nil || r.err == nil {
				t.Fatalf("a signature was released: %+v", r.items)
			}
			if c.is != nil {
				if !errors.Is(r.err, c.is) {
					t.Errorf("withheld with %v, want %v", r.err, c.is)
				}
			} else {
				code(t, r.err, c.want)
			}
			if f.audit.count(audit.SignRefused) != 1 || f.audit.count(audit.SignReleased) != 0 || f.signer.Withheld.Load() != 1 || f.signer.Released.Load() != 0 {
				t.Errorf("recorded as %+v", f.audit.records)
			}
		})
	}
}

// TestAdmission refuses before the HSM is asked at all.
func TestAdmission(t *testing.T) {
	f := build(t)
	other := authority.Caller{Principal: ledgertest.Admin}
	for name, try := range map[string]func() (string, error){
		"an admin is no signer": func() (string, error) {
			_, err := f.signer.Sign(ctx, signing.Request{Caller: other, ID: newID(), Key: "ci"}, []signing.Input{hello})
			return "denied", err
		},
		"nobody": func() (string, error) {
			_, err := f.signer.Sign(ctx, signing.Request{ID: newID(), Key: "ci"}, []signing.Input{hello})
			return "denied", err
		},
		"a key out of scope": func() (string, error) {
			_, err := f.signer.Sign(ctx, f.request("other"), []signing.Input{hello})
			return "denied", err
		},
		"a caller whom the policy does not name": func() (string, error) {
			f.create("ci-few", lifecycle.ForArtifact, lifecycle.ES256, func(p *lifecycle.Policy) { p.AllowedCallers = []string{"robot-2", "rob"} })
			_, err := f.signer.Sign(ctx, f.request("ci-few"), []signing.Input{hello})
			return "denied", err
		},
		"no key": func() (string, error) {
			_, err := f.signer.Sign(ctx, f.request("ci-none"), []signing.Input{hello})
			return "key_not_found", err
		},
		"nothing": func() (string, error) { _, err := f.sign(); return "invalid", err },
		"too many": func() (string, error) {
			_, err := f.sign(make([]signing.Input, signing.MaxItems+1)...)
			return "invalid", err
		},
		"neither": func() (string, error) { _, err := f.sign(signing.Input{}); return "invalid", err },
		"both": func() (string, error) {
			_, err := f.sign(signing.Input{Message: []byte("x"), Digest: make([]byte, 32)})
			return "invalid", err
		},
		"short digest": func() (string, error) {
			_, err := f.sign(signing.Input{Digest: make([]byte, 5)})
			return "bad_digest", err
		},
		"empty digest": func() (string, error) { _, err := f.sign(signing.Input{Digest: []byte{}}); return "bad_digest", err },
		"another hash": func() (string, error) {
			_, err := f.sign(signing.Input{Digest: make([]byte, 32), Hash: lifecycle.SHA384})
			return "bad_digest", err
		},
		"a long message": func() (string, error) {
			_, err := f.sign(signing.Input{Message: make([]byte, signing.MaxMessageBytes+1)})
			return "too_large", err
		},
		"a token of a file key": func() (string, error) {
			_, err := f.signer.SignJWT(ctx, f.request("ci"), []byte(`{}`), "", 0)
			return "wrong_purpose", err
		},
		"a JWS by policy": func() (string, error) {
			_, err := f.signer.SignJWS(ctx, f.request("ci"), []signing.Input{hello})
			return "input_refused", err
		},
	} {
		want, err := try()
		t.Run(name, func(t *testing.T) { code(t, err, want) })
	}
	f.ledger.TakeLease("test")
	if _, err := f.sign(hello); !errors.Is(err, ledger.ErrNoLease) {
		t.Errorf("no lease = %v", err)
	}
	f.ledger.GiveLease()
	late := f.request("ci")
	late.ReceivedAt -= time.Minute
	_, err := f.signer.Sign(ctx, late, []signing.Input{hello})
	code(t, err, "too_late")
	f.seal.Store(&lifecycle.Seal{ID: "1", Key: "ci", By: "uid 0"})
	_, err = f.sign(hello)
	code(t, err, "sealed")
	f.seal.Store(&lifecycle.Seal{ID: "1", Key: "other", By: "uid 0"})
	f.audit.failBatch = errDisk
	if _, err := f.sign(hello); !errors.Is(err, authority.ErrAudit) {
		t.Errorf("no journal = %v", err)
	}
	if n := f.store.Calls(hsmtest.OpSign); n != 0 {
		t.Errorf("the key was used %d times", n)
	}
}

func TestIntentBeforeUse(t *testing.T) {
	f := build(t)
	if _, err := f.sign(hello, hello, hello); err != nil {
		t.Fatal(err)
	}
	if len(f.audit.usedAt) != 1 || f.audit.usedAt[0] != 0 || f.audit.count(audit.SignIntent) != 3 || f.audit.count(audit.SignReleased) != 3 {
		t.Errorf("intents were written after %v uses of the key: %+v", f.audit.usedAt, f.audit.records)
	}
	for _, r := range f.audit.records {
		if r.Principal != "robot" || r.Key != "ci" || r.Version != 1 || r.KID == "" || len(r.Digest) != 64 || r.RequestID == "" || r.Remote == "" {
			t.Errorf("record = %+v", r)
		}
	}
	// A release that cannot even be queued for the record is none.
	f.audit.failAsync = errDisk
	if items, err := f.sign(hello); err == nil || items != nil {
		t.Errorf("released without a record: %+v", items)
	}
}

func TestWrongSignatureNeverLeaves(t *testing.T) {
	f := build(t)
	f.store.WrongSignatures(true)
	_, err := f.sign(hello)
	code(t, err, "keystore_unavailable")
	if f.audit.count(audit.SignRefused) != 1 || f.signer.Withheld.Load() != 1 {
		t.Errorf("recorded as %+v", f.audit.records)
	}
	items, err := f.sign(hello, hello)
	if err != nil || items[0].Err == nil || items[1].Err == nil || items[0].Bytes != nil || items[1].Bytes != nil {
		t.Errorf("batch = %+v, %v", items, err)
	}
	f.store.Reset()
	f.create("ci-b", lifecycle.ForArtifact, lifecycle.ES256, nil)
	v := f.ledger.View()
	f.store.SwapKey(hsm.ObjectID(v.Instance("ci", 1, f.ledger.NodeID()).CKAID), hsm.ObjectID(v.Instance("ci-b", 1, f.ledger.NodeID()).CKAID))
	_, err = f.sign(hello) // an old handle that now is another key
	code(t, err, "keystore_unavailable")
}

func TestSampledVerification(t *testing.T) {
	f := build(t)
	f.create("ci-fast", lifecycle.ForArtifact, lifecycle.ES256, func(p *lifecycle.Policy) { p.VerifyOneIn = 4 })
	f.store.WrongSignatures(true)
	caught := 0
	for range 8 {
		if _, err := f.signer.Sign(ctx, f.request("ci-fast"), []signing.Input{hello}); err != nil {
			caught++
		}
	}
	if caught != 2 {
		t.Errorf("one in four is verified, and %d of 8 wrong ones were caught", caught)
	}
}

func TestKeyStoreErrors(t *testing.T) {
	f := build(t)
	for _, err := range []error{hsm.ErrBusy, hsm.ErrUnavailable, hsm.ErrLocked, hsm.ErrMismatch, hsm.ErrNotFound} {
		f.store.Fail(hsmtest.OpSign, err, 1)
		if _, got := f.sign(hello); !errors.Is(got, err) {
			t.Errorf("%v became %v", err, got)
		}
	}
	f.store.Fail(hsmtest.OpSign, hsm.ErrBusy, 1)
	items, err := f.sign(hello, hello, hello)
	bad := 0
	for _, it := range items {
		if it.Err != nil {
			bad++
		}
	}
	if err != nil || bad != 1 {
		t.Errorf("of a batch %d failed, want 1: %v", bad, err)
	}
}

func TestAlgorithms(t *testing.T) {
	f := build(t)
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.ES384, lifecycle.EdDSA} {
		name := lifecycle.KeyID("ci-" + strings.ToLower(string(alg)))
		i := f.create(name, lifecycle.ForArtifact, alg, nil)
		items, err := f.signer.Sign(ctx, f.request(string(name)), []signing.Input{hello})
		if err != nil {
			t.Fatal(err)
		}
		s := items[0]
		if err := hsm.VerifySignature(alg, i.SPKI, hsm.Digest(alg, hello.Message), s.Bytes); err != nil {
			t.Errorf("%s: %v", alg, err)
		}
		if s.KID != i.KID || s.Version != 1 || s.Node != f.ledger.NodeID() || s.Kind != lifecycle.InputMessage || s.Hash != alg.Hash() || s.Position.Index == 0 {
			t.Errorf("signature = %+v", s.Signature)
		}
		d, err := f.verify(name, "", hello, s.Bytes)
		if err != nil || !d.Valid || !d.Trusted || d.KID != i.KID {
			t.Errorf("verdict = %+v, %v", d, err)
		}
	}
	_, err := f.signer.Sign(ctx, f.request("ci-eddsa"), []signing.Input{{Digest: make([]byte, 32)}})
	code(t, err, "input_refused")
}

func (f *fixture) verify(key lifecycle.KeyID, kid string, in signing.Input, sig []byte) (signing.Verdict, error) {
	v := f.ledger.View()
	return signing.VerifyEncoded(v, v.Key(key), kid, in, func(lifecycle.Algorithm) []byte { return sig })
}

func TestVerdicts(t *testing.T) {
	f := build(t)
	items, err := f.sign(hello)
	if err != nil {
		t.Fatal(err)
	}
	sig := items[0].Bytes
	verdict := func() signing.Verdict {
		t.Helper()
		d, err := f.verify("ci", items[0].KID, hello, sig)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	if d := verdict(); !d.Valid || !d.Trusted {
		t.Errorf("good = %+v", d)
	}
	if d, err := f.verify("ci", "", signing.Input{Message: []byte("other")}, sig); err != nil || d.Valid || d.Why == "" {
		t.Errorf("another message = %+v, %v", d, err)
	}
	sum := sha256.Sum256(hello.Message)
	if d, err := f.verify("ci", "", signing.Input{Digest: sum[:]}, sig); err != nil || !d.Valid {
		t.Errorf("by digest = %+v, %v", d, err)
	}
	_, err = f.verify("ci", "", signing.Input{Digest: sum[:7]}, sig)
	code(t, err, "bad_digest")
	f.ledger.Must(t, &command.DeactivateVersion{Key: "ci", Version: 1})
	if d := verdict(); !d.Trusted {
		t.Errorf("deactivated, within its verify window = %+v", d)
	}
	f.ledger.Must(t, &command.Revoke{Key: "ci", Reason: lifecycle.KeyCompromise})
	if d := verdict(); !d.Valid || d.Trusted || d.Revocation == nil || d.Why == "" {
		t.Errorf("compromised = %+v", d)
	}
}
