package api

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestBusyNodeRefusesReportBeforeProcessingIt(t *testing.T) {
	c := newEdgeCluster(t)
	c.api.confirmations = admission.NewKeyed(1, time.Millisecond)
	occupy := func(consumer string) func() {
		release, err := c.api.confirmations.Acquire(t.Context(), consumer)
		if err != nil {
			t.Fatal(err)
		}
		return release
	}
	defer occupy("other")()
	release := occupy("edge")

	path := wire.Path(wire.PathConfirmations, "edge")
	report := wire.ConfirmTrustSet{Key: "corp", Instance: "a", CRLs: c.download()}
	response := c.ask("edge", "POST", path, report)
	_ = refused(t, response, wire.Busy)
	if got := response.header.Get("Retry-After"); got != "1" {
		t.Errorf("Retry-After = %q, want 1", got)
	}
	if c.ledger.View().Confirmation("edge", "corp", "a") != nil {
		t.Error("the refused report was recorded")
	}

	secrets["guess"] = "not a token"
	defer delete(secrets, "guess")
	_ = refused(t, c.ask("guess", "POST", path, report), wire.Unauthenticated)
	_ = refused(t, c.ask("admin", "POST", path, report), wire.Denied)

	// Each of these needs the only slot, so the one before must have released it.
	release()
	_ = refused(t, c.ask("edge", "POST", wire.Path(wire.PathConfirmations, "missing"), report), wire.ConsumerNotFound)
	get[wire.Confirmed](t, c.ask("edge", "POST", path, report))
	get[wire.Confirmed](t, c.ask("edge", "POST", path, report))
}
