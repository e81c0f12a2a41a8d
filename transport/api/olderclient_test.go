package api

import (
	"bytes"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// applyComment is the comment that every release's apply command sends.
const applyComment = "(chancery apply: profiles.p 0123456789abcdef)"

func TestUnchangedProfileStillAllowsAnyPurpose(t *testing.T) {
	for _, format := range []uint64{command.Format5, command.MaxFormat} {
		n, path := startIn(t, format), wire.Path(wire.PathProfile, "p")
		terms := compose.BuiltinProfiles()["server"]
		terms.ExtendedUsage, terms.Names = nil, []lifecycle.NameRule{{Requester: "*", Emails: []string{"*@Corp.Test"}}}
		n.ledger.Must(t, &command.SetProfile{Name: "p", Terms: terms})
		before := n.ledger.View().Profile("p").Hash
		for _, comment := range []string{applyComment, ""} {
			get[wire.Operation](t, n.ask("admin", "POST", path, wire.SetProfile{Terms: terms, Comment: comment}))
			if got := n.ledger.View().Profile("p"); !bytes.Equal(got.Hash, before) {
				t.Fatalf("comment %q: the profile became %+v", comment, got.ProfileTerms)
			}
		}

		terms.DefaultValidity = lifecycle.Day
		_ = refused(t, n.ask("admin", "POST", path, wire.SetProfile{Terms: terms, Comment: applyComment}), wire.Invalid)
		op := get[wire.Operation](t, n.ask("admin", "POST", path, wire.SetProfile{Terms: terms}))
		if got := n.ledger.View().Profile("p").ExtendedUsage; !slices.Equal(got, []string{"serverAuth"}) || len(op.Warnings) == 0 {
			t.Errorf("an edited profile has the purposes %q, with warnings %q", got, op.Warnings)
		}
	}
}
