package operation_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// slowIssuer is a node whose issuer lacks a CRL while pending returns true for the nth request.
func slowIssuer(requests *atomic.Int32, pending func(n int32) bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost:
			clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Reached: wire.Activated, Complete: true})
		case r.URL.Path == wire.PathCluster:
			clitest.Respond(w, wire.Cluster{})
		case r.URL.Path == wire.PathNodes:
			clitest.Respond(w, wire.List[wire.Node]{Items: []wire.Node{{Name: "n1", Addrs: lifecycle.Addrs{API: "http://" + r.Host}}}})
		case strings.HasPrefix(r.URL.Path, wire.PathKeys):
			clitest.Respond(w, wire.Key{Name: "corp", Purpose: lifecycle.ForCertificate, Versions: []wire.Version{
				{Version: 1, State: lifecycle.Compromised},
				{Version: 2, State: lifecycle.Deactivated, InTrustSet: true},
				{Version: 3, State: lifecycle.Active, InTrustSet: true, Instances: []wire.Instance{{Condition: lifecycle.Ready, MaySign: !strings.HasSuffix(r.URL.Path, "/lost")}}},
				{Version: 4, State: lifecycle.PreActivation, InTrustSet: true},
			}})
		case pending(requests.Add(1)):
			clitest.Respond(w, wire.Issuer{Readiness: []wire.Readiness{{Node: "n1", Version: 3, Pending: []string{"a CRL"}}}})
		default:
			clitest.Respond(w, wire.Issuer{})
		}
	}
}

const createIssuer = "issuer create corp --parent root --owner pki@example.com --reason test"

func TestIssuerCreateWaitsForEachNode(t *testing.T) {
	var requests atomic.Int32
	// The configured address is ready at the second request, the node's own at the fifth.
	got := clitest.RunUntilTimeout(t, slowIssuer(&requests, func(n int32) bool { return n != 2 && n < 5 }), createIssuer)
	if got.Code != cmdutil.ExitOK || strings.Contains(got.Stdout+got.Stderr, "warning") || requests.Load() != 5 {
		t.Errorf("after %d requests: %+v", requests.Load(), got)
	}
}

func TestIssuerCreateSkipsFailingNode(t *testing.T) {
	var requests atomic.Int32
	ready := slowIssuer(&requests, func(int32) bool { return false })
	got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
		if requests.Load() > 0 && r.URL.Path != wire.PathNodes {
			panic(http.ErrAbortHandler)
		}
		ready(w, r)
	}, createIssuer)
	if got.Code != cmdutil.ExitOK || !strings.Contains(got.Stderr, "could not check n1") {
		t.Errorf("%+v", got)
	}
}

func TestWaitExitCodes(t *testing.T) {
	for _, c := range []struct {
		line    string
		code    int
		message string
	}{
		{createIssuer, cmdutil.ExitUnavailable, "the change is committed, but issuer corp is not usable yet"},
		{createIssuer, cmdutil.ExitUnavailable, "n1 is waiting for a CRL"},
		{createIssuer + " -o json", cmdutil.ExitUnavailable, "n1 is waiting for a CRL"},
		{createIssuer + " --no-wait", cmdutil.ExitOK, ""},
		{"key wait corp", cmdutil.ExitUnavailable, "version 4 is not active yet"},
		{"key wait corp --for published", cmdutil.ExitOK, ""},
		{"key wait corp --version 3", cmdutil.ExitUnavailable, "n1 is waiting for a CRL"},
		{"key wait lost --version 3", cmdutil.ExitUnavailable, "no node can sign"},
		{"key wait corp --version 2", cmdutil.ExitRefused, "cannot become active"},
		{"key wait corp --version 9", cmdutil.ExitRefused, "no version 9"},
		{"key wait corp --version 1 --for withdrawn", cmdutil.ExitOK, ""},
		{"key wait corp --version 2 --for withdrawn", cmdutil.ExitUnavailable, "not withdrawn yet"},
		{"key wait corp --for withdrawn", cmdutil.ExitUsage, "--version"},
		{"key wait corp --for fenced", cmdutil.ExitUsage, "withdrawn"},
		{"node reprovision n1 --yes --wait withdrawn", cmdutil.ExitUsage, "published"},
	} {
		got := clitest.RunUntilTimeout(t, slowIssuer(new(atomic.Int32), func(int32) bool { return true }), c.line)
		printed := got.Stdout + got.Stderr
		if got.Code != c.code || !strings.Contains(printed, c.message) || c.message == "" && strings.Contains(printed, "warning") {
			t.Errorf("%s: %+v", c.line, got)
		}
	}
}

func TestPublishedChecksEveryNode(t *testing.T) {
	for _, line := range []string{"key rotate web", "key rotate web --wait published", "wait " + clitest.RequestID + " --for published"} {
		var listed atomic.Bool
		got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == wire.PathNodes:
				listed.Store(true)
				clitest.Respond(w, wire.List[wire.Node]{Items: []wire.Node{{Name: "n2", Addrs: lifecycle.Addrs{API: "http://" + r.Host}}}})
			case listed.Load():
				w.Header().Set(wire.HeaderNode, "n2")
				clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Reached: wire.Committed})
			default:
				clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Reached: wire.Published, Prepared: &wire.Reached{At: 1}})
			}
		}, line)
		if got.Code != cmdutil.ExitUnavailable || got.Stdout == "" || !strings.Contains(got.Stderr, "n2 has not published") {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

func TestNodeWait(t *testing.T) {
	for _, c := range []struct {
		node   wire.Node
		code   int
		stderr string
	}{
		{wire.Node{Readiness: &wire.Readiness{}}, cmdutil.ExitOK, ""},
		{wire.Node{Readiness: &wire.Readiness{Pending: []string{"promotion"}}}, cmdutil.ExitUnavailable, "waiting for promotion"},
		{wire.Node{}, cmdutil.ExitUnavailable, "does not report its readiness"},
		{wire.Node{Status: lifecycle.Removed}, cmdutil.ExitRefused, "was removed"},
	} {
		var requests atomic.Int32
		got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) <= 5 { // still starting, for longer than the client retries
				panic(http.ErrAbortHandler)
			}
			node := c.node
			node.Addrs.API = "http://" + r.Host
			clitest.Respond(w, node)
		}, "node wait n1")
		if got.Code != c.code || !strings.Contains(got.Stderr, c.stderr) {
			t.Errorf("%+v: %+v", c.node, got)
		}
	}
}

