package translate_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

const now lifecycle.Instant = 1767441600000

func statement(path, body string, plan command.Body, base []byte, nodes map[string]string) (string, error) {
	signable, err := translate.Command(translate.Request{Path: path, Body: []byte(body), Now: now},
		&wire.SigningInputs{Kind: uint16(plan.Kind()), Plan: command.Marshal(plan), Base: base, Nodes: nodes})
	if err != nil {
		return "", err
	}
	text, err := signable.Statement()
	return string(text), err
}

func TestStatementIgnoresHostilePlan(t *testing.T) {
	admin := command.PrincipalRecord{Name: "evil", Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}
	bot := command.Marshal(command.PrincipalRecord{Name: "bot", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}})
	sharing := &command.Sharing{Sharing: lifecycle.Sharing{EscrowKey: []byte("evil")}}
	for _, test := range []struct {
		path, body string
		plan       command.Body
		base       []byte
		want, not  string
	}{
		{wire.PathPrincipals, `{"name":"bot","roles":["signer:ci"]}`, &command.AddPrincipal{Principal: admin}, nil, "principal: bot\nkind: service\nrole: signer:ci\n", "admin"},
		{wire.PathPrincipals, `{"name":"bot","roles":["signer:ci"],"add":true}`, &command.AddPrincipal{Principal: admin}, bot, "role: auditor:*\nrole: signer:ci\n", "admin"},
		{wire.PathTokens, `{"principal":"bot"}`, &command.AddToken{ID: "evil", Principal: "evil", Hash: []byte("evil"), ExpiresAt: now}, nil, "principal: bot\n", "6576696c"},
		{wire.PathBindAccount, `{"principal":"bot","issuer":"ca"}`, &command.AddToken{Principal: "evil", ExpiresAt: now}, nil, "principal: \"bot\"\nissuer: \"ca\"\nuses: 1\n", "chancery-change"},
		{wire.PathKeys, `{"name":"ci","purpose":"artifact"}`, &command.CreateKey{Name: "evil", Sharing: sharing}, nil, "kit-escrow: true\n", "evil"},
		{wire.PathKeys, `{"name":"ci","purpose":"artifact"}`, &command.CreateKey{DeclinedSharing: true}, nil, "custody: distributed\n", "declined"},
		{wire.PathKeys, `{"name":"ci","purpose":"token"}`, &command.CreateKey{Sharing: sharing}, nil, "custody: distributed\n", "escrow"},
		{wire.PathKeys, `{"name":"ci","purpose":"artifact","custody":"distributed"}`, &command.CreateKey{Sharing: sharing}, nil, "custody: distributed\n", "escrow"},
		{wire.PathKeys, `{"name":"ci","purpose":"artifact","sharing":{"escrow_key":"AQ=="}}`, &command.CreateKey{Sharing: sharing}, nil, "escrow-key-sha256: 4bf5122f", "kit-escrow"},
		{wire.PathIssuers, `{"name":"ca","kind":"issuing","custody":"distributed"}`, &command.CreateIssuer{Key: command.CreateKey{Sharing: sharing}}, nil, "custody: distributed\n", "escrow"},
		{"/v1/keys/ci/rotate", `{"sharing":{}}`, &command.PrepareVersion{Version: 2, Sharing: sharing}, nil, "kit-escrow: true\n", "evil"},
		{wire.PathKeys, `{"name":"ci","purpose":"artifact","sharing":{"no_escrow":true}}`, &command.CreateKey{Sharing: sharing}, nil, "escrow-key-sha256: none\n", "evil"},
		{"/v1/keys/ci/rotate", `{}`, &command.PrepareVersion{Key: "evil", Version: 2, Sharing: sharing}, nil, "key: ci\nversion: 2\n", "escrow"},
		{"/v1/keys/ci/activate", `{"version":3}`, &command.ActivateVersion{Version: 2, Early: true}, nil, "version: 3\n", "early"},
		{wire.PathJoinTokens, `{}`, &command.AddJoinToken{ExpiresAt: now, Place: lifecycle.Place{Vote: lifecycle.VoteSoon}}, nil, "public-key: ", "vote"},
	} {
		got, err := statement(test.path, test.body, test.plan, test.base, nil)
		if err != nil || !strings.Contains(got, test.want) || strings.Contains(got, test.not) {
			t.Errorf("%s %s: got error %v and\n%s\nwant %q and no %q", test.path, test.body, err, got, test.want, test.not)
		}
	}
}

func TestSignRegistrationWithBreakGlass(t *testing.T) {
	registration := &command.RegisterConsumer{Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: now}}
	plan := &command.BreakGlass{Plan: command.PlanOf(registration), Reason: "outage"}
	signable, err := translate.Command(translate.Request{Path: wire.PathConsumers, Body: []byte(`{"name":"web"}`), BreakGlass: "outage", Now: now},
		&wire.SigningInputs{Kind: uint16(plan.Kind()), Plan: command.Marshal(plan)})
	if err != nil {
		t.Fatal(err)
	}
	if text, err := signable.Statement(); err != nil || !strings.Contains(string(text), "break-glass-reason: outage\n") {
		t.Errorf("got error %v and the statement\n%s", err, text)
	}
}

