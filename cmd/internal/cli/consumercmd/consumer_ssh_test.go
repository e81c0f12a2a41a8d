package consumercmd

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/publish/krl"
	"github.com/chancery-project/chancery/client"
)

func TestOlderKRLRemovesNoEntry(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	f := &sshdFiles{revoked: filepath.Join(t.TempDir(), "krl"), follower: &client.Follower{Log: log}, files: newInstaller("ca", nil, log)}
	list := func(key string, version uint64, serials ...uint64) []byte {
		return (&krl.List{Version: version, Comment: key, CAs: []krl.Certificates{{CA: []byte("ca"), Serials: serials}}}).Marshal()
	}
	for _, step := range []struct {
		name          string
		fetched, want []byte
	}{
		{"first", list("a", 9, 1, 2), list("a", 9, 1, 2)},
		{"older", list("a", 5, 1), list("a", 9, 1, 2)},
		{"older with a new entry", list("a", 6, 1, 3), list("a", 9, 1, 2, 3)},
		{"newer", list("a", 10, 2), list("a", 10, 2)},
		{"another key", list("b", 1, 4), list("b", 1, 4)},
	} {
		if err := f.installRevoked(t.Context(), step.fetched); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(f.revoked); err != nil || !bytes.Equal(got, step.want) {
			t.Fatalf("%s: got %x, %v; want %x", step.name, got, err, step.want)
		}
		if fetched, err := krl.Parse(step.fetched); err != nil || *f.files.contents.krlVersion != fetched.Version {
			t.Errorf("%s: reports version %d, not the fetched one", step.name, *f.files.contents.krlVersion)
		}
	}
}

func TestKRLDoesNotUseExec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		f := &sshdFiles{follower: a.follower, revoked: a.files.out + ".krl", files: a.files.addKRL()}
		a.encode = encodeJWKS
		a.poll("a")
		a.reloadErr = errors.New("--exec has run")
		a.files.mu.Lock() // as during --exec
		err := f.installRevoked(t.Context(), (&krl.List{Version: 7}).Marshal())
		if a.files.mu.Unlock(); err != nil {
			t.Fatal(err)
		}
		if got, err := a.files.loaded(); err != nil || *got.krlVersion != 7 {
			t.Errorf("got %+v, %v", got, err)
		}
	})
}

func TestKRLIsRetriedDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addrs := []string{"http://127.0.0.1:1"}
		c, err := client.New(client.Config{Addrs: addrs, Public: addrs,
			Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		f := &sshdFiles{follower: &client.Follower{Client: c, Key: "ssh", Log: slog.New(slog.DiscardHandler)}}
		for range 10 {
			start := time.Now()
			_, err := f.nextRevoked(t.Context(), time.Hour)
			if took := time.Since(start); err == nil || took < retryDelay/2 || took > 2*retryDelay {
				t.Fatalf("got %v after %v, want an error after about %v", err, took, retryDelay)
			}
		}
	})
}
