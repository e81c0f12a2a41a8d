package auditcmd_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func journal(intact bool, records ...wire.AuditRecord) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == wire.PathAuditCheck {
			clitest.Respond(w, wire.AuditCheck{OK: intact})
			return
		}
		clitest.Pages(records)(w, r)
	}
}

func failing(code wire.Code) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { clitest.RespondError(code)(w) }
}

// nodeList serves the members n1 and n2, and a node n0 that was removed in 1970.
func nodeList(t *testing.T, n1, n2 http.HandlerFunc) http.HandlerFunc {
	nodes := []wire.Node{{Name: "n0", Status: lifecycle.Removed, RemovedAt: 1}}
	for name, handler := range map[string]http.HandlerFunc{"n1": n1, "n2": n2} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(wire.HeaderNode, name)
			handler(w, r)
		}))
		t.Cleanup(server.Close)
		nodes = append(nodes, wire.Node{Name: name, Status: lifecycle.Member, Addrs: lifecycle.Addrs{API: server.URL}})
	}
	return func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, wire.List[wire.Node]{Items: nodes}) }
}

func TestAuditAllNodes(t *testing.T) {
	// The clock of n1 is set back before its last record.
	n1 := journal(true, wire.AuditRecord{Seq: 1, At: 10, Kind: "start"}, wire.AuditRecord{Seq: 2, At: 40, Allowed: true}, wire.AuditRecord{Seq: 3, At: 30})
	n2 := journal(true, wire.AuditRecord{Seq: 7, At: 20})
	misrouted := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderNode, "n1")
		n1(w, r)
	}
	down, denied := failing(wire.NotAvailable), failing(wire.Denied)
	for _, tt := range []struct {
		line           string
		n1, n2         http.HandlerFunc
		code           int
		stdout, stderr string
	}{
		{"list", n1, n2, 0, "1 7 2 3", "former node n0"},
		{"list --since 1h", n1, n2, 0, "1 7 2 3", ""},
		{"list --denied", n1, n2, 0, "7 3", "n0"},
		{"list --denied", n1, n2, 0, "7 3", "failed authentication"},
		{"list --denied --limit 1", n1, n2, 0, "7", "--cursor n2:7"},
		{"list --limit 2", n1, n2, 0, "1 7", "--cursor n1:1,n2:7"},
		{"list --limit 1 --cursor n1:1", n1, n2, 0, "7", "--cursor n1:1,n2:7"},
		{"list --cursor n1", n1, n2, 2, "", "--cursor"},
		{"list", n1, down, 3, "1 2 3", "lacks the journal of n2"},
		{"list", n1, denied, 3, "1 2 3", "lacks the journal of n2"},
		{"list", n1, misrouted, 3, "1 2 3", `node "n1" responded`},
		{"verify", n1, misrouted, 3, "", "lacks the journal of n2"},
		{"list", denied, denied, 1, "", "chancery:"},
		{"list --all-nodes --node n1", n1, n2, 2, "", "either"},
		{"export", down, down, 3, "", "lacks the journal of n1, n2"},
		{"verify", n1, n2, 0, "", "n0"},
		{"verify", n1, down, 3, "", "n2"},
		{"verify", journal(false), down, 5, "", "is broken"},
	} {
		got := clitest.Run(t, nodeList(t, tt.n1, tt.n2), "audit "+tt.line+" -o name")
		stderrMatches := strings.Contains(got.Stderr, tt.stderr) && (got.Stderr == "") == (tt.stderr == "")
		if got.Code != tt.code || strings.Join(strings.Fields(got.Stdout), " ") != tt.stdout || !stderrMatches {
			t.Errorf("%s: got %+v, want %d, %q, %q", tt.line, got, tt.code, tt.stdout, tt.stderr)
		}
	}
}

func TestAuditByRequest(t *testing.T) {
	const id = "019b8a2e-7c00-7abc-8def-0123456789ab"
	found := journal(true, wire.AuditRecord{Seq: 2, RequestID: id})
	filters := func(w http.ResponseWriter, r *http.Request) {
		if got := r.URL.Query().Get(wire.QueryRequest); got != id {
			t.Errorf("the node got the filter %q", got)
		}
		journal(true, wire.AuditRecord{Seq: 7, At: 1, RequestID: id})(w, r)
	}
	for _, tt := range []struct {
		flags  string
		n1     http.HandlerFunc
		code   int
		stdout string
	}{
		{"--request " + id, found, 0, "2 7"},
		{"--request " + strings.ToUpper(id), found, 0, "2 7"},
		{"--limit 1 --request " + id, found, 0, "2"},
		{"--request " + id, failing(wire.Invalid), 3, "7"},
		{"--request " + id[:8], found, 2, ""},
		{"--request=", found, 2, ""},
	} {
		got := clitest.Run(t, nodeList(t, tt.n1, filters), "audit list --all-nodes -o name "+tt.flags)
		if got.Code != tt.code || strings.Join(strings.Fields(got.Stdout), " ") != tt.stdout {
			t.Errorf("%s: got %+v, want %d, %q", tt.flags, got, tt.code, tt.stdout)
		}
	}
}

