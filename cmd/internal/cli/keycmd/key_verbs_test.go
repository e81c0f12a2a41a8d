package keycmd_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestLostVersionWithAnotherAlgorithm(t *testing.T) {
	rotations := 0
	node := func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case wire.Path(wire.PathKey, "ci"):
			clitest.Respond(w, wire.Key{Name: "ci", Alg: lifecycle.ES256, Versions: []wire.Version{{Version: 1, State: lifecycle.Active}}})
		case wire.PathNodes:
			n := wire.Node{Name: "n1", Status: lifecycle.Member, Roles: []string{"signer"}}
			n.Addrs.API = "http://" + r.Host
			clitest.Pages([]wire.Node{n})(w, r)
		case wire.Path(wire.PathOrphans, "n1"):
			clitest.Pages([]wire.Orphan{{ID: "0a", Label: "ci/2", Algorithm: "ML-DSA-65"}})(w, r)
		default:
			rotations++
			clitest.Respond(w, wire.Operation{RequestID: "r-1", Reached: wire.Committed, Committed: &wire.Reached{At: 1}})
		}
	}
	const rotate = "key rotate ci --from-keystores --wait committed"
	if got := clitest.Run(t, node, rotate); got.Code != cmdutil.ExitUsage || !strings.Contains(got.Stderr, "are ML-DSA-65, not P-256") || rotations != 0 {
		t.Errorf("without --alg: got %+v after %d rotations, want a usage error", got, rotations)
	}
	if got := clitest.Run(t, node, rotate+" --alg ML-DSA-65"); got.Code != cmdutil.ExitOK || rotations != 1 {
		t.Errorf("with --alg: got %+v after %d rotations", got, rotations)
	}
}

// Only the response to the request has its warnings.
func TestReplaceKeepsWarningsWhileItWaits(t *testing.T) {
	node := func(w http.ResponseWriter, r *http.Request) {
		op := wire.Operation{RequestID: "r-1", Verb: "key.replace", Reached: wire.Fenced, Committed: &wire.Reached{At: 1}, Fenced: &wire.Reached{At: 1}}
		if r.Method == http.MethodPost {
			op.Warnings = []string{"no node can receive it"}
		} else {
			op.Complete = true
		}
		clitest.Respond(w, op)
	}
	got := clitest.Run(t, node, "key replace ci --emergency --reason keyCompromise")
	if got.Code == cmdutil.ExitOK || strings.Count(got.Stdout, "no node can receive it") != 1 {
		t.Errorf("got %+v, want a failure with the warning", got)
	}
}

func TestRotateSaysWhenAStoppedCASigns(t *testing.T) {
	now := wire.AsTime(time.Now())
	op := wire.Operation{RequestID: "r-1", Key: "tls", Versions: []uint64{2}, Reached: wire.Published,
		Committed: &wire.Reached{At: now}, Prepared: &wire.Reached{At: now}, Active: &wire.Reached{}}
	for want, k := range map[string]wire.Key{
		"once verifiers have loaded it": {ActiveVersion: 1, Rotation: &wire.Rotation{}},
		"as soon as it is ready":        {ActiveVersion: 1, Rotation: &wire.Rotation{SkipsLead: true}},
		"already active":                {ActiveVersion: 2, Rotation: &wire.Rotation{}},
	} {
		k.Policy = &lifecycle.Policy{Lead: lifecycle.Day}
		node := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == wire.Path(wire.PathKey, "tls") {
				clitest.Respond(w, k)
			} else {
				clitest.Respond(w, op)
			}
		}
		if got := clitest.Run(t, node, "key rotate tls -o text"); !strings.Contains(got.Stdout, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

func TestRevokedRootMustLeaveTrustStores(t *testing.T) {
	reached := &wire.Reached{At: 1}
	op := wire.Operation{RequestID: "r-1", Key: "ca", Versions: []uint64{1}, Reached: wire.Settled, Complete: true, Committed: reached, Fenced: reached, Settled: reached}
	for _, test := range []struct {
		kind  lifecycle.IssuerKind
		flags string
		want  bool
	}{
		{lifecycle.RootIssuer, "--reason superseded --distrust", true},
		{lifecycle.RootIssuer, "--reason keyCompromise", true},
		{lifecycle.RootIssuer, "--reason superseded", false},
		{lifecycle.IssuingIssuer, "--reason keyCompromise", false},
	} {
		node := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == wire.Path(wire.PathIssuer, "ca") {
				clitest.Respond(w, map[string]any{"kind": test.kind})
			} else {
				clitest.Respond(w, op)
			}
		}
		if got := clitest.Run(t, node, "key revoke ca --yes -o text "+test.flags); strings.Contains(got.Stdout, "trust store") != test.want {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}
