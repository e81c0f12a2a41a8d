package crl_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// journal takes everything.
type journal struct{}

func (journal) AppendBatch(context.Context, []audit.Record) (uint64, error) { return 1, nil }
func (journal) AppendAsync(audit.Record) error                              { return nil }

func (journal) Begin(context.Context, ...audit.Record) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}

// makerFixture is the first of two nodes, which signs lists and fetches those of the second.
type makerFixture struct {
	*pkitest.PKI
	t         *testing.T
	store     *crl.Store
	dir       string
	maker     *crl.Maker
	remote    []byte // what the second node answers; nil = nothing
	asked     int    // how often it was asked
	allocated int
	lose      bool // the next number is given out, and nobody hears of it
}

func buildMaker(t *testing.T) *makerFixture { return buildMakerOf(t, pkitest.NewPKI(t, 2)) }

func buildMakerOf(t *testing.T, p *pkitest.PKI) *makerFixture {
	f := &makerFixture{PKI: p, t: t, dir: t.TempDir()}
	f.open()
	return f
}

var errLost = errors.New("the answer was lost")

// open starts the node's part, as after a restart.
func (f *makerFixture) open() {
	f.t.Helper()
	var err error
	if f.store, err = crl.OpenStore(f.dir, func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) }); err != nil {
		f.t.Fatal(err)
	}
	start := time.Now()
	elapsed := func() time.Duration { return time.Since(start) }
	signer := signing.New(signing.Config{Ledger: f.Ledger, Lease: f.Ledger, Store: f.Store, Audit: journal{}, Clock: f.Ledger.Clock().Now, Elapsed: elapsed, MaxAge: time.Minute,
		Record: func(context.Context, []command.SignatureGroup) (state.Outcome, error) {
			return state.Outcome{}, errors.New("a CRL is no strict signature")
		}})
	propose := func(ctx context.Context, c command.Body) (state.Outcome, error) {
		f.allocated++
		o, err := f.Ledger.Propose(ctx, f.Ledger.Command(c))
		if f.lose {
			f.lose, err = false, errLost
		}
		return o, err //nolint:wrapcheck // as the ledger says it
	}
	f.maker = crl.NewMaker(crl.Config{Ledger: f.Ledger, Store: f.store, Clock: f.Ledger.Clock().Now, Logger: slog.New(slog.DiscardHandler),
		Sign: crl.SignWith(signer, "n1", elapsed, propose),
		Fetch: func(_ context.Context, node lifecycle.NodeID, _ string, _ uint64) ([]byte, error) {
			f.asked++
			if node != f.Nodes[1] || f.remote == nil {
				return nil, errors.New("unreachable")
			}
			return f.remote, nil
		}})
}

// list is what the node serves for an instance.
func (f *makerFixture) list(kid string) *x509.RevocationList { return f.shard(kid, 0) }

func (f *makerFixture) shard(kid string, n uint64) *x509.RevocationList {
	f.t.Helper()
	p, file, err := f.store.Open(kid, n)
	if err != nil {
		f.t.Fatal(err)
	}
	if p == nil {
		return nil
	}
	der, err := io.ReadAll(file)
	if err = errors.Join(err, file.Close()); err != nil {
		f.t.Fatal(err)
	}
	l, err := x509.ParseRevocationList(der)
	if err != nil {
		f.t.Fatal(err)
	}
	if p.Number != l.Number.Uint64() || !p.NextUpdate.Equal(l.NextUpdate) || p.SizeBytes != int64(len(der)) {
		f.t.Errorf("kept as %+v, is %+v", p, l)
	}
	return l
}

// tend passes time and looks; the list of the own instance then has this number and
// these entries.
func (f *makerFixture) tend(pass time.Duration, number int64, serials ...lifecycle.Serial) time.Duration {
	f.t.Helper()
	f.Ledger.Pass(f.t, pass)
	wait := f.maker.RunDue(context.Background())
	l := f.list(f.Corp[0].KID)
	if l == nil {
		f.t.Fatal("no list")
	}
	if err := l.CheckSignatureFrom(f.Corp[0].Cert); err != nil {
		f.t.Error(err)
	}
	var got []lifecycle.Serial
	for _, e := range l.RevokedCertificateEntries {
		s, _ := lifecycle.SerialOf(e.SerialNumber.Bytes())
		got = append(got, s)
	}
	slices.SortFunc(serials, func(a, b lifecycle.Serial) int { return bytes.Compare(a[:], b[:]) }) // those of one millisecond come in any order
	if life := l.NextUpdate.Sub(l.ThisUpdate); l.Number.Int64() != number || !slices.Equal(got, serials) || life < 72*time.Hour || life > 72*time.Hour+5*time.Minute {
		f.t.Errorf("list %d of %d entries, %s to %s; want number %d of %d", l.Number, len(got), l.ThisUpdate, l.NextUpdate, number, len(serials))
	}
	return wait
}

