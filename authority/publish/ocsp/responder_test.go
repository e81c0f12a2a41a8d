package ocsp_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/authority/publish/ocsp/ocsptest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var ctx = context.Background()

// backdate is how far a verifier's clock may be behind.
const backdate = 5 * time.Minute

// fixture is a root with two issuing instances, and a leaf of each.
type fixture struct {
	t         testing.TB
	now       atomic.Int64 // ns
	key       *ecdsa.PrivateKey
	root      *pkitest.CA
	a, b      *pkitest.CA
	leaf      *pkitest.Leaf // of a, good
	other     *pkitest.Leaf // of b, good
	source    *ocsptest.Source
	responder *ocsp.Responder
}

func build(t testing.TB) *fixture {
	f := &fixture{t: t, key: pkitest.Key(t), root: pkitest.Root(t, "root")}
	f.now.Store(time.Now().UnixNano())
	f.a, f.b = f.root.Issuing(t, "issuing a"), f.root.Issuing(t, "issuing b")
	f.source = ocsptest.New(t, f.key, f.clock, f.root, f.a, f.b)
	f.responder = ocsp.NewResponder(ocsp.Config{Source: f.source, Clock: f.clock})
	f.leaf, f.other = f.a.Issue(t, "a.test", nil), f.b.Issue(t, "b.test", nil)
	f.set(f.leaf, ocsp.Good)
	f.set(f.other, ocsp.Good)
	return f
}

func (f *fixture) clock() time.Time { return time.Unix(0, f.now.Load()) }

func (f *fixture) pass(d time.Duration) { f.now.Add(int64(d)) }

func (f *fixture) set(l *pkitest.Leaf, s ocsp.Status) uint64 {
	standing := ocsp.CertStatus{Status: s}
	if s == ocsp.Revoked {
		standing.RevokedAt, standing.Reason = lifecycle.Instant(f.clock().UnixMilli()), lifecycle.KeyCompromise
	}
	return f.source.Set(l.Serial(), standing)
}

func (f *fixture) request(l *pkitest.Leaf, hash crypto.Hash) []byte {
	f.t.Helper()
	der, err := xocsp.CreateRequest(l.Cert, l.Issuer.Cert, &xocsp.RequestOptions{Hash: hash})
	if err != nil {
		f.t.Fatal(err)
	}
	return der
}

// ask gives the answer as an independent parser reads and verifies it.
func (f *fixture) ask(l *pkitest.Leaf) *xocsp.Response {
	f.t.Helper()
	return f.read(f.responder.Respond(ctx, f.request(l, crypto.SHA1)).Body, l)
}

func (f *fixture) read(body []byte, l *pkitest.Leaf) *xocsp.Response {
	f.t.Helper()
	r, err := xocsp.ParseResponseForCert(body, l.Cert, l.Issuer.Cert)
	if err != nil {
		f.t.Fatalf("%x: %v", body, err)
	}
	return r
}

func TestRespond(t *testing.T) {
	f := build(t)
	for _, hash := range []crypto.Hash{crypto.SHA1, crypto.SHA256, crypto.SHA384, crypto.SHA512} {
		r := f.read(f.responder.Respond(ctx, f.request(f.leaf, hash)).Body, f.leaf)
		if r.Status != xocsp.Good || r.IssuerHash != hash {
			t.Errorf("%v: %+v", hash, r)
		}
		now := f.clock().Truncate(time.Second)
		if !r.ThisUpdate.Equal(now.Add(-backdate)) || !r.NextUpdate.Equal(now.Add(time.Hour)) {
			t.Errorf("valid from %s to %s, and it is %s", r.ThisUpdate, r.NextUpdate, now)
		}
	}
	before := f.source.Looks()
	a := f.responder.Respond(ctx, f.request(f.leaf, crypto.SHA1))
	if f.source.Looks() != before || !a.Cacheable || a.ETag == nil || a.LastModified == nil || a.Expires == nil {
		t.Errorf("not from the cache: %+v", a)
	}
	f.set(f.leaf, ocsp.Revoked)
	r := f.ask(f.leaf)
	if r.Status != xocsp.Revoked || r.RevocationReason != xocsp.KeyCompromise || r.RevokedAt.Unix() != f.clock().Unix() {
		t.Errorf("revoked: %+v", r)
	}
	if f.ask(f.other).Status != xocsp.Good {
		t.Error("the other one changed too")
	}
}

// When something else of the issuer was revoked, a kept answer is looked at and stays.
func TestOthersRevoked(t *testing.T) {
	f := build(t)
	second := f.a.Issue(t, "c.test", nil)
	f.set(second, ocsp.Good)
	first := f.responder.Respond(ctx, f.request(f.leaf, crypto.SHA1))
	looks := f.source.Looks()
	f.set(second, ocsp.Revoked)
	for range 3 {
		if got := f.responder.Respond(ctx, f.request(f.leaf, crypto.SHA1)); got != first {
			t.Error("signed again")
		}
	}
	if got := f.source.Looks() - looks; got != 1 {
		t.Errorf("looked %d times", got)
	}
}

