package client

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

// dropping returns a dialer whose packets to the given servers are lost.
func dropping(t *testing.T, servers ...*httptest.Server) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if !slices.ContainsFunc(servers, func(s *httptest.Server) bool { return hostOf(s.URL) == addr }) {
			return memnet.Dial(ctx, network, addr)
		}
		select {
		case <-ctx.Done():
		case <-t.Context().Done():
		case <-time.After(dialTimeout):
		}
		return nil, context.DeadlineExceeded
	}
}

// tunnelingTo opens tunnels to one server, and passes other requests to handle.
func tunnelingTo(t *testing.T, to *httptest.Server, handle http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != wire.PathTunnel {
			handle(w, r)
			return
		}
		if r.URL.Query().Get(wire.QueryTo) != hostOf(to.URL) {
			refuse(w, wire.Busy)
			return
		}
		member, err := memnet.Dial(r.Context(), "tcp", hostOf(to.URL))
		if err != nil {
			t.Error(err)
			return
		}
		defer member.Close()
		caller, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = io.WriteString(caller, "HTTP/1.1 101 Switching Protocols\r\n\r\n") // the client will see what arrived
		go func() {
			defer caller.Close()
			_, _ = io.Copy(caller, member) // any error ends the tunnel
		}()
		_, _ = io.Copy(member, caller) // likewise
	}
}

func TestChangeInPartialPartition(t *testing.T) {
	const cutOff, leader, connected = 0, 1, 2
	for _, c := range []struct {
		name             string
		addrs, unreached []int
		within           time.Duration
	}{
		{"every address", []int{cutOff, leader, connected}, []int{leader}, time.Second},
		{"the leader's address first", []int{leader, connected}, []int{leader}, time.Second},
		{"only the connected node", []int{connected}, []int{leader}, directTimeout},
		{"only the cut-off node", []int{cutOff}, []int{leader}, directTimeout},
		{"the client reaches only the cut-off node", []int{cutOff}, []int{leader, connected}, 3 * directTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var changes atomic.Int64
				var nodes [3]*httptest.Server
				nodes[leader] = quietTLS(t, nil, func(w http.ResponseWriter, r *http.Request) {
					changes.Add(1)
					operating("key.revoke")(w, r)
				})
				nodes[connected] = quietTLS(t, nil, tunnelingTo(t, nodes[leader], func(w http.ResponseWriter, r *http.Request) {
					http.Redirect(w, r, nodes[leader].URL, http.StatusTemporaryRedirect)
				}))
				nodes[cutOff] = quietTLS(t, nil, tunnelingTo(t, nodes[connected], func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set(wire.HeaderConnected, hostOf(nodes[connected].URL))
					refuse(w, wire.NotLeader)
				}))
				cfg := Config{CA: poolOf([]*x509.Certificate{nodes[leader].Certificate()})}
				for _, i := range c.addrs {
					cfg.Addrs = append(cfg.Addrs, nodes[i].URL)
				}
				var unreached []*httptest.Server
				for _, i := range c.unreached {
					unreached = append(unreached, nodes[i])
				}
				cfg.Dial = dropping(t, unreached...)
				began := time.Now()
				if _, err := newClient(t, cfg).operate(t.Context(), wire.PathKey, "ci", struct{}{}, nil); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(began); took > c.within || changes.Load() != 1 {
					t.Errorf("the leader got %d requests after %v, want 1 within %v", changes.Load(), took, c.within)
				}
			})
		})
	}
}

// The only configured node knows the leader, but cannot connect to it.
func TestChangeAfterOneWayBreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := quietTLS(t, nil, operating("key.revoke"))
		redirect := func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, leader.URL, http.StatusTemporaryRedirect)
		}
		connected := quietTLS(t, nil, tunnelingTo(t, leader, redirect))
		cutOff := quietTLS(t, nil, tunnelingTo(t, connected, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(wire.HeaderConnected, hostOf(connected.URL))
			redirect(w, r)
		}))
		c := newClient(t, Config{Addrs: []string{cutOff.URL}, CA: poolOf([]*x509.Certificate{leader.Certificate()}),
			Dial: dropping(t, leader), Timeout: 5 * time.Second})
		if _, err := c.operate(t.Context(), wire.PathKey, "ci", struct{}{}, nil); err != nil {
			t.Error(err)
		}
	})
}

func TestPatienceLimitsDialsBehindPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addrs := []string{startNode(t, refusing(wire.Behind)).URL}
		var majority []*httptest.Server
		for range 3 {
			n := startNode(t, refusing(wire.Internal))
			majority = append(majority, n.Server)
			addrs = append(addrs, n.URL)
		}
		c := newClient(t, Config{Addrs: addrs, Dial: dropping(t, majority...), Timeout: time.Minute})
		began := time.Now()
		_, err := c.Status(t.Context(), Patience(time.Second))
		if took := time.Since(began); wire.CodeOf(err) != wire.Behind || took > minConnectWait {
			t.Errorf("got %v after %v, want %s within %v", err, took, wire.Behind, minConnectWait)
		}
	})
}

func TestUnreachableNodesAreSkippedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signs := func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 1, wire.Signature{Node: "n1"}) }
		first, second, signer := startNode(t, signs), startNode(t, signs), startNode(t, signs)
		c := newClient(t, Config{Addrs: []string{first.URL, second.URL, signer.URL}, Dial: dropping(t, first.Server, second.Server)})
		began := time.Now()
		for range 2 {
			if _, err := c.Sign(t.Context(), "ci", wire.SignRequest{}); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != directTimeout {
			t.Errorf("two calls took %v, want %v", took, directTimeout)
		}
	})
}

func TestDistantNodeGetsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		distant := startNode(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 1, wire.Signature{Node: "n1"}) })
		near := startNode(t, refusing(wire.NoLease))
		c := newClient(t, Config{Addrs: []string{distant.URL, near.URL}, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == hostOf(distant.URL) {
				select {
				case <-time.After(time.Second):
				case <-t.Context().Done():
				}
			}
			return memnet.Dial(ctx, network, addr)
		}})
		if _, err := c.Sign(t.Context(), "ci", wire.SignRequest{}); err != nil || len(distant.requests()) != 1 {
			t.Errorf("got %v after %d requests", err, len(distant.requests()))
		}
	})
}

// The client reaches only a load balancer, and a member has redirected it to the leader.
func TestReferralBehindBalancer(t *testing.T) {
	for name, memberTunnels := range map[string]bool{"only the member reaches the leader": true, "the member has stopped": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				notFound := func(w http.ResponseWriter, _ *http.Request) { refuse(w, wire.NotFound) }
				leader := quietTLS(t, nil, func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 1, wire.Cluster{}) })
				member := quietTLS(t, nil, tunnelingTo(t, leader, notFound))
				reached := leader
				if memberTunnels {
					reached = member
				}
				balancer := quietTLS(t, nil, tunnelingTo(t, reached, notFound))
				c := newClient(t, Config{Addrs: []string{balancer.URL}, CA: poolOf([]*x509.Certificate{leader.Certificate()}),
					Dial: dropping(t, leader, member), Timeout: 30 * time.Second})
				c.gateway.Store(&balancer.URL)
				c.setReferrer(leader.URL, member.URL)
				if _, err := c.Cluster(t.Context(), At(leader.URL)); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestTunnelVerifiesItsTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		stranger := quietTLS(t, &tls.Config{Certificates: []tls.Certificate{selfSignedServer(t)}}, func(http.ResponseWriter, *http.Request) { requests.Add(1) })
		var tunnels atomic.Int64
		tunnel := tunnelingTo(t, stranger, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(wire.HeaderConnected, hostOf(stranger.URL))
			refuse(w, wire.NotLeader)
		})
		liar := quietTLS(t, nil, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == wire.PathTunnel {
				tunnels.Add(1)
			}
			tunnel(w, r)
		})
		c := newClient(t, Config{Addrs: []string{liar.URL}, CA: poolOf([]*x509.Certificate{liar.Certificate()}), Dial: dropping(t, stranger)})
		_, err := c.operate(t.Context(), wire.PathKey, "ci", struct{}{}, nil)
		if err == nil || tunnels.Load() == 0 || requests.Load() != 0 {
			t.Errorf("got %v after %d tunnels, and the stranger got %d requests", err, tunnels.Load(), requests.Load())
		}
	})
}

// selfSignedServer returns a certificate that no client trusts.
func selfSignedServer(t *testing.T) tls.Certificate {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
}
