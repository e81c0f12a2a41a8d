package acme

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestOrderIsStoredDespiteProfile(t *testing.T) {
	f := newFixture(t)
	terms := f.ledger.View().Profile("web").ProfileTerms
	terms.Store, terms.DefaultValidity, terms.MaxValidity = new(false), lifecycle.Day, lifecycle.Day
	f.ledger.Must(t, &command.SetProfile{Name: "web", Terms: terms})
	leaf, _ := f.account("web-01").obtain(newKey(t), nil, "db.corp.test")
	if row, err := f.ledger.View().Certificate(lifecycle.Serial(leaf.SerialNumber.Bytes())); row == nil {
		t.Errorf("the certificate was not stored: %v", err)
	}
}
