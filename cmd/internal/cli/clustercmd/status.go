package clustercmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const watchEvery = 2 * time.Second

// NewCmdStatus returns the status command.
func NewCmdStatus() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "status",
		Category: cmdutil.CategoryAudit,
		Summary:  "show cluster health and how to fix any problems",
		Description: `
			The most urgent problem comes first, and each has its code in brackets. Similar problems
			of many keys share one line; -o wide lists each of them.`,
		Examples: []string{
			"chancery status",
			"chancery status --watch",
			"chancery status --check",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("watch", "refresh every two seconds until interrupted").Alias("w"),
			cmdutil.Bool("check",
				"run as a Nagios-style check: exit 0 if healthy, 1 on a warning, 2 if critical, 3 if unknown"),
		},
		Run: runStatus,
	}
}

func runStatus(s *cmdutil.Session) error {
	switch {
	case s.Bool("watch") && s.Bool("check"):
		return cmdutil.Usagef("--check cannot be combined with --watch")
	case s.Bool("watch"):
		return watchStatus(s)
	case s.Bool("check"):
		s.SetTimeout(min(s.Timeout, checkTimeout))
		return checkStatus(s)
	}
	return showStatus(s)
}

func watchStatus(s *cmdutil.Session) error {
	s.RunUntilStopped()
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		if err := s.ClearScreen(); err != nil {
			return err
		}
		if err := showStatus(s); err != nil && s.Ctx.Err() == nil {
			s.Notef("chancery: %v", err) // keep watching: this is when the user needs it
		}
		select {
		case <-s.Ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// readStatus falls back to a stale read if no node reaches the log position that an earlier
// command has seen. Without a quorum, no node ever would.
func readStatus(s *cmdutil.Session) (*wire.Status, error) {
	st, err := cmdutil.Call(s, (*client.Client).Status, client.Patience(time.Second))
	if gone, ok := errors.AsType[*client.Unavailable](err); ok && wire.CodeOf(gone.Err) == "" && !gone.UntrustedCertificate && !gone.DifferentCluster && !gone.OutsideValidity {
		// The default hint would be this command.
		return nil, &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{
			Hint: "check --addr and that the nodes are running: systemctl status chancery; if all are lost, see docs/operations/disaster-recovery.md#total-loss"}}
	}
	if wire.CodeOf(err) != wire.Behind {
		return st, err
	}
	if st, err = cmdutil.Call(s, (*client.Client).Status, client.Consistency(wire.Stale)); err != nil {
		return nil, err
	}
	if _, seen := s.Conn.Seen(); st.Position.Index < seen && cmdutil.CutOffMessage(st) == "" {
		st.Problems = append(st.Problems, wire.Problem{Severity: wire.Warning, Code: string(wire.Behind), Subject: st.AnsweredBy,
			Message: fmt.Sprintf("%s is missing changes: it is at entry %d, and this client has already seen entry %d", st.AnsweredBy, st.Position.Index, seen),
			Hint:    "use a node in another region, or start any stopped nodes, which may have those changes"})
	}
	return st, nil
}

func showStatus(s *cmdutil.Session) error {
	st, err := readStatus(s)
	if err != nil {
		return err
	}
	s.Warn(st.Warnings)
	v := clusterStatusView(st, s.Format)
	v.Summary = statusSummary(st)
	return s.Print(v)
}

// farMS is the round trip from which on a node is shown as one at another place.
const farMS = 10

func clusterStatusView(st *wire.Status, format string) output.View {
	v := output.View{Value: st, Names: []string{st.Cluster}, Text: statusText(st, format == output.FormatWide),
		Header: []string{"SEVERITY", "CODE", "SUBJECT", "MESSAGE", "HINT"}}
	for _, p := range st.Problems {
		v.Rows = append(v.Rows, []string{p.Severity, p.Code, p.Subject, p.Message, p.Hint})
	}
	return v
}

// writeProblems prints each group of problems as one, with the hint of its most urgent member.
// With all, it prints every problem.
func writeProblems(b *strings.Builder, problems []wire.Problem, all bool) {
	printed := map[string]bool{}
	for _, p := range problems {
		text, next := p.Message, "next:"
		if p.Group != "" && !all {
			if printed[p.Severity+p.Group] {
				continue
			}
			printed[p.Severity+p.Group] = true
			text, next = p.Group, "next: for "+p.Subject+":"
		}
		fmt.Fprintf(b, "%s: %s [%s]\n", strings.ToUpper(p.Severity), text, p.Code)
		if p.Hint != "" {
			fmt.Fprintf(b, "  %s %s\n", next, p.Hint)
		}
		if p.Link != "" {
			fmt.Fprintf(b, "  see:  %s\n", p.Link)
		}
	}
	if len(printed) > 0 {
		fmt.Fprintf(b, "to list all %d problems: chancery status -o wide\n", len(problems))
	}
	if len(problems) == 0 {
		b.WriteString("no problems\n")
	}
}

func writeFormatRaise(b *strings.Builder, st *wire.Status) {
	raise := st.FormatRaise
	if raise == nil {
		return
	}
	if len(raise.WaitsFor) > 0 {
		fmt.Fprintf(b, "the format stays %d while these nodes run an older release or set hold_format: %s\n", st.Format.Current, strings.Join(raise.WaitsFor, ", "))
	} else {
		fmt.Fprintf(b, "the format rises to %d at %s, and you cannot downgrade afterward: to postpone that, restart one node with hold_format = true\n", st.Format.CanRaiseTo, output.Time(raise.At))
	}
	if raise.Warning != "" {
		fmt.Fprintf(b, "  %s\n", raise.Warning)
	}
}

func statusText(st *wire.Status, wide bool) string {
	var b strings.Builder
	writeProblems(&b, st.Problems, wide)
	if len(st.Notices) > 0 {
		writeProblems(&b, st.Notices, true)
	}
	fmt.Fprintf(&b, "\ncluster %s, epoch %d, format %d, leader %s in term %d\n", st.Cluster, st.Epoch, st.Format.Current, output.OrDash(string(st.Leader)), st.Term)
	fmt.Fprintf(&b, "voters %d, reachable %d, %s\n", st.Quorum.Voters, st.Quorum.Reachable, canLoseText(st))
	fmt.Fprintf(&b, "keys %d, overdue %d, without an active version %d; open proposals %d\n", st.Keys.Total, st.Keys.Overdue, st.Keys.WithoutActive, st.OpenProposals)
	writeFormatRaise(&b, st)
	fmt.Fprintf(&b, "answered by %s as of %s (%s), entry %d; last snapshot %s\n\n", st.AnsweredBy, output.Time(st.AsOf), st.Freshness, st.Position.Index, output.Time(st.LastSnapshotAt))
	for _, f := range st.OpenFences {
		fmt.Fprintf(&b, "open fence: %s\n", fenceText(&f))
	}
	if len(st.OpenFences) > 0 {
		b.WriteString("\n")
	}
	rows := [][]string{{"NODE", "STATE", "ROLES", "APPLIED", "AGE", "SIGNS", "KEY STORE", "CLOCK", "VERSION"}}
	for _, n := range st.Nodes {
		rows = append(rows, []string{n.Node, n.State, strings.Join(n.Roles, ","), output.Number(n.AppliedIndex), millis(n.StalenessMS), signs(&n), keystoreText(&n.Keystore),
			millis(n.ClockOffsetMS), n.Version})
	}
	if slices.ContainsFunc(st.Nodes, func(n wire.NodeStatus) bool { return n.Region != "" || n.RoundTripMS != nil && *n.RoundTripMS >= farMS }) {
		rows[0] = append(rows[0], "REGION", "ROUND TRIP")
		for i, n := range st.Nodes {
			rows[i+1] = append(rows[i+1], output.OrDash(n.Region), millis(n.RoundTripMS))
		}
	}
	if slices.ContainsFunc(st.Nodes, func(n wire.NodeStatus) bool { return n.DiskFullInMS != nil }) {
		rows[0] = append(rows[0], "DISK FULL IN")
		for i, n := range st.Nodes {
			rows[i+1] = append(rows[i+1], formatDays(n.DiskFullInMS))
		}
	}
	_ = output.WriteColumns(&b, rows, len(rows[0]), "  ") // a strings.Builder never fails
	return b.String()
}

func canLoseText(st *wire.Status) string {
	if r := st.Redundancy; r != nil && r.Why != "" {
		return fmt.Sprintf("can lose %d more: %s", r.CanLose, r.Why)
	}
	return fmt.Sprintf("can lose %d more", st.Quorum.CanLose)
}

func fenceText(f *wire.OpenFence) string {
	about := output.OrDash(string(f.Key))
	if f.Key == "" && f.Subject != "" {
		about = string(f.Subject)
	}
	for i, v := range f.Versions {
		about += map[bool]string{true: "/", false: ","}[i == 0] + output.Number(v)
	}
	text := fmt.Sprintf("entry %d, %s %s, since %s", f.Index, f.Cause, about, f.OpenedAt)
	for i := range f.Nodes {
		text += "; " + f.Nodes[i].Node + " " + operation.FormatNode(&f.Nodes[i])
	}
	return text
}

func millis(ms *int64) string {
	if ms == nil {
		return "-"
	}
	return fmt.Sprintf("%d ms", *ms)
}

func formatDays(ms *int64) string {
	if ms == nil {
		return "-"
	}
	return fmt.Sprintf("%.1f days", float64(*ms)/float64(lifecycle.Day))
}

func signs(n *wire.NodeStatus) string {
	except := ""
	if n.UnusableKeys > 0 {
		except = fmt.Sprintf(" (unusable keys: %d)", n.UnusableKeys)
	}
	if n.Lease.Usable && n.Lease.ExpiresInMS != nil {
		return fmt.Sprintf("yes, %d ms%s", *n.Lease.ExpiresInMS, except)
	}
	if n.Lease.Usable {
		return "yes" + except
	}
	return strings.TrimSuffix("no: "+brief(string(n.Lease.Why)), ": ")
}

// maxReason is how much of a reason fits into a column. The problems above the table say all of it.
const maxReason = 48

func brief(why string) string {
	if r := []rune(why); len(r) > maxReason {
		return strings.TrimRight(string(r[:maxReason]), " ,:;") + "..."
	}
	return why
}

func keystoreText(k *wire.Keystore) string {
	switch {
	case k.Driver == "":
		return "-"
	case !k.OK:
		return k.Driver + ": " + output.OrDash(brief(string(k.Why)))
	case k.Failing:
		return k.Driver + ": too slow (" + millis(k.SignMS) + ")"
	case k.Missing+k.Orphans > 0:
		return fmt.Sprintf("%s: %d missing, %d orphans", k.Driver, k.Missing, k.Orphans)
	}
	return k.Driver + " ok"
}
