//go:build linux

package daemon

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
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
	offer := slices.Concat(header, []string{wire.HeaderSignature, wire.SignatureOffer})
	if r, _ := f.sendSigned(t, as, method, target, body, offer...); r.outcome != allowed {
		t.Errorf("got %.300s for an offer to sign", r.body)
	}
}

// sendSigned sends a request, and retries it with the caller's signature if the node requires one,
// as the SDK does. It also returns the headers of the last request.
func (f *tenantFixture) sendSigned(t *testing.T, as credential, method, target, body string, header ...string) (response, []string) {
	t.Helper()
	id := must(uuid.NewV7())(t).String()
	header = slices.Concat(header, []string{wire.HeaderRequestID, id})
	r, _ := f.roundTrip(t, as, method, target, body, header...)
	if r.outcome != outcome(wire.SignatureRequired) {
		return r, header
	}
	var refusal wire.Error
	if err := json.Unmarshal([]byte(r.body), &refusal); err != nil || refusal.Signing == nil {
		t.Fatalf("the node requires a signature, but sent no inputs for it: %s", r.body)
	}
	u := must(url.Parse(target))(t)
	signable := must(translate.Command(translate.Request{Path: u.Path, Body: []byte(body), RequestID: id,
		BreakGlass: u.Query().Get(wire.QueryBreak), Now: f.n1.service.Now()}, refusal.Signing))(t)
	statement := must(signable.Statement())(t)
	for _, caller := range f.tenants {
		if caller.name == refusal.Signing.Actor {
			signable.Signature.Armored = must(sshsign.Sign(caller.sshKey, command.ChangeNamespace, statement))(t)
		}
	}
	header = append(header, wire.HeaderSignature, signable.Signature.Encode())
	r, _ = f.roundTrip(t, as, method, target, body, header...)
	return r, header
}

// requireSignatures sets signed_changes=required. The fixture's setup methods fail afterwards.
func (f *tenantFixture) requireSignatures(t *testing.T) {
	r := f.callAPI(t, f.credential(asAdmin), f.target(asAdmin), apiRow{name: "cluster.set", edits: "settings", body: `{"signed_changes":"required"}`, commit: true})
	if r.outcome != allowed || !f.view().Cluster().Settings.RequiresSignatures() {
		t.Fatalf("set signed_changes=required: %s", r.body)
	}
}

// checkRoutesWithSignatures sends every write request again, as one permitted caller.
func (f *tenantFixture) checkRoutesWithSignatures(t *testing.T) {
	for _, row := range f.apiRows() {
		entry, _, _ := strings.Cut(row.name, ": ")
		if apiEndpoints[entry].Method == http.MethodGet {
			continue
		}
		for c := range row.want[allowed].each {
			t.Run(row.name, func(t *testing.T) {
				if r := f.callAPI(t, f.credential(c), f.target(c), row); r.outcome != allowed {
					t.Errorf("%s: got %q: %.300q", callerNames[c], r.outcome, r.body)
				}
			})
			break
		}
	}
}

// checkBindingSignature checks that an intercepted signature yields only the binding that was signed.
func (f *tenantFixture) checkBindingSignature(t *testing.T) {
	const body = `{"principal":"alice","issuer":"shared-ca"}`
	admin := f.credential(asAdmin)
	first, header := f.sendSigned(t, admin, http.MethodPost, f.apiURL(wire.PathBindAccount), body)
	want, got := fromJSON[wire.AccountBinding](t, first), fromJSON[wire.AccountBinding](t, f.post(t, admin, wire.PathBindAccount, body, header...))
	if got.Account != want.Account || got.ExpiresAt != want.ExpiresAt {
		t.Errorf("a replay created account %s until %v, want %s until %v", got.Account, got.ExpiresAt, want.Account, want.ExpiresAt)
	}
	rejected := func(name, path, body string, header ...string) {
		if r := f.post(t, admin, path, body, header...); r.outcome != outcome(wire.SignatureRequired) {
			t.Errorf("%s: got %q, want %q", name, r.outcome, wire.SignatureRequired)
		}
	}
	rejected("no signature", wire.PathBindAccount, body)
	rejected("another principal", wire.PathBindAccount, `{"principal":"bob","issuer":"shared-ca"}`, header...)
	rejected("another issuer", wire.PathBindAccount, `{"principal":"alice","issuer":"alice-ca"}`, header...)
	rejected("more uses", wire.PathBindAccount, `{"principal":"alice","issuer":"shared-ca","uses":2}`, header...)
	rejected("a token", wire.PathTokens, `{"principal":"alice"}`, header...)
	later := must(wire.ParseChangeSignature(header[len(header)-1]))(t)
	later.Time++
	rejected("a later expiry", wire.PathBindAccount, body, slices.Concat(header, []string{wire.HeaderSignature, later.Encode()})...)
	f.setup(t, wire.PathRotateACME, `{"at_once":true}`)
	rejected("after a rotation of the secret", wire.PathBindAccount, body, header...)
}
