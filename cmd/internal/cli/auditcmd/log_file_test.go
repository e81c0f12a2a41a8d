package auditcmd_test

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestDumpAsPeopleSaveIt(t *testing.T) {
	l := newSampleLog(t)
	var indented bytes.Buffer
	for line := range strings.Lines(l.dump) {
		if err := json.Indent(&indented, []byte(line), "", "  "); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range map[string]string{
		"indented":        indented.String(),
		"BOM":             output.ByteOrderMark + l.dump,
		"CRLF":            strings.ReplaceAll(l.dump, "\n", "\r\n"),
		"UTF-16":          string(cmdutil.EncodeUTF16([]byte(l.dump))),
		"one line":        strings.ReplaceAll(l.dump, "\n", ""),
		"each near limit": strings.ReplaceAll(l.dump, `{"number"`, "{"+strings.Repeat(" ", 3<<20)+`"number"`),
	} {
		l.write("log", text)
		if got := offline(t, "log", "verify", "--file", "log", "--root", l.head.Root.String()); got.Code != 0 {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// endlessReader repeats a byte, and counts how often.
type endlessReader struct {
	value byte
	count int
}

func (r *endlessReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = r.value
	}
	r.count += len(p)
	return len(p), nil
}

func TestEndlessDumpIsRefused(t *testing.T) {
	l := newSampleLog(t)
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	for name, c := range map[string]struct {
		start   string
		filler  byte
		cause   string
		maxRead int
	}{
		"array":           {"[\n", ' ', "jq -c '.[]' FILE", 1 << 20},
		"array after BOM": {output.ByteOrderMark + "\r\n[", ' ', "jq -c '.[]' FILE", 1 << 20},
		"long value":      {`{"leaf":"`, 'a', "line 1 of the dump cannot be read: it has more than 4 MiB", 5 << 20},
		"after the end":   {l.dump, ' ', "line 4 of the dump cannot be read: it has more than 4 MiB", 5 << 20},
	} {
		rest := &endlessReader{value: c.filler}
		var stderr bytes.Buffer
		args := []string{"chancery", "log", "verify", "--file", "-", "--root", l.head.Root.String()}
		code := root.Run(args, io.MultiReader(strings.NewReader(c.start), rest), io.Discard, &stderr)
		if code != 5 || !strings.Contains(stderr.String(), c.cause) || rest.count > c.maxRead {
			t.Errorf("%s: got exit code %d and %q after %d bytes", name, code, &stderr, rest.count)
		}
	}
}

func TestVerifyPrintsEveryEventOfKey(t *testing.T) {
	l := newSampleLog(t)
	const count = 2 * wire.MaxListLimit
	var dump strings.Builder
	var hashes []tlog.Hash
	stored := tlog.HashReaderFunc(func(indexes []int64) (found []tlog.Hash, _ error) {
		for _, i := range indexes {
			found = append(found, hashes[i])
		}
		return found, nil
	})
	for i := range int64(count) {
		leaf := &state.Leaf{Kind: state.EventKeyRevoked, Key: "rel", At: 1000, Index: uint64(i + 1), Actor: "admin"}
		dump.WriteString(l.encode(wire.LogEntry{Number: uint64(i), Leaf: string(leaf.Encode()), Event: transport.OfflineEvent(1, leaf)}) + "\n")
		added, err := tlog.StoredHashes(i, leaf.Encode(), stored)
		if err != nil {
			t.Fatal(err)
		}
		hashes = append(hashes, added...)
	}
	treeHash, err := tlog.TreeHash(count, stored)
	if err != nil {
		t.Fatal(err)
	}
	l.write("log", dump.String())
	verify := func(format string) string {
		return offline(t, "log", "verify", "--file", "log", "--root", treeHash.String(), "--key", "rel", "-o", format).Stdout
	}
	for format, marker := range map[string]string{"table": "key.revoked", "csv": "key.revoked", "text": "key.revoked", "yaml": "kind: key.revoked", "toml": "[[events]]"} {
		if got := strings.Count(verify(format), marker); got != count {
			t.Errorf("%s has %d events, want %d", format, got, count)
		}
	}
	if got := verify("table"); !strings.HasPrefix(got, "leaves:") || strings.Count(got, "check:") != 1 {
		t.Errorf("the table starts with %.200q", got)
	}
	if got := verify("name"); got != treeHash.String()+"\n" {
		t.Errorf("-o name prints %q", got)
	}
	var result struct{ Events []wire.Event }
	if err := json.Unmarshal([]byte(verify("json")), &result); err != nil || len(result.Events) != count || result.Events[count-1].ID != "1-2000" {
		t.Errorf("JSON has %d events (%v)", len(result.Events), err)
	}
}
