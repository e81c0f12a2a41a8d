package auditcmd_test

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// A sampleLog is also in the files log and nodes of the working directory.
type sampleLog struct {
	t       *testing.T
	entries []wire.LogEntry
	dump    string
	head    authority.LogHead
}

func newSampleLog(t *testing.T) *sampleLog {
	t.Chdir(t.TempDir())
	l := &sampleLog{t: t}
	var hashes []tlog.Hash
	for i, leaf := range []*state.Leaf{
		{Kind: state.EventEpochChanged, Node: "id1", Before: "1", After: "2"},
		{Kind: state.EventKeyRevoked, Key: "rel", Version: 1, Person: "corp/ann", Proposal: "p1", Reason: "keyCompromise", Serials: []lifecycle.Serial{lifecycle.NewSerial(1, [13]byte{})}},
		{Kind: "key.fenced", Key: "other", Person: "corp/bob", Consumer: "web", Fence: 2, Nodes: []lifecycle.FencedNode{{Node: "id1", Outcome: lifecycle.Acked, At: 5}}},
	} {
		leaf.At, leaf.Index, leaf.Actor = 1000, uint64(i+1), "admin"
		e := wire.LogEntry{Number: uint64(i), Leaf: string(leaf.Encode()), Event: transport.OfflineEvent(2, leaf)}
		l.entries = append(l.entries, e)
		l.dump += l.encode(e) + "\n"
		hashes = append(hashes, tlog.RecordHash(leaf.Encode()))
	}
	l.head = authority.LogHead{Cluster: "c", Epoch: 2, Size: 3, Root: tlog.NodeHash(tlog.NodeHash(hashes[0], hashes[1]), hashes[2]), CompleteUntil: time.Now()}
	l.write("log", l.dump)
	l.write("nodes", string(ledgertest.KeyedNodeID("n1")+"\n"+ledgertest.KeyedNodeID("n2")+"\n"+ledgertest.KeyedNodeID("n3")))
	return l
}

func (l *sampleLog) encode(v any) string {
	data, err := json.Marshal(v)
	if err != nil {
		l.t.Fatal(err)
	}
	return string(data)
}

func (l *sampleLog) write(name, text string) {
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		l.t.Fatal(err)
	}
}

func (l *sampleLog) sign(node string, edits ...func(*authority.LogHead)) wire.LogHead {
	head := l.head
	for _, edit := range edits {
		edit(&head)
	}
	signature, errSign := sshsign.SignWith(ledgertest.NodeKey(node), "chancery-log", []byte(head.Statement()))
	key, errKey := sshsig.ClaimedSigner(signature)
	if err := cmp.Or(errSign, errKey); err != nil {
		l.t.Fatal(err)
	}
	return wire.LogHead{Statement: head.Statement(), Signature: string(signature), PublicKey: key.String()}
}

func forkedRoot(h *authority.LogHead) { h.Root[0]++ }

func TestEditedDump(t *testing.T) {
	l := newSampleLog(t)
	for _, c := range []struct {
		pattern, replacement string
		code                 int
	}{
		{`":`, `": `, 0},
		{`"node":"id1"`, `"node":"n1"`, 0},
		{`"(consumer|proposal)":[^,]*,`, ``, 0}, // the first release
		{`"consumer":null,"proposal":"p1",`, ``, 5},
		{`"key.revoked"`, `"key.confirmed"`, 5},
		{`key\.revoked`, `key.confirmed`, 5},
		{`"key":"rel"`, `"key":null`, 5},
		{`"version":1`, `"version":2`, 5},
		{`"2-2"`, `"2-9"`, 5},
		{`01.000Z"`, `02.000Z"`, 5},
		{`,"person_id":"corp/ann"`, ``, 5},
		{`,"person_id":"corp/bob"`, ``, 5},
		{`"person_id":"corp/`, `"person_id":"other/`, 5},
		{`"serials":\["`, `"serials":["0`, 5},
		{`"outcome":"\w+"`, `"outcome":"expired"`, 5},
		{`"node":null`, `"node":"n1"`, 5},
		{`"data":{}`, `"data":{"approved":true}`, 5},
		{`"actor":`, `"actor":"eve","actor":`, 5},
		{`"actor":`, `"actor":"eve","Actor":`, 5},
		{`"event":`, `"Event":`, 5},
		{`{"number":2.*\n`, ``, 5},
	} {
		edited := regexp.MustCompile(c.pattern).ReplaceAllString(l.dump, c.replacement)
		l.write("log", edited)
		if got := offline(t, "log", "verify", "--file", "log", "--root", l.head.Root.String()); got.Code != c.code || edited == l.dump {
			t.Errorf("replacing %s with %s gives %+v, want exit code %d", c.pattern, c.replacement, got, c.code)
		}
	}
}