func TestMaker(t *testing.T) {
	f := buildMaker(t)
	one, two := f.Issue(0, "a.test"), f.Issue(0, "b.test")
	f.tend(0, 1)
	if l := f.list(f.Root.KID); l == nil || len(l.RevokedCertificateEntries) != 0 {
		t.Error("the root has no list")
	}
	if wait := f.tend(30*time.Minute, 1); wait > 30*time.Second || wait <= 0 {
		t.Errorf("looks again in %s", wait)
	}
	f.Revoke(one.Serial(), lifecycle.CertificateHold)
	f.tend(0, 2, one.Serial())
	f.Revoke(two.Serial(), lifecycle.KeyCompromise)
	if wait := f.tend(0, 2, one.Serial()); wait > time.Second { // shares the next with whatever comes within a second
		t.Errorf("looks again in %s", wait)
	}
	f.tend(2*time.Second, 3, one.Serial(), two.Serial())
	f.Ledger.Must(t, &command.ReleaseCertificates{Serials: []lifecycle.Serial{one.Serial()}})
	f.tend(2*time.Second, 4, two.Serial())
	f.tend(59*time.Minute, 4, two.Serial())
	f.tend(time.Minute, 5, two.Serial()) // on schedule
	other := f.Issue(1, "c.test")
	f.Revoke(other.Serial(), lifecycle.KeyCompromise)
	f.tend(2*time.Second, 5, two.Serial()) // of another instance's certificates it knows nothing
}

// TestMakerBackdates: a verifier that is seconds behind takes the list with a revocation at
// once, and never one that is older than the last.
func TestMakerBackdates(t *testing.T) {
	f := buildMaker(t)
	leaf := f.Issue(0, "a.test")
	f.Ledger.Pass(t, time.Hour)
	f.tend(0, 1)
	f.Revoke(leaf.Serial(), lifecycle.KeyCompromise)
	before := f.list(f.Corp[0].KID)
	f.tend(2*time.Second, 2, leaf.Serial())
	now, l := f.Ledger.Clock().Now(), f.list(f.Corp[0].KID)
	if !l.ThisUpdate.After(before.ThisUpdate) || l.NextUpdate.Before(now.Add(72*time.Hour-time.Second)) {
		t.Errorf("the list of %s is valid from %s to %s, the one before from %s", now, l.ThisUpdate, l.NextUpdate, before.ThisUpdate)
	}
	dir := t.TempDir()
	behind := strconv.FormatInt(now.Add(-4*time.Minute).Unix(), 10)
	out, err := pkitest.Run(t, "openssl", "verify", "-attime", behind, "-crl_check", "-partial_chain", "-trusted", pkitest.WritePEM(t, dir, "ca.pem", "CERTIFICATE", f.Corp[0].Cert.Raw),
		"-CRLfile", pkitest.WritePEM(t, dir, "crl.pem", "X509 CRL", l.Raw), pkitest.WritePEM(t, dir, "leaf.pem", "CERTIFICATE", leaf.Cert.Raw))
	if err == nil || !strings.Contains(out, "certificate revoked") || strings.Contains(out, "not yet valid") {
		t.Errorf("%v\n%s", err, out)
	}
}

// The previous CRL of an imported CA is dated now, or a little later.
func TestMakerWaitsForThisUpdate(t *testing.T) {
	f := buildMaker(t)
	f.tend(0, 1)
	previous := instant(f.Ledger.Clock().Now().Add(5 * time.Second))
	f.Ledger.Must(t, &command.AllocateCRL{Node: f.Nodes[0], KID: f.Corp[0].KID, Number: 2, TBSHash: make([]byte, 32),
		ThisUpdate: previous, NextUpdate: previous.Add(lifecycle.Day), AtIndex: f.Ledger.View().Position().Index})
	wait := f.tend(4*time.Second, 1)
	if wait > 2*time.Second {
		t.Errorf("wait = %s, want at most 2s", wait)
	}
	f.tend(2*time.Second, 3)
	if got, now := f.list(f.Corp[0].KID).ThisUpdate, f.Ledger.Clock().Now(); got.After(now) || instant(got) <= previous {
		t.Errorf("thisUpdate = %s, want after %s and not after %s", got, previous, now)
	}
}