func TestOlderNodeGetsUpgradeHint(t *testing.T) {
	for refusal, want := range map[*wire.Error]bool{
		{Code: wire.Malformed, Message: "reworded", Unrecognized: true}: true,
		wire.Errorf(wire.NotFound, "no such webhook"):                   false,
	} {
		if hint := cmdutil.DescribeError(refusal).Hint; strings.Contains(hint, "upgrade every node") != want {
			t.Errorf("%v: hint %q", refusal, hint)
		}
	}
}

func TestUncheckedNodesMayServeOlderData(t *testing.T) {
	respond := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == wire.PathNodes {
			clitest.Respond(w, wire.List[wire.Node]{Items: []wire.Node{{Name: "n2", Addrs: lifecycle.Addrs{API: "http://127.0.0.1:1"}}}})
			return
		}
		clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Reached: wire.Published, Complete: true, Published: &wire.PublishedAt{At: 1}})
	}
	for format, want := range map[string]string{
		"text":  "not check n2, which may still serve older data to verifiers",
		"table": "warning: could not check n2; run chancery status",
	} {
		got := clitest.RunUntilTimeout(t, respond, "wait "+clitest.RequestID+" --for published -o "+format)
		if got.Code != cmdutil.ExitOK || !strings.Contains(strings.Join(strings.Fields(got.Stdout+got.Stderr), " "), want) {
			t.Errorf("-o %s: got %+v, want %q", format, got, want)
		}
	}
}

func TestIssuerIsUsableWithoutStoppedHolder(t *testing.T) {
	down, usable := wire.CAHealth{CRL: wire.CRLHealth{Blocked: true}}, wire.CAHealth{CRL: wire.CRLHealth{SignedAt: 1}}
	for _, c := range []struct {
		name string
		cas  []wire.CAHealth
		code int
	}{
		{"one holder is down", []wire.CAHealth{down, usable}, cmdutil.ExitOK},
		{"the only holder is down", []wire.CAHealth{down}, cmdutil.ExitUnavailable},
		{"the other holder has no CRL", []wire.CAHealth{down, {}}, cmdutil.ExitUnavailable},
		{"no holder is down", []wire.CAHealth{usable}, cmdutil.ExitUnavailable},
	} {
		node := slowIssuer(new(atomic.Int32), func(int32) bool { return true })
		got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == wire.Path(wire.PathIssuer, "corp") {
				clitest.Respond(w, wire.Issuer{CAs: c.cas, Readiness: []wire.Readiness{{Node: "n1", Pending: []string{"a CRL"}}}})
				return
			}
			node(w, r)
		}, createIssuer)
		if got.Code != c.code || !strings.Contains(got.Stdout+got.Stderr, "n1 is waiting for a CRL") {
			t.Errorf("%s: got %+v, want exit code %d", c.name, got, c.code)
		}
	}
}

func TestRotateWaitsForPublication(t *testing.T) {
	for _, c := range []struct {
		flags, blocker string
		code           int
		message        string
	}{
		{"", "instance", cmdutil.ExitUnavailable, "is prepared, not published yet"},
		{"", "operator", cmdutil.ExitOK, "the new version is not published yet"},
		{"", "consumer", cmdutil.ExitOK, "the new version is not published yet"},
		{"--wait published", "operator", cmdutil.ExitUnavailable, "is prepared, not published yet"},
		{"--wait prepared", "instance", cmdutil.ExitOK, "prepared"},
	} {
		got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, _ *http.Request) {
			clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Verb: "rotate", Reached: wire.Prepared, WaitsFor: []wire.Blocker{{Kind: c.blocker}}})
		}, "key rotate web "+c.flags)
		if got.Code != c.code || !strings.Contains(got.Stdout+got.Stderr, c.message) {
			t.Errorf("%q, waiting for %s: got %+v, want %d and %q", c.flags, c.blocker, got, c.code, c.message)
		}
	}
}

func TestKeyRevokeWaitsForCRL(t *testing.T) {
	for _, c := range []struct {
		flags    string
		external bool
		code     int
	}{
		{"", false, cmdutil.ExitUnavailable},
		{"", true, cmdutil.ExitOK},
		{"--wait published", true, cmdutil.ExitUnavailable},
		{"--wait fenced", false, cmdutil.ExitOK},
	} {
		got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, _ *http.Request) {
			clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Reason: lifecycle.Superseded, Reached: wire.Fenced,
				Published: &wire.PublishedAt{Pending: true, Blocked: true, External: c.external}})
		}, "key revoke corp --reason superseded --yes "+c.flags)
		if got.Code != c.code || strings.Contains(got.Stderr, "the revocation is committed, but") != (c.code != cmdutil.ExitOK) {
			t.Errorf("%q, external = %t: got %+v, want exit code %d", c.flags, c.external, got, c.code)
		}
	}
}
