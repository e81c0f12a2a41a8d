package signing_test

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var jobCert = strings.Repeat("c3", 32)

// job lets robot in by a token of github, and by a client certificate.
func (f *fixture) job(p *idptest.Provider) {
	f.t.Helper()
	f.ledger.Must(f.t, githubWith(f.t, p))
	f.ledger.Must(f.t, robotWith("github repository_id=1"))
}

func githubWith(t testing.TB, p *idptest.Provider) *command.AddIDP {
	t.Helper()
	set, err := idp.ParseKeySet(p.Keys())
	if err != nil {
		t.Fatal(err)
	}
	return &command.AddIDP{Name: "github", Issuer: p.URL, Audience: "chancery", Keys: set.Keys}
}

func robotWith(identity string) *command.AddPrincipal {
	r := command.PrincipalRecord{Name: "robot", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "ci*"}}, Certs: []string{jobCert}}
	if i, err := lifecycle.ParseIdentity(identity); err == nil {
		r.Identities = []lifecycle.Identity{i}
	}
	return &command.AddPrincipal{Principal: r, Replace: true}
}

// TestGateLooksAtCredentialAgain takes away what let the caller in while the HSM is at work.
func TestGateLooksAtCredentialAgain(t *testing.T) {
	withoutCert := robotWith("github repository_id=1")
	withoutCert.Principal.Certs = nil
	for what, c := range map[string]struct {
		change func(f *fixture, p *idptest.Provider)
		cert   bool
		want   string // "" = it is released
	}{
		"nothing": {func(f *fixture, _ *idptest.Provider) { f.ledger.Must(f.t, &command.MarkCheckpoint{}) }, false, ""},
		"another principal": {func(f *fixture, _ *idptest.Provider) {
			c := robotWith("github repository_id=2")
			c.Principal.Name, c.Principal.Certs, c.Replace = "r2", nil, false
			f.ledger.Must(f.t, c)
		}, false, ""},
		"provider removed": {func(f *fixture, _ *idptest.Provider) { f.ledger.Must(f.t, &command.RemoveIDP{Name: "github"}) }, false, "conflict"},
		"provider's key withdrawn": {func(f *fixture, p *idptest.Provider) {
			p.Rotate("k2")
			f.ledger.Must(f.t, &command.RecordIDPKeys{Name: "github", Keys: githubWith(f.t, p).Keys})
		}, false, "conflict"},
		"claims changed":    {func(f *fixture, _ *idptest.Provider) { f.ledger.Must(f.t, robotWith("github repository_id=2")) }, false, "conflict"},
		"principal revoked": {func(f *fixture, _ *idptest.Provider) { f.ledger.Must(f.t, &command.RevokePrincipal{Name: "robot"}) }, false, "denied"},
		"token ended": {func(f *fixture, _ *idptest.Provider) {
			f.ledger.Pass(f.t, 2*time.Hour)
			f.ledger.Must(f.t, &command.MarkCheckpoint{})
		}, false, "denied"},
		"certificate taken":       {func(f *fixture, _ *idptest.Provider) { f.ledger.Must(f.t, withoutCert) }, true, "conflict"},
		"certificate still there": {func(f *fixture, _ *idptest.Provider) { f.ledger.Must(f.t, robotWith("github repository_id=1")) }, true, ""},
	} {
		for _, key := range []string{"ci", "ci-strict"} {
			t.Run(what+", "+key, func(t *testing.T) {
				f, p := strict(t), idptest.New(t)
				f.job(p)
				now := f.ledger.Clock().Now()
				cred := authority.Credential{Token: p.Token("chancery", "repository_id", "1", "jti", "77", "iat", now.Unix(), "exp", now.Unix()+3600)}
				if c.cert {
					cred = authority.Credential{CertSPKI: jobCert}
				}
				caller, err := authority.Authenticate(f.ledger.View(), cred, now)
				if err != nil {
					t.Fatal(err)
				}
				req := f.request(key)
				req.Caller = caller
				release := f.store.Hang(hsmtest.OpSign)
				done := make(chan error, 1)
				go func() {
					_, err := f.signer.Sign(ctx, req, []signing.Input{hello})
					done <- err
				}()
				until(t, "the HSM is asked", func() bool { return f.store.Calls(hsmtest.OpSign) == 1 })
				c.change(f, p)
				release()
				if err := <-done; c.want != "" {
					code(t, err, c.want)
				} else if err != nil {
					t.Error(err)
				}
				if released := f.audit.count(audit.SignReleased); (released == 1) != (c.want == "") {
					t.Errorf("%d signatures were released", released)
				}
				if intent := f.audit.records[0]; !c.cert && !strings.Contains(intent.Detail, "jti 77") {
					t.Errorf("the journal does not say which token it was: %+v", intent)
				}
			})
		}
	}
}
