package transport

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/internal/admission"
	"github.com/chancery-project/chancery/transport/wire"
)

// moreThanSlots exceeds the size of a queue on any machine.
var moreThanSlots = runtime.GOMAXPROCS(0) + 2

func TestNewRouteIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		address, _ := onePort(t, memnet.Listen(), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == "busy" {
				time.Sleep(time.Minute)
			}
		}), ServerOptions{Authenticates: func(r *http.Request) bool { return r.URL.Path == "/private" }})
		client := &http.Client{Transport: &http.Transport{DialContext: memnet.Dial, DisableKeepAlives: true}}
		var wg sync.WaitGroup
		defer wg.Wait()
		for range moreThanSlots {
			for _, path := range []string{"/new?busy", "/crl/a.pem?busy"} {
				wg.Go(func() {
					if resp, err := client.Get("http://" + address + path); err == nil {
						resp.Body.Close()
					}
				})
			}
		}
		synctest.Wait()
		for path, busy := range map[string]bool{"/new": true, "/crl/a.pem": true, "/private": false, "/ocsp/x": false, wire.PathWellKnownJWKS: false, wire.PathLive: false} {
			resp, err := client.Get("http://" + address + path)
			if err != nil {
				t.Fatal(err)
			}
			if busy && (wire.ReadError(resp.StatusCode, resp.Body).Code != wire.Busy || resp.Header.Get("Retry-After") == "") || !busy && resp.StatusCode != http.StatusOK {
				t.Errorf("%s: %s, %v", path, resp.Status, resp.Header)
			}
			resp.Body.Close()
		}
	})
}

func TestStalledDownloadsDoNotBlockOthers(t *testing.T) {
	content := make([]byte, 24<<20) // more than the buffers of TCP and HTTP/2
	rand.Read(content)
	path := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(path, append([]byte("skipped"), content...), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address, trust := onePort(t, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, io.NewSectionReader(file, int64(len("skipped")), int64(len(content))))
	}), ServerOptions{HeaderTimeout: time.Minute})
	for _, protocol := range []string{"http", "https", "h2"} {
		t.Run(protocol, func(t *testing.T) {
			client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust.Clone(), ForceAttemptHTTP2: protocol == "h2", DisableKeepAlives: true}}
			get := func(byteRange string) io.Reader {
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, strings.Replace(protocol, "h2", "https", 1)+"://"+address, nil)
				req.Header.Set("Range", byteRange)
				resp, err := client.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				return resp.Body
			}
			var stalled io.Reader
			for range moreThanSlots {
				stalled = get("")
			}
			if got, err := io.ReadAll(get("bytes=1000-2999999")); err != nil || !bytes.Equal(got, content[1000:3_000_000]) {
				t.Errorf("range: %d bytes, %v", len(got), err)
			}
			if got, err := io.ReadAll(stalled); err != nil || !bytes.Equal(got, content) {
				t.Errorf("resumed download: %d bytes, %v", len(got), err)
			}
		})
	}
}

// The handshakes take longer than their timeout in total, beside clients that stall in theirs.
func TestHandshakesQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int64
		config := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			defer running.Add(-1)
			if n := running.Add(1); n >= int64(moreThanSlots) {
				t.Errorf("%d handshakes run at once", n)
			}
			time.Sleep(wire.HeaderTimeout / 10)
			return nil, nil
		}}
		address, trust := onePort(t, memnet.Listen(), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if !admission.Admitted(r.Context()) {
				t.Error("a request has bypassed the queue")
			}
		}), ServerOptions{TLS: config})
		for range 20 * moreThanSlots {
			conn, err := memnet.Dial(t.Context(), "tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := conn.Write([]byte{recordHandshake, 3, 1}); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		trust.ServerName = "127.0.0.1"
		client := &http.Client{Transport: &http.Transport{DialContext: memnet.Dial, TLSClientConfig: trust, DisableKeepAlives: true}}
		var wg sync.WaitGroup
		for range 8 * moreThanSlots {
			wg.Go(func() {
				if resp, err := client.Get("https://" + address); err != nil {
					t.Error(err)
				} else {
					resp.Body.Close()
				}
			})
		}
		wg.Wait()
	})
}

func TestHeaderTimeoutStartsWithFirstRequest(t *testing.T) {
	const (
		request = "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
		late    = wire.IdleTimeout - time.Second
		hold    = wire.IdleTimeout + time.Second
	)
	for _, tt := range []struct {
		name   string
		delay  time.Duration
		send   string
		closed time.Duration
	}{
		{"immediate request", 0, request, hold},
		{"late request", late, request, late + hold},
		{"incomplete request", late, request[:20], late + wire.HeaderTimeout},
		{"no request", 0, "", wire.IdleTimeout},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				address, trust := onePort(t, memnet.Listen(), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					select {
					case <-r.Context().Done():
					case <-time.After(hold):
					}
				}), ServerOptions{})
				raw, err := memnet.Dial(t.Context(), "tcp", address)
				if err != nil {
					t.Fatal(err)
				}
				defer raw.Close()
				trust.ServerName = "127.0.0.1"
				buffered := &bufferedConn{raw, bufio.NewWriter(raw)}
				conn, start := tls.Client(buffered, trust), time.Now()
				if err := conn.Handshake(); err != nil {
					t.Fatal(err)
				}
				if tt.delay > 0 {
					if err := buffered.w.Flush(); err != nil {
						t.Fatal(err)
					}
					time.Sleep(tt.delay)
				}
				if _, err := io.WriteString(conn, tt.send); err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(conn)
				if served := bytes.Contains(got, []byte("200 OK")); served != (tt.send == request) || time.Since(start) != tt.closed {
					t.Errorf("closed after %v, want %v; read %q, %v", time.Since(start), tt.closed, got, err)
				}
			})
		})
	}
}

// bufferedConn delays writes until the next read, so that a request arrives with the handshake.
type bufferedConn struct {
	net.Conn
	w *bufio.Writer
}

func (c *bufferedConn) Write(p []byte) (int, error) { return c.w.Write(p) }

func (c *bufferedConn) Read(p []byte) (int, error) {
	if err := c.w.Flush(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}
