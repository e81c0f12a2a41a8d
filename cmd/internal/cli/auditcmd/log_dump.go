package auditcmd

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdLogDump() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "dump",
		Summary: "export the log as JSON Lines",
		Description: `
			With --heads, each voter signs the dump's size and root hash, and the time until which it
			is complete. 'chancery log verify --heads' checks those signatures offline.

			The command lists each voter that did not sign. Without a majority, it writes nothing
			and exits with 3. If a voter signs a different log, it writes both files and exits with 5.`,
		Examples: []string{"chancery log dump --out log.jsonl", "chancery log dump --out log.jsonl --heads heads.json"},
		Flags: []cmdutil.Flag{
			cmdutil.OutputFile("out", "write to `FILE`").DefaultText("stdout"),
			cmdutil.OutputFile("heads", "write the voters' signatures over the dump to `FILE`"),
			fromFlag(),
			dataDirFlag(),
		},
		Sentence: "Exported {name}",
		Run:      dumpLog,
	}
}

func dumpLog(s *cmdutil.Session) error {
	if s.String("heads") != "" {
		return dumpSignedLog(s)
	}
	summary, err := writeDump(s, func(write eventFunc) (*wire.Position, error) {
		return readLog(s, s.Uint64("from"), write)
	})
	if err == nil {
		s.Announce(summary)
	}
	return err
}

func dumpSignedLog(s *cmdutil.Session) error {
	out, headsOut := s.String("out"), s.String("heads")
	switch {
	case s.IsSet("from") || s.IsSet("dir"):
		return cmdutil.Usagef("--heads cannot be combined with --from or --dir: running nodes sign the whole log")
	case sameOutput(out, headsOut):
		return cmdutil.Usagef("--out and --heads must be different files")
	}
	if err := errors.Join(s.ProtectKeys(headsOut), cmdutil.CheckReplaceable(headsOut)); err != nil {
		return err
	}
	first, err := cmdutil.Call(s, (*client.Client).Log, client.Page(wire.MaxListLimit, ""), client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	if first.Position == nil {
		return errors.New("the node did not report the size of its log")
	}
	heads, err := collectHeads(s, first.Position.LogSize)
	if err != nil {
		return err
	}
	t := new(tree)
	summary, err := writeDump(s, func(write eventFunc) (*wire.Position, error) {
		return readPages(s, first, 0, func(e *wire.LogEntry) error { return errors.Join(t.add(e), write(e)) })
	})
	if err != nil {
		return err
	}
	if err := writeHeads(s, headsOut, heads); err != nil {
		return err
	}
	for _, h := range heads {
		if !h.covers(t) || h.history() != heads[0].history() {
			return cmdutil.CheckFailedf("the log has forked: node %s signed the root %s in epoch %d, and the dump has the root %s; keep both files, and run chancery status",
				h.node, h.Root, h.Epoch, t.root())
		}
	}
	if !isStdout(headsOut) {
		summary.AddField("Signatures", headsOut)
	}
	s.Announce(summary)
	return nil
}

func isStdout(name string) bool { return name == "" || name == "-" }

func sameOutput(a, b string) bool {
	if isStdout(a) || isStdout(b) {
		return isStdout(a) && isStdout(b)
	}
	return cmdutil.SamePath(a, b)
}

// writeDump writes the events that read produces to --out.
func writeDump(s *cmdutil.Session, read func(eventFunc) (*wire.Position, error)) (summary *output.Summary, err error) {
	name := s.String("out")
	err = spool(s, name, func(out io.Writer) error {
		w := bufio.NewWriterSize(out, 1<<20)
		encoder, count := newDumpEncoder(w), 0
		p, err := read(func(e *wire.LogEntry) error {
			count++
			return encoder.Encode(e)
		})
		if err != nil {
			return err
		}
		what := output.Count(count, "event")
		if !isStdout(name) {
			what += " to " + name
		}
		summary = s.Summary(what)
		if p != nil {
			root := base64.StdEncoding.EncodeToString(p.LogRoot)
			s.Receiptf("%d events; the node's root at size %d is %s", count, p.LogSize, root)
			summary.AddField("Log size", fmt.Sprint(p.LogSize))
			summary.AddField("Root", root)
		}
		return w.Flush()
	})
	return summary, err
}

func newDumpEncoder(w io.Writer) *json.Encoder {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e
}

// spool leaves a file unchanged until fill has succeeded. It then copies a temporary file, because
// renaming that would replace a link or device, and change the file's owner and mode.
func spool(s *cmdutil.Session, name string, fill func(io.Writer) error) error {
	if isStdout(name) {
		return fill(pausingWriter{s})
	}
	if err := s.ProtectKeys(name); err != nil {
		return err
	}
	const pattern = ".chancery-dump-*"
	temp, err := os.CreateTemp("", pattern)
	if err != nil { // a container may have a read-only root
		temp, err = os.CreateTemp(filepath.Dir(name), pattern)
	}
	if err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	defer os.Remove(temp.Name())
	defer temp.Close()
	if err := fill(temp); err != nil {
		return err
	}
	if _, err := temp.Seek(0, io.SeekStart); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	_, err = io.Copy(f, temp)
	if err := errors.Join(err, cmdutil.SyncFile(f), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// A pausingWriter writes to stdout. The time that a slow reader takes does not count toward --timeout.
type pausingWriter struct{ s *cmdutil.Session }

func (w pausingWriter) Write(b []byte) (int, error) {
	defer w.s.PauseTimeout()()
	return w.s.Out.Write(b)
}
