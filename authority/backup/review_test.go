package backup

import (
	"crypto/ed25519"
	"crypto/x509"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// restoreWithStep restores a backup and checks that the plan has exactly the given manual step.
func restoreWithStep(t *testing.T, p *pkitest.PKI, n narrowing, why, next string) *state.View {
	t.Helper()
	backup, records := n.run(t, p)
	e, err := decodeEvidence(backup, records, p.Nodes[0])
	if err != nil {
		t.Fatal(err)
	}
	plan, v := restoreOn(t, e, backup)
	if len(plan.Manual) != 1 || !strings.Contains(plan.Manual[0].Why, why) || plan.Manual[0].Next != next {
		t.Fatalf("manual steps %+v, want one with %q and %q", plan.Manual, why, next)
	}
	return v
}

func TestRestoreOfProfileFailsClosed(t *testing.T) {
	type bodies = []command.Body
	p := pkitest.NewPKIWithFormat(t, command.Format5, 1)
	restore := func(t *testing.T, name, why string, before, after bodies) *pki.Profile {
		t.Helper()
		v := restoreWithStep(t, p, narrowing{before: before, after: after}, why, "chancery profile set "+name+" --file FILE")
		return pki.NewProfile(name, 1, v.Profile(name).ProfileTerms)
	}
	server := func(name string, subject []string, rules ...lifecycle.NameRule) command.Body {
		terms := pki.Builtin("server").Terms
		terms.Subject, terms.Names = subject, rules
		return &command.SetProfile{Name: name, Terms: terms}
	}
	allows := func(profile *pki.Profile, requester string) bool {
		return profile.Allows(pki.Requester{Name: requester}, pki.Names{DNS: []string{"x.corp.test"}}) == nil
	}
	web := lifecycle.NameRule{Requester: "web-*", DNS: []string{"*.corp.test"}}
	webB := lifecycle.NameRule{Requester: "web-b", DNS: []string{"only.corp.test"}}
	masters, viewers := []string{"O=masters"}, []string{"O=viewers"}

	t.Run("rule inserted", func(t *testing.T) {
		got := restore(t, "web", "refuses the affected requests", bodies{server("web", nil, web)}, bodies{server("web", nil, webB, web)})
		if allows(got, "web-b") || !allows(got, "web-a") {
			t.Errorf("rules %+v, want x.corp.test for web-a but not for web-b", got.Terms.Names)
		}
	})
	for name, c := range map[string]struct{ before, after bodies }{
		"subject replaced":            {bodies{server("web", masters, web)}, bodies{server("web", viewers, web)}},
		"subject added":               {bodies{server("web", nil, web)}, bodies{server("web", viewers, web)}},
		"subject replaced after rule": {bodies{server("web", masters, web)}, bodies{server("web", masters, webB, web), server("web", viewers, webB, web)}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := restore(t, "web", "issues nothing", c.before, c.after); allows(got, "web-a") {
				t.Errorf("the profile still issues: %+v", got.Terms)
			}
		})
	}
	t.Run("override deleted", func(t *testing.T) {
		n := narrowing{before: bodies{server("server", nil, web)}, after: bodies{&command.DropProfile{Name: "server"}}}
		if got := restoreWithStep(t, p, n, "no rules", "chancery profile show server").Profile("server"); len(got.Names) > 0 {
			t.Errorf("the profile keeps the rules %+v", got.Names)
		}
	})
	t.Run("SSH options replaced", func(t *testing.T) {
		login := func(forced, source string) command.Body {
			terms := pki.Builtin(lifecycle.ProfileSSHLogin).Terms
			terms.CriticalOptions = &lifecycle.CriticalOptions{ForceCommand: forced, SourceAddress: []string{source}}
			return &command.SetProfile{Name: lifecycle.ProfileSSHLogin, Terms: terms}
		}
		public := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public()
		key, err := ssh.NewPublicKey(public)
		if err != nil {
			t.Fatal(err)
		}
		// A requester's own login needs no rule.
		order := pki.SSHOrder{Key: key, Logins: []string{"web"}, Requester: pki.Requester{Name: "web"},
			Profile: pki.Builtin(lifecycle.ProfileSSHLogin), Now: p.Ledger.View().Clock()}
		if order.CA, err = x509.MarshalPKIXPublicKey(public); err != nil {
			t.Fatal(err)
		}
		if _, err := pki.DraftSSH(order); err != nil {
			t.Fatal(err)
		}
		order.Profile = restore(t, lifecycle.ProfileSSHLogin, "issues nothing", bodies{login("old", "10.0.0.0/8")}, bodies{login("new", "10.1.0.0/16")})
		if _, err := pki.DraftSSH(order); err == nil {
			t.Errorf("the profile still issues: %+v", order.Profile.Terms)
		}
	})
}

