// Command chancery-issuer is an external issuer for cert-manager. It has one Chancery cluster sign
// the approved CertificateRequests that refer to a ChanceryIssuer or a ChanceryClusterIssuer.
//
// The controller has no credential of its own. For each request, it gets a short-lived token of
// one service account in the request's namespace, and Chancery decides what that token may have.
//
// A tenant may control every resource in its namespace. The address, the trusted CAs, the token's
// audience and the service account's name are therefore flags, and an issuer resource contains
// only two names. A tenant cannot redirect a token, or make the controller read or dial anything.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"time"

	cmapi "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/klog/v2"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	kube "sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
)

// Set by the linker.
var version, commit string

const (
	workers = 4 // per kind of resource

	// A failure is retried with a delay that doubles from minRetry to maxRetry.
	minRetry = time.Second
	maxRetry = 30 * time.Second
)

func main() {
	c := new(connector)
	flag.StringVar(&c.addrs, "addr", "", "connect to Chancery's API at `HOST:PORT`; separate several with commas")
	flag.StringVar(&c.namespace, "namespace", "", "read the CA bundle, and check cluster-wide issuers, in `NAMESPACE`")
	flag.StringVar(&c.caConfigMap, "ca-configmap", "", "read Chancery's CA bundle from the key "+bundleKey+" of the ConfigMap `NAME`")
	flag.StringVar(&c.serviceAccount, "service-account", "", "authenticate as the service account `NAME` in each request's namespace")
	flag.StringVar(&c.audience, "audience", "", "request tokens for `AUDIENCE`")
	flag.Parse()

	logger := logr.FromSlogHandler(slog.Default().Handler())
	ctrl.SetLogger(logger)
	klog.SetLogger(logger)
	slog.Info("starting", "version", version, "commit", commit)
	if err := run(ctrl.SetupSignalHandler(), c); err != nil {
		slog.Error("stopped", "err", err)
		os.Exit(1)
	}
}

// run needs no leader election. Two controllers that sign the same request get the same certificate.
func run(ctx context.Context, c *connector) error {
	// Kubernetes would take an empty audience for that of the API server.
	for _, name := range []string{"addr", "namespace", "ca-configmap", "service-account", "audience"} {
		if flag.Lookup(name).Value.String() == "" {
			return fmt.Errorf("the flag -%s is required", name)
		}
	}
	config, err := ctrl.GetConfig()
	if err != nil {
		return err
	}
	scheme, err := newScheme()
	if err != nil {
		return err
	}
	mgr, err := ctrl.NewManager(config, ctrl.Options{
		Scheme:  scheme,
		Metrics: metrics.Options{BindAddress: "0"}, // no listener
		// A cache would need permission to list all ConfigMaps.
		Client: kube.Options{Cache: &kube.CacheOptions{DisableFor: []kube.Object{&corev1.ConfigMap{}}}},
	})
	if err != nil {
		return err
	}
	c.kube = mgr.GetClient()

	watch := func(kind kube.Object, changes predicate.Predicate) *builder.Builder {
		return ctrl.NewControllerManagedBy(mgr).For(kind, builder.WithPredicates(changes)).WithOptions(controller.Options{
			MaxConcurrentReconciles: workers,
			RateLimiter:             workqueue.NewTypedItemExponentialFailureRateLimiter[ctrl.Request](minRetry, maxRetry),
		})
	}
	if err := errors.Join(
		watch(&ChanceryIssuer{}, predicate.GenerationChangedPredicate{}).Complete(issuerReconciler{c}),
		watch(&ChanceryClusterIssuer{}, predicate.GenerationChangedPredicate{}).Complete(issuerReconciler{c}),
		watch(&cmapi.CertificateRequest{}, decisionChanged).Complete(requestReconciler{c}),
		mgr.Add(manager.RunnableFunc(c.followMembers)),
	); err != nil {
		return err
	}
	return mgr.Start(ctx)
}

func newScheme() (*runtime.Scheme, error) {
	s := runtime.NewScheme()
	addIssuerKinds(s)
	return s, errors.Join(corev1.AddToScheme(s), cmapi.AddToScheme(s))
}
