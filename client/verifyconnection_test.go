package client

import (
	"cmp"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// certificateNode reports the same status for every certificate.
type certificateNode struct {
	*fakeNode
	ca *statusCA

	mu     sync.Mutex
	status wire.CertificateStatus // without a Status, the node is unavailable

	bySubject map[string]wire.CertificateStatus // if set, it replaces status; other subjects are unknown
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
		s.FingerprintSHA256 = path.Base(path.Dir(r.URL.Path))
		if n.bySubject != nil {
			s.CertificateStatus = n.bySubject[s.Subject]
			s.Serial, s.Status = path.Base(r.URL.Path), cmp.Or(s.Status, wire.Unknown)
		}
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
			if err := cache.checkLeaf(n.issue(10 + serial).Leaf); err != nil {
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

func TestVerifyConnectionChecksPresentedChain(t *testing.T) {
	type chain = []*x509.Certificate
	type statuses = map[string]wire.CertificateStatus
	subject := func(cert *x509.Certificate, id []byte) string {
		return wire.IssuedBySubject(sha256.Sum256(id), lifecycle.NewRawSerial(cert.SerialNumber.Bytes()))
	}
	link := func(cert, signer *x509.Certificate) string { return subject(cert, signer.RawSubjectPublicKeyInfo) }
	name := func(cert *x509.Certificate) string { return subject(cert, cert.RawIssuer) }
	synctest.Test(t, func(t *testing.T) {
		by := func(ca *x509.Certificate, status string) wire.CertificateStatus {
			kid, err := (&jose.JSONWebKey{Key: ca.PublicKey}).Thumbprint(crypto.SHA256)
			if err != nil {
				t.Fatal(err)
			}
			return wire.CertificateStatus{Status: status, Issuer: "corp", IssuerKID: wire.Text(base64.RawURLEncoding.EncodeToString(kid))}
		}
		a, b := newTestCA(t), newTestCA(t) // two roots with one name
		root, other, webKey := a.ca, b.ca, a.newKey()
		cross := a.certify(a.template(2, root.Subject.CommonName), other, a.key, b.key)
		web := a.certify(a.template(3, "web"), root, webKey, a.key)
		earlier := a.certify(a.template(4, "web"), root, webKey, a.key)
		twin := a.certify(a.template(5, "web"), root, b.key, a.key)
		leaf := a.certify(a.template(7, "app"), web, a.newKey(), webKey)
		copied := a.certify(a.template(7, "admin"), twin, a.newKey(), b.key)
		direct, crossed, long := chain{leaf, web, root}, chain{leaf, web, cross, other}, chain{leaf, web}
		for i := range int64(maxChainLookups) {
			long = append(long, a.certify(a.template(10+i, root.Subject.CommonName), root, a.key, a.key))
		}
		for _, tt := range []struct {
			name      string
			chains    []chain
			statuses  statuses
			wantError string
		}{
			{"no revocation", []chain{crossed}, statuses{}, ""},
			{"copied serial number", []chain{{copied, twin, root}}, statuses{}, "different certificate"},
			{"revoked earlier certificate", []chain{{leaf, earlier, root}}, statuses{link(earlier, root): by(root, wire.Revoked)}, "revoked"},
			{"the CA's other certificate", []chain{direct}, statuses{link(earlier, root): by(root, wire.Revoked)}, ""},
			{"hold", []chain{direct}, statuses{link(web, root): by(root, wire.CertificateOnHold)}, "on_hold"},
			{"indeterminate", []chain{direct}, statuses{link(web, root): {Status: wire.Indeterminate}}, "indeterminate"},
			{"invalid response", []chain{direct}, statuses{link(web, root): {Status: "fine"}}, "in its chain"},
			{"external CA's CRL", []chain{direct}, statuses{link(web, root): {Status: wire.Revoked}}, "revoked"},
			{"revoked cross-certificate", []chain{crossed}, statuses{link(cross, other): by(other, wire.Revoked)}, "revoked"},
			{"second chain", []chain{crossed, direct}, statuses{link(cross, other): by(other, wire.Revoked)}, ""},
			{"revoked trust anchor", []chain{{leaf, earlier}}, statuses{subject(earlier, earlier.Raw): by(root, wire.Revoked)}, "revoked"},
			{"revoked namesake", []chain{direct}, statuses{name(web): by(other, wire.Revoked)}, ""},
			{"too long", []chain{slices.Concat(long, chain{root})}, statuses{}, "more than 32"},
			{"status without a fingerprint", []chain{direct}, statuses{subject(leaf, leaf.Raw): by(web, wire.Good)}, "no fingerprint"},
		} {
			stored := by(web, wire.Good)
			stored.FingerprintSHA256 = fmt.Sprintf("%x", sha256.Sum256(leaf.Raw))
			if _, ok := tt.statuses[subject(leaf, leaf.Raw)]; !ok {
				tt.statuses[subject(leaf, leaf.Raw)] = stored
			}
			tt.statuses[name(leaf)] = stored
			n, c := startCertificateNode(t)
			n.mu.Lock()
			n.bySubject = tt.statuses
			n.mu.Unlock()
			verify, peer := c.VerifyConnection(time.Minute), tls.ConnectionState{VerifiedChains: tt.chains}
			err := verify(peer)
			if (err == nil) != (tt.wantError == "") || !strings.Contains(fmt.Sprint(err), tt.wantError) {
				t.Errorf("%s: got %v, want %q", tt.name, err, tt.wantError)
			}
			before := len(n.requests())
			if err == nil && (verify(peer) != nil || len(n.requests()) != before) {
				t.Errorf("%s: the chain was not cached", tt.name)
			}
		}
	})
}
