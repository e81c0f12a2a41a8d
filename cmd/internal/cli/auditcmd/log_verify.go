package auditcmd

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdLogVerify() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "verify",
		Summary: "check that the log has not been tampered with",
		Description: `
			The command downloads every event and recomputes the log's Merkle root hash. It prints
			the root hash and the number of events (leaves). Without --root or --heads, it compares
			that hash only with the one that the same node reports.

			Save the root hash and the event count that the command prints. To check later that no
			earlier event has changed, pass the hash with --root and the count with --size. This
			check uses a Merkle proof, so it does not download the events.

			With --file, it works offline, and also compares each readable event with its hashed
			leaf. A leaf lacks the names of nodes, the link, and the epoch in the event's id, so
			those stay unchecked. With --heads, it checks that a majority of --nodes signed exactly
			this dump, and prints the time until which the dump lacks no event.`,
		Examples: []string{
			"chancery log verify",
			"chancery log verify --file log.jsonl --heads heads.json --nodes nodes.txt",
		},
		Flags: []cmdutil.Flag{
			dataDirFlag(),
			cmdutil.InputFile("file", "verify `FILE`, the output of 'chancery log dump'; requires --root or --heads"),
			cmdutil.String("root", "compare the log with the root `HASH` that an earlier run printed"),
			cmdutil.Uint64("size", "check only the first `N` events, where N is the count that was printed with the --root hash"),
			cmdutil.InputFile("heads", "verify the signatures in `FILE`, from 'chancery log dump --heads'; requires --nodes"),
			cmdutil.InputFile("nodes", "trust the voters whose IDs are in `FILE`, one on each line"),
			cmdutil.Uint64("quorum", "require the signatures of `N` of those nodes").DefaultText("a majority"),
			cmdutil.Duration("max-age", "fail if the dump may lack events that are older than `DURATION`", 0),
			cmdutil.String("key", "print the verified events of `KEY`").Complete(cmdutil.KeyNames),
		},
		Run: verifyLog,
	}
}

func checkVerifyFlags(s *cmdutil.Session) error {
	for _, name := range []string{"nodes", "quorum", "max-age"} {
		if s.IsSet(name) && s.String("heads") == "" {
			return cmdutil.Usagef("--%s requires --heads", name)
		}
	}
	hasFile, hasHeads := s.String("file") != "", s.String("heads") != ""
	switch {
	case s.IsSet("size") && (hasFile || s.String("dir") != ""):
		return cmdutil.Usagef("--size cannot be combined with --file or --dir")
	case s.IsSet("size") && s.IsSet("key"):
		return cmdutil.Usagef("--size cannot be combined with --key, because it reads no events")
	case hasFile && s.String("dir") != "":
		return cmdutil.Usagef("--file cannot be combined with --dir")
	case hasHeads && !hasFile:
		return cmdutil.Usagef("--heads requires --file, the dump that was signed")
	case hasHeads && s.String("nodes") == "":
		return cmdutil.Usagef("--heads requires --nodes, a trusted list of the voters' IDs; chancery keystore check --id prints each")
	case hasFile && !hasHeads && s.String("root") == "":
		return cmdutil.Usagef("--file requires --root, a trusted root hash to compare with, or --heads")
	}
	return nil
}

type logResult struct {
	Expected string `json:"expected"`
	Leaves   uint64 `json:"leaves"`
	Root     string `json:"log_root"`
	OK       bool   `json:"ok"`

	Cluster       string             `json:"cluster,omitempty"`
	SignedBy      []lifecycle.NodeID `json:"signed_by,omitempty"`
	CompleteUntil wire.Time          `json:"complete_until,omitzero"`
	Recoveries    []wire.Event       `json:"recoveries,omitempty"`
	Events        []wire.Event       `json:"events,omitempty"`
	Warnings      []string           `json:"warnings,omitempty"`
}

// A logSummary retains what log verify needs of a log of any size.
type logSummary struct {
	tree
	recoveries []*state.Leaf

	key       lifecycle.KeyID    // "" selects no events
	keyLeaves cmdutil.TempBuffer // a JSON string for each; a strict key has an event for every signature
	keyCount  int
}

func (l *logSummary) add(e *wire.LogEntry) error {
	if err := l.tree.add(e); err != nil {
		return err
	}
	isRecovery := strings.Contains(e.Leaf, "\nkind: "+state.EventEpochChanged+"\n")
	if l.key == "" && !isRecovery { // a newer node's leaves may have unknown fields
		return nil
	}
	leaf, err := state.ParseLeaf([]byte(e.Leaf))
	if err != nil {
		return cmdutil.CheckFailedf("event %d cannot be read: %v", e.Number, err)
	}
	if isRecovery {
		l.recoveries = append(l.recoveries, leaf)
	} else if leaf.Key == l.key {
		l.keyCount++
		return json.NewEncoder(&l.keyLeaves).Encode(e.Leaf)
	}
	return nil
}

// print prints a successful result with the key's events, a page at a time.
func (l *logSummary) print(s *cmdutil.Session, result *logResult) error {
	stored, err := l.keyLeaves.Reader()
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(stored)
	pages := s.NewPagedView("events")
	defer pages.Close()
	for start := 0; ; start += wire.MaxListLimit {
		leaves, err := decodeLeaves(decoder, min(wire.MaxListLimit, l.keyCount-start))
		if err != nil {
			return err
		}
		result.Events = l.events(leaves)
		v := result.view()
		if start > 0 { // the first page has the other fields
			v = output.View{Value: result, Rows: v.Rows[len(v.Rows)-len(leaves):]}
		}
		isLast := start+len(leaves) == l.keyCount
		switch {
		case s.IsText(): // the summary precedes the later pages
			err = s.Print(v)
		case isLast:
			err = pages.Print(v)
		default:
			err = pages.Add(v)
		}
		if err != nil || isLast {
			return err
		}
	}
}

