package client

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"math/big"
	"net/http"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

// certificateNode reports the same status for every certificate.
type certificateNode struct {
	*fakeNode
	ca *statusCA

	mu     sync.Mutex
	status wire.CertificateStatus // without a Status, the node is unavailable
}

func startCertificateNode(t *testing.T) (*certificateNode, *Client) {
	n := &certificateNode{ca: newStatusCAAt(t, time.Now(), ourCluster), status: wire.CertificateStatus{Status: wire.Good}}
	n.fakeNode = startNode(t, func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Millisecond) // lets concurrent handshakes overlap
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.status.Status == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		s := wire.CertificateClaims{Statement: claims().Statement, CertificateStatus: n.status}
		s.Issuer, s.Serial, s.Subject = "corp", path.Base(r.URL.Path), strings.TrimPrefix(r.URL.Path, "/status/")
		s.AsOf, s.ExpiresAt, s.Nonce = wire.AsTime(time.Now()), wire.AsTime(time.Now().Add(5*time.Second)), r.URL.Query().Get(wire.QueryNonce)
		header := n.ca.header()
		header["typ"] = wire.TypCertificate
		_ = json.NewEncoder(w).Encode(wire.CertificateAnswer{Signed: true, JWS: n.ca.jws(header, s)}) // the client reports a failure
	})
	return n, statusClient(t, n.ca, n.fakeNode)
}

func (n *certificateNode) report(status string, deadline *wire.ChainDeadline) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.status = wire.CertificateStatus{Status: status, Deadline: deadline}
}

func (n *certificateNode) issue(serial int64) tls.Certificate {
	leaf := n.ca.issue(&x509.Certificate{SerialNumber: big.NewInt(serial), DNSNames: []string{"peer"}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)},
		n.ca.cert, n.ca.key.Public())
	return tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: n.ca.key, Leaf: leaf}
}

func verified(cert tls.Certificate) tls.ConnectionState {
	return tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{cert.Leaf}}}
}

func TestVerifyConnectionFailsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startCertificateNode(t)
		cert := n.issue(7)
		verify := c.VerifyConnection(0)
		for _, tt := range []struct {
			status   string
			deadline *wire.ChainDeadline
			accepted bool
		}{
			{wire.Good, nil, true},
			{wire.Good, &wire.ChainDeadline{At: wire.AsTime(time.Now().Add(time.Hour))}, true},
			{wire.Good, &wire.ChainDeadline{At: wire.AsTime(time.Now().Add(time.Minute)), Passed: true}, false},
			{wire.Revoked, nil, false},
			{wire.CertificateOnHold, nil, false},
			{wire.Unknown, nil, false},
			{"", nil, false},
		} {
			n.report(tt.status, tt.deadline)
			if err := verify(verified(cert)); (err == nil) != tt.accepted {
				t.Errorf("status %q, deadline %+v: %v", tt.status, tt.deadline, err)
			}
		}
		n.report(wire.Good, nil)
		if err := verify(tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert.Leaf}}); err == nil {
			t.Error("accepted an unverified certificate")
		}
	})
}

func TestVerifyConnectionCaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startCertificateNode(t)
		peer, verify := verified(n.issue(7)), c.VerifyConnection(time.Minute)
		n.report("", nil)
		if verify(peer) == nil {
			t.Fatal("accepted a peer without a status")
		}
		before := len(n.requests())
		n.report(wire.Good, &wire.ChainDeadline{At: wire.AsTime(time.Now().Add(30 * time.Second))})
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				if err := verify(peer); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		time.Sleep(30 * time.Second)
		if verify(peer) == nil {
			t.Error("a cached status outlasted its deadline")
		}
		if got := len(n.requests()) - before; got != 1 {
			t.Errorf("%d requests, want 1", got)
		}

		cache := &statusCache{client: c, maxAge: time.Minute, limit: 3}
		n.report(wire.Good, nil)
		for serial := range int64(5) {
			if err := cache.check(n.issue(10 + serial).Leaf); err != nil {
				t.Error(err)
			}
		}
		if len(cache.lookups) != cache.limit {
			t.Errorf("%d cached statuses, want %d", len(cache.lookups), cache.limit)
		}
	})
}

func TestVerifyConnectionChecksResumedSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := startCertificateNode(t)
		certs := []tls.Certificate{n.issue(7)}
		server := &tls.Config{Certificates: certs, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: n.ca.pool(), VerifyConnection: c.VerifyConnection(time.Minute)}
		peer := &tls.Config{Certificates: certs, RootCAs: n.ca.pool(), ServerName: "peer", ClientSessionCache: tls.NewLRUClientSessionCache(1)}
		handshake := func() (resumed bool, err error) {
			l := memnet.Listen()
			defer l.Close()
			b, dialErr := memnet.Dial(t.Context(), "tcp", l.Addr().String())
			a, acceptErr := l.Accept()
			if err := errors.Join(dialErr, acceptErr); err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			defer synctest.Wait()
			defer a.Close()
			go func() { _, _ = tls.Client(b, peer).Read(make([]byte, 1)) }() // receives the ticket, and fails when a is closed
			conn := tls.Server(a, server)
			err = conn.Handshake()
			return conn.ConnectionState().DidResume, err
		}
		if _, err := handshake(); err != nil {
			t.Fatal(err)
		}
		n.report(wire.Revoked, nil)
		if resumed, err := handshake(); !resumed || err != nil {
			t.Fatalf("within maxAge: resumed %t, %v", resumed, err)
		}
		time.Sleep(time.Minute)
		if resumed, err := handshake(); !resumed || err == nil || !strings.Contains(err.Error(), "revoked") {
			t.Errorf("after maxAge: resumed %t, %v", resumed, err)
		}
	})
}