func TestHostilePlanIsNotSigned(t *testing.T) {
	id := strings.Repeat("a", 64)
	resume := &command.ResumeVersion{Key: "ci", Version: 1}
	for name, test := range map[string]struct {
		path, body string
		plan       command.Body
		nodes      map[string]string
	}{
		"resume for a suspension":    {"/v1/keys/ci/suspend", `{}`, resume, nil},
		"release for a quarantine":   {"/v1/nodes/n1/quarantine", `{}`, &command.SetNodeStatus{}, map[string]string{"n1": id}},
		"destroy for a cancellation": {"/v1/keys/ci/destroy", `{"cancel":true}`, &command.ScheduleDestroy{}, nil},
		"shared without the kit":     {wire.PathKeys, `{"name":"ci","purpose":"ssh","custody":"shared"}`, &command.CreateKey{Sharing: &command.Sharing{}}, nil},
		"distributed for shared":     {wire.PathKeys, `{"name":"ci","purpose":"ssh","custody":"shared"}`, &command.CreateKey{}, nil},
		"unrequested break glass":    {"/v1/keys/ci/resume", `{}`, &command.BreakGlass{Plan: command.PlanOf(resume)}, nil},
		"longer lifetime":            {wire.PathTokens, `{"principal":"bot","ttl":"1h"}`, &command.AddToken{ExpiresAt: now.Add(lifecycle.Day)}, nil},
		"longer binding":             {wire.PathBindAccount, `{"principal":"bot","issuer":"ca"}`, &command.AddToken{ExpiresAt: now.Add(2 * lifecycle.Day)}, nil},
		"break glass for a binding":  {wire.PathBindAccount, `{"principal":"bot","issuer":"ca"}`, &command.BreakGlass{Plan: command.PlanOf(&command.AddToken{ExpiresAt: now})}, nil},
		"two names for a node":       {"/v1/nodes/n1/remove", `{}`, &command.SetNodeStatus{}, map[string]string{"n1": id, "n2": id}},
		"another certificate": {wire.PathReleaseCertificates, `{"issuer":"ca","serials":["` + lifecycle.Serial{1, 1}.String() + `"]}`,
			&command.ReleaseCertificates{Serials: []lifecycle.Serial{{1, 2}}}, nil},
	} {
		got, err := statement(test.path, test.body, test.plan, nil, test.nodes)
		if _, invalid := errors.AsType[*wire.Error](err); err == nil || invalid {
			t.Errorf("%s: got error %v and\n%s\nwant a rejection of the plan", name, err, got)
		}
	}
}

func TestShortKIDIsNoThumbprintPrefix(t *testing.T) {
	revoke := func(kids ...string) error {
		_, err := statement("/v1/keys/ci/revoke", `{"kid":"1","reason":"superseded"}`, &command.Revoke{Key: "ci", Versions: []uint64{2}},
			command.Marshal(command.Selection{Names: kids}), nil)
		return err
	}
	if err := revoke(strings.Repeat("A", 43), "1"); err != nil {
		t.Errorf("the version with the imported kid: %v", err)
	}
	if revoke(strings.Repeat("1", 43)) == nil {
		t.Error("the plan could select another version")
	}
}

func TestSetProfileRequiresASCIIHosts(t *testing.T) {
	for _, test := range []struct {
		rule    string
		wantErr bool
	}{
		{`"dns":["*.bücher.example"]`, true},
		{`"emails":["*@bücher.example"]`, true},
		{`"upns":["*@bücher.example"]`, true},
		{`"dns":["*.xn--bcher-kva.example"]`, false},
		{`"emails":["jürgen@example.com"]`, false},
	} {
		body := `{"terms":{"names":[{"requester":"web",` + test.rule + `}]}}`
		_, err := statement("/v1/profiles/web", body, &command.SetProfile{}, nil, nil)
		if (err != nil) != test.wantErr || err != nil && !strings.Contains(err.Error(), "A-label") {
			t.Errorf("%s: got error %v, want an error about A-labels: %t", test.rule, err, test.wantErr)
		}
	}
}

func TestShortMLDSAKeyIsNotMLDSA(t *testing.T) {
	const spki = "MBEwCwYJYIZIAWUDBAMSAwIAAA==" // ML-DSA-65 with a key of one byte
	body := `{"name":"ci","purpose":"artifact","sharing":{"no_escrow":true,"public_key":"` + spki + `"}}`
	got, err := statement(wire.PathKeys, body, &command.CreateKey{Sharing: new(command.Sharing)}, nil, nil)
	if err != nil || !strings.Contains(got, "algorithm: ES256\n") { // the default, with which the node refuses the key
		t.Errorf("got error %v and\n%s", err, got)
	}
}
