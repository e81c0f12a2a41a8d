package auditcmd

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdLog returns the log command group.
func NewCmdLog() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "log",
		Category:    cmdutil.CategoryAudit,
		Summary:     "read and verify the tamper-evident log of changes",
		Description: "The log has an event for every change to the cluster. To make tampering detectable, the events are hashed into a Merkle tree (RFC 6962).",
		Subcommands: []*cmdutil.Command{
			newCmdLogList(),
			newCmdLogShow(),
			newCmdLogStatement(),
			newCmdLogVerify(),
			newCmdLogDump(),
		},
	}
}

func fetchLog(s *cmdutil.Session, from uint64) (wire.List[wire.LogEntry], error) {
	if dir := s.String("dir"); dir != "" {
		return readLogDir(dir, from)
	}
	return cmdutil.ListAll(s, (*client.Client).Log, client.Query(wire.QueryFrom, fmt.Sprint(from)))
}

func newCmdLogShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NUMBER",
		Summary:  "print an event's exact bytes, so that you can check its hash",
		Examples: []string{"chancery log show 17"},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("prove", "verify that the event is in the log, using a Merkle proof"),
		},
		Run: showLeaf,
	}
}

func showLeaf(s *cmdutil.Session) error {
	var n uint64
	if _, err := fmt.Sscanf(s.Arg(0), "%d", &n); err != nil {
		return cmdutil.Usagef("%q is not a valid event number", s.Arg(0))
	}
	l, err := cmdutil.Call(s, (*client.Client).Log, client.Query(wire.QueryFrom, fmt.Sprint(n)), client.Page(1, ""))
	if err != nil {
		return err
	}
	if len(l.Items) == 0 || l.Items[0].Number != n {
		return wire.Errorf(wire.NotFound, "the log has no event %d", n)
	}
	if s.Bool("prove") {
		p, err := s.Conn.ProveLeaf(s.Ctx, n, l.Items[0].Leaf)
		if err != nil {
			return proven(err)
		}
		s.Notef("verified: event %d is included in the log of %d events with root %s", n, p.LogSize, base64.StdEncoding.EncodeToString(p.LogRoot))
	}
	return s.Print(output.View{Value: l.Items[0], Names: []string{fmt.Sprint(n)}, Text: l.Items[0].Leaf, Rows: [][]string{{"leaf", l.Items[0].Leaf}}})
}

// tree computes an RFC 6962 root leaf by leaf. It keeps every stored hash, 64 bytes for each
// leaf: 64 MB for a million leaves.
type tree struct {
	hashes []tlog.Hash
	size   int64
}

func (t *tree) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	for i, x := range indexes {
		if x >= int64(len(t.hashes)) {
			return nil, fmt.Errorf("hash %d is not there yet", x)
		}
		out[i] = t.hashes[x]
	}
	return out, nil
}

func (t *tree) add(e *wire.LogEntry) error {
	if e.Number != uint64(t.size) {
		return cmdutil.CheckFailedf("found event %d, expected event %d", e.Number, t.size)
	}
	h, err := tlog.StoredHashes(t.size, []byte(e.Leaf), t)
	if err != nil {
		return fmt.Errorf("hash leaf %d: %w", e.Number, err)
	}
	t.hashes = append(t.hashes, h...)
	t.size++
	return nil
}

// proven turns a proof that is wrong into a failed check.
func proven(err error) error {
	if errors.Is(err, client.ErrLogProof) {
		return cmdutil.CheckFailedf("%v", err)
	}
	return err
}

// extendLog verifies that the log has only grown since its size and root were noted.
func extendLog(s *cmdutil.Session) error {
	if s.String("file") != "" || s.String("dir") != "" {
		return cmdutil.Usagef("--size cannot be combined with --file or --dir")
	}
	root, err := base64.StdEncoding.DecodeString(s.String("root"))
	if err != nil || len(root) != tlog.HashSize {
		return cmdutil.Usagef("--size needs --root, the root that the log had at that size: 32 bytes in base64")
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	p, err := c.ProveExtends(s.Ctx, s.Uint64("size"), root)
	if err != nil {
		return proven(err)
	}
	now := base64.StdEncoding.EncodeToString(p.LogRoot)
	v := output.View{Value: map[string]any{"ok": true, "leaves": p.LogSize, "log_root": now, "extends": s.Uint64("size")}, Names: []string{now}}
	v.AddField("leaves", fmt.Sprint(p.LogSize))
	v.AddField("root", now)
	v.AddField("check", fmt.Sprintf("ok: it begins with the log of %d leaves", s.Uint64("size")))
	return s.Print(v)
}

func newCmdLogVerify() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "verify",
		Summary: "check that the log has not been tampered with",
		Description: `
			The command downloads every event and recomputes the log's Merkle root hash. It prints
			the root hash and the number of events (leaves).

			Save the root hash and the event count that the command prints. To check later that no
			earlier event has changed, pass the hash with --root and the count with --size. This
			check uses a Merkle proof, so it does not download the events.`,
		Examples: []string{"chancery log verify"},
		Flags: []cmdutil.Flag{
			dataDirFlag(),
			cmdutil.InputFile("file", "verify `FILE`, the output of 'chancery log dump'; requires --root"),
			cmdutil.String("root", "compare the log with the root `HASH` that an earlier run printed"),
			cmdutil.Uint64("size", "check only the first `N` events, where N is the count that was printed with the --root hash"),
		},
		Run: verifyLog,
	}
}

