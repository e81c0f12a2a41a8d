package api

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// many makes keys that sign, without key pairs in the key store.
func (n *node) many(keys int) {
	n.t.Helper()
	for i := range keys {
		name, id := lifecycle.KeyID(fmt.Sprintf("key-%04d", i)), ledgertest.CKAID(fmt.Sprint("many ", i))
		n.ledger.Must(n.t, &command.CreateKey{Name: name, Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "platform@example.com",
			Reason: "signs the tokens of a service", Policy: lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256), Instances: []command.Intent{{Node: n.ledger.NodeID(), CKAID: id}}})
		n.ledger.Must(n.t, &command.BindInstance{Key: name, Version: 1, Node: n.ledger.NodeID(), CKAID: id, SPKI: []byte{0x30, 2, byte(i >> 8), byte(i)}, KID: fmt.Sprintf("%042dA", i), Driver: "soft",
			Attributes: []string{"CKA_EXTRACTABLE=false"}})
		n.ledger.Must(n.t, &command.ActivateVersion{Key: name, Version: 1})
	}
}

// manyCertificates enters certificates that live for 1 to 90 days, of which the second half
// renews the first for a day more.
func (n *node) manyCertificates(ca *lifecycle.CACert, count int) {
	n.t.Helper()
	n.ledger.Must(n.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "web", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: string(ca.Issuer)}}}})
	hash := func(b []byte) []byte { sum := sha256.Sum256(b); return sum[:] }
	first, half := n.clock.At(), max(1, count/2)
	serial := func(i int) (s lifecycle.Serial) {
		var unique [13]byte
		binary.BigEndian.PutUint64(unique[5:], uint64(i+1))
		return lifecycle.NewSerial(first, unique)
	}
	for i := 0; i < count; {
		intents, record := &command.IssueIntents{Node: ca.Node}, &command.RecordIssued{Node: ca.Node}
		for ; i < count && len(intents.Items) < command.MaxIssueItems; i++ {
			from := first - first%1000
			to, name := from.Add(lifecycle.Milliseconds(1+i%half%90+i/half)*lifecycle.Day), fmt.Sprintf("host-%d.corp.test", i%half)
			spki := []byte{0x30, 4, byte(i >> 24), byte(i >> 16), byte(i >> 8), byte(i)}
			der, tbs := fsmtest.Certificate(serial(i), spki, from, to)
			item := command.IssueItem{Serial: serial(i), Issuer: ca.Issuer, Version: ca.Version, KID: ca.KID, Profile: "server", ProfileHash: hash([]byte("server")), TBSHash: hash(tbs), SPKIHash: hash(spki),
				Subject: name, DNS: []string{name}, NotBefore: from, NotAfter: to, DeadlineAt: first.Add(lifecycle.Minute), Requester: "web"}
			if i >= half {
				old := serial(i - half)
				item.Replaces = &old
			}
			intents.Items, record.Items = append(intents.Items, item), append(record.Items, command.IssuedItem{Serial: item.Serial, DER: der})
		}
		n.ledger.Must(n.t, intents)
		n.ledger.Must(n.t, record)
	}
}

// firstView are the requests of the console's first view, behind its page.
var firstView = []string{wire.PathWhoAmI, wire.PathStatus, wire.PathRotations + "?state=soon&limit=15", wire.PathCalendar, wire.PathProposals}

// BenchmarkConsole is what consoles cost a node with 1,000 keys and 100,000 certificates, over
// TLS and with an entry in the log between any two requests: the first view, when nobody has
// looked before and later, and a second of 50 consoles that ask for the status every two.
// cpu-ms/op has the callers in it; a processor has 1000 a second.
func BenchmarkConsole(b *testing.B) {
	n := start(b, func(c *Config) { c.Logger = slog.New(slog.DiscardHandler) })
	n.many(1000)
	ca, _ := n.rootOn("node2")
	n.manyCertificates(ca, 100_000)
	n.ledger.Pass(b, 20*24*time.Hour)
	as, used := n.afresh("admin"), time.Duration(0)
	ask := func(b *testing.B, path string) int {
		b.StopTimer()
		n.ledger.Must(b, &command.MarkCheckpoint{})
		b.StartTimer()
		before := processorTime(b)
		defer func() { used += processorTime(b) - before }()
		req, err := http.NewRequestWithContext(b.Context(), http.MethodGet, n.server.URL+path, nil)
		if err != nil {
			b.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+secrets[as])
		r, err := n.server.Client().Do(req)
		if err != nil {
			b.Fatal(err)
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != http.StatusOK {
			b.Fatalf("%s: %d %.200s %v", path, r.StatusCode, body, err)
		}
		return len(body)
	}
	measure := func(name string, once func(b *testing.B)) {
		b.Run(name, func(b *testing.B) {
			used = 0
			for b.Loop() {
				once(b)
			}
			b.ReportMetric(float64(used.Microseconds())/1000/float64(b.N), "cpu-ms/op")
		})
	}
	view := func(b *testing.B) {
		size := 0
		for _, path := range firstView {
			size += ask(b, path)
		}
		b.ReportMetric(float64(size), "B/op")
	}
	measure("first view, nothing kept", func(b *testing.B) {
		n.api.calendar.lifetime, n.api.soon.lifetime, n.api.keyProblems.lifetime, n.api.endings.lifetime = cacheLifetime{}, cacheLifetime{}, cacheLifetime{}, cacheLifetime{}
		view(b)
	})
	measure("first view", view)
	measure("trust map, uncached", func(b *testing.B) {
		n.api.certCounts.lifetime = cacheLifetime{}
		ask(b, wire.PathTrustMap+"?limit=1000")
	})
	measure("trust map", func(b *testing.B) { ask(b, wire.PathTrustMap+"?limit=1000") })
	measure("50 consoles for a second", func(b *testing.B) {
		for range 25 {
			ask(b, wire.PathStatus)
		}
		n.clock.Advance(time.Second)
	})
}

// processorTime is what this process has used.
func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func TestKeyCursorOmitsHiddenKeys(t *testing.T) {
	n := start(t)
	n.create(createCI)
	for i := range maxScan {
		name := fmt.Sprintf("key-%04d", i)
		n.ledger.Must(t, &command.CreateKey{Name: lifecycle.KeyID(name), Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
			Policy: lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256), Instances: []command.Intent{{Node: n.ledger.NodeID(), CKAID: ledgertest.CKAID(name)}}})
	}
	for as, want := range map[string]wire.Text{"signer": "", "admin": "key-9999"} {
		l := get[wire.List[wire.KeySummary]](t, n.ask(as, "GET", wire.PathKeys+"?purpose=artifact", nil))
		if len(l.Items) != 1 || l.Next != want {
			t.Errorf("%s: %d keys and the cursor %q, want 1 and %q", as, len(l.Items), l.Next, want)
		}
	}
}