func TestRestoreReportsReplacedJWTRule(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format5, 1)
	principal := func(replace bool, refs ...string) command.Body {
		record := command.PrincipalRecord{Name: "build", Kind: lifecycle.Service}
		for _, ref := range refs {
			claims := []lifecycle.Claim{{Name: "ref", Value: ref}, {Name: "sub", Value: "build"}}
			record.Identities = append(record.Identities, lifecycle.Identity{IDP: "ci", Claims: claims, Extended: true})
		}
		return &command.AddPrincipal{Replace: replace, Principal: record}
	}
	before := []command.Body{
		&command.AddIDP{Name: "ci", Issuer: "https://127.0.0.1", Audience: "a", Source: lifecycle.FixedKeys, Keys: []lifecycle.IDPKey{{KID: "1", SPKI: []byte("1")}}},
		principal(false, "refs/*"),
	}
	for name, after := range map[string][]command.Body{
		"replace":            {principal(true, "refs/tags/*")},
		"grant then ungrant": {principal(true, "refs/*", "refs/tags/*"), principal(true, "refs/tags/*")},
	} {
		t.Run(name, func(t *testing.T) {
			v := restoreWithStep(t, p, narrowing{before: before, after: after}, "chancery principal grant build --jwt", "chancery principal show build")
			if rules := v.Principal("build").Identities; len(rules) > 0 {
				t.Errorf("the principal has the rules %v", rules)
			}
		})
	}
}

func TestRestoreOfNarrowedIssuer(t *testing.T) {
	const corp, rotate, set = "corp", "chancery key rotate corp", "chancery issuer set corp --permit-dns "
	for _, test := range []struct {
		name      string
		format    uint64
		lost      []string // the permitted domain after each lost change; "" permits any
		want      string
		why, next string
	}{
		{"narrower", command.Format7, []string{"pay.corp.test"}, "pay.corp.test", "next CA certificate", rotate},
		{"older format", command.Format6, []string{"a.corp.test", "pay.corp.test"}, "a.corp.test", "corp.test -> pay.corp.test", set + "'pay.corp.test'"},
		{"same suffix", command.Format7, []string{"othercorp.test"}, "corp.test", "corp.test -> othercorp.test", set + "'othercorp.test'"},
		{"wider", command.Format7, []string{""}, "corp.test", "corp.test -> any", set + "'none'"},
		{"other, then narrower", command.Format7, []string{"other.test", "pay.corp.test"}, "pay.corp.test", "next CA certificate", rotate},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := pkitest.NewPKIWithFormat(t, test.format, 1)
			permit := func(domain string) command.Body {
				terms := p.Ledger.View().Issuer(corp).IssuerTerms
				terms.Names.PermittedDNS = strings.Fields(domain)
				return &command.SetIssuer{Issuer: corp, Terms: terms}
			}
			n := narrowing{before: []command.Body{permit("corp.test")}}
			for _, domain := range test.lost {
				n.after = append(n.after, permit(domain))
			}
			if got := restoreWithStep(t, p, n, test.why, test.next).Issuer(corp).Names.PermittedDNS; strings.Join(got, " ") != test.want {
				t.Errorf("the issuer permits %q, want %q", got, test.want)
			}
		})
	}
}
