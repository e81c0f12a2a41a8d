//go:build linux

package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestCertificatesOfRemovedNodeAreRejected(t *testing.T) {
	f, ctx := newAuthzCluster(t), t.Context()
	f.join(t, "n2")
	n3 := f.join(t, "n3")
	var status *x509.Certificate
	pollUntil(t, "n3 has a status certificate", func() bool {
		status, _ = n3.files.store.LoadStatusLeaf(must(n3.files.store.LoadOrCreateStatusKey())(t))
		return status != nil
	})
	// Before format 6, the leader issued this certificate.
	fromLeader := must(f.n1.files.ca.IssueNode(n3.files.key.Public(), n3.config.hosts(), time.Now()))(t)
	must(f.n1.verifyPeer([]*x509.Certificate{fromLeader}))(t)

	must(f.admin.RemoveNode(ctx, "n3", wire.RemoveNode{Compromised: true, Reason: "test"}))(t)
	n3.shutdown()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(must(f.admin.Cluster(ctx))(t).CABundle))
	for name, leaf := range map[string]*x509.Certificate{"TLS": n3.cert.Leaf(), "status": status} {
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err == nil {
			t.Errorf("the new bundle verifies the %s certificate", name)
		}
	}
	if _, err := f.n1.verifyPeer([]*x509.Certificate{fromLeader}); !errors.Is(err, identity.ErrUntrusted) {
		t.Errorf("a node that relays to the removed node: got %v", err)
	}

	var gotToken atomic.Bool
	removed := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			gotToken.Store(true)
		}
		w.WriteHeader(http.StatusForbidden)
	}))
	removed.TLS = &tls.Config{Certificates: []tls.Certificate{*must(n3.files.key.TLS(fromLeader))(t)}}
	removed.StartTLS()
	defer removed.Close()
	c := must(client.New(client.Config{Addrs: []string{removed.URL}, CA: roots, Token: "secret", Timeout: authzTimeout}))(t)
	defer c.Close()
	if _, err := c.WhoAmI(ctx); err == nil || gotToken.Load() {
		t.Errorf("the SDK sent its token to the removed node: %v", err)
	}
}

func TestClientWithFirstCAReachesAnyNode(t *testing.T) {
	f, ctx := newAuthzCluster(t), t.Context()
	n2 := f.join(t, "n2")
	must(f.admin.CreateKey(ctx, wire.CreateKey{Name: "ci", Purpose: lifecycle.ForArtifact, Owner: "me", BusinessReason: "test"}))(t)
	first := f.n1.files.ca.Certificate()
	pool := x509.NewCertPool()
	pool.AddCert(first)
	file := writeTemp(t, string(must(identity.NewBundle(first))(t).PEM()))
	pollUntil(t, "n2 signs status responses", func() bool {
		_, err := f.admin.KeyStatus(ctx, "ci", client.At(n2.config.Advertise.Public))
		return err == nil
	})
	for name, config := range map[string]client.Config{"CA": {CA: pool}, "CAFile": {CAFile: file}} {
		config.Addrs, config.Public = []string{n2.config.Advertise.API}, []string{"http://" + n2.config.Advertise.Public}
		config.Certificate, config.Timeout = &f.adminCert, authzTimeout
		api, public := must(client.New(config))(t), must(client.New(config))(t)
		if _, err := api.WhoAmI(ctx); err != nil {
			t.Errorf("%s: first API request: %v", name, err)
		}
		if _, err := public.KeyStatus(ctx, "ci"); err != nil {
			t.Errorf("%s: first status request: %v", name, err)
		}
		api.Close()
		public.Close()
	}
}

func TestJoinFollowsLeaderThatTokenDoesNotPin(t *testing.T) {
	f, ctx := newAuthzCluster(t), t.Context()
	f.changeSettings(t, func(s *lifecycle.Settings) { s.Timing = lifecycle.TimingWAN }) // fewer elections on a slow machine
	token := must(f.admin.CreateJoinToken(ctx, wire.CreateJoinToken{}))(t)
	n2 := f.join(t, "n2")
	must(f.admin.Promote(ctx, "n2", wire.Promote{Voter: true}))(t)
	pollUntil(t, "n2 leads", func() bool {
		if !n2.node.Leadership().Self {
			_, _ = f.admin.TransferLeader(ctx, wire.TransferLeader{Target: "n2"}) // retried until n2 has caught up
		}
		return n2.node.Leadership().Self
	})
	must(Join(ctx, authzConfig(t, "n3"), JoinRequest{TokenFile: writeTemp(t, token.Token), Version: "test"}))(t)
}
