package timestamp_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/timestamp"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// journal keeps records in memory.
type journal struct {
	mu      sync.Mutex
	records []audit.Record
}

func (j *journal) Begin(ctx context.Context, rs ...audit.Record) (func(context.Context) error, error) {
	_, err := j.AppendBatch(ctx, rs)
	return func(context.Context) error { return nil }, err
}

func (j *journal) AppendBatch(_ context.Context, rs []audit.Record) (uint64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.records = append(j.records, rs...)
	return 1, nil
}

func (j *journal) AppendAsync(r audit.Record) error {
	_, err := j.AppendBatch(context.Background(), []audit.Record{r})
	return err
}

type fixture struct {
	*pkitest.PKI
	testing.TB
	journal journal
	clock   error // why this node's clock is wrong
	service *timestamp.Service
	dir     string
}

func build(t testing.TB, alg lifecycle.Algorithm, policy func(*lifecycle.Policy)) *fixture {
	t.Helper()
	f := &fixture{PKI: pkitest.NewPKI(t, 1), TB: t, dir: t.TempDir()}
	f.TimestampKey(alg, policy)
	start := time.Now()
	signer := signing.New(signing.Config{Ledger: f.Ledger, Lease: f.Ledger, Store: f.Store, Audit: &f.journal, Clock: time.Now, MaxAge: time.Minute,
		Elapsed: func() time.Duration { return time.Since(start) }, CheckClock: func() error { return f.clock },
		Record: func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
			return f.Ledger.Propose(ctx, f.Ledger.Command(&command.RecordSignatures{Node: f.Ledger.NodeID(), Groups: groups}))
		}})
	f.service = timestamp.New(f.Ledger, signer, time.Now)
	return f
}

// stamp asks for a timestamp.
func (f *fixture) stamp(der []byte) ([]byte, error) {
	ts, err := f.service.Stamp(f.Context(), timestamp.Request{Key: string(pkitest.TSAName), DER: der, Remote: "192.0.2.1:1"})
	if err != nil {
		return nil, err
	}
	return ts.Body, nil
}

// query has openssl make a request for a file of this test.
func (f *fixture) query(args ...string) []byte {
	f.Helper()
	file := filepath.Join(f.dir, "hello.txt")
	if err := os.WriteFile(file, []byte("hello\n"), 0o600); err != nil {
		f.Fatal(err)
	}
	out := filepath.Join(f.dir, "query.tsq")
	if text, err := pkitest.Run(f, "openssl", append([]string{"ts", "-query", "-data", file, "-out", out}, args...)...); err != nil {
		f.Fatal(text)
	}
	der, err := os.ReadFile(out)
	if err != nil {
		f.Fatal(err)
	}
	return der
}

// TestOpenSSLVerifies the timestamps of each algorithm.
func TestOpenSSLVerifies(t *testing.T) {
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.ES384, lifecycle.RS256} {
		f := build(t, alg, nil)
		for _, hash := range []string{"-sha256", "-sha384", "-sha512"} {
			der := f.query("-cert", hash)
			body, err := f.stamp(der)
			if err != nil {
				t.Fatal(err)
			}
			reply := filepath.Join(f.dir, "reply.tsr")
			if err := os.WriteFile(reply, body, 0o600); err != nil {
				t.Fatal(err)
			}
			root := pkitest.WritePEM(t, f.dir, "root.pem", "CERTIFICATE", f.Root.Cert.Raw)
			out, err := pkitest.Run(t, "openssl", "ts", "-verify", "-queryfile", filepath.Join(f.dir, "query.tsq"), "-in", reply, "-CAfile", root)
			if err != nil || !strings.Contains(out, "Verification: OK") {
				t.Errorf("%s%s: %v, %s", alg, hash, err, out)
			}
		}
	}
}

// A cross-certificate changes the chain, but neither the key's certificate nor that of its issuer.
func TestTimestampFollowsChainAboveIssuer(t *testing.T) {
	f := build(t, lifecycle.ES256, nil)
	query := f.query("-cert")
	if _, err := f.stamp(query); err != nil {
		t.Fatal(err)
	}
	other := f.CrossSignByNewRoot("other", 0)
	body, err := f.stamp(query)
	if err != nil {
		t.Fatal(err)
	}
	reply := filepath.Join(f.dir, "reply.tsr")
	if err := os.WriteFile(reply, body, 0o600); err != nil {
		t.Fatal(err)
	}
	root := pkitest.WritePEM(t, f.dir, "other.pem", "CERTIFICATE", other.Cert.Raw)
	if out, err := pkitest.Run(t, "openssl", "ts", "-verify", "-queryfile", filepath.Join(f.dir, "query.tsq"), "-in", reply, "-CAfile", root); err != nil {
		t.Errorf("verify with the other root: %v, %s", err, out)
	}
}

