package api

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/transport/wire"
)

// signerAndReplacement returns a node that can sign with the key "ci", and one that cannot.
func signerAndReplacement(t *testing.T) (signer, replacement *node) {
	t.Helper()
	signer = start(t)
	key := createCI
	key.Custody, key.Node = "singleton", "n1"
	signer.create(key)
	l := ledgertest.New(t, ledgertest.WithClock(signer.clock), ledgertest.WithState(signer.ledger.Rows()), ledgertest.WithNode(ledgertest.NodeID("node2")))
	replacement = serve(t, l, func(c *Config) { c.Node, c.ForwardTransport = "node2", signer.server.Client().Transport })
	replacement.advertise("n1", signer.server.Listener.Addr().String())
	return signer, replacement
}

// advertise sets a member's API address.
func (n *node) advertise(name, addr string) {
	n.t.Helper()
	row := n.ledger.View().NodeByName(name)
	addrs := row.Addrs
	addrs.API = addr
	n.ledger.Must(n.t, &command.UpdateNode{ID: row.ID, Addrs: addrs, MaxFormat: row.MaxFormat, Version: row.Version, Driver: row.Driver})
}

var (
	signCIPath = wire.Path(wire.PathSign, "ci")
	signHello  = wire.SignRequest{Message: []byte("hello")}
)

func TestSignIsRelayedWithToken(t *testing.T) {
	signer, replacement := signerAndReplacement(t)
	if sig := get[wire.Signature](t, replacement.ask("signer", "POST", signCIPath, signHello)); sig.Node != "n1" {
		t.Errorf("signed by %q, want n1", sig.Node)
	}
	_ = refused(t, replacement.ask("auditor", "POST", signCIPath, signHello), wire.Denied)
	_ = refused(t, replacement.ask("signer", "POST", signCIPath, signHello, headerForwarded, "n3"), wire.InstanceNotHere)

	// The signer checks the token itself: here only it has applied the revocation.
	get[wire.Operation](t, signer.ask("admin", "POST", wire.Path(wire.PathRevokeToken, "token-signer"), "{}"))
	_ = refused(t, replacement.ask("signer", "POST", signCIPath, signHello), wire.Unauthenticated)

	signer.server.Close()
	r := replacement.ask("signer", "POST", signCIPath, signHello)
	if _ = refused(t, r, wire.InstanceNotHere); r.header.Get(wire.HeaderSigners) != signer.server.Listener.Addr().String() {
		t.Errorf("%s = %q", wire.HeaderSigners, r.header.Get(wire.HeaderSigners))
	}
}

func TestOnlyAnUntriedSlowRequestIsRelayed(t *testing.T) {
	if !signsElsewhere(fmt.Errorf("%w: %w", signing.ErrTooSlow, hsm.ErrUnavailable)) || signsElsewhere(hsm.ErrUnavailable) {
		t.Error("a request must be relayed if the key store was not tried, and not after it has failed")
	}
}

func TestSignAtOwnAddressIsNotRelayed(t *testing.T) {
	_, replacement := signerAndReplacement(t)
	replacement.advertise("node2", replacement.server.Listener.Addr().String())
	r := replacement.ask("signer", "POST", signCIPath, signHello)
	if _ = refused(t, r, wire.InstanceNotHere); r.header.Get(wire.HeaderSigners) != "" {
		t.Errorf("%s is set", wire.HeaderSigners)
	}
}

// The renewal route is open, but renewing an untracked certificate authenticates the caller.
func TestRenewalWithClientCertificateIsNotRelayed(t *testing.T) {
	_, replacement := signerAndReplacement(t)
	for principal, wantRelayed := range map[string]bool{"": true, "signer": false} {
		c := &call{API: replacement.api, w: deadlineRecorder{httptest.NewRecorder()}, r: httptest.NewRequest("GET", wire.PathLive, nil), route: &route{kind: open},
			signsWith: keyChoice{unknown: true}, caller: authority.Caller{Principal: principal}}
		err := c.signElsewhere(wire.Errorf(wire.InstanceNotHere, "no key pair"))
		if c.streamed != wantRelayed || (err == nil) != wantRelayed || (c.w.Header().Get(wire.HeaderSigners) == "") != wantRelayed {
			t.Errorf("principal %q: relayed = %t, err = %v, header = %v", principal, c.streamed, err, c.w.Header())
		}
	}
}

type deadlineRecorder struct{ *httptest.ResponseRecorder }

func (deadlineRecorder) SetWriteDeadline(time.Time) error { return nil }

