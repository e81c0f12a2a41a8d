package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	cmapi "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	cmmeta "github.com/cert-manager/cert-manager/pkg/apis/meta/v1"
	"github.com/google/uuid"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	kube "sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// requestIDLifetime is how long Chancery accepts a request ID, and stores its certificate for retries.
const requestIDLifetime = 24 * time.Hour

// decisionChanged drops the updates that the controller makes itself, which would bypass the delay
// between retries. The spec of a request is immutable.
var decisionChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	was, now := e.ObjectOld.(*cmapi.CertificateRequest), e.ObjectNew.(*cmapi.CertificateRequest)
	return was.UID != now.UID || isApproved(was) != isApproved(now) || isDenied(was) != isDenied(now)
}}

// requestReconciler signs CertificateRequests.
type requestReconciler struct{ *connector }

func (r requestReconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	cr := new(cmapi.CertificateRequest)
	if err := r.kube.Get(ctx, req.NamespacedName, cr); err != nil {
		return ctrl.Result{}, kube.IgnoreNotFound(err)
	}
	if cr.Spec.IssuerRef.Group != group || isFinished(cr) {
		return ctrl.Result{}, nil
	}
	if isDenied(cr) {
		return ctrl.Result{}, r.setReady(ctx, cr, cmapi.CertificateRequestReasonDenied, "an approver denied the request")
	}
	if !isApproved(cr) {
		return ctrl.Result{}, nil
	}
	message, err := r.sign(ctx, cr)
	if wire.CodeOf(err) == wire.Unauthenticated {
		message, err = r.checkAndSign(ctx, cr)
	}
	switch {
	case err == nil:
		return ctrl.Result{}, r.setReady(ctx, cr, cmapi.CertificateRequestReasonIssued, message)
	case isPermanent(err):
		return ctrl.Result{}, r.setReady(ctx, cr, cmapi.CertificateRequestReasonFailed, describe(err))
	default:
		return ctrl.Result{}, errors.Join(err, r.setReady(ctx, cr, cmapi.CertificateRequestReasonPending, describe(err)))
	}
}

// sign sets the certificate and the roots in the status of cr, and returns a message for the user.
func (c *connector) sign(ctx context.Context, cr *cmapi.CertificateRequest) (string, error) {
	spec, err := c.readyIssuer(ctx, cr)
	if err != nil {
		return "", err
	}
	api, err := c.connectAs(ctx, cr.Namespace)
	if err != nil {
		return "", err
	}
	defer api.Close()

	// The profile alone decides whether the result is a CA, but the approver has seen isCA.
	profile, err := api.Profile(ctx, spec.Profile)
	if err != nil {
		return "", err
	}
	switch issuesCAs := profile.Terms.CA != nil; {
	case cr.Spec.IsCA && !issuesCAs:
		return "", wire.Errorf(wire.CertificateRefused, "the request sets isCA, but profile %s has no [ca] table", spec.Profile)
	case !cr.Spec.IsCA && issuesCAs:
		return "", wire.Errorf(wire.CertificateRefused, "profile %s issues CA certificates, but the request does not set isCA", spec.Profile)
	}
	is, err := api.Issuer(ctx, spec.Issuer)
	if err != nil {
		return "", err
	}
	order := wire.IssueCertificate{Profile: spec.Profile, CSR: string(cr.Spec.Request)}
	if d := cr.Spec.Duration; d != nil {
		order.TTL = lifecycle.Milliseconds(d.Milliseconds())
	}
	cert, err := api.IssueCertificate(ctx, spec.Issuer, order, client.WithRequestID(requestID(cr, time.Now())))
	if err != nil {
		return "", err
	}

	// A peer's certificate may be below another root, during a rotation or if each node has its own.
	roots := is.RootsPEM
	if !strings.Contains(roots, cert.RootPEM) {
		roots += cert.RootPEM
	}
	if roots == "" {
		cert.Warnings = append(cert.Warnings, "ca.crt is empty, because the issuer's root was not imported")
	}
	cr.Status.Certificate, cr.Status.CA = []byte(cert.PEM+cert.ChainPEM), []byte(roots)
	return strings.Join(slices.Insert(cert.Warnings, 0, "issued certificate "+cert.Serial), "; "), nil
}

// checkAndSign retries a request whose token was rejected. Chancery rejects all tokens while it lacks
// Kubernetes' new signing key or a clock is wrong, and the issuer's condition may not show that yet.
// So the rejection is permanent only if the issuer passes its check now.
func (c *connector) checkAndSign(ctx context.Context, cr *cmapi.CertificateRequest) (string, error) {
	spec, err := c.readyIssuer(ctx, cr)
	if err != nil {
		return "", err
	}
	namespace := c.namespace
	if cr.Spec.IssuerRef.Kind == kindIssuer {
		namespace = cr.Namespace
	}
	if err := c.check(ctx, namespace, spec); err != nil {
		return "", fmt.Errorf("issuer %s is not ready: %s", cr.Spec.IssuerRef.Name, describe(err)) // not wrapped, for isPermanent
	}
	return c.sign(ctx, cr)
}

