package usage_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/usage"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestSearch(t *testing.T) {
	f := newFixture(t)
	f.sign("r1", "bob", true)
	since := f.l.Clock().Now()
	f.sign("r2", "bob", true)
	f.sign("r3", "carol", true)
	f.sign("r4", "bob", false)
	f.intent("r5", "carol")
	a := f.search(usage.Query{Limit: 1, Summary: true, Since: since})
	if a.Released != 2 || a.Open != 1 || len(a.Entries) != 1 || a.Entries[0].RequestID != "r2" || a.Next != a.Entries[0].Seq || a.Cut != "" || a.Rewritten != "" || a.FirstSeq != 1 {
		t.Fatalf("%+v", a)
	}
	if len(a.OpenUses) != 1 || a.OpenUses[0].RequestID != "r5" || fmt.Sprint(a.Callers) != "[{bob 1 0} {carol 1 1}]" {
		t.Errorf("%+v", a)
	}
	if e := a.Entries[0]; e.Caller != "bob" || e.Digest != "abcd" || e.KID != kid(0) || e.Version != 1 || e.Node != f.nodes[0] || e.Hash == "" {
		t.Errorf("%+v", e)
	}
	if a = f.search(usage.Query{Limit: 5, Since: since, AfterSeq: a.Next}); len(a.Entries) != 1 || a.Entries[0].RequestID != "r3" || a.Next != 0 || a.Released != 0 {
		t.Errorf("%+v", a)
	}
	if a = f.search(usage.Query{Limit: 5, Summary: true, Until: since}); a.Released != 1 || a.Open != 0 || a.Entries[0].RequestID != "r1" {
		t.Errorf("%+v", a)
	}
	if a = f.search(usage.Query{Limit: 5, Summary: true, Version: 2}); a.Released != 0 || len(a.Entries) != 0 {
		t.Errorf("%+v", a)
	}
	for _, bad := range []usage.Query{{Key: "../etc", Limit: 1}, {Key: "ci", Limit: usage.MaxEntries + 1}} {
		if _, err := usage.Search(t.Context(), f.j, f.nodes[0], bad, since); err == nil {
			t.Errorf("%+v was answered", bad)
		}
	}
}

// TestCompleteness walks through what can be known of a node.
func TestCompleteness(t *testing.T) {
	f := newFixture(t)
	f.sign("r1", "bob", true)
	f.wantCount(1, 0)
	node := func(r usage.Report, id lifecycle.NodeID) usage.NodeReport {
		t.Helper()
		for _, n := range r.Nodes {
			if n.ID == id {
				return n
			}
		}
		t.Fatal("the node is missing")
		return usage.NodeReport{}
	}
	r := f.collect(usage.Query{Limit: 10}, "", silent)
	if !r.Complete || r.Released != 1 || len(r.Entries) != 1 || fmt.Sprint(r.Callers) != "[{bob 1 0}]" {
		t.Fatalf("%+v", r)
	}
	r = f.collect(usage.Query{Limit: 10}, "", down)
	if n := node(r, f.nodes[1]); r.Complete || n.State != usage.Unreachable || n.KnownAt != 0 || !strings.Contains(n.Why, "never reported") {
		t.Errorf("%+v", n)
	}
	at := f.l.Clock().At()
	f.l.Must(t, &command.ReportTally{Node: f.nodes[1], Seq: 9, Hash: make([]byte, 32), At: at, Items: []command.TallyItem{{Key: ci, Version: 1, KID: kid(1), Released: 7, Open: 1, LastAt: at}}})
	r = f.collect(usage.Query{Limit: 10}, "", down)
	if n := node(r, f.nodes[1]); n.State != usage.Unreachable || n.KnownAt != at || n.Tallied != 7 || n.TalliedOpen != 1 {
		t.Errorf("%+v", n)
	}
	// It answers, and its journal is shorter than what it reported.
	r = f.collect(usage.Query{Limit: 10}, "", func(usage.Query) (usage.Answer, error) {
		return usage.Answer{FirstSeq: 1, HeadSeq: 5, Released: 3}, nil
	})
	if n := node(r, f.nodes[1]); n.State != usage.Partial || n.Missing != 4 || !strings.Contains(n.Why, "cut off") {
		t.Errorf("%+v", n)
	}
	for why, a := range map[string]usage.Answer{
		"journal begins at": {FirstSeq: 3, FirstAt: f.l.Clock().Now(), HeadSeq: 9, Released: 7}, "does not hold": {FirstSeq: 1, HeadSeq: 9, Released: 7, Rewritten: "line 3"},
		"later --since": {FirstSeq: 1, HeadSeq: 9, Cut: "ask with a later --since"}} {
		r = f.collect(usage.Query{Limit: 10}, "", func(usage.Query) (usage.Answer, error) { return a, nil })
		if n := node(r, f.nodes[1]); r.Complete || n.State != usage.Partial || !strings.Contains(n.Why, why) {
			t.Errorf("%s: %+v", why, n)
		}
	}
	f.l.Must(t, &command.SetNodeStatus{ID: f.nodes[1], Status: lifecycle.Quarantined, Reason: "lost"})
	f.l.Must(t, &command.SetNodeStatus{ID: f.nodes[1], Status: lifecycle.Removed, Reason: "lost", Lost: true})
	r = f.collect(usage.Query{Limit: 10}, "", func(usage.Query) (usage.Answer, error) {
		t.Error("a removed node was asked")
		return usage.Answer{}, nil
	})
	if n := node(r, f.nodes[1]); r.Complete || n.State != usage.Removed || n.KnownAt != at || n.Tallied != 7 {
		t.Errorf("%+v", n)
	}
}