func TestDumpOfOlderRelease(t *testing.T) {
	l := newSampleLog(t)
	l.write("heads", l.encode(map[string]any{"heads": []wire.LogHead{l.sign("n1"), l.sign("n2")}}))
	for name, c := range map[string]struct{ pattern, replacement, warning string }{
		"older CLI":  {`,"person_id":"[^"]*"`, ``, "lack person_id"},
		"first CLI":  {`,"(consumer|proposal|person_id)":[^,}]*`, ``, "lack proposal"},
		"first node": {`"(consumer|proposal)":"\w+"`, `"$1":null`, "lack consumer"},
	} {
		l.write("log", regexp.MustCompile(c.pattern).ReplaceAllString(l.dump, c.replacement))
		got := offline(t, "log", "verify", "--file", "log", "--root", l.head.Root.String(), "-o", "json")
		if got.Code != 0 || !strings.Contains(got.Stdout, c.warning) {
			t.Errorf("%s: got %+v, want exit code 0 and %q", name, got, c.warning)
		}
		if got := offline(t, strings.Fields("log verify --file log --heads heads --nodes nodes")...); got.Code != 5 {
			t.Errorf("%s with --heads: got %+v, want exit code 5", name, got)
		}
	}
}

func TestVerifyHeads(t *testing.T) {
	l := newSampleLog(t)
	file := func(heads ...wire.LogHead) string { return l.encode(map[string]any{"heads": heads}) }
	old := func(h *authority.LogHead) { h.CompleteUntil = time.Unix(86400, 0) }
	future := func(h *authority.LogHead) { h.CompleteUntil = h.CompleteUntil.AddDate(1, 0, 0) }
	n1, n2 := l.sign("n1"), l.sign("n2")
	good := file(n1, n2)
	l.write("short", ledgertest.KeyedNodeID("n1").Short())
	for name, c := range map[string]struct {
		heads, flags string
		code         int
		output       string
	}{
		"majority":       {good, "", 0, "except for events that a recovery lost"},
		"key":            {good, "--key rel", 0, "key.revoked by admin"},
		"unknown key":    {good, "--key none", 1, "no events"},
		"higher quorum":  {good, "--quorum 3", 5, "but 3 must"},
		"lower quorum":   {good, "--quorum 1", 2, "majority"},
		"other --root":   {good, "--root AAAA", 5, "not AAAA"},
		"shortened ID":   {good, "--nodes short", 2, "64 hex digits"},
		"repeated node":  {file(n1, n1), "", 5, "1 of the 3"},
		"stranger":       {file(n1, l.sign("n4")), "", 5, "not in --nodes"},
		"other root":     {file(n1, l.sign("n2", forkedRoot)), "", 5, "another log"},
		"minority fork":  {file(n1, n2, l.sign("n3", forkedRoot)), "", 0, "another log"},
		"other size":     {file(n1, l.sign("n2", func(h *authority.LogHead) { h.Size++ })), "", 5, "another log"},
		"other epoch":    {file(n1, l.sign("n2", func(h *authority.LogHead) { h.Epoch++ })), "", 5, "cluster or epoch"},
		"other cluster":  {file(n1, l.sign("n2", func(h *authority.LogHead) { h.Cluster = "d" })), "", 5, "cluster or epoch"},
		"one is recent":  {file(n1, l.sign("n2", old)), "--max-age 24h", 5, "until 1970-01-02"},
		"two are recent": {file(n1, l.sign("n2", old), l.sign("n3", future)), "--max-age 24h", 0, wire.AsTime(l.head.CompleteUntil).String()},
		"future":         {file(l.sign("n1", future), l.sign("n2", future)), "", 5, "future"},
		"edited time":    {strings.ReplaceAll(good, "until: 2", "until: 1"), "", 5, "damaged"},
		"other case":     {strings.Replace(good, `"statement"`, `"statement":"x","Statement"`, 1), "", 5, "damaged"},
		"too large":      {good + strings.Repeat(" ", 1<<20), "", 5, "damaged"},
	} {
		l.write("heads", c.heads)
		if !strings.Contains(c.flags, "--nodes") {
			c.flags += " --nodes nodes"
		}
		got := offline(t, strings.Fields("log verify --file log --heads heads "+c.flags)...)
		if got.Code != c.code || !strings.Contains(got.Stdout+got.Stderr, c.output) {
			t.Errorf("%s: got %+v, want exit code %d and %q", name, got, c.code, c.output)
		}
	}
}

func TestEvidenceUsage(t *testing.T) {
	for _, line := range []string{
		"verify --file log --heads heads", "verify --heads heads --nodes nodes", "verify --file log --root AAAA --max-age 1h",
		"dump --heads heads --from 1", "dump --heads heads --dir data", "dump --heads log --out ./log", "dump --heads -",
	} {
		if got := offline(t, strings.Fields("log "+line)...); got.Code != 2 || !strings.Contains(got.Stderr, "--heads") {
			t.Errorf("log %s: %+v", line, got)
		}
	}
}

