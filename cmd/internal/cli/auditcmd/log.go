package auditcmd

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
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

// An eventFunc receives the events of a log in order. An error ends the read.
type eventFunc func(*wire.LogEntry) error

// readLog streams the events of the cluster or of --dir, from number from up to the position that it returns.
func readLog(s *cmdutil.Session, from uint64, each eventFunc) (*wire.Position, error) {
	if dir := s.String("dir"); dir != "" {
		return readLogDir(dir, from, each)
	}
	first, err := cmdutil.Call(s, (*client.Client).Log, client.Page(wire.MaxListLimit, ""), client.Query(wire.QueryFrom, fmt.Sprint(from)))
	if err != nil {
		return nil, err
	}
	return readPages(s, first, from, each)
}

// readPages continues from a first page that begins at event number next. It stops at that page's
// position, because the position's root does not cover later events.
func readPages(s *cmdutil.Session, page wire.List[wire.LogEntry], next uint64, each eventFunc) (_ *wire.Position, err error) {
	end := page.Position
	for {
		for i := range page.Items {
			if end != nil && next >= end.LogSize {
				return end, nil
			}
			if err := each(&page.Items[i]); err != nil {
				return nil, err
			}
			next++
		}
		if page.Next == "" {
			break
		}
		s.RestartTimeout()
		if page, err = cmdutil.Call(s, (*client.Client).Log, client.Page(wire.MaxListLimit, string(page.Next))); err != nil {
			return nil, err
		}
	}
	if end != nil && next < end.LogSize {
		return nil, cmdutil.CheckFailedf("the log has %d events, but the node's responses end after %d; try another node", end.LogSize, next)
	}
	return end, nil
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

// tree computes an RFC 6962 root leaf by leaf.
type tree struct {
	edge []tlog.Hash // the roots of the complete subtrees, the largest first
	size uint64
}

func (t *tree) add(e *wire.LogEntry) error {
	if e.Number != t.size {
		return cmdutil.CheckFailedf("found event %d, expected event %d", e.Number, t.size)
	}
	h := tlog.RecordHash([]byte(e.Leaf))
	for n := t.size; n&1 != 0; n >>= 1 {
		last := len(t.edge) - 1
		h = tlog.NodeHash(t.edge[last], h)
		t.edge = t.edge[:last]
	}
	t.edge = append(t.edge, h)
	t.size++
	return nil
}

func (t *tree) root() tlog.Hash {
	if t.size == 0 {
		return sha256.Sum256(nil)
	}
	last := len(t.edge) - 1
	h := t.edge[last]
	for _, left := range slices.Backward(t.edge[:last]) {
		h = tlog.NodeHash(left, h)
	}
	return h
}

// proven turns a proof that is wrong into a failed check.
func proven(err error) error {
	if errors.Is(err, client.ErrLogProof) {
		return cmdutil.CheckFailedf("%v", err)
	}
	return err
}

func fromFlag() cmdutil.Flag {
	return cmdutil.Uint64("from", "start at event number `N`")
}

func dataDirFlag() cmdutil.Flag {
	return cmdutil.String("dir", "work offline, using a stopped node's data directory `DIR`")
}
