package main

import (
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	cmapi "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	cmmeta "github.com/cert-manager/cert-manager/pkg/apis/meta/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	ctrl "sigs.k8s.io/controller-runtime"
	kube "sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

type request = cmapi.CertificateRequest

// newRequest returns an approved request for the cluster-wide issuer.
func newRequest(namespace string) *request {
	cr := &request{ObjectMeta: named(namespace, "web"), Spec: cmapi.CertificateRequestSpec{
		Request: []byte("csr"), IssuerRef: cmmeta.IssuerReference{Group: group, Kind: kindClusterIssuer, Name: "main"}}}
	cr.UID, cr.CreationTimestamp = types.UID(namespace), metav1.Now()
	decide(cr, cmapi.CertificateRequestConditionApproved)
	return cr
}

func decide(cr *request, decision cmapi.CertificateRequestConditionType) {
	cr.Status.Conditions = append(cr.Status.Conditions, cmapi.CertificateRequestCondition{Type: decision, Status: cmmeta.ConditionTrue})
}

// reconcile reconciles and reloads cr, and reports whether the controller will retry it.
func (f *fixture) reconcile(cr *request) (retry bool) {
	f.t.Helper()
	key := kube.ObjectKeyFromObject(cr)
	_, err := requestReconciler{f.connector}.Reconcile(f.t.Context(), ctrl.Request{NamespacedName: key})
	check(f.t, f.kube.Get(f.t.Context(), key, cr))
	return err != nil
}

// wantReady reconciles cr and checks its condition Ready, and all that must go with the reason.
func (f *fixture) wantReady(cr *request, reason, message string) {
	f.t.Helper()
	retry := f.reconcile(cr)
	ready, issued := condition(cr, cmapi.CertificateRequestConditionReady), reason == "Issued"
	if ready.Reason != reason || !strings.Contains(ready.Message, message) || retry != (reason == "Pending") ||
		(ready.Status == cmmeta.ConditionTrue) != issued || (cr.Status.Certificate != nil) != issued ||
		(cr.Status.FailureTime != nil) != (reason == "Failed" || reason == "Denied") {
		f.t.Fatalf("got %+v and retry %t, want %q with %q", cr.Status, retry, reason, message)
	}
}

func TestSignsWithTokenOfRequestNamespace(t *testing.T) {
	for kind, namespace := range map[string]string{kindClusterIssuer: "", kindIssuer: "shop"} {
		f := newFixture(t)
		f.addIssuer(namespace)
		clear(f.tokens)
		cr := newRequest("shop")
		cr.Spec.IssuerRef.Kind, cr.Spec.Duration = kind, &metav1.Duration{Duration: time.Hour}
		f.create(cr)
		f.wantReady(cr, "Issued", "certificate 1")
		f.wantReady(cr, "Issued", "certificate 1")
		if want := map[string]bool{"shop/requester/chancery/600": true}; !maps.Equal(f.tokens, want) {
			t.Errorf("%s: Chancery received the tokens %v, want %v", kind, f.tokens, want)
		}
		if want := []wire.IssueCertificate{{Profile: "pod", CSR: "csr", TTL: lifecycle.Hour}}; !reflect.DeepEqual(f.orders, want) {
			t.Errorf("%s: Chancery received %+v, want %+v", kind, f.orders, want)
		}
		if string(cr.Status.Certificate) != "leaf 1\nchain\n" || string(cr.Status.CA) != "other root\nown root\n" {
			t.Errorf("%s: got the chain %q and the roots %q", kind, cr.Status.Certificate, cr.Status.CA)
		}
	}
}

func TestRequestsThatAreNotSigned(t *testing.T) {
	for name, c := range map[string]struct {
		change          func(*fixture, *request)
		reason, message string
	}{
		"not approved":           {func(_ *fixture, cr *request) { cr.Status.Conditions = nil }, "", ""},
		"approval false":         {func(_ *fixture, cr *request) { cr.Status.Conditions[0].Status = cmmeta.ConditionFalse }, "", ""},
		"other group":            {func(_ *fixture, cr *request) { cr.Spec.IssuerRef.Group = "" }, "", ""},
		"also denied":            {func(_ *fixture, cr *request) { decide(cr, cmapi.CertificateRequestConditionDenied) }, "Denied", "approver"},
		"unknown kind":           {func(_ *fixture, cr *request) { cr.Spec.IssuerRef.Kind = "Issuer" }, "Failed", "issuerRef.kind"},
		"CA from a leaf profile": {func(_ *fixture, cr *request) { cr.Spec.IsCA = true }, "Failed", "no [ca] table"},
		"leaf from a CA profile": {func(f *fixture, _ *request) { f.profile.Terms.CA = new(lifecycle.SubordinateCA) }, "Failed", "does not set isCA"},
		"no service account":     {func(_ *fixture, cr *request) { cr.Namespace = "new" }, "Pending", "namespace new needs the service account"},
		"issuer of another namespace": {func(f *fixture, cr *request) {
			f.addIssuer("bank")
			cr.Spec.IssuerRef.Kind = kindIssuer
		}, "Pending", "not found"},
		"issuer not ready": {func(f *fixture, _ *request) {
			f.issuer.CAs = nil
			_ = f.recheck("") // the request must report it
		}, "Pending", "is not ready: no running node"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.addIssuer("")
			cr := newRequest("shop")
			c.change(f, cr)
			f.create(cr)
			f.wantReady(cr, c.reason, c.message)
			if len(f.orders) > 0 {
				t.Errorf("Chancery received %+v", f.orders)
			}
		})
	}
}

