package main

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	cmapi "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kube "sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// fixture is a controller between a fake Kubernetes and a fake Chancery. A test may change the
// responses between calls of the controller.
type fixture struct {
	*connector
	t *testing.T

	mu        sync.Mutex // guards the rest against concurrent handlers
	decision  wire.Decision
	issuer    wire.Issuer
	profile   wire.Profile
	issueErr  *wire.Error
	authErr   *wire.Error // the response to every request
	members   func(nonce string) []wire.MemberStatement
	tokens    map[string]bool // all that Chancery has received
	orders    []wire.IssueCertificate
	serials   map[string]int // by request ID
	statusErr error          // fails the updates of a status in Kubernetes
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, decision: wire.Decision{Allowed: true}, tokens: map[string]bool{}, serials: map[string]int{}, issuer: wire.Issuer{
		Name: "pods", RootsPEM: "other root\n",
		Instances: []wire.IssuerInstance{{KID: "k", State: "active", Condition: lifecycle.Ready}},
		CAs:       []wire.CAHealth{{KID: "k", Holders: []wire.Holder{{State: "removed"}, {State: "running"}}}},
	}}
	server := httptest.NewTLSServer(http.HandlerFunc(f.serve))
	t.Cleanup(server.Close)
	scheme, err := newScheme()
	check(t, err)
	f.connector = &connector{addrs: server.URL, namespace: "pki", caConfigMap: "ca", serviceAccount: "requester", audience: "chancery"}
	f.kube = fake.NewClientBuilder().WithScheme(scheme).
		WithStatusSubresource(&cmapi.CertificateRequest{}, &ChanceryIssuer{}, &ChanceryClusterIssuer{}).
		WithInterceptorFuncs(interceptor.Funcs{SubResourceCreate: createToken, SubResourceUpdate: f.updateStatus}).Build()
	f.create(&corev1.ConfigMap{ObjectMeta: named("pki", "ca"), Data: map[string]string{bundleKey: pemOf(server.Certificate().Raw)}})
	for _, namespace := range []string{"pki", "shop", "bank"} {
		f.create(&corev1.ServiceAccount{ObjectMeta: named(namespace, "requester")})
	}
	return f
}

// createToken returns a token that describes its own request.
func createToken(ctx context.Context, c kube.Client, _ string, account, request kube.Object, _ ...kube.SubResourceCreateOption) error {
	token := request.(*authv1.TokenRequest)
	token.Status.Token = fmt.Sprintf("%s/%s/%s/%d", account.GetNamespace(), account.GetName(), strings.Join(token.Spec.Audiences, "+"), *token.Spec.ExpirationSeconds)
	return c.Get(ctx, kube.ObjectKeyFromObject(account), account)
}

func (f *fixture) updateStatus(ctx context.Context, c kube.Client, _ string, object kube.Object, _ ...kube.SubResourceUpdateOption) error {
	if f.statusErr != nil {
		return f.statusErr
	}
	return c.Status().Update(ctx, object)
}

func (f *fixture) serve(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), wire.BearerScheme); ok {
		f.tokens[token] = true
	}
	var response any
	switch r.URL.Path {
	case wire.PathCanI:
		response = f.decision
	case wire.Path(wire.PathIssuer, "pods"):
		response = f.issuer
	case wire.Path(wire.PathProfile, "pod"):
		response = f.profile
	case wire.Path(wire.PathIssueCertificate, "pods"):
		response = f.issue(r)
	case wire.PathMembers:
		response = wire.MemberStatements{Statements: f.members(r.URL.Query().Get(wire.QueryNonce))}
	default:
		response = wire.Errorf(wire.NotFound, "there is no %s", r.URL.Path)
	}
	if f.authErr != nil {
		response = f.authErr
	}
	w.Header().Set("Content-Type", wire.TypeJSON)
	if refused, ok := response.(*wire.Error); ok {
		w.WriteHeader(refused.Code.Info().Status)
	}
	if err := json.NewEncoder(w).Encode(response); err != nil {
		f.t.Error(err)
	}
}

func (f *fixture) issue(r *http.Request) any {
	if f.issueErr != nil {
		return f.issueErr
	}
	var order wire.IssueCertificate
	if err := json.NewDecoder(r.Body).Decode(&order); err != nil {
		f.t.Error(err)
	}
	f.orders = append(f.orders, order)
	id := r.Header.Get(wire.HeaderRequestID)
	if f.serials[id] == 0 {
		f.serials[id] = len(f.serials) + 1
	}
	serial := fmt.Sprint(f.serials[id])
	return wire.IssuedCertificate{Serial: serial, PEM: "leaf " + serial + "\n", ChainPEM: "chain\n", RootPEM: "own root\n"}
}

func (f *fixture) create(object kube.Object) {
	f.t.Helper()
	check(f.t, f.kube.Create(f.t.Context(), object))
}

func named(namespace, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name}
}

func pemOf(der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
