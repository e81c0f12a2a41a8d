package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestSealLocally seals a key and then the node over its socket, restarts it in
// between, and lifts both through the API.
func TestSealLocally(t *testing.T) {
	testenv.NeedServers(t)
	testenv.NeedLinux(t, "the admin socket")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	conf := configure(t, "n1")
	admin := filepath.Join(t.TempDir(), "admin")
	if _, err := Init(ctx, conf, admin, "test", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	n := start(t, conf)
	c, err := client.New(client.Config{Addrs: []string{conf.Advertise.API}, CAFile: filepath.Join(admin, "ca.pem"),
		CertFile: filepath.Join(admin, "admin.crt"), KeyFile: filepath.Join(admin, "admin.key"), Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"ci", "other"} {
		if _, err := c.CreateKey(ctx, wire.CreateKey{Name: key, Purpose: "artifact", Alg: "ES256", Owner: "me@example.com", BusinessReason: "test"}, client.Wait("active", 30*time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	sign := func(key string) error {
		// The client would try again until its time is up: the node may be unsealed.
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := c.Sign(ctx, key, wire.SignRequest{Message: []byte("x")}, client.At(conf.Advertise.API))
		return err
	}
	signs := func(key string) {
		t.Helper()
		await(t, key+" signs", func() bool { return sign(key) == nil })
	}
	refuses := func(key string, codes ...wire.Code) { // a busy node may need longer than a second to say so
		t.Helper()
		await(t, key+" is refused", func() bool {
			err := sign(key)
			if err == nil {
				t.Fatalf("signed with %s, which is sealed", key)
			}
			return slices.Contains(codes, wire.CodeOf(err))
		})
	}
	signs("ci")
	signs("other")
	socket := AdminSocket(conf)
	if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the socket has mode %v, %v", info.Mode(), err)
	}
	seal := func(key string) *SealAnswer {
		t.Helper()
		a, err := SealLocally(ctx, socket, SealRequest{Key: key, Reason: "drill"})
		if err != nil {
			t.Fatal(err)
		}
		if !a.Kept || a.Key != key || a.Reason != "drill" || !strings.HasPrefix(a.By, fmt.Sprintf("uid %d", os.Getuid())) {
			t.Errorf("answer = %+v", a)
		}
		return a
	}
	one := seal("ci")
	refuses("ci", wire.Sealed)
	signs("other")
	if again := seal("ci"); again.ID != one.ID {
		t.Error("the same order is kept twice")
	}
	refusedOrders(ctx, t, socket)

	n.stop(t)
	start(t, conf)
	signs("other")
	refuses("ci", wire.Sealed)
	await(t, "the cluster knows the seal", func() bool {
		row, err := c.Node(ctx, "n1")
		return err == nil && len(row.Seals) == 1 && row.Seals[0].ID == one.ID && row.Seals[0].LiftedAt == 0
	})
	await(t, "status names it", func() bool {
		s, err := c.Status(ctx)
		return err == nil && strings.Contains(fmt.Sprint(s.Problems), "node_sealed")
	})
	if _, err := c.Unseal(ctx, "n1", wire.Unseal{}); wire.CodeOf(err) != wire.Invalid {
		t.Errorf("unsealed without a reason: %v", err)
	}
	if _, err := c.Unseal(ctx, "n1", wire.Unseal{ID: "0011223344556677", Reason: "over"}); wire.CodeOf(err) != wire.SealNotFound {
		t.Errorf("another seal: %v", err)
	}
	if _, err := c.Unseal(ctx, "n1", wire.Unseal{Reason: "over"}); err != nil {
		t.Fatal(err)
	}
	signs("ci")

	seal("")
	refuses("other", wire.Sealed, wire.NoLease)
	await(t, "health says that it does not sign", func() bool {
		resp, err := http.Get("http://" + conf.Advertise.Public + "/readyz?for=sign")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		return resp.StatusCode == http.StatusServiceUnavailable
	})
	await(t, "status says why", func() bool {
		s, err := c.Status(ctx)
		return err == nil && !s.Nodes[0].Lease.Usable && strings.Contains(string(s.Nodes[0].Lease.Why), "sealed at")
	})
	await(t, "it is lifted", func() bool {
		_, err := c.Unseal(ctx, "n1", wire.Unseal{Reason: "over"})
		return err == nil
	})
	signs("ci")
	kinds := map[string]int{}
	events, err := c.Events(ctx, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events.Items {
		kinds[e.Kind]++
	}
	if kinds["node.sealed"] != 2 || kinds["node.unsealed"] != 2 {
		t.Errorf("events: %v", kinds)
	}
}

// refusedOrders are ways not to seal a node.
func refusedOrders(ctx context.Context, t *testing.T, socket string) {
	t.Helper()
	for name, c := range map[string]struct {
		req  SealRequest
		want wire.Code
	}{
		"no reason":     {SealRequest{Key: "ci"}, wire.Invalid},
		"no such key":   {SealRequest{Key: "none", Reason: "r"}, wire.KeyNotFound},
		"no name":       {SealRequest{Key: "../x", Reason: "r"}, wire.KeyNotFound},
		"a control":     {SealRequest{Reason: "a\x01b"}, wire.Invalid},
		"a long reason": {SealRequest{Reason: strings.Repeat("a", 2000)}, wire.Invalid},
		"a huge one":    {SealRequest{Reason: strings.Repeat("a", 1<<20)}, wire.TooLarge},
	} {
		if _, err := SealLocally(ctx, socket, c.req); wire.CodeOf(err) != c.want {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
	post := func(method, path, body string) int {
		t.Helper()
		h := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return disk.DialSocket(ctx, socket) }}}
		r, err := http.NewRequest(method, "http://node"+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := h.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.StatusCode
	}
	for _, body := range []string{"", "{", `{"reason":"r"}{}`, `{"reason":"r","x":1}`, `[]`, `{"reason":1}`} {
		if status := post("POST", adminPathSeal, body); status != http.StatusBadRequest {
			t.Errorf("%q: status %d", body, status)
		}
	}
	if post("GET", adminPathSeal, "") != http.StatusMethodNotAllowed || post("POST", "/", "{}") != http.StatusNotFound {
		t.Error("something else is answered too")
	}
	if _, err := SealLocally(ctx, socket+".none", SealRequest{Reason: "r"}); wire.CodeOf(err) != wire.NotAvailable {
		t.Errorf("no socket: %v", err)
	}
}

// TestVisitors lets root and the node's own user in, and nobody else.
func TestVisitors(t *testing.T) {
	if !(socketPeer{uid: 0}).allowed() || !(socketPeer{uid: uint32(os.Geteuid())}).allowed() || (socketPeer{uid: uint32(os.Geteuid()) + 1000}).allowed() {
		t.Error("the wrong ones are let in")
	}
	d := &Daemon{}
	w := &mute{header: http.Header{}}
	r, err := http.NewRequest("POST", adminPathSeal, strings.NewReader(`{"reason":"r"}`))
	if err != nil {
		t.Fatal(err)
	}
	for name, ctx := range map[string]context.Context{
		"nobody known": context.Background(),
		"another user": context.WithValue(context.Background(), socketPeerKey{}, socketPeer{uid: uint32(os.Geteuid()) + 1000}),
	} {
		d.adminHandler().ServeHTTP(w, r.WithContext(ctx))
		if w.status != http.StatusForbidden {
			t.Errorf("%s: status %d", name, w.status)
		}
	}
}

type mute struct {
	header http.Header
	status int
}

func (r *mute) Header() http.Header         { return r.header }
func (r *mute) Write(b []byte) (int, error) { return len(b), nil }
func (r *mute) WriteHeader(status int)      { r.status = status }

// TestSocketPathOfAnyLength: a data directory may lie deeper than a socket's address
// is long.
func TestSocketPathOfAnyLength(t *testing.T) {
	testenv.NeedLinux(t, "the admin socket")
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 120))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "admin.sock")
	for range 2 { // the second takes the place of what the first left behind
		l, err := listenAdmin(path)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			if c, err := l.Accept(); err == nil {
				_ = c.Close()
			}
		}()
		c, err := disk.DialSocket(t.Context(), path)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
		_ = l.Close()
	}
}

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for limit := time.Now().Add(time.Minute); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}
