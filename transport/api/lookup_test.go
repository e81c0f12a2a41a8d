package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestLookupHidesWhatCallerMayNotRead(t *testing.T) {
	n := start(t)
	n.create(wire.CreateKey{Name: "other", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Owner: "o@example.com", BusinessReason: "r"})
	q := wire.Lookup{KIDs: []string{n.service.View().Instances("other", 1)[0].KID}, Keys: []string{strings.Repeat("ad", 32)}, Tokens: []string{lookupHash([]byte(secrets["auditor"]))}}
	if all := get[wire.LookupResult](t, n.ask("admin", "POST", wire.PathLookup, q)); len(all.Matches) != 3 || all.Restricted != nil {
		t.Errorf("an admin gets %+v", all)
	}
	foreign := wire.Lookup{KIDs: []string{"x"}, Keys: []string{lookupHash(nil)}, Tokens: []string{lookupHash(nil)}}
	hidden, unknown := n.ask("signer", "POST", wire.PathLookup, q), n.ask("signer", "POST", wire.PathLookup, foreign)
	if len(get[wire.LookupResult](t, hidden).Matches) > 0 || string(hidden.body) != string(unknown.body) {
		t.Errorf("a signer gets %s for hidden objects, and %s for foreign ones", hidden.body, unknown.body)
	}
}

func TestLookupRejectsInvalidRequests(t *testing.T) {
	n := start(t)
	for _, q := range []wire.Lookup{{KIDs: slices.Repeat([]string{"x"}, wire.MaxLookup+1)}, {Keys: []string{"ad"}}, {Tokens: []string{strings.Repeat("AD", 32)}}, {Serials: []string{"kid"}}} {
		_ = refused(t, n.ask("admin", "POST", wire.PathLookup, q), wire.Invalid)
	}
}
