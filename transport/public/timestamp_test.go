package public

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	sign "github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/timestamp"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

type noJournal struct{}

func (noJournal) AppendBatch(context.Context, []audit.Record) (uint64, error) { return 1, nil }
func (noJournal) AppendAsync(audit.Record) error                              { return nil }

func (noJournal) Begin(context.Context, ...audit.Record) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}

// timestampQuery is a request of openssl for SHA-256 with certificates.
const timestampQuery = "30390201013031300d060960864801650304020105000420" + "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824" + "0101ff"

// TestTimestamp: what HTTP says of good and bad requests, and of a node that cannot sign.
func TestTimestamp(t *testing.T) {
	p := pkitest.NewPKI(t, 1)
	p.TimestampKey(lifecycle.ES256, nil)
	var clock error
	start := time.Now()
	signer := sign.New(sign.Config{Ledger: p.Ledger, Lease: p.Ledger, Store: p.Store, Audit: noJournal{}, Clock: time.Now, MaxAge: time.Minute,
		Elapsed: func() time.Duration { return time.Since(start) }, CheckClock: func() error { return clock }})
	server := httptest.NewServer(New(Config{Node: "n1", Ledger: p.Ledger, Timestamps: timestamp.New(p.Ledger, signer, time.Now)}))
	defer server.Close()
	query, err := hex.DecodeString(timestampQuery)
	if err != nil {
		t.Fatal(err)
	}
	ask := func(method, key, contentType string, body []byte, wantStatus int, says string) {
		t.Helper()
		r, err := http.NewRequest(method, server.URL+wire.Path(wire.PathTimestamp, key), bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", contentType)
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close() //nolint:errcheck // it was read
		b, err := io.ReadAll(answer.Body)
		if err != nil || answer.StatusCode != wantStatus || !strings.Contains(string(b), says) {
			t.Errorf("%s %s %s: %s, %q, %v; want %d with %q", method, key, contentType, answer.Status, b, err, wantStatus, says)
		}
		if reply := answer.Header.Get("Content-Type") == wire.TypeTimestampReply; reply != (wantStatus == 200 || wantStatus == 503) {
			t.Errorf("%s %s: the answer is %s", method, key, answer.Header.Get("Content-Type"))
		}
	}
	const typ = wire.TypeTimestampQuery
	ask("POST", "tsa", typ, query, 200, "corp CA")
	ask("POST", "tsa", "Application/Timestamp-Query; charset=binary", query, 200, "corp CA")
	ask("GET", "tsa", typ, nil, 405, "takes POST")
	ask("POST", "tsa", "application/x-www-form-urlencoded", query, 415, "takes Content-Type: "+typ)
	ask("POST", "tsa", typ, make([]byte, 1<<20), 413, "at most 4096")
	ask("POST", "tsa", typ, nil, 200, "this is no timestamp request")
	ask("POST", "tsa", typ, query[:30], 200, "this is no timestamp request")
	ask("POST", "tsa", typ, bytes.Replace(query, []byte{4, 2, 1}, []byte{4, 2, 9}, 1), 200, "use SHA-256")
	ask("POST", "corp", typ, query, 404, "no timestamp key")
	ask("POST", "nope", typ, query, 404, "no timestamp key")
	clock = errors.New("this clock is off by an hour")
	ask("POST", "tsa", typ, query, 503, "off by an hour")
	clock = nil
	p.Ledger.Must(t, &command.Revoke{Key: pkitest.TSAName, Reason: lifecycle.KeyCompromise})
	ask("POST", "tsa", typ, query, 200, "was revoked (keyCompromise)")
}

func TestTimestampQuota(t *testing.T) {
	p := pkitest.NewPKI(t, 1)
	p.TimestampKey(lifecycle.ES256, nil)
	signer := sign.New(sign.Config{Ledger: p.Ledger, Lease: p.Ledger, Store: p.Store, Audit: noJournal{}, Clock: time.Now, MaxAge: time.Minute,
		Elapsed: func() time.Duration { return 0 }})
	server := httptest.NewServer(New(Config{Node: "n1", Ledger: p.Ledger, Timestamps: timestamp.New(p.Ledger, signer, time.Now),
		TimestampQuota: transport.NewQuota("timestamp requests", transport.Rate{PerSecond: 0.5, Burst: 1}, p.Ledger.Clock().Now)}))
	defer server.Close()
	query, err := hex.DecodeString(timestampQuery)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct {
		status     int
		retryAfter string
	}{{http.StatusOK, ""}, {http.StatusTooManyRequests, "2"}} {
		r, err := http.Post(server.URL+wire.Path(wire.PathTimestamp, "tsa"), wire.TypeTimestampQuery, bytes.NewReader(query))
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		if after := r.Header.Get("Retry-After"); r.StatusCode != want.status || after != want.retryAfter {
			t.Errorf("got %d with Retry-After %q, want %+v", r.StatusCode, after, want)
		}
	}
	if n := signer.Released.Load(); n != 1 {
		t.Errorf("%d timestamps were signed, want 1", n)
	}
}
