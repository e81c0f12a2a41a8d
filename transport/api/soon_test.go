package api

import (
	"fmt"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestRotationsSoon: keys by the date of what happens to them next, of keys that somebody may
// see and whose plan goes on.
func TestRotationsSoon(t *testing.T) {
	n := start(t)
	for _, name := range []string{"ci-b", "ci-a", "web", "held"} {
		k := createCI
		k.Name = name
		n.create(k)
		n.ledger.Pass(t, time.Hour)
	}
	n.ledger.Must(t, &command.PauseRotation{Key: "held", Reason: "a verifier is down"})
	ask := func(as, query string) string {
		t.Helper()
		var names []lifecycle.KeyID
		l := get[wire.List[wire.KeyRotation]](t, n.ask(as, "GET", wire.PathRotations+"?state=soon"+query, nil))
		for i, r := range l.Items {
			if names = append(names, lifecycle.KeyID(r.Key)); r.Rotation.EarliestAt == 0 || i > 0 && r.Rotation.EarliestAt < l.Items[i-1].Rotation.EarliestAt {
				t.Errorf("%+v", l.Items)
			}
		}
		return fmt.Sprint(names)
	}
	for _, c := range []struct{ as, query, want string }{{"admin", "", "[ci-b ci-a web]"}, {"admin", "&limit=1", "[ci-b]"}, {"signer", "", "[ci-b ci-a]"}, {"nobody", "", "[]"}} {
		if got := ask(c.as, c.query); got != c.want {
			t.Errorf("%s%s: %s, want %s", c.as, c.query, got, c.want)
		}
	}
	first := get[wire.List[wire.KeyRotation]](t, n.ask("admin", "GET", wire.PathRotations+"?state=soon&limit=1", nil))
	if got := ask("admin", "&cursor="+string(first.Next)); got != "[ci-a web]" {
		t.Errorf("the second page is %s, want [ci-a web]", got)
	}
	refused(t, n.ask("admin", "GET", wire.PathRotations+"?state=soon&cursor=web", nil), wire.Invalid)
}

// TestKept: an answer about many keys is not made anew for each entry of the log, unless
// somebody names the entry.
func TestKept(t *testing.T) {
	n := start(t)
	n.many(2 * fewRows)
	total := func(headers ...string) int {
		t.Helper()
		return get[wire.Status](t, n.ask("admin", "GET", wire.PathStatus, nil, headers...)).Keys.Total
	}
	first := total()
	n.create(createCI)
	if got := total(); got != first {
		t.Errorf("%d keys, want those of a moment ago: %d", got, first)
	}
	if got := total(wire.HeaderMinIndex, fmt.Sprint(n.ledger.View().Position().Index)); got != first+1 {
		t.Errorf("%d keys for who has made the last one, want %d", got, first+1)
	}
	n.create(wire.CreateKey{Name: "ci-2", Purpose: createCI.Purpose, Alg: createCI.Alg, Owner: createCI.Owner, BusinessReason: createCI.BusinessReason})
	n.ledger.Pass(t, time.Second)
	if got := total(); got != first+2 {
		t.Errorf("%d keys a second later, want %d", got, first+2)
	}
}