// TestPages: pages of two journals give every signature once, in order.
func TestPages(t *testing.T) {
	f := newFixture(t)
	for i := range 7 {
		f.sign(fmt.Sprint("r", i), "bob", true)
	}
	begun := f.l.Clock().Now().Add(-7 * time.Second)
	var other []usage.Entry
	for i := range 6 {
		other = append(other, usage.Entry{Seq: uint64(i + 1), Node: f.nodes[1], At: begun.Add(time.Duration(i)*1100*time.Millisecond + time.Millisecond), RequestID: fmt.Sprint("o", i)})
	}
	answer := func(ask usage.Query) (usage.Answer, error) {
		a := usage.Answer{FirstSeq: 1, HeadSeq: 6}
		for _, e := range other {
			if e.Seq <= ask.AfterSeq {
				continue
			}
			if len(a.Entries) == ask.Limit {
				a.Next = a.Entries[ask.Limit-1].Seq
				break
			}
			a.Entries = append(a.Entries, e)
		}
		return a, nil
	}
	for limit := 1; limit < 15; limit++ {
		var got []string
		last, cursor := time.Time{}, ""
		for page := 0; page < 20; page++ {
			r := f.collect(usage.Query{Limit: limit}, cursor, answer)
			for _, e := range r.Entries {
				got = append(got, e.RequestID)
				if e.At.Before(last) {
					t.Errorf("pages of %d: %s is out of order", limit, e.RequestID)
				}
				last = e.At
			}
			if cursor = r.Next; cursor == "" {
				break
			}
		}
		if want := "[r0 o0 r1 o1 r2 o2 r3 o3 r4 o4 r5 o5 r6]"; fmt.Sprint(got) != want {
			t.Errorf("pages of %d: %v", limit, got)
		}
	}
	for _, bad := range []string{"x", "x.1", string(f.nodes[0]) + ".-1", string(f.nodes[0])} {
		if _, err := usage.Collect(t.Context(), f.l.View(), nil, usage.Query{Key: "ci"}, bad); err == nil {
			t.Errorf("cursor %q", bad)
		}
	}
}

func TestAdoptedKeyStoreHasNoJournal(t *testing.T) {
	f := newFixture(t)
	lost, heir := f.nodes[1], ledgertest.NodeID("heir")
	f.l.Must(t, &command.SetNodeStatus{ID: lost, Status: lifecycle.Quarantined, Reason: "disk failed"})
	f.l.Must(t, &command.SetNodeStatus{ID: lost, Status: lifecycle.Removed, Reason: "disk failed", Lost: true})
	f.l.Must(t, &command.AddJoinToken{ID: "join-heir", MACKey: make([]byte, 32), ExpiresAt: f.l.Clock().At().Add(lifecycle.Hour),
		Place: lifecycle.Place{Replaces: lost, Adopts: true}})
	f.l.Must(t, &command.JoinNode{TokenID: "join-heir", Node: ledgertest.Record(heir, "heir")})
	old := f.l.View().Instance(ci, 1, lost)
	f.l.Must(t, &command.BindInstance{Key: ci, Version: 1, Node: heir, CKAID: old.CKAID, SPKI: old.SPKI, KID: old.KID, Driver: "soft"})
	if f.l.View().Instance(ci, 1, lost) != nil {
		t.Fatal("the instance did not move")
	}
	removed := f.l.Clock().Now()
	for since, want := range map[time.Time]bool{{}: false, removed.Add(time.Minute): false, removed.Add(time.Hour): true} {
		if r := f.collect(usage.Query{Since: since, Limit: 10}, "", silent); r.Complete != want {
			t.Errorf("since %s: complete = %t, want %t: %+v", since, r.Complete, want, r.Nodes)
		}
	}
}
