package consumer_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	second = time.Second
	minute = time.Minute
	hour   = time.Hour
)

// kidsOf are the kids of a version, ascending.
func (f *fixture) kidsOf(version uint64) (out []string) {
	for _, i := range f.l.View().Instances(ci, version) {
		out = append(out, i.KID)
	}
	slices.Sort(out)
	return out
}

func (f *fixture) digestOf(kids []string) string {
	f.Helper()
	set, err := publish.Subset(f.l.View(), ci, kids)
	if err != nil {
		f.Fatal(err)
	}
	return set.Digest
}

func TestBadStatements(t *testing.T) {
	f := build(t, lifecycle.ES256).published()
	good := f.statement(eu, "web-1", nil)
	for name, spoil := range map[string]func(*consumer.Statement){
		"consumer_not_found: nobody":         func(st *consumer.Statement) { st.Consumer = "nobody" },
		"not_a_dependent: another key":       func(st *consumer.Statement) { st.Key = "other" },
		"invalid: no label":                  func(st *consumer.Statement) { st.Instance = "" },
		"invalid: a label of two lines":      func(st *consumer.Statement) { st.Instance = "a\nb" },
		"invalid: no digest":                 func(st *consumer.Statement) { st.Digest = "" },
		"invalid: an etag":                   func(st *consumer.Statement) { st.Digest = `"` + st.Digest + `"` },
		"invalid: a digest in capitals":      func(st *consumer.Statement) { st.Digest = strings.ToUpper(st.Digest) },
		"wrong_digest: of something else":    func(st *consumer.Statement) { st.Digest = "sha256:" + strings.Repeat("0", 64) },
		"wrong_digest: of other kids":        func(st *consumer.Statement) { st.KIDs = f.kidsOf(1) },
		"wrong_digest: of no kids":           func(st *consumer.Statement) { st.Empty = true },
		"unknown_kid: made up":               func(st *consumer.Statement) { st.KIDs = []string{strings.Repeat("A", 43)} },
		"unknown_kid: a prefix":              func(st *consumer.Statement) { st.KIDs = []string{f.kidsOf(1)[0][:10]} },
		"unknown_kid: empty":                 func(st *consumer.Statement) { st.KIDs = []string{""} },
		"invalid: a kid twice":               func(st *consumer.Statement) { st.KIDs = append(f.kidsOf(1), f.kidsOf(1)[0]) },
		"invalid: too many kids":             func(st *consumer.Statement) { st.KIDs = make([]string, command.MaxKIDs+1) },
		"invalid: kids of an empty set":      func(st *consumer.Statement) { st.KIDs, st.Empty = f.kidsOf(1), true },
		"invalid: canaries of no challenge":  func(st *consumer.Statement) { st.Verified = map[string][]int{"kid": {1}} },
		"unknown_kid: proof of a kid absent": func(st *consumer.Statement) { st.Challenge, st.Verified = "x", map[string][]int{"kid": {1}} },
	} {
		st := good
		spoil(&st)
		code, _, _ := strings.Cut(name, ":")
		t.Run(name, func(*testing.T) { f.no(code, st) })
	}
	f.l.Must(t, &command.RetireConsumer{Name: eu})
	_, err := f.services[0].Confirm(ctx, good)
	var refusal *authority.Refusal
	if !errors.As(err, &refusal) || refusal.Code != "illegal_transition" {
		t.Errorf("a retired consumer confirms: %v", err)
	}
}

func TestOnlyTheLeaderRecords(t *testing.T) {
	f := build(t, lifecycle.ES256)
	if _, err := f.services[1].Confirm(ctx, f.statement(eu, "web-1", nil)); !errors.Is(err, ledger.ErrNotLeader) {
		t.Errorf("another node records: %v", err)
	}
}

// TestLocalSet: a consumer that has dropped the old keys says so with kids of its own,
// and the gate of the withdrawal opens.
func TestLocalSet(t *testing.T) {
	f := build(t, lifecycle.ES256).published()
	f.l.Pass(t, 2*hour)
	f.l.Must(t, &command.ActivateVersion{Key: ci, Version: 2, Early: true, Comment: "test"})
	if f.holdouts(lifecycle.GateWithdraw, 1) != 1 {
		t.Fatal("the gate is open")
	}
	for _, instance := range []string{"web-1", "web-2"} {
		st := f.statement(eu, instance, nil)
		st.KIDs = f.kidsOf(2)
		slices.Reverse(st.KIDs) // in any order
		st.Digest = f.digestOf(f.kidsOf(2))
		if r := f.confirm(st); r.Current || !r.Recorded {
			t.Errorf("receipt %+v", r)
		}
	}
	if f.holdouts(lifecycle.GateWithdraw, 1) != 0 {
		t.Error("the gate stays shut")
	}
	st := f.statement(eu, "web-1", nil)
	st.Empty, st.Digest = true, f.digestOf(nil)
	if r := f.confirm(st); r.Current {
		t.Errorf("receipt %+v", r)
	}
}

