package main

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	kube "sigs.k8s.io/controller-runtime/pkg/client"
)

// addIssuer creates and reconciles an issuer named "main". It is cluster-wide if namespace is "".
func (f *fixture) addIssuer(namespace string) {
	f.t.Helper()
	object, is := newIssuer(kube.ObjectKey{Namespace: namespace})
	is.ObjectMeta, is.Spec = named(namespace, "main"), IssuerSpec{Issuer: "pods", Profile: "pod"}
	f.create(object)
	check(f.t, f.recheck(namespace))
}

// recheck reconciles the issuer, and returns why its status is not ready.
func (f *fixture) recheck(namespace string) error {
	f.t.Helper()
	key := kube.ObjectKey{Namespace: namespace, Name: "main"}
	result, err := issuerReconciler{f.connector}.Reconcile(f.t.Context(), ctrl.Request{NamespacedName: key})
	if err == nil && result.RequeueAfter == 0 {
		f.t.Error("the issuer is never checked again")
	}
	object, is := newIssuer(key)
	check(f.t, f.kube.Get(f.t.Context(), key, object))
	return is.checkReady()
}

func TestIssuerBecomesUnready(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fixture)
		want   string
	}{
		"no permission":  {func(f *fixture) { f.decision.Allowed, f.decision.Why = false, "needs signer:pods" }, "needs signer:pods"},
		"suspended":      {func(f *fixture) { f.issuer.Instances[0].State = "suspended" }, "no running node"},
		"revoked CA":     {func(f *fixture) { f.issuer.CAs[0].Revoked = true }, "no running node"},
		"expired CA":     {func(f *fixture) { f.issuer.CAs = nil }, "no running node"},
		"sealed holder":  {func(f *fixture) { f.issuer.CAs[0].Holders[1].State = "sealed" }, "no running node"},
		"SSH profile":    {func(f *fixture) { f.profile.Terms.Usage = []string{"ssh-host"} }, "for SSH"},
		"no account":     {func(f *fixture) { f.serviceAccount = "other" }, "needs the service account other"},
		"no bundle":      {func(f *fixture) { f.caConfigMap = "other" }, "read Chancery's CA bundle"},
		"unknown server": {func(f *fixture) { f.setBundle(pemOf(newNode(f.t, 0).ca.Raw)) }, "not by the cluster's CA"},
	} {
		for _, namespace := range []string{"", "shop"} {
			t.Run(name+"/"+namespace, func(t *testing.T) {
				t.Parallel()
				f := newFixture(t)
				f.addIssuer(namespace)
				c.change(f)
				if err := f.recheck(namespace); err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want %q", err, c.want)
				}
			})
		}
	}
}

func TestChangedIssuerIsNotReadyUntilChecked(t *testing.T) {
	f := newFixture(t)
	f.addIssuer("shop")
	is := new(ChanceryIssuer)
	check(t, f.kube.Get(t.Context(), kube.ObjectKey{Namespace: "shop", Name: "main"}, is))
	is.Generation++
	if is.checkReady() == nil {
		t.Error("the condition of the previous generation counts")
	}
}

func TestIssuerIsCheckedInItsNamespace(t *testing.T) {
	f := newFixture(t)
	f.addIssuer("shop")
	f.addIssuer("")
	check(t, f.kube.Delete(t.Context(), &corev1.ServiceAccount{ObjectMeta: named("shop", "requester")}))
	if f.recheck("shop") == nil {
		t.Error("the issuer is ready without a service account in its namespace")
	}
	check(t, f.recheck(""))
}