func TestUnknownIsNeverGood(t *testing.T) {
	f := build(t)
	stranger := f.a.Issue(t, "c.test", nil) // not in the state: an intent that was never recorded
	a := f.responder.Respond(ctx, f.request(stranger, crypto.SHA1))
	r := f.read(a.Body, stranger)
	if r.Status != xocsp.Unknown || a.Cacheable || r.NextUpdate.Sub(f.clock()) > time.Minute {
		t.Errorf("%+v", r)
	}
	f.set(stranger, ocsp.Good)
	if f.ask(stranger).Status != xocsp.Good {
		t.Error("the record came, and unknown was remembered")
	}
	short := f.a.Issue(t, "d.test", nil)
	short.Cert.SerialNumber.SetInt64(7)
	if a := f.responder.Respond(ctx, f.request(short, crypto.SHA1)); a.Cacheable {
		t.Error("a serial of another form was remembered")
	} else if r, err := xocsp.ParseResponse(a.Body, f.a.Cert); err != nil || r.Status != xocsp.Unknown || r.SerialNumber.Int64() != 7 {
		t.Errorf("a serial of another form: %+v, %v", r, err)
	}
}

func TestRefusals(t *testing.T) {
	f := build(t)
	foreign := pkitest.Root(t, "root").Issue(t, "a.test", nil) // the same name, another key
	var ids [][]byte
	for _, l := range []*pkitest.Leaf{f.leaf, f.other} {
		r, err := ocsp.ParseRequest(f.request(l, crypto.SHA1))
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, bytes.Clone(r.IDs[0].DER))
	}
	for name, c := range map[string]struct {
		der  []byte
		want xocsp.ResponseStatus
	}{
		"rubbish":               {[]byte("rubbish"), xocsp.Malformed},
		"an issuer of others":   {f.request(foreign, crypto.SHA256), xocsp.Unauthorized},
		"an unknown hash":       {question{ids: [][]byte{bytes.Replace(ids[0], oidSHA1, []byte{0x2b, 0x0e, 0x03, 0x02, 0x1b}, 1)}}.der(), xocsp.Unauthorized},
		"issuers that are two":  {question{ids: ids}.der(), xocsp.Unauthorized},
		"a nonce that is empty": {question{ids: ids[:1], extensions: nonce(0)}.der(), xocsp.Malformed},
	} {
		a := f.responder.Respond(ctx, c.der)
		if a.Cacheable {
			t.Errorf("%s: cacheable", name)
		}
		_, err := xocsp.ParseResponse(a.Body, nil)
		if e, ok := err.(xocsp.ResponseError); !ok || e.Status != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func (f *fixture) later(l *pkitest.Leaf) bool {
	f.t.Helper()
	_, err := xocsp.ParseResponse(f.responder.Respond(ctx, f.request(l, crypto.SHA1)).Body, nil)
	e, ok := err.(xocsp.ResponseError)
	return ok && e.Status == xocsp.TryLater
}

// A stale node signs nothing new, and serves what it signed until that ends.
func TestStale(t *testing.T) {
	f := build(t)
	first := f.ask(f.leaf)
	f.source.SetStale(true, 0)
	if !f.later(f.other) {
		t.Error("a stale node signed")
	}
	f.pass(59 * time.Minute)
	if got := f.ask(f.leaf); !got.ThisUpdate.Equal(first.ThisUpdate) {
		t.Error("a stale node signed anew")
	}
	f.pass(2 * time.Minute)
	if !f.later(f.leaf) {
		t.Error("an answer was served after its nextUpdate")
	}
	f.source.SetStale(false, 0)
	if got := f.ask(f.leaf); !got.ThisUpdate.After(first.ThisUpdate) {
		t.Error("nothing new after the state was fresh again")
	}
	f.set(f.leaf, ocsp.Revoked)
	f.source.SetStale(true, 0)
	if !f.later(f.leaf) {
		t.Error("good was served after it was revoked")
	}
}

// TestAsOf: thisUpdate is how old the state is, whatever the clock says.
func TestAsOf(t *testing.T) {
	f := build(t)
	f.source.SetStale(false, 10*time.Minute)
	r := f.ask(f.leaf)
	if got := f.clock().Sub(r.ThisUpdate); got < 10*time.Minute+backdate || r.NextUpdate.Sub(r.ThisUpdate) != time.Hour+backdate {
		t.Errorf("as of %s ago: this %s, next %s", got, r.ThisUpdate, r.NextUpdate)
	}
	f.source.SetStale(false, 2*time.Hour)
	if !f.later(f.other) {
		t.Error("signed an answer that had ended already")
	}
}

func TestDelegate(t *testing.T) {
	f := build(t)
	f.source.Delegated(t, f.a, f.key, 20*time.Minute)
	if r := f.ask(f.leaf); r.NextUpdate.After(r.Certificate.NotAfter) {
		t.Errorf("it outlives its certificate: %s, %s", r.NextUpdate, r.Certificate.NotAfter)
	}
	f.pass(21 * time.Minute)
	if !f.later(f.leaf) {
		t.Error("signed under an expired certificate")
	}
	f.source.Undelegated(f.b)
	if !f.later(f.other) {
		t.Error("signed without a certificate")
	}
	if _, err := ocsp.NewDelegate(pkitest.Key(t), f.a.Responder(t, f.key, time.Hour)); err == nil {
		t.Error("took a certificate for another key")
	}
	if _, err := ocsp.NewDelegate(f.leaf.Key, f.leaf.Cert.Raw); err == nil {
		t.Error("took a certificate for a server")
	}
}

// At half its life one asker renews an answer.
func TestRenewal(t *testing.T) {
	f := build(t)
	first := f.ask(f.leaf)
	f.pass(29 * time.Minute)
	if !f.ask(f.leaf).ThisUpdate.Equal(first.ThisUpdate) {
		t.Error("renewed before half its life")
	}
	f.pass(2 * time.Minute)
	if !f.ask(f.leaf).ThisUpdate.After(first.ThisUpdate) {
		t.Error("not renewed after half its life")
	}
}

// A certificate is revoked while its answer is made from the state before.
func TestOvertaken(t *testing.T) {
	f := build(t)
	f.source.OnLook(func() {
		f.set(f.leaf, ocsp.Revoked)
	})
	if f.ask(f.leaf).Status != xocsp.Revoked {
		t.Error("an answer from the state before was given out")
	}
	if f.ask(f.leaf).Status != xocsp.Revoked {
		t.Error("and kept")
	}
	f.set(f.leaf, ocsp.Good) // a hold was lifted
	if f.ask(f.leaf).Status != xocsp.Good {
		t.Error("still revoked after its hold was lifted")
	}
}

// Revoked while many ask: whoever asks after the state shows it is told.
func TestRevokedUnderLoad(t *testing.T) { synctest.Test(t, testRevokedUnderLoad) }

func testRevokedUnderLoad(t *testing.T) {
	f := build(t)
	leaves := make([]*pkitest.Leaf, 20)
	for i := range leaves {
		leaves[i] = f.a.Issue(t, "x.test", nil)
		f.set(leaves[i], ocsp.Good)
	}
	var revoked [20]atomic.Bool
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for range 4 {
		wg.Go(func() {
			for i := 0; ; i = (i + 1) % len(leaves) {
				select {
				case <-stop:
					return
				default:
				}
				was := revoked[i].Load()
				a := f.responder.Respond(ctx, f.request(leaves[i], crypto.SHA1))
				r, err := xocsp.ParseResponse(a.Body, f.a.Cert)
				if err != nil {
					continue // tryLater under load
				}
				if was && r.Status != xocsp.Revoked {
					t.Errorf("leaf %d is %d in the state, and in no answer", i, r.Status)
					return
				}
			}
		})
	}
	for i, l := range leaves {
		f.ask(l)
		f.set(l, ocsp.Revoked)
		revoked[i].Store(true)
	}
	for _, l := range leaves {
		if f.ask(l).Status != xocsp.Revoked {
			t.Error("not revoked at the end")
		}
	}
	close(stop)
	wg.Wait()
}

func TestNonceAndSeveral(t *testing.T) {
	f := build(t)
	second := f.a.Issue(t, "c.test", nil)
	var ids [][]byte
	for _, l := range []*pkitest.Leaf{f.leaf, second} {
		r, err := ocsp.ParseRequest(f.request(l, crypto.SHA256))
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, r.IDs[0].DER)
	}
	a := f.responder.Respond(ctx, question{ids: ids, extensions: nonce(32)}.der())
	if a.Cacheable || !bytes.Contains(a.Body, bytes.Repeat([]byte{7}, 32)) {
		t.Error("the nonce is missing, or the answer is for everybody")
	}
	for i, want := range []int{xocsp.Good, xocsp.Unknown} {
		l := []*pkitest.Leaf{f.leaf, second}[i]
		if r, err := xocsp.ParseResponseForCert(a.Body, l.Cert, f.a.Cert); err != nil || r.Status != want {
			t.Errorf("certificate %d: %+v, %v", i, r, err)
		}
	}
	if f.source.Looks() != 1 {
		t.Errorf("%d looks: several certificates must be read from one state", f.source.Looks())
	}
}