func TestLateRelayedSignatureIsDropped(t *testing.T) {
	_, replacement := signerAndReplacement(t)
	c := &call{API: replacement.api, w: httptest.NewRecorder(), r: httptest.NewRequest("POST", signCIPath, nil)}
	c.ForwardTransport = lateTransport{}
	if c.relayWithin("n1.test:7600", time.Millisecond) || c.streamed {
		t.Error("the response was relayed")
	}
}

// lateTransport responds after the request's deadline.
type lateTransport struct{}

func (lateTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestTunnel(t *testing.T) {
	signer, replacement := signerAndReplacement(t)
	path := wire.PathTunnel + "?to=" + signer.server.Listener.Addr().String()
	upgrade := []string{"Connection", "Upgrade", "Upgrade", wire.TunnelProtocol}
	_ = refused(t, replacement.ask("", "GET", path, nil, upgrade...), wire.Unauthenticated)
	_ = refused(t, replacement.ask("nobody", "GET", path, nil), wire.Invalid)
	_ = refused(t, replacement.ask("nobody", "GET", wire.PathTunnel+"?to="+replacement.server.Listener.Addr().String(), nil, upgrade...), wire.Invalid) // not advertised

	config := signer.server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	config.ServerName = "127.0.0.1"
	outer, err := tls.Dial("tcp", replacement.server.Listener.Addr().String(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer outer.Close()
	req := httptest.NewRequest("GET", path, nil)
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {wire.TunnelProtocol}, "Authorization": {"Bearer " + secrets["signer"]}}
	if err := req.Write(outer); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(outer), req)
	if err != nil {
		t.Fatal(err)
	}
	if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %s, %v", resp.Status, err)
	}
	if err := contract().check(req, reply{resp.StatusCode, resp.Header, nil}); err != nil {
		t.Error(err)
	}

	signer.client().Transport = &http.Transport{TLSClientConfig: config, DialContext: func(context.Context, string, string) (net.Conn, error) { return outer, nil }}
	// The credential that opened the tunnel grants nothing inside it.
	_ = refused(t, signer.ask("", "POST", signCIPath, signHello), wire.Unauthenticated)
	get[wire.Signature](t, signer.ask("signer", "POST", signCIPath, signHello))

	held := 0
	for replacement.api.tunnels.acquire("nobody") {
		held++
	}
	_ = refused(t, replacement.ask("nobody", "GET", path, nil, upgrade...), wire.Busy)
	if limit := replacement.api.Limits.maxTunnels(); held > limit/2+1 || !replacement.api.tunnels.acquire("admin") {
		t.Errorf("one principal holds %d of %d tunnels, or another gets none", held, limit)
	}
}

// kubectl port-forward exits after one of its connections is reset.
func TestEndedTunnelDoesNotResetTheCaller(t *testing.T) {
	signer, replacement := signerAndReplacement(t)
	config := signer.server.Client().Transport.(*http.Transport).TLSClientConfig
	outer, err := tls.Dial("tcp", replacement.server.Listener.Addr().String(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer outer.Close()
	req := httptest.NewRequest("GET", wire.PathTunnel+"?to="+signer.server.Listener.Addr().String(), nil)
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {wire.TunnelProtocol}, "Authorization": {"Bearer " + secrets["signer"]}}
	if err := req.Write(outer); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(outer), req)
	if err != nil {
		t.Fatal(err)
	}
	if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %s, %v", resp.Status, err)
	}

	began := time.Now()
	if _, err := io.WriteString(outer, "not a handshake, so the member disconnects"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, outer); err != nil {
		t.Fatal(err)
	}
	// A closed socket responds to the first write with a reset, which fails the next.
	for range 3 {
		time.Sleep(10 * time.Millisecond)
		_, err := io.WriteString(outer, "late")
		if time.Since(began) >= tunnelLinger {
			t.Skip("the machine is too slow to write before the node closes the connection")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A member chooses its own address, so that address may lead to any service.
func TestTunnelRequiresNodeAtAddress(t *testing.T) {
	_, replacement := signerAndReplacement(t)
	service := httptest.NewServer(http.NotFoundHandler())
	defer service.Close()
	replacement.advertise("n1", service.Listener.Addr().String())

	req, err := http.NewRequestWithContext(t.Context(), "GET", replacement.server.URL+wire.PathTunnel+"?to="+service.Listener.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {wire.TunnelProtocol}, "Authorization": {"Bearer " + secrets["nobody"]}}
	resp, err := replacement.client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	if err := resp.Body.Close(); err != nil || resp.StatusCode != wire.Errorf(wire.Busy, "").HTTPStatus() {
		t.Errorf("got %s, %v", resp.Status, err)
	}
}