// TestRepeatsCostNothing: what the log has with more than half its time left is not
// written again.
func TestRepeatsCostNothing(t *testing.T) {
	f := build(t, lifecycle.ES256)
	st := f.statement(eu, "web-1", nil)
	if r := f.confirm(st); !r.Recorded {
		t.Fatalf("receipt %+v", r)
	}
	index := f.l.View().Position().Index
	for range 5 {
		if r := f.confirm(st); r.Recorded || r.Have != 1 || r.ExpiresAt == 0 {
			t.Errorf("receipt %+v", r)
		}
	}
	if now := f.l.View().Position().Index; now != index {
		t.Errorf("the log grew from %d to %d", index, now)
	}
	f.l.Pass(t, 12*hour)
	if r := f.confirm(st); !r.Recorded || r.ExpiresAt != f.now().Add(lifecycle.Day) {
		t.Errorf("after half its time: %+v", r)
	}
}

// TestManyShareAnEntry: however many come, there is no more than an entry in each
// gathering time, and each is told what became of its own.
func TestManyShareAnEntry(t *testing.T) { simulate(t, testManyShareAnEntry) }

func testManyShareAnEntry(t *testing.T) {
	const many = 3000
	f := build(t, lifecycle.ES256)
	f.l.Must(t, &command.UpdateConsumer{Consumer: command.ConsumerRecord{Name: eu, Owner: "deploy", Class: lifecycle.Required, Expect: many, Keys: []lifecycle.KeyID{ci}, Lifetime: lifecycle.Day}})
	f.setBatchInterval(100 * time.Millisecond)
	st := f.statement(eu, "", nil)
	began := time.Now()
	var wg sync.WaitGroup
	errs := make(chan error, many)
	for n := range many {
		wg.Go(func() {
			mine := st
			mine.Instance = fmt.Sprintf("pod-%d", n)
			if _, err := f.services[0].Confirm(ctx, mine); err != nil {
				errs <- err
			}
		})
	}
	wg.Wait()
	took := time.Since(began)
	close(errs)
	for err := range errs {
		t.Fatal(err)
	}
	if n := len(f.l.View().Confirmations(eu)); n != many {
		t.Errorf("%d of %d are recorded", n, many)
	}
	entries := 0
	for _, b := range f.entries {
		if _, ok := b.(*command.RecordConfirmations); ok {
			entries++
		}
	}
	if most := 1 + int(took/f.services[0].BatchInterval); entries > most {
		t.Errorf("%d entries in %s, at most %d are allowed", entries, took, most)
	}
}

// TestLogThatFails: everybody in the entry hears it, and nothing is kept.
func TestLogThatFails(t *testing.T) {
	f := build(t, lifecycle.ES256)
	st := f.statement(eu, "web-1", nil)
	f.seats[0].fail = func(command.Body) error { return ledger.ErrIndeterminate }
	if _, err := f.services[0].Confirm(ctx, st); !errors.Is(err, ledger.ErrIndeterminate) {
		t.Errorf("error %v", err)
	}
	f.seats[0].fail = nil
	if r := f.confirm(st); !r.Recorded {
		t.Errorf("receipt %+v", r)
	}
}

func TestConfirmationsLapse(t *testing.T) {
	f := build(t, lifecycle.ES256)
	for _, i := range []string{"web-1", "web-2"} {
		f.confirm(f.statement(eu, i, nil))
	}
	f.services[0].RunOnce(ctx)
	f.l.Pass(t, 24*hour)
	f.services[1].RunOnce(ctx) // it does not lead
	if r := f.l.View().Confirmation(eu, ci, "web-1"); r.LapsedAt != 0 {
		t.Fatalf("row %+v", r)
	}
	f.services[0].RunOnce(ctx)
	for _, r := range f.l.View().Confirmations(eu) {
		if r.LapsedAt == 0 {
			t.Errorf("row %+v", r)
		}
	}
	f.l.Pass(t, 31*24*hour)
	f.services[0].RunOnce(ctx)
	f.l.Must(t, &command.RetireConsumer{Name: eu, Instance: "web-1"})
	f.l.Pass(t, 31*24*hour)
	f.services[0].RunOnce(ctx)
	if rows := f.l.View().Confirmations(eu); len(rows) != 1 || rows[0].Instance != "web-2" {
		t.Errorf("rows %+v, want only the silent machine that was not retired", rows)
	}
	entries := len(f.entries)
	f.services[0].RunOnce(ctx)
	if len(f.entries) != entries {
		t.Error("there was nothing to say, and it was said")
	}
}

func FuzzConfirm(f *testing.F) {
	fx := build(f, lifecycle.EdDSA)
	whole := fx.statement(eu, "web-1", nil)
	f.Add(eu, "web-1", "ci", whole.Digest, fx.kidsOf(1)[0], "x", false)
	f.Add(eu, "web-1", "ci", whole.Digest, "", "", true)
	f.Fuzz(func(t *testing.T, name, instance, key, digest, kid, challenge string, empty bool) {
		fx.TB = t
		st := consumer.Statement{Consumer: name, Instance: instance, Key: lifecycle.KeyID(key), Digest: digest, Empty: empty, Challenge: challenge}
		if kid != "" {
			st.KIDs = []string{kid}
		}
		r, err := fx.services[0].Confirm(ctx, st)
		if err != nil {
			return
		}
		row := fx.l.View().Confirmation(name, st.Key, instance)
		if row == nil || row.Digest != digest || len(r.Proven) != 0 || digest != fx.digestOf(row.KIDs) {
			t.Errorf("%+v was confirmed: %+v", st, row)
		}
	})
}