// serve returns a cluster with a voter for each head. A voter without a statement refuses the request.
func (l *sampleLog) serve(entries []wire.LogEntry, heads []wire.LogHead) http.HandlerFunc {
	nodes := []wire.Node{{Name: "replica"}}
	for i, head := range heads {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if head.Statement != "" {
				clitest.Respond(w, head)
				return
			}
			w.WriteHeader(http.StatusForbidden)
			clitest.Respond(w, wire.Errorf(wire.Denied, "the request is denied"))
		}))
		l.t.Cleanup(server.Close)
		name := "n" + strconv.Itoa(i+1)
		nodes = append(nodes, wire.Node{Name: name, ID: string(ledgertest.KeyedNodeID(name)), Roles: []string{"voter"}, Addrs: lifecycle.Addrs{API: server.URL}})
	}
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != wire.PathLog:
			clitest.Pages(nodes)(w, r)
		case r.FormValue(wire.QueryCursor) != "":
			clitest.Pages(entries)(w, r)
		default:
			clitest.Respond(w, wire.List[wire.LogEntry]{Items: entries[:1], Next: "1", Position: &wire.Position{LogSize: l.head.Size, LogRoot: l.head.Root[:]}})
		}
	}
}

func TestDumpNamesMissingVoterWithJSON(t *testing.T) {
	l := newSampleLog(t)
	got := clitest.Run(t, l.serve(l.entries, []wire.LogHead{l.sign("n1"), l.sign("n2"), {}}), "log dump --heads heads -o json")
	if got.Code != 0 || strings.Count(got.Stdout, "\n") != len(l.entries) || !strings.Contains(got.Stderr, "n3 did not sign") {
		t.Errorf("got %+v, want the dump on stdout and n3 on stderr", got)
	}
}

func TestDumpWithHeads(t *testing.T) {
	l := newSampleLog(t)
	n1, n2 := l.sign("n1"), l.sign("n2")
	for name, c := range map[string]struct {
		entries []wire.LogEntry
		heads   []wire.LogHead
		code    int
		written bool
		output  string
	}{
		"growing log":  {append(l.entries, wire.LogEntry{Number: 3}), []wire.LogHead{n1, n2, l.sign("n3")}, 0, true, "3 of 3"},
		"refusal":      {l.entries, []wire.LogHead{n1, n2, {}}, 0, true, "n3 did not sign: the request is denied"},
		"relayed head": {l.entries, []wire.LogHead{n1, n1, {}}, 3, false, "n2 did not sign"},
		"fork":         {l.entries, []wire.LogHead{n1, n2, l.sign("n3", forkedRoot)}, 5, true, "forked"},
		"short log":    {l.entries[:2], []wire.LogHead{n1, n2, {}}, 5, false, "end after 2"},
	} {
		l.write("log", "old")
		l.write("heads", "old")
		got := clitest.Run(t, l.serve(c.entries, c.heads), "log dump --out log --heads heads")
		if got.Code != c.code || !strings.Contains(got.Stderr, c.output) {
			t.Errorf("%s: got %+v, want exit code %d and %q", name, got, c.code, c.output)
		}
		if !c.written {
			if clitest.ReadFile(t, "log") != "old" || clitest.ReadFile(t, "heads") != "old" {
				t.Errorf("%s: a file was overwritten", name)
			}
		} else if got := offline(t, strings.Fields("log verify --file log --heads heads --nodes nodes")...); got.Code != 0 {
			t.Errorf("%s: log verify gives %+v", name, got)
		}
	}
}

func TestDumpWithQuarantinedVoter(t *testing.T) {
	l := newSampleLog(t)
	voter := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the voter was contacted") }))
	defer voter.Close()
	cluster := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == wire.PathLog {
			l.serve(l.entries, nil)(w, r)
			return
		}
		clitest.Pages([]wire.Node{{Name: "n1", Status: lifecycle.Quarantined, Roles: []string{"voter"}, Addrs: lifecycle.Addrs{API: voter.URL}}})(w, r)
	}
	got := clitest.Run(t, cluster, "log dump --heads heads -o json")
	if output := got.Stdout + got.Stderr; got.Code != 3 || !strings.Contains(output, "quarantined") || !isRetryable(output) {
		t.Errorf("got %+v, want a retryable error about the quarantine", got)
	}
}

func TestBareMajorityWarnsOfFork(t *testing.T) {
	l := newSampleLog(t)
	l.write("heads", l.encode(map[string]any{"heads": []wire.LogHead{l.sign("n1"), l.sign("n2"), l.sign("n3")}}))
	for flags, want := range map[string]bool{"": true, "-o json": true, "--quorum 3": false} {
		got := offline(t, strings.Fields("log verify --file log --heads heads --nodes nodes "+flags)...)
		if got.Code != 0 || strings.Contains(got.Stdout+got.Stderr, "pass --quorum 3") != want {
			t.Errorf("%q: got %+v, want a warning: %v", flags, got, want)
		}
	}
}