func TestAuditExportFailsWithoutFormerNode(t *testing.T) {
	n1, n2 := journal(true, wire.AuditRecord{Seq: 1, Node: "n1"}), journal(true, wire.AuditRecord{Seq: 1, Node: "n2"})
	for line, want := range map[string]int{"audit export": 5, "audit export --since 1h": 0} {
		if got := clitest.Run(t, nodeList(t, n1, n2), line); got.Code != want || strings.Count(got.Stdout, "\n") != 2 {
			t.Errorf("%s: got %+v, want both records and exit code %d", line, got, want)
		}
	}
}

func TestAuditExportWarnsOnStderr(t *testing.T) {
	node := journal(true, wire.AuditRecord{Seq: 1, Node: "n1"}, wire.AuditRecord{Seq: 2, Node: "n1"})
	for format, lines := range map[string]int{"table": 1, "json": 1, "csv": 2} {
		got := clitest.Run(t, node, "audit export --all-nodes=false --limit 1 -o "+format)
		warned := strings.Contains(got.Stderr, "only from the journal of n1") && strings.Contains(got.Stderr, "--cursor")
		if got.Code != 0 || strings.Count(got.Stdout, "\n") != lines || !warned {
			t.Errorf("%s: %+v", format, got)
		}
	}
}

func TestAuditAllNodesProtectsCredential(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the node was contacted") }))
	defer server.Close()
	for want, node := range map[string]wire.Node{
		"quarantined":   {Name: "n1", Status: lifecycle.Quarantined, Addrs: lifecycle.Addrs{API: server.URL}},
		"write it like": {Name: "n1", Status: lifecycle.Member, Addrs: lifecycle.Addrs{API: server.URL + "/invalid"}},
	} {
		list := func(w http.ResponseWriter, _ *http.Request) {
			clitest.Respond(w, wire.List[wire.Node]{Items: []wire.Node{node}})
		}
		if got := clitest.Run(t, list, "audit list --all-nodes"); got.Code != 3 || !strings.Contains(got.Stderr, want) {
			t.Errorf("got %+v, want exit code 3 and %q", got, want)
		}
	}
}

func TestDeniedOmitsAnsweredChallenges(t *testing.T) {
	outcome := func(seq uint64, principal, request string, code wire.Code) wire.AuditRecord {
		return wire.AuditRecord{Seq: seq, Kind: string(audit.Outcome), Principal: principal, RequestID: request, Code: string(code), Allowed: code == ""}
	}
	n1 := journal(true,
		outcome(1, "ann", "signed", wire.SignatureRequired), outcome(2, "ann", "signed", ""),
		outcome(3, "eve", "unsigned", wire.SignatureRequired), outcome(4, "ann", "unsigned", ""), outcome(5, "eve", "other", ""),
		outcome(6, "eve", "forged", wire.SignatureRequired),
		wire.AuditRecord{Seq: 7, Kind: "decision", Principal: "eve", RequestID: "forged", Allowed: true},
		outcome(8, "eve", "forged", wire.SignatureRequired))
	for flags, want := range map[string]string{"--denied": "3 6 8", "--denied --limit 1": "3", "": "1 2 3 4 5 6 7 8"} {
		got := clitest.Run(t, nodeList(t, n1, journal(true)), "audit list --all-nodes -o name "+flags)
		if strings.Join(strings.Fields(got.Stdout), " ") != want {
			t.Errorf("%q: got %+v, want %s", flags, got, want)
		}
	}
}

func TestMissingJournalIsRetryable(t *testing.T) {
	for _, command := range []string{"list", "export", "verify"} {
		got := clitest.Run(t, nodeList(t, journal(true), failing(wire.NotAvailable)), "audit "+command+" --all-nodes -o json")
		if got.Code != 3 || !isRetryable(got.Stdout+got.Stderr) {
			t.Errorf("%s: %+v", command, got)
		}
	}
}

func isRetryable(output string) bool {
	return strings.Contains(strings.ReplaceAll(output, " ", ""), `"retryable":true`)
}

func TestOnlyNodeIsReadAtConfiguredAddress(t *testing.T) {
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderNode, "n1")
		if r.URL.Path == wire.PathNodes {
			clitest.Respond(w, wire.List[wire.Node]{Items: []wire.Node{{Name: "n1", Addrs: lifecycle.Addrs{API: "http://127.0.0.1:1"}}}})
			return
		}
		journal(true, wire.AuditRecord{Seq: 7})(w, r)
	}, "audit list -o name")
	if got.Code != 0 || got.Stdout != "7\n" {
		t.Errorf("got %+v", got)
	}
}
