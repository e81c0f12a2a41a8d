package api

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestJobSignsWithItsToken is the whole way of a CI job that has no secret of ours.
func TestJobSignsWithItsToken(t *testing.T) {
	n, p := start(t), idptest.New(t)
	n.create(createCI)
	add := wire.AddIDP{Name: "github", Issuer: p.URL, Audience: "chancery", CA: p.CA}
	refused(t, n.ask("auditor", "POST", wire.PathIDPs, add), wire.Denied)
	refused(t, n.ask("admin", "POST", wire.PathIDPs, wire.AddIDP{Name: "github", Issuer: "http://idp.test", Audience: "chancery"}), wire.Invalid)
	refused(t, n.ask("admin", "POST", wire.PathIDPs, wire.AddIDP{Name: "github", Issuer: p.URL, Audience: "chancery", JWKS: `{"keys":[]}`}), wire.Invalid)
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathIDPs, add))
	op := get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "ci-job", Roles: []string{"signer:ci"}, JWTs: []string{"github repository_id=1 ref=refs/heads/main"}}))
	if !op.Complete {
		t.Errorf("principal add = %+v", op)
	}
	if l := get[wire.List[wire.IDP]](t, n.ask("auditor", "GET", wire.PathIDPs, nil)); len(l.Items) != 1 || l.Items[0].Source != "discovery" || l.Items[0].Keys[0].KID != "k1" {
		t.Errorf("identity providers = %+v", l.Items)
	}
	refused(t, n.ask("signer", "GET", wire.PathIDPs, nil), wire.Denied)
	refused(t, n.ask("signer", "GET", wire.Path(wire.PathIDP, "github"), nil), wire.Denied)
	refused(t, n.ask("admin", "GET", wire.Path(wire.PathIDP, "gitlab"), nil), wire.IDPNotFound)
	get[wire.IDP](t, n.ask("admin", "GET", wire.Path(wire.PathIDP, "github"), nil))

	job := func(more ...any) string {
		now := n.clock.Now().Unix()
		return p.Token("chancery", append([]any{"repository_id", "1", "ref", "refs/heads/main", "sub", "repo:a/b", "jti", "77", "iat", now, "exp", now + 600}, more...)...)
	}
	secrets["job"] = job()
	defer delete(secrets, "job")
	who := get[wire.WhoAmI](t, n.ask("job", "GET", wire.PathWhoAmI, nil))
	if who.Principal != "ci-job" || who.Via != "token" || who.IDP != "github" || who.ExpiresAt == 0 {
		t.Errorf("whoami = %+v", who)
	}
	sign := wire.SignRequest{Message: []byte("hello")}
	get[wire.Signature](t, n.ask("job", "POST", wire.Path(wire.PathSign, "ci"), sign))
	refused(t, n.ask("job", "POST", wire.Path(wire.PathRevoke, "ci"), wire.Revoke{Reason: lifecycle.Superseded}), wire.Denied)
	refused(t, n.ask("job", "POST", wire.PathRenewCert, wire.RenewCredential{}), wire.Invalid)
	signed := 0
	for _, r := range get[wire.List[wire.AuditRecord]](t, n.ask("admin", "GET", wire.PathAudit+"?key=ci", nil)).Items {
		if r.Kind == string(audit.SignIntent) || r.Kind == string(audit.SignReleased) {
			if signed++; r.Principal != "ci-job" || !strings.Contains(string(r.Detail), "subject repo:a/b, jti 77") || strings.Contains(string(r.Detail), secrets["job"]) {
				t.Errorf("the journal has %+v", r)
			}
		}
	}
	if signed != 2 {
		t.Errorf("%d records of a signature", signed)
	}

	p.Rotate("k1", "k2")
	secrets["job"] = job()
	get[wire.Signature](t, n.ask("job", "POST", wire.Path(wire.PathSign, "ci"), sign))
	secrets["job"] = job("exp", n.clock.Now().Add(-5*time.Minute).Unix())
	if e := refused(t, n.ask("job", "POST", wire.Path(wire.PathSign, "ci"), sign), wire.Unauthenticated); !strings.Contains(e.Message, "one of both clocks is wrong") {
		t.Errorf("clocks five minutes off: %s", e.Message)
	}
	secrets["job"] = job()
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRemoveIDP, "github"), struct{}{}))
	refused(t, n.ask("job", "POST", wire.Path(wire.PathSign, "ci"), sign), wire.Unauthenticated)
	refused(t, n.ask("admin", "POST", wire.Path(wire.PathRemoveIDP, "github"), struct{}{}), wire.IDPNotFound)
	if p := get[wire.Principal](t, n.ask("admin", "GET", wire.Path(wire.PathPrincipal, "ci-job"), nil)); len(p.JWTs) != 0 {
		t.Errorf("the principal keeps %v", p.JWTs)
	}
}

func TestFixedKeysOfManagedKubernetesGetWarning(t *testing.T) {
	for issuer, want := range map[string]string{
		"https://oidc.eks.eu-west-1.amazonaws.com/id/0123":                      "EKS",
		"https://oidc-eks.eu-west-1.api.aws/id/0123":                            "EKS",
		"https://container.googleapis.com/v1/projects/p/locations/l/clusters/c": "GKE",
		"https://westeurope.oic.prod-aks.azure.com/tenant/cluster/":             "AKS",
		"https://kubernetes.default.svc":                                        "",
	} {
		warnings := fixedKeyWarnings(&command.AddIDP{Issuer: issuer, Source: lifecycle.FixedKeys})
		if service, _, _ := strings.Cut(strings.Join(warnings, ""), " "); service != want {
			t.Errorf("%s: got %q, want a warning about %q", issuer, warnings, want)
		}
		if warnings := fixedKeyWarnings(&command.AddIDP{Issuer: issuer}); len(warnings) > 0 {
			t.Errorf("%s with fetched keys: got %q", issuer, warnings)
		}
	}
}