// A number is given out once for one list, whatever dies when.
func TestMakerRestarts(t *testing.T) {
	f := buildMaker(t)
	f.tend(0, 1)
	f.open()
	before := f.allocated
	f.tend(time.Minute, 1)
	if f.allocated != before {
		t.Error("a list that was there was made again")
	}
	// The number stands in the log, and the node dies before it signs.
	l := f.Issue(0, "a.test")
	f.Revoke(l.Serial(), lifecycle.KeyCompromise)
	f.lose = true
	f.tend(time.Minute, 1)
	if row := f.Ledger.View().CRLState(f.Corp[0].KID, 0); row.Number != 2 {
		t.Fatalf("number %d", row.Number)
	}
	f.open()
	f.tend(time.Minute, 3, l.Serial())
	// The file is lost.
	if err := os.Remove(filepath.Join(f.dir, f.Corp[0].KID+".crl")); err != nil {
		t.Fatal(err)
	}
	f.open()
	f.tend(time.Minute, 4, l.Serial())
	// The file is damaged.
	if err := os.WriteFile(filepath.Join(f.dir, f.Corp[0].KID+".crl"), []byte("rubbish"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := crl.OpenStore(f.dir, nil); !errors.Is(err, crl.ErrList) {
		t.Errorf("a damaged file: %v", err)
	}
}

// listOfOther is a list that the second node signs.
func (f *makerFixture) listOfOther(number uint64, entries ...revoked) []byte {
	l := listOf(f.Corp[1], number)
	at := f.Ledger.Clock().At() / 1000 * 1000
	l.ThisUpdate, l.NextUpdate = at, at.Add(72*lifecycle.Hour)
	return sign(f.t, f.Corp[1], l, encode(entries))
}

// allocateOther gives out its number.
func (f *makerFixture) allocateOther(der []byte) {
	f.t.Helper()
	list, err := crl.Read(der)
	if err != nil {
		f.t.Fatal(err)
	}
	f.Ledger.Must(f.t, &command.AllocateCRL{Node: f.Nodes[1], KID: f.Corp[1].KID, Number: list.Number, TBSHash: list.TBSHash[:], ThisUpdate: instant(list.ThisUpdate), NextUpdate: instant(list.NextUpdate),
		AtIndex: f.Ledger.View().Position().Index})
}

// A list of another node is kept when it is the one that the log knows.
func TestMakerFetches(t *testing.T) {
	f := buildMaker(t)
	ca := f.Corp[1]
	far := f.listOfOther
	allocate := func(der []byte) {
		f.allocateOther(der)
		f.asked = 0
		if wait := f.maker.RunDue(t.Context()); f.asked != 0 || wait <= 0 || wait > time.Second {
			t.Errorf("asked %d times for a list that cannot be signed yet, looks again in %s", f.asked, wait)
		}
		f.Ledger.Clock().Advance(time.Second)
	}
	f.remote = far(1)
	f.maker.RunDue(t.Context())
	if f.list(ca.KID) != nil {
		t.Error("a list without a number in the log was kept")
	}
	allocate(f.remote)
	good := f.remote
	broken := bytes.Clone(good)
	broken[len(broken)-5] ^= 1
	for name, der := range map[string][]byte{"another list of that number": far(1, revoked{serialOf(1), 1_700_000_000_000, lifecycle.KeyCompromise, 0}), "a broken signature": broken, "rubbish": []byte("x"), "nothing": nil, "a newer one": far(2)} {
		f.remote = der
		f.maker.RunDue(t.Context())
		if f.list(ca.KID) != nil {
			t.Errorf("%s was kept", name)
		}
	}
	f.remote = good
	f.maker.RunDue(t.Context())
	if l := f.list(ca.KID); l == nil || l.Number.Int64() != 1 {
		t.Fatal("the right list was not kept")
	}
	f.remote = nil // the node is gone: what is here is served on
	f.Ledger.Pass(t, time.Hour)
	f.maker.RunDue(t.Context())
	if f.list(ca.KID) == nil {
		t.Error("the list was dropped")
	}
}

// A compromised instance signs nothing more, and a suspended node's list stays.
func TestMakerStops(t *testing.T) {
	f := buildMaker(t)
	f.tend(0, 1)
	f.Ledger.Must(t, &command.Revoke{Key: pkitest.CorpName, Node: f.Nodes[0], Reason: lifecycle.KeyCompromise})
	f.tend(2*time.Hour, 1)
	f.Ledger.TakeLease("cut off")
	f.maker.RunDue(t.Context())
	if l := f.list(f.Root.KID); l == nil || l.Number.Int64() != 2 {
		t.Errorf("the root's list: %+v", l)
	}
}

// A clock that was ahead and is set right again holds up neither a revocation nor the
// list of another node.
func TestMakerAfterClockSetBack(t *testing.T) {
	f := buildMaker(t)
	one, two := f.Issue(0, "a.test"), f.Issue(0, "b.test")
	f.Ledger.Pass(t, time.Hour)
	f.tend(0, 1)
	f.remote = f.listOfOther(1)
	f.allocateOther(f.remote)
	f.Ledger.Clock().Advance(-time.Hour)
	f.Revoke(one.Serial(), lifecycle.KeyCompromise)
	f.tend(0, 2, one.Serial())
	if l := f.list(f.Corp[1].KID); l == nil {
		t.Error("the list of the other node was not fetched")
	}
	f.Revoke(two.Serial(), lifecycle.KeyCompromise)
	if wait := f.tend(0, 2, one.Serial()); wait > time.Second { // it waits for others as ever
		t.Errorf("looks again in %s", wait)
	}
	f.tend(2*time.Second, 3, one.Serial(), two.Serial())
}

// Shards stand beside the full list.
func TestMakerShards(t *testing.T) {
	f := buildMaker(t)
	terms := f.Ledger.View().Issuer(pkitest.CorpName).IssuerTerms
	terms.ShardCRL = true
	f.Ledger.Must(t, &command.SetIssuer{Issuer: pkitest.CorpName, Terms: terms})
	settings := f.Ledger.View().Cluster().Settings
	settings.PublicURL = "http://pki.test/"
	f.Ledger.Must(t, &command.SetSettings{Settings: settings})
	l := f.Issue(0, "a.test")
	f.Revoke(l.Serial(), lifecycle.KeyCompromise)
	f.tend(0, 1, l.Serial())
	for n := uint64(1); n <= crl.Shards; n++ {
		p := f.store.Get(f.Corp[0].KID, n)
		if p == nil {
			t.Fatalf("no shard %d", n)
		}
		if got := len(f.shard(p.KID, n).RevokedCertificateEntries); (got == 1) != (n == crl.ShardOf(l.Serial())) {
			t.Errorf("shard %d has %d entries", n, got)
		}
		kid, shard, ok := crl.ParseFile(filepath.Base(crl.Path(pkitest.CorpName, p.KID, n)))
		if !ok || kid != p.KID || shard != n {
			t.Errorf("the path of shard %d is read as %s, %d, %t", n, kid, shard, ok)
		}
	}
	if _, err := crl.OpenStore(f.dir, nil); err != nil {
		t.Error(err)
	}
}

func TestMakerStopsWarningAboutRevokedCAOfLostNode(t *testing.T) {
	f := buildMaker(t)
	var log bytes.Buffer
	f.maker.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	kid, now := f.Corp[1].KID, f.Ledger.Clock().At()
	f.Ledger.Must(t, &command.AllocateCRL{Node: f.Nodes[1], KID: kid, Number: 1, TBSHash: make([]byte, 32),
		ThisUpdate: now, NextUpdate: now.Add(lifecycle.Day), AtIndex: 1})
	f.Ledger.Must(t, &command.SetNodeStatus{ID: f.Nodes[1], Status: lifecycle.Quarantined})
	f.Ledger.Pass(t, time.Minute)
	if f.maker.RunDue(t.Context()); !strings.Contains(log.String(), kid) {
		t.Error("no warning about the missing CRL of a valid CA")
	}
	log.Reset()
	f.Ledger.Must(t, &command.Revoke{Key: pkitest.CorpName, Reason: lifecycle.CACompromise})
	if f.maker.RunDue(t.Context()); strings.Contains(log.String(), kid) {
		t.Errorf("warning about a revoked CA: %s", &log)
	}
}

func TestMakerFetchesOwnLastCRLAfterRollback(t *testing.T) {
	f := buildMaker(t)
	kid, oldDisk := f.Corp[0].KID, f.dir
	f.tend(0, 1)
	f.dir = t.TempDir()
	f.open()
	f.tend(time.Minute, 2)
	last := f.list(kid).Raw
	f.Ledger.Must(t, &command.Revoke{Key: pkitest.CorpName, Reason: lifecycle.CACompromise})
	f.dir = oldDisk
	f.open()
	f.maker.Fetch = func(context.Context, lifecycle.NodeID, string, uint64) ([]byte, error) { return last, nil }
	f.tend(time.Minute, 2)
}