func decodeLeaves(decoder *json.Decoder, count int) ([]*state.Leaf, error) {
	leaves := make([]*state.Leaf, count)
	for i := range leaves {
		var text string
		err := decoder.Decode(&text)
		if err != nil {
			return nil, err
		}
		if leaves[i], err = state.ParseLeaf([]byte(text)); err != nil {
			return nil, err
		}
	}
	return leaves, nil
}

// events converts leaves. As in a node's responses, all IDs have the log's last epoch.
func (l *logSummary) events(leaves []*state.Leaf) (events []wire.Event) {
	epoch := uint64(1)
	if n := len(l.recoveries); n > 0 {
		epoch, _ = strconv.ParseUint(l.recoveries[n-1].After, 10, 64) // the state machine wrote it
	}
	for _, leaf := range leaves {
		events = append(events, transport.OfflineEvent(epoch, leaf))
	}
	return events
}

func verifyLog(s *cmdutil.Session) (err error) {
	if err := checkVerifyFlags(s); err != nil {
		return err
	}
	if s.IsSet("size") {
		return extendLog(s)
	}
	var policy *headPolicy
	var heads []signedHead
	if name := s.String("heads"); name != "" {
		if policy, err = readHeadPolicy(s); err != nil {
			return err
		}
		if heads, err = readHeads(s, name); err != nil {
			return err
		}
	}
	log := &logSummary{key: lifecycle.KeyID(s.String("key"))}
	defer log.keyLeaves.Close()
	result, err := log.read(s)
	if err != nil {
		return err
	}
	if policy != nil {
		if err := policy.check(heads, &log.tree, result); err != nil {
			return err
		}
		if result.Expected == "" {
			result.Expected = result.Root // a quorum signed it
		}
	}
	if result.Root != result.Expected {
		return errors.Join(s.Print(result.view()),
			cmdutil.CheckFailedf("the root of %d events is %s, not %s: an event was changed, added or removed", result.Leaves, result.Root, result.Expected))
	}
	if log.key != "" && log.keyCount == 0 {
		return wire.Errorf(wire.KeyNotFound, "the log has no events of key %q", log.key).WithHint("check the name, or omit --key")
	}
	result.OK, result.Recoveries = true, log.events(log.recoveries)
	for _, e := range result.Recoveries {
		result.Warnings = append(result.Warnings, fmt.Sprintf("%s at %s: a recovery began epoch %s, and may have lost events before it", e.Kind, e.At, e.After))
	}
	for _, warning := range result.Warnings {
		s.Notef("warning: %s", warning)
	}
	return log.print(s, result)
}

// read reads the log from the source that the flags select.
func (l *logSummary) read(s *cmdutil.Session) (*logResult, error) {
	result := &logResult{Expected: s.String("root")}
	if file := s.String("file"); file != "" {
		warnings, err := readDump(s, file, l.add)
		if err != nil {
			return nil, err
		}
		result.Warnings = warnings
	} else {
		position, err := readLog(s, 0, l.add)
		if err != nil {
			return nil, err
		}
		if result.Expected == "" && position != nil {
			result.Expected = base64.StdEncoding.EncodeToString(position.LogRoot)
		}
	}
	result.Leaves, result.Root = l.size, l.root().String()
	return result, nil
}

func (r *logResult) view() output.View {
	v := output.View{Value: r, Names: []string{r.Root}}
	v.AddField("leaves", fmt.Sprint(r.Leaves))
	v.AddField("root", r.Root)
	if !r.OK {
		v.AddField("expected", r.Expected)
		return v
	}
	v.AddField("check", "ok")
	details := len(v.Rows)
	if len(r.SignedBy) > 0 {
		v.AddField("cluster", r.Cluster)
		for _, node := range r.SignedBy {
			v.AddField("signed by", string(node))
		}
		until := r.CompleteUntil.String()
		if len(r.Recoveries) > 0 {
			until += ", except for events that a recovery lost"
		}
		v.AddField("complete until", until)
	}
	terminal := output.View{Rows: slices.Clone(v.Rows[details:])}
	for _, e := range r.Events {
		text := fmt.Sprintf("%s %s by %s", e.At, e.Kind, e.Actor)
		if e.Version != 0 {
			text += fmt.Sprintf(", version %d", e.Version)
		}
		if e.Reason != "" {
			text += ": " + string(e.Reason)
		}
		v.AddField("event", text)
		if e.Serial != "" {
			text += ", serial " + string(e.Serial)
		}
		terminal.AddField("event", text)
	}
	v.Summary = &output.Summary{Status: output.Done, Sentence: "The log's " + output.Count(int(r.Leaves), "event") + output.Plural(int(r.Leaves), " matches", " match") + " its root."}
	v.Summary.AddField("Root", r.Root)
	v.Summary.AddRows(terminal)
	return v
}

// extendLog verifies that the log has only grown since its size and root were noted.
func extendLog(s *cmdutil.Session) error {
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
	v.Summary = &output.Summary{Status: output.Done, Sentence: "The log still begins with the same " + output.Count(int(s.Uint64("size")), "event") + "."}
	v.Summary.AddField("Log size", fmt.Sprint(p.LogSize))
	v.Summary.AddField("Root", now)
	return s.Print(v)
}
