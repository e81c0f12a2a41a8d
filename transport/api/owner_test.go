package api

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestMissedOwnerWarnings(t *testing.T) {
	n := start(t)
	for key, owner := range map[lifecycle.KeyID]string{"ci-web": "Carol@Example.com", "hidden": "Carol Jones <carol@example.com>"} {
		n.ledger.Must(t, &command.CreateKey{Name: key, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed,
			Owner: owner, Reason: "tests", ConfirmBy: n.clock.At().Add(lifecycle.Day), Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256),
			Instances: []command.Intent{{Node: n.ledger.NodeID(), CKAID: ledgertest.CKAID(string(key))}}})
	}
	next := n.ledger.View().Cluster().Settings
	next.Webhooks = []lifecycle.Webhook{{Name: "chat", URL: "https://127.0.0.1:1/", Kinds: []string{"key"}, Owners: []string{"carol@example.com"}}}
	warningsFor := func(principal string) []string {
		c := &call{caller: authority.Caller{Principal: principal}}
		return c.missedOwnerWarnings(n.ledger.View(), next)
	}
	if got := warningsFor("admin"); len(got) != 2 {
		t.Errorf("an admin got %q, want both owners", got)
	}
	if got := warningsFor("signer"); len(got) != 1 || !strings.Contains(got[0], "(ci-web)") {
		t.Errorf("a signer of ci* got %q, want only the owner of ci-web", got)
	}
	n.ledger.Must(t, &command.SetSettings{Settings: next})
	if got := warningsFor("admin"); len(got) != 0 {
		t.Errorf("an unchanged filter got %q", got)
	}
}