// TestRecord: every timestamp stands in the journal with its serial number, and that of a
// strict key in the log.
func TestRecord(t *testing.T) {
	f := build(t, lifecycle.ES256, func(p *lifecycle.Policy) { p.Strict = true })
	body, err := f.stamp(f.query())
	if err != nil {
		t.Fatal(err)
	}
	intent := f.journal.records[0]
	serial, err := hex.DecodeString(strings.ReplaceAll(intent.RequestID, "-", ""))
	if err != nil || intent.Kind != audit.SignIntent || intent.Principal != timestamp.Anybody || intent.Remote != "192.0.2.1:1" || intent.Key != "tsa" || !strings.Contains(string(body), string(serial)) {
		t.Errorf("recorded %+v", intent)
	}
	recorded := 0
	if err := f.Ledger.View().Leaves(0, func(_ uint64, l *state.Leaf, _ []byte) bool {
		if l.Kind == "signature.recorded" && l.Actor == timestamp.Anybody && l.RequestID == intent.RequestID {
			recorded++
		}
		return true
	}); err != nil || recorded != 1 {
		t.Errorf("%d leaves, %v", recorded, err)
	}
}

// TestRefused: nothing is signed for a bad request, with a wrong clock or with a key that
// has ended.
func TestRefused(t *testing.T) {
	f := build(t, lifecycle.ES256, nil)
	good := f.query("-cert", "-no_nonce")
	sum := sha256.Sum256([]byte("hello\n"))
	change := func(old, now string) []byte {
		der := strings.Replace(string(good), old, now, 1)
		if der == string(good) {
			t.Fatalf("%x is not in the request", old)
		}
		return []byte(der)
	}
	for name, der := range map[string][]byte{
		"empty":             nil,
		"truncated":         good[:len(good)-5],
		"huge":              make([]byte, timestamp.MaxRequestBytes+1),
		"SHA-1":             f.query("-sha1"),
		"SHA3":              f.query("-sha3-256"),
		"a policy":          f.query("-tspolicy", "1.2.3.4"),
		"version 2":         change("\x02\x01\x01", "\x02\x01\x02"),
		"a short hash":      change("\x04\x20"+string(sum[:]), "\x04\x1f"+string(sum[:31])+"\x05"),
		"something behind":  append(append([]byte{}, good...), 0),
		"another last word": change("\x01\x01\xff", "\x05\x01\xff"),
	} {
		_, err := f.stamp(der)
		if err == nil || timestamp.Rejected(err) == nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	used := len(f.journal.records)
	if used != 1 { // the refused policy
		t.Errorf("%d records: %+v", used, f.journal.records)
	}
	f.clock = errors.New("off by an hour")
	if _, err := f.stamp(good); err == nil || !strings.Contains(err.Error(), "off by an hour") {
		t.Errorf("with a wrong clock: %v", err)
	}
	f.clock = nil
	if _, err := f.service.Stamp(t.Context(), timestamp.Request{Key: "corp", DER: good}); err == nil || f.service.Has("corp") {
		t.Error("an issuer's key signed a timestamp")
	}
	if _, err := f.stamp(good); err != nil {
		t.Fatal(err)
	}
	f.Ledger.Must(t, &command.Revoke{Key: pkitest.TSAName, Reason: lifecycle.KeyCompromise})
	if _, err := f.stamp(good); err == nil || !strings.Contains(err.Error(), "was revoked (keyCompromise)") {
		t.Errorf("with a revoked key: %v", err)
	}
}

// TestRevokedCA: nobody believes a timestamp whose certificate is below a revoked CA, so none is made.
func TestRevokedCA(t *testing.T) {
	f := build(t, lifecycle.ES256, nil)
	q := f.query("-cert")
	if _, err := f.stamp(q); err != nil {
		t.Fatal(err)
	}
	f.Revoke(lifecycle.Serial(f.Corp[0].Cert.SerialNumber.Bytes()), lifecycle.CACompromise)
	if _, err := f.stamp(q); err == nil || !strings.Contains(err.Error(), "was revoked at") {
		t.Errorf("%v", err)
	}
}
