package client

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

// holdUntilChanged imitates a node's long poll, and reports whether it has sent 304.
func holdUntilChanged(w http.ResponseWriter, r *http.Request, etag func() string) bool {
	var seconds time.Duration
	_, _ = fmt.Sscanf(r.Header.Get("Prefer"), "wait=%d", &seconds) // 0 without the header
	for end := time.Now().Add(seconds * time.Second); r.Header.Get("If-None-Match") == etag(); {
		if !time.Now().Before(end) || wait(r.Context(), 100*time.Millisecond) != nil {
			w.WriteHeader(http.StatusNotModified)
			return true
		}
	}
	return false
}

func TestFollowerWaitsForChanges(t *testing.T) {
	for server, within := range map[string]time.Duration{
		"node": 100 * time.Millisecond, "node without a long poll": defaultLook, "cache": defaultLook, "replay": defaultLook,
		"hang up": defaultLook, "false 304": defaultLook, "dead connection": defaultLook + longPollGrace,
	} {
		t.Run(server, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newFakeCluster(t)
				old := httptest.NewRecorder()
				cluster.publish(old, httptest.NewRequest(http.MethodGet, "/", nil))
				cluster.rotate(p256(t))
				etag := cluster.etag
				var requests atomic.Int64
				cluster.public = startNode(t, func(w http.ResponseWriter, r *http.Request) {
					requests.Add(1)
					switch {
					case server == "node without a long poll":
						cluster.locked(cluster.publish)(w, r)
					case server == "node" || r.Header.Get("Prefer") == "":
						if !holdUntilChanged(w, r, etag) {
							w.Header().Set("ETag", etag())
							cluster.locked(cluster.publish)(w, r)
						}
					case server == "cache":
						w.WriteHeader(http.StatusNotModified)
					case server == "replay":
						_, _ = w.Write(old.Body.Bytes())
					case server == "hang up":
						hangUp(w, r)
					case server == "false 304":
						holdUntilChanged(w, r, func() string { return r.Header.Get("If-None-Match") })
					default:
						<-r.Context().Done()
					}
				})
				f, _ := cluster.follow(t)
				var installed atomic.Int64
				f.Install = func(context.Context, *KeySet, []byte) error { installed.Add(1); return nil }
				ctx, stop := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- f.Run(ctx) }()
				defer func() { stop(); <-done }()

				began := time.Now()
				for want := int64(2); want < 8; want++ {
					time.Sleep(17 * time.Second)
					cluster.rotate(p256(t))
					time.Sleep(within)
					if synctest.Wait(); installed.Load() != want {
						t.Fatalf("%d trust sets installed after %v, want %d", installed.Load(), within, want)
					}
				}
				time.Sleep(defaultLook + time.Second)
				if n := len(cluster.confirmations()); n != 7 {
					t.Errorf("%d confirmations, want 7", n)
				}
				if most := 4 * int64(time.Since(began)/defaultLook); requests.Load() > most {
					t.Errorf("%d requests, want at most %d", requests.Load(), most)
				}
			})
		})
	}
}

func TestWaitForKRL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first, second = "SSHKRL\n\x00first", "SSHKRL\n\x00second"
		change := time.Now().Add(15 * time.Second)
		list := func() []byte {
			if time.Now().Before(change) {
				return []byte(first)
			}
			return []byte(second)
		}
		node := startNode(t, func(w http.ResponseWriter, r *http.Request) {
			if !holdUntilChanged(w, r, func() string { return fmt.Sprintf(`"sha256:%x"`, sha256.Sum256(list())) }) {
				w.Header().Set(wire.HeaderEpoch, "1")
				w.Header().Set(wire.HeaderIndex, "20")
				_, _ = w.Write(list())
			}
		})
		c := newClient(t, Config{Addrs: []string{node.URL}, Public: []string{startNode(t, hangUp).URL, node.URL}})
		for _, want := range []string{first, second} {
			if got, err := c.WaitForKRL(t.Context(), "ssh", []byte(first), 10*time.Second); err != nil || string(got) != want {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		}
		if late := time.Since(change); late > 100*time.Millisecond {
			t.Errorf("the change arrived after %v", late)
		}
		c.Anchor(1, 21)
		if got, err := c.WaitForKRL(t.Context(), "ssh", []byte(first), time.Minute); err == nil {
			t.Errorf("accepted %q from an older state", got)
		}

		for name, public := range map[string]string{
			"node without a long poll": startNode(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(first)) }).URL,
			"cache":                    startNode(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotModified) }).URL,
			"empty body":               startNode(t, func(http.ResponseWriter, *http.Request) {}).URL,
		} {
			c := newClient(t, Config{Addrs: []string{node.URL}, Public: []string{public}})
			if got, err := c.WaitForKRL(t.Context(), "ssh", []byte(first), time.Minute); err == nil {
				t.Errorf("%s: got %q, want an error", name, got)
			}
		}
	})
}