// readyIssuer returns the spec of the issuer that a request refers to.
func (c *connector) readyIssuer(ctx context.Context, cr *cmapi.CertificateRequest) (IssuerSpec, error) {
	ref := cr.Spec.IssuerRef
	key := kube.ObjectKey{Name: ref.Name}
	switch ref.Kind {
	case kindIssuer:
		key.Namespace = cr.Namespace
	case kindClusterIssuer:
	default:
		return IssuerSpec{}, wire.Errorf(wire.Invalid, "issuerRef.kind must be %s or %s, got %.64q", kindIssuer, kindClusterIssuer, ref.Kind)
	}
	object, is := newIssuer(key)
	if err := c.kube.Get(ctx, key, object); err != nil {
		return IssuerSpec{}, err
	}
	return is.Spec, is.checkReady()
}

// requestID derives a UUIDv7 from the request, so that every attempt gets the same certificate, even
// after a restart. A request that outlasts its ID, in a long outage, continues with the next one.
func requestID(cr *cmapi.CertificateRequest, now time.Time) string {
	created := cr.CreationTimestamp.Time
	at := created.Add(now.Sub(created).Truncate(requestIDLifetime))
	sum := sha256.Sum256([]byte(cr.UID))
	var id uuid.UUID
	binary.BigEndian.PutUint64(id[:], uint64(at.UnixMilli())<<16)
	copy(id[6:], sum[:])
	id[6] = id[6]&0x0f | 0x70 // version
	id[8] = id[8]&0x3f | 0x80 // variant
	return id.String()
}

// isPermanent reports whether Chancery has refused the caller or the request. Everything else is
// retried, because cert-manager waits an hour or more before it replaces a failed request.
func isPermanent(err error) bool {
	if _, unknown := errors.AsType[*client.OutcomeUnknown](err); unknown {
		return false
	}
	switch wire.CodeOf(err) {
	case wire.Unauthenticated, wire.Denied, wire.Invalid, wire.TooLarge, wire.IssuerNotFound, wire.ProfileNotFound,
		wire.CertificateRefused, wire.OutlivesCA, wire.KeyReused, wire.KeyTooOld, wire.KeyCompromised, wire.CertificateRevoked, wire.RequestIDReused:
		return true
	}
	return false
}

// setReady writes the status of cr with a new condition Ready, unless that is unchanged.
func (r requestReconciler) setReady(ctx context.Context, cr *cmapi.CertificateRequest, reason, message string) error {
	ready := condition(cr, cmapi.CertificateRequestConditionReady)
	if ready.Reason == reason && ready.Message == message {
		return nil
	}
	now, status := metav1.Now(), cmmeta.ConditionFalse
	switch reason {
	case cmapi.CertificateRequestReasonIssued:
		status = cmmeta.ConditionTrue
	case cmapi.CertificateRequestReasonFailed, cmapi.CertificateRequestReasonDenied:
		cr.Status.FailureTime = &now
	}
	if ready.Status != status {
		ready.LastTransitionTime = &now
	}
	ready.Status, ready.Reason, ready.Message = status, reason, message
	others := slices.DeleteFunc(cr.Status.Conditions, func(c cmapi.CertificateRequestCondition) bool { return c.Type == ready.Type })
	cr.Status.Conditions = append(others, ready)
	return r.kube.Status().Update(ctx, cr)
}

// condition returns a condition of cr, which has no status if cr lacks it.
func condition(cr *cmapi.CertificateRequest, t cmapi.CertificateRequestConditionType) cmapi.CertificateRequestCondition {
	for _, c := range cr.Status.Conditions {
		if c.Type == t {
			return c
		}
	}
	return cmapi.CertificateRequestCondition{Type: t}
}

func isApproved(cr *cmapi.CertificateRequest) bool {
	return condition(cr, cmapi.CertificateRequestConditionApproved).Status == cmmeta.ConditionTrue
}

func isDenied(cr *cmapi.CertificateRequest) bool {
	return condition(cr, cmapi.CertificateRequestConditionDenied).Status == cmmeta.ConditionTrue
}

func isFinished(cr *cmapi.CertificateRequest) bool {
	switch condition(cr, cmapi.CertificateRequestConditionReady).Reason {
	case cmapi.CertificateRequestReasonIssued, cmapi.CertificateRequestReasonFailed, cmapi.CertificateRequestReasonDenied:
		return true
	}
	return false
}
