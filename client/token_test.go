package client

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestTokenSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 1, wire.WhoAmI{}) })
		var failure error
		c := newClient(t, Config{Addrs: []string{n.URL}, AttemptTimeout: time.Second, TokenSource: func(context.Context) (Bearer, error) {
			time.Sleep(2 * time.Second) // a refresh does not count against the attempt
			return Bearer{Token: "id-token", Principal: "dana"}, failure
		}})
		if _, err := c.WhoAmI(t.Context()); err != nil {
			t.Fatal(err)
		}
		if h := n.requests()[0].Header; h.Get("Authorization") != "Bearer id-token" || h.Get(wire.HeaderPrincipal) != "dana" {
			t.Errorf("headers = %v", h)
		}
		failure = wire.Errorf(wire.Unauthenticated, "not logged in")
		if _, err := c.WhoAmI(t.Context()); err != failure || len(n.requests()) != 1 {
			t.Errorf("error = %v after %d requests, want the source's error and no new request", err, len(n.requests()))
		}
	})
}

// The first stream ends as it does when its token has expired, and the first refresh fails.
func TestWatchLosesNoEventDuringRefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(wire.HeaderEpoch, "1")
			w.Header().Set(wire.HeaderIndex, "7")
			if r.FormValue(wire.QueryFrom) == "1-7" {
				fmt.Fprint(w, "data: {\"id\":\"1-8\"}\n\n")
			}
		})
		calls := 0
		c := newClient(t, Config{Addrs: []string{n.URL}, TokenSource: func(context.Context) (Bearer, error) {
			if calls++; calls == 2 {
				return Bearer{}, wire.Errorf(wire.IDPUnreachable, "down")
			}
			return Bearer{Token: "id-token"}, nil
		}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for e, err := range c.Watch(ctx, "") {
			if err != nil || e.ID != "1-8" {
				t.Errorf("first event = %q, %v, want 1-8", e.ID, err)
			}
			break
		}
	})
}

func TestFromEnvRefusesSSOLogin(t *testing.T) {
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	t.Setenv("CHANCERY_ADDR", "http://127.0.0.1:1")
	t.Setenv("CHANCERY_TOKEN_FILE", "prod"+config.SSOFileSuffix)
	if _, err := FromEnv(); err == nil || !strings.Contains(err.Error(), "single sign-on") {
		t.Errorf("error = %v", err)
	}
}