func TestWaitForKRLRefusesPlainHTTP(t *testing.T) {
	c, err := New(Config{Addrs: []string{"http://127.0.0.1:1"}, Public: []string{"http://node.test:7601"},
		Dial: func(_ context.Context, _, addr string) (net.Conn, error) {
			t.Errorf("connected to %s", addr)
			return nil, net.ErrClosed
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.WaitForKRL(t.Context(), "ssh", nil, time.Minute); err == nil {
		t.Error("no error")
	}
}

func TestCallOutlastsHandshakeQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := func(*tls.ClientHelloInfo) (*tls.Config, error) { time.Sleep(5 * dialTimeout); return nil, nil }
		node := &httptest.Server{Listener: memnet.Listen(), TLS: &tls.Config{GetConfigForClient: queue}, Config: &http.Server{
			ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
			Handler:  http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 1, wire.List[wire.Node]{}) })}}
		node.StartTLS()
		defer time.Sleep(time.Minute) // for the abandoned handshakes
		defer node.Close()
		roots := x509.NewCertPool()
		roots.AddCert(node.Certificate())
		c := newClient(t, Config{Addrs: []string{node.URL}, CA: roots, Timeout: defaultTimeout})
		if _, err := c.Nodes(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestFollowerSpreadsAndRetriesConfirmations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster(t)
		cluster.answer = func(c *wire.Confirmed) { c.Expect = 10_000 }
		cluster.public = startNode(t, func(w http.ResponseWriter, r *http.Request) {
			if !holdUntilChanged(w, r, cluster.etag) {
				w.Header().Set("ETag", cluster.etag())
				cluster.locked(cluster.publish)(w, r)
			}
		})
		f, _ := cluster.follow(t)
		f.Every = time.Hour
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- f.Run(ctx) }()
		defer func() { stop(); <-done }()
		expect := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			if n := len(cluster.confirmations()); n != want {
				t.Fatalf("%d confirmations, want %d", n, want)
			}
		}
		expect(time.Second, 1)
		cluster.rotate(p256(t))
		expect(2*time.Second, 1)
		expect(23*time.Second, 2)

		cluster.now(func() { cluster.refuse = wire.Busy })
		cluster.rotate(p256(t))
		expect(2*time.Minute, 2)
		cluster.now(func() { cluster.refuse = "" })
		expect(35*time.Second, 3)
	})
}

func (cluster *fakeCluster) etag() (tag string) {
	cluster.now(func() { tag = `"` + digestOf(cluster.jwks) + `"` })
	return tag
}

func TestFollowerWaitsAgainAfterQuorumLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster(t)
		lost := time.Now().Add(20 * time.Second)
		regained := lost.Add(12 * time.Second)
		node := func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Prefer") != "" && time.Now().Before(regained) {
				time.Sleep(time.Until(lost))
				w.WriteHeader(http.StatusNotModified)
			} else if !holdUntilChanged(w, r, cluster.etag) {
				w.Header().Set("ETag", cluster.etag())
				cluster.locked(cluster.publish)(w, r)
			}
		}
		cluster.public = startNode(t, node)
		f, _ := cluster.follow(t)
		cfg := f.Client.cfg
		cfg.Public = []string{cluster.public.URL, startNode(t, node).URL}
		f.Client, f.Every = newClient(t, cfg), time.Hour
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- f.Run(ctx) }()
		defer func() { stop(); <-done }()

		time.Sleep(2 * time.Minute)
		cluster.rotate(p256(t))
		time.Sleep(time.Second)
		if n := len(cluster.confirmations()); n != 2 {
			t.Errorf("%d confirmations, want 2", n)
		}
	})
}

func TestWatchTrustSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster(t)
		cluster.public = startNode(t, func(w http.ResponseWriter, r *http.Request) {
			if !holdUntilChanged(w, r, cluster.etag) {
				w.Header().Set("ETag", cluster.etag())
				cluster.locked(cluster.publish)(w, r)
			}
		})
		f, _ := cluster.follow(t)
		var digest atomic.Value
		go f.Client.WatchTrustSet(t.Context(), "ci", time.Hour, func(set *wire.TrustSetClaims, err error) {
			if err != nil {
				t.Error(err)
				return
			}
			digest.Store(set.Digest)
		})
		for range 3 {
			time.Sleep(90 * time.Second)
			cluster.rotate(p256(t))
			if time.Sleep(time.Second); digest.Load() != digestOf(cluster.jwks) {
				t.Fatal("the change has not arrived after a second")
			}
		}
		if n := len(cluster.api.requests()); n > 0 {
			t.Errorf("%d requests to the API", n)
		}
	})
}
