package issuing

import (
	"errors"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestOnlyAnAdminExceedsTheLifetimesOfTheClientProfile(t *testing.T) {
	limits := map[string]func(*lifecycle.ProfileTerms){
		"":                 func(*lifecycle.ProfileTerms) {},
		"max_validity":     func(terms *lifecycle.ProfileTerms) { terms.MaxValidity = lifecycle.Day },
		"max_key_lifetime": func(terms *lifecycle.ProfileTerms) { terms.MaxKeyLifetime = 365 * lifecycle.Day },
	}
	for setting, limit := range limits {
		f := newFleet(t, 0)
		terms := pki.Builtin("client").Terms
		limit(&terms)
		f.ledger.Must(t, &command.SetProfile{Name: "client", Terms: terms})
		_, err := f.authority().RegisterConsumerWithoutToken(ctx, f.request("web-01"), f.record("corp-app"))
		denied, ok := errors.AsType[*authority.Denied](err)
		if setting == "" && err != nil {
			t.Errorf("the operator of the CA, with the built-in lifetimes: %v", err)
		}
		if setting != "" && (!ok || !strings.Contains(denied.Why, setting)) {
			t.Errorf("the operator of the CA, with %s: got %v, want a denial", setting, err)
		}
		if _, err := f.authority().RegisterConsumerWithoutToken(ctx, f.request("owner"), f.record("app")); err != nil {
			t.Errorf("an admin, with %q: %v", setting, err)
		}
	}
}
