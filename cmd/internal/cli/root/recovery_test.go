package root_test

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRecoveryWarnsOnce(t *testing.T) {
	for name, checksEpoch := range map[string]bool{"with the epoch check": true, "without it, as for a revocation": false} {
		t.Run(name, func(t *testing.T) {
			var epoch, applied atomic.Int64
			node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				now := strconv.FormatInt(epoch.Load(), 10)
				w.Header().Set(wire.HeaderEpoch, now)
				w.Header().Set(wire.HeaderIndex, "7")
				var response any = wire.Operation{Reached: wire.Committed}
				if seen := r.Header.Get(wire.HeaderMinEpoch); checksEpoch && seen != "" && seen != now {
					w.WriteHeader(http.StatusPreconditionFailed)
					response = wire.Errorf(wire.EpochChanged, "recovered")
				} else if r.Method != http.MethodGet {
					applied.Add(1)
				}
				if err := json.NewEncoder(w).Encode(response); err != nil {
					t.Error(err)
				}
			}))
			defer node.Close()
			dir := t.TempDir()
			t.Setenv("CHANCERY_CONFIG_DIR", dir)
			ca := filepath.Join(dir, "ca.pem")
			if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw}), 0o600); err != nil {
				t.Fatal(err)
			}
			for i, step := range []struct {
				epoch    int64
				warnings int
			}{{1, 0}, {2, 1}, {2, 0}} {
				epoch.Store(step.epoch)
				var out bytes.Buffer
				code := root.Run([]string{"chancery", "cluster", "confirm-recovery", "--comment", "checked", "--addr", node.URL, "--ca", ca}, nil, &out, &out)
				if n := applied.Swap(0); code != 0 || n != 1 || strings.Count(out.String(), "was recovered") != step.warnings {
					t.Errorf("command %d: exit %d, applied %d times, want %d warnings:\n%s", i, code, n, step.warnings, &out)
				}
			}
		})
	}
}

func TestResumeKeepsQuarantine(t *testing.T) {
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("sent %s %s", r.Method, r.URL)
		}
		clitest.Respond(w, wire.Node{Name: "n2", Status: lifecycle.Quarantined})
	}, "node resume n2")
	if got.Code != 1 || !strings.Contains(got.Stderr, "node quarantine n2 --release") {
		t.Errorf("%+v", got)
	}
}

func TestConfirmRecoverySendsBreakGlass(t *testing.T) {
	var reason string
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == wire.PathConfirmRecovery {
			reason = r.URL.Query().Get(wire.QueryBreak)
		}
		clitest.Respond(w, wire.Operation{Reached: wire.Committed, Complete: true})
	}, "cluster confirm-recovery --comment checked --break-glass asleep")
	if got.Code != 0 || reason != "asleep" {
		t.Errorf("sent the reason %q: %+v", reason, got)
	}
}
