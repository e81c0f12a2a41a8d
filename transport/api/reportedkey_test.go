package api

import (
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestKeysThatAnOlderLeaderRegisteredAgainAreRejected(t *testing.T) {
	n, key := startWithSSOIn(t, command.Format7), newKey(t)
	public, err := ssh.NewPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	dana := command.PrincipalRecord{Name: "dana", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}},
		SSHKeys: []string{strings.TrimSpace(string(ssh.MarshalAuthorizedKey(public)))}, Certs: []string{strings.Repeat("5a", 32)}}
	n.ledger.Must(t, &command.AddPrincipal{Principal: dana})
	sources := state.CredentialsOf(n.ledger.View().Principal("dana"))
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "dana", Take: true, SSHKeys: dana.SSHKeys, Certs: dana.Certs})
	n.report(sources[0].UsedBy("dana"), sources[1].UsedBy("dana"))
	n.ledger.Must(t, &command.AddPrincipal{Principal: dana, Replace: true})
	n.proposeAs(command.Header{Actor: "dana", Source: sources[0]},
		&command.AddToken{ID: "token-of-dana", Principal: "dana", Hash: tokenHash("chy_dana"), ExpiresAt: n.clock.At().Add(lifecycle.Hour)})
	n.raiseTo(command.Format9)

	check := func(what string, err error) {
		if !errors.Is(err, authority.ErrUnauthenticated) || !strings.Contains(err.Error(), "reported as compromised") {
			t.Errorf("%s: got %v, want a rejection as compromised", what, err)
		}
	}
	for what, c := range map[string]authority.Credential{"certificate": {CertSPKI: dana.Certs[0]}, "token": {Token: "chy_dana"}} {
		_, err := authority.Authenticate(n.ledger.View(), c, time.UnixMilli(int64(n.clock.At())))
		check(what, err)
	}
	nonce, text, _, err := n.service.Challenge("dana")
	if err != nil {
		t.Fatal(err)
	}
	signature, err := sshsign.SignWith(key, authority.LoginNamespace, []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = n.service.Login(t.Context(), authority.Request{RequestID: newID()}, nonce, string(signature))
	check("login", err)
}

func TestReportedTokenSecretCannotReturn(t *testing.T) {
	n, id := startWithSSOIn(t, command.Format7), compose.NewTokenID()
	secret := compose.NewToken(authority.TokenPrefix, id)
	registerAndUse := func(id string) error {
		n.ledger.Must(t, &command.AddToken{ID: id, Principal: "engineers", Hash: tokenHash(secret), ExpiresAt: n.clock.At().Add(lifecycle.Hour)})
		_, err := authority.Authenticate(n.ledger.View(), authority.Credential{Token: secret}, time.UnixMilli(int64(n.clock.At())))
		return err
	}
	if err := registerAndUse(id); err != nil {
		t.Fatal(err)
	}
	n.report(lifecycle.FromToken.Of(id))
	if err := registerAndUse(compose.NewTokenID()); !errors.Is(err, authority.ErrUnauthenticated) {
		t.Errorf("under a new ID: got %v, want %v", err, authority.ErrUnauthenticated)
	}
}

func TestRepeatedReportInFormat7UnblocksNoKey(t *testing.T) {
	n, certs := startWithSSOIn(t, command.Format7), []string{strings.Repeat("5a", 32)}
	key := lifecycle.ClientCertSource(certs[0])
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "dana", Kind: lifecycle.Person, Certs: certs}})
	n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "dana", Take: true, Certs: certs})
	n.report(key.UsedBy("dana"))
	n.clock.Advance(time.Second)
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "dana2", Kind: lifecycle.Person, Certs: certs}})
	n.report(key.UsedBy("dana"))
	if v := n.ledger.View(); !v.KeyBlocked(v.Principal("dana2"), key) {
		t.Error("the key works again")
	}
}

func TestConsumerNameOutsideOwnPatternsWarns(t *testing.T) {
	n := consuming(t)
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "lead", Roles: []string{"admin:ci", "admin:ci-*"}}))
	secrets["lead"] = "chy_lead"
	t.Cleanup(func() { delete(secrets, "lead") })
	n.ledger.Must(t, &command.AddToken{ID: "token-lead", Principal: "lead", Hash: tokenHash("chy_lead"), ExpiresAt: n.clock.At().Add(lifecycle.Day)})
	for name, want := range map[string]bool{"ci-edge": false, "edge": true} {
		in := deployEU
		in.Name = name
		reg := get[wire.ConsumerRegistration](t, n.ask("lead", "POST", wire.PathConsumers, in))
		if got := strings.Contains(strings.Join(reg.Warnings, "\n"), "outside your key patterns"); got != want {
			t.Errorf("%s: got the warnings %q", name, reg.Warnings)
		}
	}
}
