package api

import (
	"encoding/hex"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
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

// A signature is verified with an expired certificate too, whereas its key is no longer a credential.
func TestLookupOfExpiredCertificateOnHold(t *testing.T) {
	n := start(t)
	ca, _ := n.rootOn("node2")
	serial := serialOf(t, n.certifyFor(ca, 1, lifecycle.Hour)[0])
	n.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: lifecycle.CertificateHold}}})
	n.ledger.Pass(t, 2*time.Hour)
	cert, err := n.service.View().Certificate(serial)
	if err != nil {
		t.Fatal(err)
	}
	for want, q := range map[wire.MatchStatus]wire.Lookup{
		wire.MatchOnHold:  {Serials: []string{cert.IssuerKID + ":" + serial.String()}},
		wire.MatchExpired: {Keys: []string{hex.EncodeToString(cert.SPKIHash)}},
	} {
		if got := get[wire.LookupResult](t, n.ask("admin", "POST", wire.PathLookup, q)).Matches; len(got) != 1 || got[0].Status != want {
			t.Errorf("%+v: got %+v, want the status %s", q, got, want)
		}
	}
}

func TestLookupRejectsInvalidRequests(t *testing.T) {
	n := start(t)
	for _, q := range []wire.Lookup{{KIDs: slices.Repeat([]string{"x"}, wire.MaxLookup+1)}, {Keys: []string{"ad"}}, {Tokens: []string{strings.Repeat("AD", 32)}}, {Serials: []string{"kid"}}} {
		_ = refused(t, n.ask("admin", "POST", wire.PathLookup, q), wire.Invalid)
	}
}
