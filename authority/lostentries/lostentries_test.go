package lostentries

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// fork has a cluster that has lost one entry with many revocations, and three CRL allocations.
type fork struct {
	cluster *ledgertest.Ledger
	witness *state.View
	serials []lifecycle.Serial
	kid     string
	pages   int
}

func newFork(t *testing.T, revoked int) *fork {
	p, f := pkitest.NewPKIWithFormat(t, command.MaxFormat, 1), new(fork)
	revoke := new(command.RevokeCertificates)
	for range revoked {
		serial := p.Issue(0, "a.test").Serial()
		f.serials = append(f.serials, serial)
		revoke.Items = append(revoke.Items, command.RevokeItem{Serial: serial, Reason: lifecycle.Superseded, Comment: strings.Repeat("x", 200)})
	}
	p.Ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: p.Issue(0, "shared.test").Serial(), Reason: lifecycle.Superseded}}})
	f.cluster = ledgertest.New(t, ledgertest.WithState(p.Ledger.Rows()), ledgertest.WithNode(p.Ledger.NodeID()), ledgertest.WithClock(p.Ledger.Clock()))
	slices.SortFunc(revoke.Items, func(a, b command.RevokeItem) int { return slices.Compare(a.Serial[:], b.Serial[:]) })
	p.Ledger.Must(t, revoke)
	cert, now := certificate(t, p.Ledger.View(), f.serials[0]), p.Ledger.Clock().At()
	for number := range uint64(3) {
		p.Ledger.Must(t, &command.AllocateCRL{Node: cert.Node, KID: cert.IssuerKID, Number: number + 1, TBSHash: make([]byte, 32),
			ThisUpdate: now, NextUpdate: now.Add(lifecycle.Day), AtIndex: 1})
	}
	f.witness, f.kid = p.Ledger.View(), cert.IssuerKID
	f.cluster.Clock().Advance(time.Minute)
	ledgertest.Join(t, f.cluster, "later")
	return f
}

func certificate(t *testing.T, v *state.View, serial lifecycle.Serial) *lifecycle.Certificate {
	t.Helper()
	c, err := v.Certificate(serial)
	if err != nil || c == nil {
		t.Fatalf("certificate %s: %v", serial, err)
	}
	return c
}

func (f *fork) reapply(t *testing.T, status lifecycle.NodeStatus) Plan {
	t.Helper()
	h, err := Source(func(_ context.Context, req Request) (Response, error) {
		if req.Records != nil {
			f.pages++
		}
		return Serve(f.witness, req)
	}).Fetch(t.Context(), f.cluster.View())
	if err != nil || len(h.Records) != len(f.serials) {
		t.Fatalf("fetched %d records, %v; want %d", len(h.Records), err, len(f.serials))
	}
	plan, err := h.Plan(f.cluster.View(), &lifecycle.Node{Name: "witness", Status: status}, f.cluster.Command(nil).Header)
	if err != nil {
		t.Fatal(err)
	}
	for _, body := range plan.Commands {
		f.cluster.Must(t, body)
	}
	return plan
}

func TestReapplyKeepsDatesAndCRLNumbers(t *testing.T) {
	f := newFork(t, 200)
	if plan := f.reapply(t, lifecycle.Member); len(plan.Missing) != len(f.serials) || len(plan.Review) != 0 || f.pages < 2 {
		t.Errorf("%d missing in %d pages, review %q", len(plan.Missing), f.pages, plan.Review)
	}
	if retry := f.reapply(t, lifecycle.Member); len(retry.Missing) != 0 {
		t.Errorf("a retry finds %d missing", len(retry.Missing))
	}
	v := f.cluster.View()
	for _, serial := range f.serials {
		got, want := certificate(t, v, serial).Revocation, certificate(t, f.witness, serial).Revocation
		if got == nil || got.At != want.At || got.Reason != want.Reason {
			t.Fatalf("revocation = %+v, want %+v", got, want)
		}
	}
	if next := v.NextCRLNumber(&lifecycle.CRLState{KID: f.kid}); next != 4 {
		t.Errorf("next CRL number = %d, want 4", next)
	}
}

func TestReapplyAdvancesKRLVersions(t *testing.T) {
	f := newFork(t, 1)
	f.reapply(t, lifecycle.Member)
	got, lost := f.cluster.View().Sequence(0), f.witness.Sequence(f.witness.Position().Index)
	if got <= lost {
		t.Errorf("the lowest version is %d, want more than %d", got, lost)
	}
	if f.reapply(t, lifecycle.Member); f.cluster.View().Sequence(0) != got {
		t.Error("a retry changes the versions again")
	}
}

func TestUntrustedNodeCausesOnlyHolds(t *testing.T) {
	for _, status := range []lifecycle.NodeStatus{lifecycle.Quarantined, lifecycle.Removed} {
		f := newFork(t, 1)
		plan := f.reapply(t, status)
		if r := certificate(t, f.cluster.View(), f.serials[0]).Revocation; r == nil || r.Reason != lifecycle.CertificateHold || len(plan.Review) == 0 {
			t.Errorf("%s: revocation = %+v, review %q", status, r, plan.Review)
		}
		if got := f.cluster.View().Sequence(0); got != 0 {
			t.Errorf("%s: KRL versions start at %d", status, got)
		}
	}
}

func TestUntrustedNodeCannotAdvanceCRLNumbers(t *testing.T) {
	f := newFork(t, 1)
	h := History{Records: []*lifecycle.Withdrawal{{Kind: lifecycle.CRLImported, CRLNumber: 1 << 50, PublicKeys: []lifecycle.WithdrawnKey{{KID: f.kid}}}}}
	plan, err := h.Plan(f.cluster.View(), &lifecycle.Node{Name: "witness", Status: lifecycle.Quarantined}, f.cluster.Command(nil).Header)
	if err != nil || len(plan.Commands) > 0 {
		t.Errorf("got %d commands, %v; want none", len(plan.Commands), err)
	}
}

func TestFetchRejectsBadResponses(t *testing.T) {
	v := pkitest.NewPKIWithFormat(t, command.MaxFormat, 1).Ledger.View()
	for _, resp := range []Response{{}, {Conflict: true, Records: [][]byte{{0xa0}}}, {Conflict: true, Next: &Cursor{}}} {
		_, err := Source(func(context.Context, Request) (Response, error) { return resp, nil }).Fetch(t.Context(), v)
		if err == nil || errors.Is(err, ErrNoConflict) == resp.Conflict {
			t.Errorf("%+v: %v", resp, err)
		}
	}
}

func TestLostProfileOverrideIsReportedUntilRepeated(t *testing.T) {
	l := newFork(t, 1).cluster
	terms := pki.Builtin("server").Terms
	terms.Names = []lifecycle.NameRule{{Requester: "web", DNS: []string{"a.test"}}}
	h := History{Records: []*lifecycle.Withdrawal{{Kind: lifecycle.ProfileNarrowed, Index: 1000, Name: "server", Remaining: &lifecycle.Remaining{Profile: &terms}}}}
	for run, want := range []int{1, 1, 0} {
		if want == 0 {
			l.Must(t, &command.SetProfile{Name: "server", Terms: terms})
		}
		plan, err := h.Plan(l.View(), &lifecycle.Node{Name: "witness", Status: lifecycle.Member}, l.Command(nil).Header)
		if err != nil || len(plan.Review) != want {
			t.Fatalf("run %d: review %q, %v; want %d items", run, plan.Review, err, want)
		}
		for _, body := range plan.Commands {
			l.Must(t, body)
		}
	}
}