func verifyLog(s *cmdutil.Session) error {
	if s.IsSet("size") {
		return extendLog(s)
	}
	t := new(tree)
	want := s.String("root")
	var position *wire.Position
	if file := s.String("file"); file != "" {
		if s.String("dir") != "" {
			return cmdutil.Usagef("--file cannot be combined with --dir")
		}
		if want == "" {
			return cmdutil.Usagef("--file requires --root, a trusted root hash to compare with")
		}
		if err := readDump(s, file, t.add); err != nil {
			return err
		}
	} else {
		l, err := fetchLog(s, 0)
		if err != nil {
			return err
		}
		for i := range l.Items {
			if err := t.add(&l.Items[i]); err != nil {
				return err
			}
		}
		if position = l.Position; want == "" && position != nil {
			want = base64.StdEncoding.EncodeToString(position.LogRoot)
		}
	}
	return compareRoot(s, t, want, position)
}

// compareRoot compares the computed root with the node's. Leaves may have been added while
// they were read, so the node's root is only compared at its own size.
func compareRoot(s *cmdutil.Session, t *tree, want string, position *wire.Position) error {
	size := t.size
	if position != nil && position.LogSize < uint64(size) {
		size = int64(position.LogSize)
	}
	root, err := tlog.TreeHash(size, t)
	if err != nil {
		return fmt.Errorf("compute the root: %w", err)
	}
	got := base64.StdEncoding.EncodeToString(root[:])
	v := output.View{Value: map[string]any{"ok": got == want, "leaves": size, "log_root": got, "expected": want}, Names: []string{got}}
	v.AddField("leaves", fmt.Sprint(size))
	v.AddField("root", got)
	if got == want {
		v.AddField("check", "ok")
		return s.Print(v)
	}
	v.AddField("expected", want)
	return errors.Join(s.Print(v), cmdutil.CheckFailedf("the root of %d events is %s, not %s: an event was changed, added or removed", size, got, want))
}

func readDump(s *cmdutil.Session, file string, each func(*wire.LogEntry) error) error {
	f, err := s.Open(file)
	if errors.Is(err, userinput.ErrEmpty) {
		return cmdutil.CheckFailedf("%v", err)
	} else if err != nil {
		return err
	}
	defer f.Close()
	d := json.NewDecoder(f)
	for n := 1; ; n++ {
		var e wire.LogEntry
		if err := d.Decode(&e); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return cmdutil.CheckFailedf("line %d of the dump cannot be read: %v", n, err)
		}
		if err := each(&e); err != nil {
			return err
		}
	}
}

func newCmdLogDump() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "dump",
		Summary:  "export the log as JSON Lines",
		Examples: []string{"chancery log dump --out log.jsonl"},
		Flags: []cmdutil.Flag{
			cmdutil.OutputFile("out", "write to `FILE`").DefaultText("stdout"),
			fromFlag(),
			dataDirFlag(),
		},
		Run: dumpLog,
	}
}

func dumpLog(s *cmdutil.Session) error {
	l, err := fetchLog(s, s.Uint64("from"))
	if err != nil {
		return err
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	for _, item := range l.Items {
		if err := e.Encode(item); err != nil {
			return fmt.Errorf("encode leaf %d: %w", item.Number, err)
		}
	}
	if p := l.Position; p != nil {
		s.Notef("%d events; the node's root at size %d is %s", len(l.Items), p.LogSize, base64.StdEncoding.EncodeToString(p.LogRoot))
	}
	return s.WriteFile(s.String("out"), b.Bytes(), 0o644)
}

func fromFlag() cmdutil.Flag {
	return cmdutil.Uint64("from", "start at event number `N`")
}

func dataDirFlag() cmdutil.Flag {
	return cmdutil.String("dir", "work offline, using a stopped node's data directory `DIR`")
}
