package backupcmd

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdSnapshot returns the snapshot command group.
func NewCmdSnapshot() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "snapshot",
		Category: cmdutil.CategoryRecovery,
		Summary:  "save, inspect and compare snapshots of the cluster state",
		Subcommands: []*cmdutil.Command{
			newCmdSnapshotSave(),
			newCmdSnapshotInspect(),
			newCmdSnapshotDiff(),
		},
	}
}

func newCmdSnapshotInspect() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "inspect",
		Args:     "FILE",
		Summary:  "verify a snapshot and summarize its contents",
		Examples: []string{"chancery snapshot inspect chancery.snap"},
		Run:      runSnapshotInspect,
	}
}

func runSnapshotInspect(s *cmdutil.Session) error {
	info, _, err := verifySnapshot(s, s.Arg(0), false)
	if err != nil {
		return err
	}
	v := snapshotView(s.Arg(0), info, false, nil)
	v.Summary = &output.Summary{Status: output.Done, Sentence: "The snapshot " + s.Arg(0) + " is valid."}
	v.Summary.AddField("Cluster", info.Header.ClusterID)
	v.Summary.AddField("Taken", output.Time(wire.Time(info.Header.Clock)))
	v.Summary.AddField("Keys", fmt.Sprint(len(info.Keys)))
	v.Summary.Note("For its digests and tables, add -o wide.")
	return s.Print(v)
}

func newCmdSnapshotSave() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "save",
		Args:    "FILE",
		Summary: "download a snapshot to a new file and verify it",
		Description: `
			The node signs the snapshot, so that restore can verify it. If the cluster has archived old
			events or certificates, the command saves them in the directory FILE-archive. Keep it beside FILE.`,
		Examples: []string{"chancery snapshot save chancery.snap"},
		Sentence: "Saved a snapshot to {name}",
		Run:      saveSnapshot,
	}
}

func saveSnapshot(s *cmdutil.Session) error {
	if s.Arg(0) == "-" {
		return cmdutil.Usagef("a snapshot cannot be written to stdout, because it is read back and verified: specify a file")
	}
	s.NoTimeout() // a large state takes long
	r, err := cmdutil.Call(s, (*client.Client).Snapshot)
	if err != nil {
		return err
	}
	defer r.Close()
	name := s.Arg(0)
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, cmdutil.SecretMode)
	if err != nil {
		return fmt.Errorf("store the snapshot: %w", err)
	}
	progress := s.StartProgress("downloading the snapshot")
	_, err = io.Copy(f, io.TeeReader(r, progress))
	progress.Stop()
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("store the snapshot: %w; %s is incomplete", err, name)
	}
	info, newer, err := verifySnapshot(s, name, true)
	if err != nil {
		return err
	}
	archived := saveArchive(s, name, info.Archives)
	v := snapshotView(name, info, newer, archived)
	v.Summary = s.Summary(name)
	if archived != nil {
		v.Summary.AddField("Archive", archived.Dir)
	}
	if incomplete := archived != nil && len(archived.Missing) > 0; newer || incomplete {
		v.Summary.Status = output.Warning
	} else {
		v.Summary.AddSentence("It is valid, and has " + output.Count(len(info.Keys), "key") + ".")
	}
	return s.Print(v)
}

// verifySnapshot verifies and describes a file. With allowNewer, the checksums suffice for a state
// format that this binary does not know.
func verifySnapshot(s *cmdutil.Session, name string, allowNewer bool) (info snapshot.Info, newer bool, err error) {
	f, err := os.Open(name)
	if err != nil {
		return info, false, fmt.Errorf("open the snapshot: %w", err)
	}
	defer f.Close()
	progress := s.StartProgress("verifying the snapshot")
	if stat, err := f.Stat(); err == nil {
		progress.SetTotal(stat.Size())
	}
	info, err = snapshot.Inspect(io.TeeReader(f, progress))
	newer = allowNewer && errors.Is(err, snapshot.ErrNewer)
	if newer {
		if _, err = f.Seek(0, io.SeekStart); err == nil {
			info.Header, err = snapshot.VerifyChecksums(io.TeeReader(f, progress))
		}
	}
	progress.Stop()
	if err != nil {
		return info, false, cmdutil.CheckFailedf("%s is not a valid snapshot: %v", name, err)
	}
	if newer {
		s.Notef("warning: only the checksums were verified, because format %d is newer than this CLI: upgrade it, then run chancery snapshot inspect %s", info.Header.Format, shell.Quote(name))
	}
	return info, newer, nil
}

// contents is the JSON output of `snapshot inspect`.
type contents struct {
	File     string        `json:"file"`
	Cluster  string        `json:"cluster_id"`
	Format   uint64        `json:"format"`
	ClockAt  wire.Time     `json:"clock_at"`
	Digest   []byte        `json:"state_digest"`
	Tables   []tableCount  `json:"tables"`
	Keys     []string      `json:"keys"`
	Position wire.Position `json:"position"`

	Archive *savedArchive `json:"archive,omitempty"`
}

type tableCount struct {
	Table     string `json:"table"`
	Rows      uint64 `json:"rows"`
	SizeBytes int64  `json:"size_bytes"`
}

func snapshotView(name string, info snapshot.Info, newer bool, archived *savedArchive) output.View {
	h := info.Header
	c := contents{File: name, Cluster: h.ClusterID, Format: h.Format, ClockAt: wire.Time(h.Clock), Digest: h.Digest[:], Tables: []tableCount{}, Keys: []string{},
		Position: wire.Position{Epoch: h.Epoch, Index: h.Index, LogSize: h.LogSize, LogRoot: h.LogRoot[:]}, Archive: archived}
	v := output.View{Names: []string{name}}
	v.AddField("snapshot", name)
	if newer {
		v.AddField("check", "checksums only")
	} else {
		v.AddField("check", "ok")
	}
	v.AddField("cluster", c.Cluster)
	v.AddField("epoch", fmt.Sprint(h.Epoch))
	v.AddField("entry", fmt.Sprint(h.Index))
	v.AddField("log size", fmt.Sprint(h.LogSize))
	v.AddField("log root", base64.StdEncoding.EncodeToString(h.LogRoot[:]))
	v.AddField("state digest", hex.EncodeToString(h.Digest[:]))
	v.AddField("clock", output.Time(c.ClockAt))
	if archived != nil {
		v.AddField("archive", fmt.Sprintf("%d of %d files, in %s", archived.Files, len(info.Archives), archived.Dir))
	}
	for _, t := range info.Tables {
		c.Tables = append(c.Tables, tableCount{string(t.Table), t.Rows, t.SizeBytes})
		v.AddField("table "+string(t.Table), fmt.Sprintf("%d rows, %d bytes", t.Rows, t.SizeBytes))
	}
	for _, k := range info.Keys {
		c.Keys = append(c.Keys, string(k.ID))
	}
	v.Value = c
	return v
}
