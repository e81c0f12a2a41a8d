package api

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func (c edgeCluster) makeEphemeral() {
	c.ledger.Must(c.t, &command.UpdateConsumer{Consumer: command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Required, Expect: 1,
		Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day, Ephemeral: true}})
}

func TestPodActsOnlyForItself(t *testing.T) {
	c, provider := newEdgeCluster(t), idptest.New(t)
	c.api.Consumers.Signer = c.api.Signer
	get[wire.Operation](t, c.ask("admin", "POST", wire.PathIDPs, wire.AddIDP{Name: "k8s", Issuer: provider.URL, Audience: "chancery", CA: provider.CA}))
	get[wire.Operation](t, c.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "edge", Add: true, JWTs: []string{"k8s sub=edge"}}))
	defer delete(secrets, "pod")
	reportAs := func(namespace, pod, uid string) string {
		now := c.clock.Now().Unix()
		secrets["pod"] = provider.Token("chancery", "sub", "edge", "iat", now, "exp", now+600, "kubernetes.io",
			map[string]any{"namespace": namespace, "pod": map[string]any{"name": pod, "uid": uid}})
		return get[wire.Confirmed](t, c.ask("pod", "POST", wire.Path(wire.PathConfirmations, "edge"), wire.ConfirmTrustSet{Key: "corp", Instance: "a", CRLs: c.download()})).Instance
	}
	isValid := func(instance string) bool {
		return c.ledger.View().Confirmation("edge", "corp", instance).Standing(c.clock.At())
	}

	long := strings.Repeat("p", 200)
	if a, b := reportAs("shop", long+"-1", ""), reportAs("shop", long+"-2", ""); a == b {
		t.Errorf("two pods with long names are both %s", a)
	}
	if a, b := reportAs("shop", long, ""), reportAs("bank", long, ""); a == b {
		t.Errorf("the pods of two namespaces are both %s", a)
	}
	predecessor, own := reportAs("shop", "edge-0", "1"), reportAs("shop", "edge-0", "2")
	if own == predecessor || !strings.HasPrefix(own, "edge-0_shop_") {
		t.Errorf("edge-0 reported as %s, and its predecessor as %s", own, predecessor)
	}
	challenge := get[wire.CanaryChallenge](t, c.ask("pod", "GET", wire.Path(wire.PathCanaryChallenge, "edge")+"?key=corp&instance=a", nil))
	if challenge.Instance != own {
		t.Errorf("the pod got a challenge for %s", challenge.Instance)
	}

	path, other := wire.Path(wire.PathEndReport, "edge"), wire.EndReport{Key: "corp", Instance: predecessor}
	_ = refused(t, c.ask("pod", "POST", path, other), wire.IllegalTransition)
	c.makeEphemeral()
	_ = refused(t, c.ask("admin", "POST", path, other), wire.Denied)
	for range 2 { // a retry succeeds too
		get[wire.ReportEnded](t, c.ask("pod", "POST", path, other))
		if !isValid(predecessor) || isValid(own) {
			t.Error("the pod did not end exactly its own report")
		}
	}

	get[wire.Operation](t, c.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "edge", Take: true, JWTs: []string{"k8s sub=edge"}}))
	_ = refused(t, c.ask("pod", "POST", path, other), wire.Unauthenticated)
}

func TestConfirmedWhenTheLastOldPodStops(t *testing.T) {
	c := newEdgeCluster(t)
	c.makeEphemeral()
	c.report(c.download(c.pki.Root.KID), nil)
	op := c.revoke(c.pki.IssueClient(1, "a.test"))
	get[wire.Confirmed](t, c.ask("edge", "POST", wire.Path(wire.PathConfirmations, "edge"), wire.ConfirmTrustSet{Key: "corp", Instance: "b", CRLs: c.download(c.pki.Root.KID)}))
	c.clock.Advance(time.Second)
	get[wire.ReportEnded](t, c.ask("edge", "POST", wire.Path(wire.PathEndReport, "edge"), wire.EndReport{Key: "corp", Instance: "a"}))
	op = get[wire.Operation](t, c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID)+"?wait=confirmed&within=1ms", nil))
	if op.Confirmed == nil || op.Confirmed.At.Instant() != c.clock.At() {
		t.Errorf("confirmed = %+v, want %s", op.Confirmed, c.clock.At())
	}
}

func TestRegistrationWithoutToken(t *testing.T) {
	request := wire.RegisterConsumer{Name: "pods", Owner: "o", Keys: []string{"corp"}, NoToken: true}
	c := newEdgeCluster(t)
	if reg := get[wire.ConsumerRegistration](t, c.ask("admin", "POST", wire.PathConsumers, request)); reg.EnrolmentToken != "" {
		t.Error("the response has an enrolment token")
	}
	_ = refused(t, c.ask("", "POST", wire.Path(wire.PathEnrolConsumer, "pods"), wire.Enrol{EnrolmentToken: wire.EnrolPrefix}), wire.LoginFailed)
	revision := wire.ETag(c.ledger.View().Consumer("pods").Rev)
	_ = refused(t, c.ask("admin", "PUT", wire.Path(wire.PathConsumer, "pods"), request, "If-Match", revision), wire.Invalid)
}
