//go:build linux

package daemon

import (
	"encoding/json"
	"net/url"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

// checkSignable repeats a permitted dry run with the caller's signature, if its class has one. It
// fails if the SDK builds another statement than Apply, or if Apply requires other permissions than
// the leader.
func (f *tenantFixture) checkSignable(t *testing.T, as credential, method, target, body string, header []string) {
	t.Helper()
	id := must(uuid.NewV7())(t).String()
	send := func(signature string) response {
		r, _ := f.roundTrip(t, as, method, target, body, slices.Concat(header, []string{wire.HeaderRequestID, id, wire.HeaderSignature, signature})...)
		return r
	}
	offer := send(wire.SignatureOffer)
	if offer.outcome == allowed {
		return
	}
	var refusal wire.Error
	if err := json.Unmarshal([]byte(offer.body), &refusal); err != nil || refusal.Signing == nil {
		t.Fatalf("got %s for an offer to sign", offer.body)
	}
	u := must(url.Parse(target))(t)
	signable := must(translate.Command(translate.Request{Path: u.Path, Body: []byte(body), RequestID: id,
		BreakGlass: u.Query().Get(wire.QueryBreak), Now: f.n1.service.Now()}, refusal.Signing))(t)
	statement := must(signable.Change.Statement())(t)
	for _, caller := range f.tenants {
		if caller.name == refusal.Signing.Actor {
			signable.Signature.Armored = must(sshsign.Sign(caller.sshKey, command.ChangeNamespace, statement))(t)
		}
	}
	if r := send(signable.Signature.Encode()); r.outcome != allowed {
		t.Errorf("got %.300s for a signature over\n%s", r.body, statement)
	}
}
