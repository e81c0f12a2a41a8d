package consumer_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// token gives a consumer a bearer token.
func (f *fixture) token(name string) string {
	f.Helper()
	secret := "chy_" + name
	hash := authority.HashToken(secret)
	f.l.Must(f, &command.AddToken{ID: "token-" + name, Principal: name, Hash: hash[:], ExpiresAt: f.now().Add(lifecycle.Day)})
	return secret
}

// stuck is a ledger that answers no proposal before the proposer gives up.
type stuck struct {
	ledger.Ledger
	asked, gaveUp chan struct{}
}

func (s stuck) Propose(ctx context.Context, _ *command.Command) (state.Outcome, error) {
	close(s.asked)
	<-ctx.Done()
	close(s.gaveUp)
	return state.Outcome{}, ctx.Err()
}

// TestFetchEndsWithRun: nothing is recorded after the service has ended.
func TestFetchEndsWithRun(t *testing.T) {
	f := build(t, lifecycle.ES256)
	f.register("adviser", lifecycle.Advisory, 1)
	s, l := f.services[0], stuck{f.services[0].Ledger, make(chan struct{}), make(chan struct{})}
	s.Ledger = l
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { s.Run(ctx); close(ended) }()
	if err := s.RecordFetches([]consumer.Fetch{{Consumer: "adviser", Instance: "a", Key: ci, Digest: f.set().Digest}}); err != nil {
		t.Fatal(err)
	}
	<-l.asked
	stop()
	<-ended
	select {
	case <-l.gaveUp:
	default:
		t.Error("a fetch is still being recorded")
	}
}

func TestFetchIsWeakEvidenceForAdvisers(t *testing.T) {
	f := build(t, lifecycle.ES256)
	f.register("adviser", lifecycle.Advisory, 1)
	request := consumer.FetchRequest{Set: f.set(), Unchanged: true, Remote: "[::1]:4711", Token: f.token("adviser")}
	f.services[1].NoteFetch(f.l.View(), request) // on any node
	f.services[1].RunOnce(ctx)
	f.services[0].RunOnce(ctx) // records it
	r := f.l.View().Confirmation("adviser", ci, "0::1")
	if r == nil || !r.Weak || r.Digest != f.set().Digest || len(r.Proven) != 0 {
		t.Fatalf("rows %+v", f.l.View().Confirmations("adviser"))
	}
	entries := len(f.entries)
	for range 3 {
		f.services[1].NoteFetch(f.l.View(), request) // lately sent
		f.services[0].NoteFetch(f.l.View(), request) // lately recorded
		f.services[0].RunOnce(ctx)
		f.services[1].RunOnce(ctx)
	}
	if len(f.entries) != entries {
		t.Errorf("repeats cost %d entries", len(f.entries)-entries)
	}
	if n := len(f.services[1].UnregisteredFetchers()); n != 0 {
		t.Errorf("a registered consumer is listed as %d unregistered clients", n)
	}
}

// TestFetchDuringAnElection: the next fetch counts, and not only the one half a lifetime later.
func TestFetchDuringAnElection(t *testing.T) {
	f := build(t, lifecycle.ES256)
	f.register("adviser", lifecycle.Advisory, 1)
	request := consumer.FetchRequest{Set: f.set(), Unchanged: true, Remote: "192.0.2.7:1", Token: f.token("adviser")}
	for _, down := range []bool{true, false} {
		f.peers.down = map[lifecycle.NodeID]bool{f.seats[0].id: down}
		f.services[1].NoteFetch(f.l.View(), request)
		f.services[1].RunOnce(ctx)
	}
	f.services[0].RunOnce(ctx)
	if f.l.View().Confirmation("adviser", ci, "192.0.2.7") == nil {
		t.Error("the adviser was never seen")
	}
}

