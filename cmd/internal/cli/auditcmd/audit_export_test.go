package auditcmd_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A longJournal serves full pages of records that have the times 1, 2, 3 and so on.
type longJournal struct {
	node      string
	size      int
	failAfter int          // the number of records after which requests fail; 0 = never
	served    atomic.Int64 // the highest seq
}

func (j *longJournal) record(seq int) wire.AuditRecord {
	return wire.AuditRecord{Seq: uint64(seq), At: wire.Time(seq), Node: j.node, Kind: "decision"}
}

func (j *longJournal) serve(w http.ResponseWriter, r *http.Request) {
	after, _ := strconv.Atoi(r.FormValue(wire.QueryCursor)) // 0 if absent
	if j.failAfter > 0 && after >= j.failAfter {
		failing(wire.Denied)(w, r)
		return
	}
	var page wire.List[wire.AuditRecord]
	end := min(after+wire.MaxListLimit, j.size)
	for seq := after + 1; seq <= end; seq++ {
		page.Items = append(page.Items, j.record(seq))
	}
	if end < j.size {
		page.Next = wire.Text(strconv.Itoa(end))
	}
	j.served.Store(int64(end))
	clitest.Respond(w, page)
}

// interleaved returns the export of journals of the same size, each up to the record at which it fails.
func interleaved(t *testing.T, journals ...*longJournal) string {
	t.Helper()
	var text strings.Builder
	for seq := 1; seq <= journals[0].size; seq++ {
		for _, j := range journals {
			if j.failAfter > 0 && seq > j.failAfter {
				continue
			}
			if err := json.NewEncoder(&text).Encode(j.record(seq)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return text.String()
}

// anyNode serves j, also as the node that its records name.
func anyNode(j *longJournal) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == wire.PathAudit {
			j.serve(w, r)
			return
		}
		var node wire.Node
		node.Addrs.API = "http://" + r.Host
		clitest.Respond(w, node)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func runWithStdout(t *testing.T, handle http.HandlerFunc, line string, stdout io.Writer) int {
	t.Helper()
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	node := httptest.NewServer(handle)
	defer node.Close()
	return root.Run(strings.Fields("chancery "+line+" --addr "+node.URL), strings.NewReader(""), stdout, io.Discard)
}

func TestExportReadsOnlyAFewPagesAhead(t *testing.T) {
	for flags, wantLines := range map[string]int{"": 20_000, "--denied": 20_000, "-o csv": 20_001} {
		n1, n2 := &longJournal{node: "n1", size: 10_000}, &longJournal{node: "n2", size: 10_000}
		lines, mostHeld := 0, 0
		code := runWithStdout(t, nodeList(t, n1.serve, n2.serve), "audit export --all-nodes "+flags, writerFunc(func(p []byte) (int, error) {
			mostHeld = max(mostHeld, int(n1.served.Load()+n2.served.Load())-lines)
			lines += bytes.Count(p, []byte("\n"))
			return len(p), nil
		}))
		// The journal of the former node n0 is missing.
		if code != cmdutil.ExitCheckFailed || lines != wantLines || mostHeld > 8*wire.MaxListLimit {
			t.Errorf("%q: got exit code %d and %d lines, and %d records were held", flags, code, lines, mostHeld)
		}
	}
}

func TestExportStopsAfterFailedWrite(t *testing.T) {
	n1, n2 := &longJournal{node: "n1", size: 10_000}, &longJournal{node: "n2", size: 10_000}
	code := runWithStdout(t, nodeList(t, n1.serve, n2.serve), "audit export --all-nodes", writerFunc(func([]byte) (int, error) { return 0, io.ErrClosedPipe }))
	if code != 1 || n1.served.Load() > 2*wire.MaxListLimit {
		t.Errorf("got exit code %d after %d records", code, n1.served.Load())
	}
}

func TestExportWhenMemberFailsHalfway(t *testing.T) {
	t.Chdir(t.TempDir())
	n1, n2 := &longJournal{node: "n1", size: 3500}, &longJournal{node: "n2", size: 3500, failAfter: 2000}
	cluster := nodeList(t, n1.serve, n2.serve)

	got := clitest.Run(t, cluster, "audit export --all-nodes")
	if got.Code != 3 || got.Stdout != interleaved(t, n1, n2) || !strings.Contains(got.Stderr, "n2: the output lacks its records after seq 2000") {
		t.Errorf("stdout: got exit code %d, %d bytes and %q", got.Code, len(got.Stdout), got.Stderr)
	}
	got = clitest.Run(t, cluster, "audit export --all-nodes --out audit.jsonl")
	if got.Code != 3 || clitest.ReadFile(t, "audit.jsonl") != interleaved(t, n1) || !strings.Contains(got.Stderr, "lacks the journal of n2") {
		t.Errorf("--out: got %+v, want exit code 3 and only the records of n1", got)
	}
	got = clitest.Run(t, cluster, "audit list --all-nodes -o name")
	if lines := strings.Count(got.Stdout, "\n"); got.Code != 3 || lines != n1.size {
		t.Errorf("list: got exit code %d and %d lines, want only the records of n1", got.Code, lines)
	}
}

func TestFailedExportLeavesNoFile(t *testing.T) {
	t.Chdir(t.TempDir())
	node := anyNode(&longJournal{node: "n1", size: 3500, failAfter: 2000})
	got := clitest.Run(t, node, "audit export --node n1 --out audit.jsonl")
	if files, err := os.ReadDir("."); got.Code != 1 || err != nil || len(files) > 0 {
		t.Errorf("got %+v and the files %v (%v)", got, files, err)
	}
	if got := clitest.Run(t, node, "audit export --node n1"); got.Code != 1 || !strings.Contains(got.Stderr, "incomplete after 1000 records") {
		t.Errorf("stdout: got exit code %d and %q", got.Code, got.Stderr)
	}
}

func TestExportNeverReplacesFile(t *testing.T) {
	t.Chdir(t.TempDir())
	createsFile := func(w http.ResponseWriter, r *http.Request) {
		if err := os.WriteFile("audit.jsonl", []byte("other"), 0o600); err != nil {
			t.Error(err)
		}
		journal(true)(w, r)
	}
	for _, when := range []string{"during", "before"} {
		got := clitest.Run(t, createsFile, "audit export --out audit.jsonl")
		if got.Code != 1 || !strings.Contains(got.Stderr, "file exists") || clitest.ReadFile(t, "audit.jsonl") != "other" {
			t.Errorf("a file that was created %s the export: got %+v", when, got)
		}
	}
}

func TestExportOfNothingHasCSVHeader(t *testing.T) {
	if got := clitest.Run(t, journal(true), "audit export -o csv"); got.Code != 0 || !strings.HasPrefix(got.Stdout, "seq,at,") {
		t.Errorf("got %+v", got)
	}
}

// runOnFakeClock runs a command against a cluster with the given members, and returns its exit code
// and the number of lines that it printed.
func runOnFakeClock(t *testing.T, line string, members map[string]http.HandlerFunc) (code, lines int) {
	t.Helper()
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	cmdutil.DialNode = memnet.Dial
	defer func() { cmdutil.DialNode = nil }()
	synctest.Test(t, func(t *testing.T) {
		var nodes []wire.Node
		for _, name := range output.SortedKeys(members) {
			server := &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set(wire.HeaderNode, name)
				if r.URL.Path == wire.PathNodes {
					clitest.Respond(w, wire.List[wire.Node]{Items: nodes})
					return
				}
				members[name](w, r)
			})}}
			server.Start()
			defer server.Close()
			nodes = append(nodes, wire.Node{Name: name, Addrs: lifecycle.Addrs{API: server.URL}})
		}
		var stdout bytes.Buffer
		code = root.RunContext(t.Context(), strings.Fields("chancery "+line+" --addr "+nodes[0].Addrs.API), strings.NewReader(""), &stdout, io.Discard)
		lines = strings.Count(stdout.String(), "\n")
	})
	return code, lines
}

