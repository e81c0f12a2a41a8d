package daemon

import (
	"net/http"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// passingProbes responds with 200 to the listed values of "for", and with 503 to all others.
// Like the API, it rejects a parameter with an empty value.
type passingProbes []string

func (p passingProbes) RoundTrip(r *http.Request) (*http.Response, error) {
	if q := r.URL.Query(); q.Has("for") && q.Get("for") == "" {
		return &http.Response{StatusCode: http.StatusBadRequest, Body: http.NoBody}, nil
	}
	if slices.Contains(p, r.URL.Query().Get("for")) {
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
	}
	return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: http.NoBody}, nil
}

func TestTrafficCheckFailsOnlyIfAnotherNodeIsBetter(t *testing.T) {
	l := ledgertest.New(t)
	nodes := ledgertest.GenesisIn(t, l, command.MaxFormat, "n1", "node2")
	signer, limited := nodes[0], nodes[1]
	l.Must(t, &command.SetNodeStatus{ID: limited, Status: lifecycle.Quarantined, Reason: "test"})
	for _, c := range []struct {
		name  string
		self  lifecycle.NodeID
		peers passingProbes
		fails bool
	}{
		{"signer", signer, passingProbes{"", "sign"}, false},
		{"the signer is ready", limited, passingProbes{"", "sign"}, true},
		{"the signer has no lease", limited, passingProbes{""}, false},
		{"the signer is not ready", limited, passingProbes{"sign"}, false},
	} {
		check := trafficCheck{self: c.self, view: l.View, peers: c.peers}
		if err := check.check(); (err != nil) != c.fails {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}
