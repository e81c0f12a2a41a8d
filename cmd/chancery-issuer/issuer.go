package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	kube "sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	conditionReady = "Ready"
	checkInterval  = time.Minute // of an issuer that is ready
)

// issuerReconciler maintains the condition Ready of both kinds of issuer.
type issuerReconciler struct{ *connector }

func (r issuerReconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	object, is := newIssuer(req.NamespacedName)
	if err := r.kube.Get(ctx, req.NamespacedName, object); err != nil {
		return ctrl.Result{}, kube.IgnoreNotFound(err)
	}
	namespace := cmp.Or(is.Namespace, r.namespace)
	ready := metav1.Condition{Type: conditionReady, ObservedGeneration: is.Generation, Status: metav1.ConditionTrue, Reason: "Checked",
		Message: fmt.Sprintf("issuer %s can sign for namespace %s", is.Spec.Issuer, namespace)}
	err := r.check(ctx, namespace, is.Spec)
	if err != nil {
		ready.Status, ready.Reason, ready.Message = metav1.ConditionFalse, "CannotIssue", describe(err)
	}
	if meta.SetStatusCondition(&is.Status.Conditions, ready) {
		err = errors.Join(err, r.kube.Status().Update(ctx, object))
	}
	if err != nil {
		return ctrl.Result{}, err
	}
	return ctrl.Result{RequeueAfter: checkInterval}, nil
}

// check returns why a namespace cannot get certificates now. It does not check the profile's rules
// for names, which depend on the request.
func (c *connector) check(ctx context.Context, namespace string, spec IssuerSpec) error {
	api, err := c.connectAs(ctx, namespace)
	if err != nil {
		return err
	}
	defer api.Close()
	decision, err := api.CanI(ctx, wire.CanI{Verb: "cert sign", Key: spec.Issuer})
	if err != nil {
		return err
	}
	if !decision.Allowed {
		return errors.New(decision.Why)
	}
	// Like issuing, a linearizable read needs a quorum.
	is, err := api.Issuer(ctx, spec.Issuer, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	if err := checkSigners(is); err != nil {
		return err
	}
	profile, err := api.Profile(ctx, spec.Profile)
	if err != nil {
		return err
	}
	if usage := profile.Terms.Usage; slices.Contains(usage, compose.UsageSSHLogin) || slices.Contains(usage, compose.UsageSSHHost) {
		return fmt.Errorf("profile %s is for SSH certificates", spec.Profile)
	}
	return nil
}

// checkSigners requires a running node that has the active key and a valid CA certificate for it.
func checkSigners(is *wire.Issuer) error {
	for _, ca := range is.CAs {
		active := slices.ContainsFunc(is.Instances, func(i wire.IssuerInstance) bool { return i.KID == ca.KID && i.State == lifecycle.Active.String() })
		running := slices.ContainsFunc(ca.Holders, func(h wire.Holder) bool { return h.State == "running" })
		if active && running && !ca.Revoked {
			return nil
		}
	}
	return fmt.Errorf("no running node has an active key and a valid CA certificate of issuer %s; see `chancery issuer show %[1]s`", is.Name)
}

// checkReady returns why the controller must not use an issuer yet.
func (is *ChanceryIssuer) checkReady() error {
	ready := meta.FindStatusCondition(is.Status.Conditions, conditionReady)
	if ready == nil || ready.ObservedGeneration != is.Generation {
		return fmt.Errorf("issuer %s has not been checked yet", is.Name)
	}
	if ready.Status != metav1.ConditionTrue {
		return fmt.Errorf("issuer %s is not ready: %s", is.Name, ready.Message)
	}
	return nil
}

// describe returns the text of an error with Chancery's hint.
func describe(err error) string {
	if refused, ok := errors.AsType[*wire.Error](err); ok && refused.Hint != "" {
		return fmt.Sprintf("%v (hint: %s)", err, refused.Hint)
	}
	return err.Error()
}