func TestDenialsArePermanentAndOutagesAreRetried(t *testing.T) {
	for code, permanent := range map[wire.Code]bool{
		wire.Denied: true, wire.Unauthenticated: true, wire.CertificateRefused: true, wire.KeyCompromised: true,
		wire.KeystoreLocked: false, wire.Internal: false, wire.KeySuspended: false, wire.StaleRequestID: false,
	} {
		t.Run(string(code), func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			f.addIssuer("")
			cr := newRequest("shop")
			f.create(cr)
			first, then := "Pending", "Issued"
			if permanent {
				first, then = "Failed", "Failed"
			}
			f.issueErr = wire.Errorf(code, "the cause").WithHint("the remedy")
			f.wantReady(cr, first, "the cause (hint: the remedy)")
			f.issueErr = nil
			f.wantReady(cr, then, "")
		})
	}
	if isPermanent(&client.OutcomeUnknown{Err: wire.Errorf(wire.Denied, "denied")}) {
		t.Error("an unknown outcome is permanent")
	}
}

func TestRequestWaitsWhileAllTokensAreRejected(t *testing.T) {
	for kind, namespace := range map[string]string{kindClusterIssuer: "", kindIssuer: "shop"} {
		f := newFixture(t)
		f.addIssuer(namespace)
		cr := newRequest("shop")
		cr.Spec.IssuerRef.Kind = kind
		f.create(cr)
		f.authErr = wire.Errorf(wire.Unauthenticated, "unknown signing key")
		f.wantReady(cr, "Pending", "unknown signing key")
		f.authErr = nil
		f.wantReady(cr, "Issued", "certificate 1")
	}
}

func TestLostStatusUpdateYieldsSameCertificate(t *testing.T) {
	f := newFixture(t)
	f.addIssuer("")
	shop, bank := newRequest("shop"), newRequest("bank")
	bank.CreationTimestamp = shop.CreationTimestamp
	f.create(shop)
	f.create(bank)
	f.statusErr = errors.New("the API server is down")
	if !f.reconcile(shop) || len(f.orders) != 1 {
		t.Fatalf("the request is not retried after %d orders", len(f.orders))
	}
	f.statusErr = nil
	f.wantReady(bank, "Issued", "certificate 2")
	f.wantReady(shop, "Issued", "certificate 1")
}

func TestRequestIDIsStableAndNeverStale(t *testing.T) {
	cr := newRequest("shop")
	created := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	cr.CreationTimestamp.Time = created
	const day = 24 * time.Hour
	for age, want := range map[time.Duration]time.Duration{-time.Minute: 0, 0: 0, day - time.Second: 0, day: day, 9*day + time.Hour: 9 * day} {
		id := requestID(cr, created.Add(age))
		at, err := command.RequestTime(id)
		check(t, err)
		if int64(at) != created.Add(want).UnixMilli() || id != requestID(cr, created.Add(want)) {
			t.Errorf("after %s, the ID %s is of %s", age, id, at)
		}
	}
}

func TestOnlyDecisionsTriggerReconciliation(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*request)
		want   bool
	}{
		"approved":  {func(cr *request) { decide(cr, cmapi.CertificateRequestConditionApproved) }, true},
		"denied":    {func(cr *request) { decide(cr, cmapi.CertificateRequestConditionDenied) }, true},
		"recreated": {func(cr *request) { cr.UID = "new" }, true},
		"ready":     {func(cr *request) { decide(cr, cmapi.CertificateRequestConditionReady) }, false},
	} {
		cr := new(request)
		c.change(cr)
		if got := decisionChanged.Update(event.UpdateEvent{ObjectOld: new(request), ObjectNew: cr}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