func TestTimeoutOfLongResults(t *testing.T) {
	records := make([]wire.AuditRecord, 200) // 100 pages, which take 100 s
	slow := func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Second)
		clitest.Pages(records)(w, r)
	}
	hanging := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	for _, c := range []struct {
		line        string
		n2          http.HandlerFunc
		code, lines int
	}{
		{"audit export --all-nodes", slow, 0, 400},
		{"audit export --all-nodes", hanging, 3, 200},
		{"audit export --all-nodes --timeout 110s", hanging, 3, 200},
		{"audit export --all-nodes --timeout 50500ms", slow, 3, 0},
		{"events -o name", slow, 0, 200},
		{"events -o name --timeout 50500ms", slow, 3, 0},
	} {
		code, lines := runOnFakeClock(t, c.line, map[string]http.HandlerFunc{"n1": slow, "n2": c.n2})
		if code != c.code || lines != c.lines {
			t.Errorf("%s: got exit code %d and %d lines, want %d and %d", c.line, code, lines, c.code, c.lines)
		}
	}
}

func TestDeniedOmitsChallengeOnEarlierPage(t *testing.T) {
	var records []wire.AuditRecord
	var want []string
	for i := range 1200 {
		denial := wire.AuditRecord{Seq: uint64(3*i + 1), Kind: "decision"}
		challenge := wire.AuditRecord{Seq: denial.Seq + 1, Kind: string(audit.Outcome), RequestID: strconv.Itoa(i), Code: string(wire.SignatureRequired)}
		retry := wire.AuditRecord{Seq: denial.Seq + 2, Kind: string(audit.Outcome), RequestID: challenge.RequestID, Allowed: true}
		records = append(records, denial, challenge, retry)
		want = append(want, strconv.Itoa(3*i+1))
	}
	cluster := nodeList(t, journal(true, records...), journal(true))
	got := clitest.Run(t, cluster, "audit list --all-nodes --denied --limit 1100 -o name")
	if got.Code != 0 || !slices.Equal(strings.Fields(got.Stdout), want[:1100]) {
		t.Errorf("got exit code %d and %v", got.Code, strings.Fields(got.Stdout))
	}
}
