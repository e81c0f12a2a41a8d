package auditcmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdAuditExport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "export",
		Summary: "export audit records as JSON Lines",
		Description: `
			The command writes records while it reads them, so an export may have any size. If it
			fails, stdout may already have a part of a journal; the file of --out never does.`,
		Examples: []string{"chancery audit export > audit.jsonl"},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.OutputFile("out", "write to a new `FILE`").DefaultText("stdout"),
		}, journalFlags(), recordFlags()),
		Sentence: "Exported {name}",
		Run:      runAuditExport,
	}
}

func runAuditExport(s *cmdutil.Session) error {
	query, err := newRecordQuery(s)
	if err != nil {
		return err
	}
	name := s.String("out")
	w := &exportWriter{out: s.Out, csv: s.Format == output.FormatCSV}
	var found foundRecords
	export := func() (err error) {
		if found, err = query.run(w, !cmdutil.IsTerminal(w.out)); err != nil {
			return err
		}
		return w.finish()
	}
	if isStdout(name) {
		err = export()
	} else {
		err = cmdutil.WriteNewFile(name, func(f *os.File) error {
			w.out, w.file = f, f
			return export()
		})
	}
	if err != nil {
		if w.file == nil && w.count > 0 {
			return fmt.Errorf("the export is incomplete after %s: %w", output.Count(w.count, "record"), err)
		}
		return err
	}
	if found.list.Next != "" {
		found.list.Warnings = append(found.list.Warnings, cmdutil.MoreResults(found.list.Next))
	}
	s.Warn(found.list.Warnings)
	if !isStdout(name) {
		s.Announce(s.Summary(output.Count(w.count, "audit record") + " to " + name))
	}
	if err := found.missing.err(); err != nil || found.formerNodes == 0 {
		return err
	}
	return &cmdutil.Error{Cause: cmdutil.CheckFailedf("the export lacks the journals of %s", output.Count(found.formerNodes, "former node")),
		ErrorInfo: cmdutil.ErrorInfo{Hint: "export their backups with --dir, or start after their removal with --since"}}
}

// An exportWriter is the recordSink that writes JSON Lines or CSV.
type exportWriter struct {
	out   io.Writer
	file  *os.File // the same as out, or nil for stdout
	csv   bool
	count int // of the records that were written
}

func (w *exportWriter) add(records []wire.AuditRecord) error {
	if len(records) == 0 {
		return nil
	}
	data, err := w.encode(records)
	if err != nil {
		return err
	}
	if _, err := w.out.Write(data); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	w.count += len(records)
	return nil
}

func (w *exportWriter) encode(records []wire.AuditRecord) ([]byte, error) {
	if w.csv {
		text, err := output.SplitList(output.FormatCSV, "items", auditView(nil, records))
		if w.count > 0 {
			return text.Items, err
		}
		return slices.Concat(text.Head, text.Items), err
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	for _, r := range records {
		if err := e.Encode(r); err != nil {
			return nil, fmt.Errorf("encode record %d: %w", r.Seq, err)
		}
	}
	return b.Bytes(), nil
}

func (w *exportWriter) reset() (bool, error) {
	if w.file == nil {
		return w.count == 0, nil
	}
	w.count = 0
	if err := w.file.Truncate(0); err != nil {
		return false, err
	}
	_, err := w.file.Seek(0, io.SeekStart)
	return true, err
}

// finish writes the header of a CSV export without records.
func (w *exportWriter) finish() error {
	if !w.csv || w.count > 0 {
		return nil
	}
	if err := output.WriteCSV(w.out, auditView(nil, nil), false); err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	return nil
}
