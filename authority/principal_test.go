package authority_test

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestTokenLifetimeFollowsTheLimit(t *testing.T) {
	f := build(t)
	settings := f.ledger.View().Cluster().Settings
	settings.MaxTokenTTL = 7 * lifecycle.Day
	f.ledger.Must(t, &command.SetSettings{Settings: settings})
	if _, _, err := f.service.CreateToken(ctx, as("admin"), "op", "", 0); err != nil {
		t.Fatal(err)
	}
	if got, want := f.ledger.View().Tokens()[0].ExpiresAt, f.service.Now().Add(settings.MaxTokenTTL); got != want {
		t.Errorf("the token expires at %s, want %s", got, want)
	}
	if _, _, err := f.service.CreateToken(ctx, as("admin"), "op", "", 8*lifecycle.Day); err == nil || !strings.Contains(err.Error(), "max_token_ttl") {
		t.Errorf("a longer lifetime: %v", err)
	}
}