// TestFetchThatSaysNothing: of a required consumer, of one without the matching tag, of
// an older set, and after the leader is gone.
func TestFetchThatSaysNothing(t *testing.T) {
	f := build(t, lifecycle.ES256)
	f.register("adviser", lifecycle.Advisory, 1)
	required := consumer.FetchRequest{Set: f.set(), Unchanged: true, Remote: "192.0.2.7:1", Token: f.token(eu)}
	changed := consumer.FetchRequest{Set: f.set(), Remote: "192.0.2.7:1", Token: f.token("adviser")}
	older := changed
	older.Unchanged = true
	entries := len(f.entries)
	f.services[0].NoteFetch(f.l.View(), required)
	f.services[0].NoteFetch(f.l.View(), changed)
	f.services[0].NoteFetch(f.l.View(), older)
	f.published()
	f.services[0].RunOnce(ctx)
	if err := f.services[0].RecordFetches([]consumer.Fetch{{Consumer: eu, Instance: "a", Key: ci, Digest: f.set().Digest}, {Consumer: "adviser", Instance: "a\n", Key: ci, Digest: f.set().Digest},
		{Consumer: "nobody", Instance: "a", Key: ci, Digest: f.set().Digest}, {Consumer: "adviser", Instance: "a", Key: "other", Digest: f.set().Digest}}); err != nil {
		t.Error(err)
	}
	if err := f.services[1].RecordFetches(nil); err == nil {
		t.Error("a node that does not lead takes fetches in")
	}
	if err := f.services[0].RecordFetches(make([]consumer.Fetch, 1001)); err == nil {
		t.Error("a thousand and one fetches are taken")
	}
	if n := len(f.entries) - entries; n != 0 {
		t.Errorf("%d entries came of it", n)
	}
}

func TestUnregisteredFetchers(t *testing.T) {
	f := build(t, lifecycle.ES256)
	d := f.services[0]
	for _, remote := range []string{"192.0.2.7:1", "192.0.2.200:2", "[2001:db8::1]:3", "[2001:db8:0:ff::1]:3", "nonsense", ""} {
		d.NoteFetch(f.l.View(), consumer.FetchRequest{Set: f.set(), Remote: remote, Agent: "curl/8", Token: "chy_unknown"})
	}
	got := d.UnregisteredFetchers()
	if len(got) != 2 || got[0].Prefix != "192.0.2.0/24" || got[0].Count != 2 || got[1].Prefix != "2001:db8::/56" || got[1].Count != 2 || got[0].Agent != "curl/8" || got[0].Key != ci {
		t.Errorf("unregistered: %+v", got)
	}
	d.NoteFetch(f.l.View(), consumer.FetchRequest{Set: f.set(), Remote: "198.51.100.1:1", Agent: "a\x1b[2J" + strings.Repeat("b", 1000)})
	for n := range 1200 { // more than are remembered
		d.NoteFetch(f.l.View(), consumer.FetchRequest{Set: f.set(), Remote: fmt.Sprintf("10.%d.%d.1:1", n/256, n%256)})
		f.l.Clock().Advance(second)
	}
	got = d.UnregisteredFetchers()
	if len(got) != 1000 {
		t.Errorf("%d unregistered clients are kept", len(got))
	}
	for _, s := range got {
		if len(s.Agent) > 100 || !lifecycle.Printable(s.Agent) || s.Prefix == "192.0.2.0/24" {
			t.Errorf("unregistered: %+v", s)
		}
	}
}

// More instances than fit in one report poll in the same order. The first must not crowd out the last.
func TestFetchesOfAFleetAreAllRecorded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const instances = 2500
		f := build(t, lifecycle.ES256)
		f.register("adviser", lifecycle.Advisory, instances)
		request := consumer.FetchRequest{Set: f.set(), Unchanged: true, Token: f.token("adviser")}
		for range 3 {
			for n := range instances {
				request.Remote = fmt.Sprintf("[2001:db8::%x]:1", n+1)
				f.services[0].NoteFetch(f.l.View(), request)
			}
			f.services[0].RunOnce(ctx)
		}
		if got := len(f.l.View().Confirmations("adviser")); got != instances {
			t.Errorf("%d of %d instances are recorded", got, instances)
		}
	})
}

func TestDecodeUnregistered(t *testing.T) {
	const row = `{"Key":"ci","Prefix":"192.0.2.0/24","Agent":"a\u001b[2J","Count":2}`
	list, err := consumer.DecodeUnregistered(strings.NewReader("[" + row + "]"))
	if want := (consumer.Unregistered{Key: "ci", Prefix: "192.0.2.0/24", Count: 2}); err != nil || len(list) != 1 || list[0] != want {
		t.Errorf("got %+v, %v", list, err)
	}
	for name, body := range map[string]string{
		"truncated": "[" + row,
		"too many":  "[" + strings.Repeat(row+",", 1000) + row + "]",
		"too large": `[{"Prefix":"192.0.2.0/24","Agent":"` + strings.Repeat("a", 1<<20) + `"}]`,
		"address":   `[{"Prefix":"\u001b[2J"}]`,
		"key":       `[{"Key":"\u001b[2J","Prefix":"192.0.2.0/24"}]`,
	} {
		if _, err := consumer.DecodeUnregistered(strings.NewReader(body)); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
