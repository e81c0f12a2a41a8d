package api

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func holding(role lifecycle.Role, keys string) *lifecycle.Principal {
	return &lifecycle.Principal{Name: string(role), Grants: []lifecycle.Grant{{Role: role, Keys: keys}}}
}

func TestProblemsAreFilteredByPermission(t *testing.T) {
	v := pkitest.NewPKI(t, 1).Ledger.View()
	callers := map[string]*lifecycle.Principal{"admin": holding(lifecycle.Admin, "*"), "corp": holding(lifecycle.Signer, "corp"), "other": holding(lifecycle.Admin, "other-*"), "unknown": nil}
	for _, tt := range []struct {
		topic   health.Topic
		subject string
		seenBy  []string
	}{
		{health.AboutCluster, "", []string{"admin", "corp", "other", "unknown"}},
		{health.AboutKey, "corp", []string{"admin", "corp"}},
		{health.AboutKey, "root", []string{"admin"}},
		{health.AboutKey, "", nil},
		{health.AboutIssuer, "root", []string{"admin", "corp"}}, // it is in the chain of corp
		{health.AboutIssuer, "", []string{"admin"}},
		{health.AboutCertificates, "", []string{"admin", "corp", "other"}},
		{health.AboutPrincipals, "job", []string{"admin"}},
		{0, "corp", nil},
		{99, "corp", nil},
	} {
		for name, caller := range callers {
			got := visibleProblems(v, caller, []health.Finding{{Problem: health.Problem{Message: "public"}, Topic: tt.topic, Subject: tt.subject, Confidential: "secret"}})
			if want := slices.Contains(tt.seenBy, name); (len(got) == 1) != want {
				t.Errorf("topic %d, subject %q, as %s: got %+v, want visible = %t", tt.topic, tt.subject, name, got, want)
			}
			if len(got) == 1 && (got[0].Message == "public; secret") != (name == "admin") {
				t.Errorf("topic %d, as %s: the message is %q", tt.topic, name, got[0].Message)
			}
		}
	}
}

func TestConsumerProblemsAreHiddenFromOtherTeams(t *testing.T) {
	c := newEdgeCluster(t)
	c.pki.Sibling("mesh")
	c.ledger.Must(t, &command.UpdateConsumer{Consumer: command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Required, Expect: 1,
		Keys: []lifecycle.KeyID{"corp", "mesh"}, Lifetime: lifecycle.Day}})
	found := []health.Finding{
		{Topic: health.AboutConsumers, Subject: "edge"},
		{Topic: health.AboutConsumers, Subject: "edge", Problem: health.Problem{Key: "corp"}},
	}
	for caller, want := range map[*lifecycle.Principal]int{
		holding(lifecycle.Admin, "corp"):    2,
		holding(lifecycle.Admin, "mesh"):    1,
		holding(lifecycle.Admin, "other-*"): 0,
		holding(lifecycle.Signer, "corp"):   0,
	} {
		if got := visibleFindings(c.ledger.View(), caller, found); len(got) != want {
			t.Errorf("%v sees %d findings, want %d", caller.Grants, len(got), want)
		}
	}
}

func TestWarningsDoNotCrowdOutCriticalProblems(t *testing.T) {
	v := pkitest.NewPKI(t, 1).Ledger.View()
	found := slices.Concat(
		slices.Repeat([]health.Finding{{Topic: health.AboutKey, Subject: "hidden"}}, maxProblems),
		slices.Repeat([]health.Finding{{Topic: health.AboutKey, Subject: "ci"}}, maxProblems+1),
		[]health.Finding{{Topic: health.AboutKey, Subject: "ci", Problem: health.Problem{Critical: true}}, {Topic: health.AboutCluster, Subject: "n1"}})
	got := visibleProblems(v, holding(lifecycle.Signer, "ci"), found)
	if len(got) != maxProblems+2 || got[0].Severity != wire.Critical || got[1].Severity != wire.Warning || got[len(got)-1].Subject != "n1" {
		t.Errorf("got %d problems, from %+v to %+v", len(got), got[0], got[len(got)-1])
	}
}

func TestProblemsLinkToTheirSubject(t *testing.T) {
	l := pkitest.NewPKI(t, 1).Ledger
	settings := l.View().Cluster().Settings
	settings.ConsoleURL = "https://console.test"
	l.Must(t, &command.SetSettings{Settings: settings})
	for page, f := range map[string]health.Finding{
		"nodes/n1":     {Topic: health.AboutCluster, Subject: "n1"},
		"overview":     {Topic: health.AboutCluster, Subject: "chat"},
		"keys/n1":      {Topic: health.AboutKey, Subject: "n1"},
		"issuers/corp": {Topic: health.AboutIssuer, Subject: "corp"},
	} {
		if got := visibleProblems(l.View(), holding(lifecycle.Admin, "*"), []health.Finding{f})[0].Link; got != "https://console.test/console/#/"+page {
			t.Errorf("the link of %+v is %q, want the page %s", f, got, page)
		}
	}
}

func TestStatusShowsVotersAndRoundTrips(t *testing.T) {
	two := ledgertest.NodeID("node2")
	n := start(t, func(c *Config) {
		c.Cluster = func(context.Context) ClusterStatus {
			return ClusterStatus{Reachable: map[lifecycle.NodeID]bool{two: true}, RoundTrips: map[lifecycle.NodeID]time.Duration{two: 80 * time.Millisecond}}
		}
	})
	n.ledger.Must(t, &command.SetNodeRoles{ID: two, Voter: true, Signer: true})
	s := get[wire.Status](t, n.ask("signer", "GET", wire.PathStatus, nil))
	if trip := s.Nodes[1].RoundTripMS; s.Quorum != (wire.Quorum{Voters: 2, Reachable: 1}) || trip == nil || *trip != 80 || s.Nodes[0].RoundTripMS != nil {
		t.Errorf("status = %+v", s)
	}
	if len(s.Problems) != 3 || s.Problems[0].Code != "no_quorum" || s.Problems[1].Code != "timing_too_short" || s.Problems[2].Code != "backups_off" {
		t.Errorf("problems = %+v", s.Problems)
	}
}
