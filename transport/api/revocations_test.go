package api

import (
	"fmt"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// afresh gives a principal another token, after the time that the fixture's live, and
// returns its name for ask.
func (n *node) afresh(principal string) string {
	n.t.Helper()
	id := newID()
	secrets[id] = "chy_" + id
	n.t.Cleanup(func() { delete(secrets, id) })
	n.ledger.Must(n.t, &command.AddToken{ID: id, Principal: principal, Hash: tokenHash(secrets[id]), ExpiresAt: n.clock.At().Add(lifecycle.Day)})
	return id
}

func (n *node) problems(as, code string) (found []wire.Problem) {
	n.t.Helper()
	for _, p := range get[wire.Status](n.t, n.ask(as, "GET", wire.PathStatus, nil)).Problems {
		if p.Code == code {
			found = append(found, p)
		}
	}
	return found
}

// TestLeakedKeyIsAProblem until every verifier has let go of it, and the revocation is
// remembered for as long as the key.
func TestLeakedKeyIsAProblem(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.register("deploy", lifecycle.Required)
	n.register("mirror", lifecycle.Advisory)
	n.confirm("deploy", 1)
	if p := n.problems("admin", "leaked_key_trusted"); len(p) != 0 {
		t.Errorf("nothing has leaked: %+v", p)
	}
	op := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathReplace, "ci"), replaceCI))
	n.bind("ci", 2)
	p := n.problems("admin", "leaked_key_trusted")
	if len(p) != 1 || p[0].Severity != wire.Critical || p[0].Subject != "ci" || p[0].Hint != "chancery consumer show deploy" {
		t.Errorf("two verifiers trust it: %+v", p)
	}
	n.confirm("deploy", 2)
	if p = n.problems("admin", "leaked_key_trusted"); len(p) != 1 || p[0].Severity != wire.Warning || p[0].Hint != "chancery consumer show mirror" {
		t.Errorf("only an advisory one trusts it: %+v", p)
	}
	n.confirm("mirror", 2)
	if p = n.problems("admin", "leaked_key_trusted"); len(p) != 0 {
		t.Errorf("nobody trusts it: %+v", p)
	}

	n.clock.Advance(time.Second)
	n.register("later", lifecycle.Required)
	if p = n.problems("admin", "leaked_key_trusted"); len(p) != 1 {
		t.Errorf("a consumer that was registered later may have the key too: %+v", p)
	}

	n.ledger.Pass(t, 48*time.Hour)
	late := n.afresh("auditor")
	l := get[wire.List[wire.KeyRevocation]](t, n.ask(late, "GET", wire.PathRevocationReport+"?key=ci", nil))
	if len(l.Items) != 1 {
		t.Fatalf("%+v", l)
	}
	r := l.Items[0]
	if r.Key != "ci" || fmt.Sprint(r.Versions) != "[1]" || r.NewVersion != 2 || r.By != "admin" || string(r.RequestID) != op.RequestID || r.Index != op.Committed.Index {
		t.Errorf("%+v", r)
	}
	if l = get[wire.List[wire.KeyRevocation]](t, n.ask(late, "GET", fmt.Sprintf("%s?cursor=%d", wire.PathRevocationReport, r.Index), nil)); len(l.Items) != 0 {
		t.Errorf("before the first: %+v", l.Items)
	}
	refused(t, n.ask(late, "GET", wire.PathRevocationReport+"?limit=0", nil), wire.Invalid)
}

// TestLeakOfOneNode: a key pair of one node is withdrawn alone, and whoever trusts it is named
// as with a whole version.
func TestLeakOfOneNode(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.register("deploy", lifecycle.Required)
	n.confirm("deploy", 1)
	op := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevoke, "ci"), wire.Revoke{Node: "n1", Reason: lifecycle.KeyCompromise, Comment: "stolen"}))
	l := get[wire.List[wire.KeyRevocation]](t, n.ask("admin", "GET", wire.PathRevocationReport, nil)).Items
	if len(l) != 1 || l[0].Node != "n1" || fmt.Sprint(l[0].Versions) != "[1]" || string(l[0].RequestID) != op.RequestID || l[0].FencedAt == 0 || l[0].Comment != "stolen" || len(l[0].StillTrusting) != 1 {
		t.Errorf("%+v", l)
	}
	if p := n.problems("admin", "leaked_key_trusted"); len(p) != 1 || p[0].Severity != wire.Critical {
		t.Errorf("%+v", p)
	}
	n.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	if l = get[wire.List[wire.KeyRevocation]](t, n.ask("admin", "GET", wire.PathRevocationReport, nil)).Items; len(l) != 2 || l[0].Node != "" || l[1].Node != "n1" {
		t.Errorf("and then the whole version: %+v", l)
	}
}
