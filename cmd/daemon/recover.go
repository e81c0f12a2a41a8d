package daemon

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/remote"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cmd/internal/sudo"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RecoverOptions say how a cluster goes on without most of its voters.
type RecoverOptions struct {
	Gone             []string      // names of all other nodes
	OthersStopped    time.Time     // when the last of them stopped; zero = nobody knows
	NothingWithdrawn bool          // an admin says that no right was withdrawn that this node does not know of
	Key              crypto.Signer // of an admin's client certificate; nil = plan only
	// Evidence finds withdrawals that a state does not know of; nil = nobody has any.
	Evidence    func(*state.View) (*backup.Evidence, error)
	EvidenceDir string // may also have data directories of other nodes

	Plan bool // change nothing, but check that Key may authorize the recovery
}

func (o *RecoverOptions) planOnly() bool { return o.Plan || o.Key == nil }

// RecoveryPlan says what a recovery does, or has done.
type RecoveryPlan struct {
	Cluster  string    `json:"cluster"`
	Node     string    `json:"node"`
	Epoch    uint64    `json:"epoch"` // that begins
	Entry    uint64    `json:"entry"` // last one that this node has
	EntryAt  time.Time `json:"entry_at"`
	Complete time.Time `json:"complete"` // what was acknowledged before is in the log; zero = unknown
	Fenced   time.Time `json:"fenced"`   // what was revoked before is in the log, except certificates; zero = unknown
	Repeat   bool      `json:"repeat"`   // certificates that were revoked after Complete have to be revoked again
	Gone     []string  `json:"gone"`
	Keys     int       `json:"keys"`
	AtOnce   int       `json:"keys_at_once"`       // which sign without the confirmation, by their policy
	Held     bool      `json:"held"`               // no key signs until an admin has confirmed the recovery
	Restored bool      `json:"restored,omitempty"` // from a backup, into an empty data directory
	Evidence *Found    `json:"evidence,omitempty"`
	Reissue  []Signed  `json:"reissue,omitempty"` // certificates whose holders need new ones
	Done     bool      `json:"done"`

	SignedChanges bool `json:"signed_changes_required"`  // in the recovered state
	ApprovalRules bool `json:"approval_rules,omitempty"` // some exist, so proposals may have been lost

	// MigratesFrom is the state format of the data, if the recovery migrates it.
	MigratesFrom uint64 `json:"migrates_from_format,omitempty"`

	// MayBeRunning lists the nodes of Gone that neither accept nor refuse a connection.
	MayBeRunning []string `json:"may_be_running,omitempty"`

	Archives []*lifecycle.Archive `json:"-"` // the archive files that the state refers to
}

// Signed is a certificate that this node has signed, or was about to, according to its audit
// journal. The log has no record of it, so the node revokes it when it starts.
type Signed struct {
	Serial    string    `json:"serial"`
	Requester string    `json:"requester"`
	At        time.Time `json:"at"`
}

// unrecorded returns the certificates of an audit journal that the log does not know.
func unrecorded(journal string, v *state.View) (out []Signed, err error) {
	for e, err := range audit.Unsettled(journal) {
		if err != nil {
			return nil, fmt.Errorf("read the audit journal: %w", err)
		}
		text, _, _ := e.Certificate()
		serial, err := lifecycle.ParseSerial(text)
		if err != nil {
			return nil, fmt.Errorf("read record %d of the audit journal: %w", e.Seq, err)
		}
		if row, err := v.Certificate(serial); err != nil {
			return nil, err
		} else if row == nil {
			out = append(out, Signed{text, e.Principal, e.At.UTC()})
		}
	}
	return out, nil
}

// Found says what files with withdrawals, and the logs of other nodes, have changed in a recovery.
type Found struct {
	Logs      []string `json:"logs"`      // of other nodes that were read, and how much of them
	Withdrawn int      `json:"withdrawn"` // versions, certificates and other subjects that lose trust again
	Suspended int      `json:"suspended"` // versions and certificates that are suspended without proof
	Lost      int      `json:"lost"`      // versions that were withdrawn, and that the state does not have
	Look      []string `json:"look"`      // what an admin has to look at
	Refused   []string `json:"refused"`   // files that are not believed, and why
	Files     int      `json:"files"`     // withdrawal files that were read

	Reapplied []string `json:"reapplied,omitempty"`  // describes each subject that Withdrawn counts
	Unproven  []string `json:"unproven,omitempty"`   // withdrawals for which a suspension or hold stands in
	NotLifted []string `json:"not_lifted,omitempty"` // holds and suspensions whose end was lost

	LostProposals []string `json:"lost_proposals,omitempty"` // to remove a compromised credential that still works
}

// begin completes the plan and, with a key, begins the epoch: an admin signs it, and it
// withdraws first what the evidence names.
func (o *RecoverOptions) begin(s *cluster.Survivor, begin *command.BeginEpoch, plan *RecoveryPlan, now time.Time) error {
	var e *backup.Evidence
	var logs []string
	err := sudo.AsCaller(func() (err error) { // the service user may be unable to read the evidence
		e, logs, err = o.readEvidence(s, begin)
		return err
	})
	if err != nil {
		return err
	}
	if e != nil {
		begin.Skipped = e.LostEpochs(s.View)
		begin.Epoch += begin.Skipped
		plan.Epoch = begin.Epoch
	}
	admin := "restore"
	if o.Key != nil {
		if admin, err = s.Sign(begin, o.Key, now); err != nil {
			return fmt.Errorf("%w; pass the key of an admin in this state to --sign-as, or use an older backup", err)
		}
	}
	head := s.Head(admin, now)
	t, err := s.Try(head, begin)
	if err != nil {
		return err
	}
	first, err := backup.FirstCommands(t, head, now)
	if err != nil {
		return err
	}
	if format := s.View.Cluster().Format; format < command.MinServedFormat {
		plan.MigratesFrom = format
	}
	var withdraw []command.Body
	err = sudo.AsCaller(func() (err error) { // for the CRLs in the evidence
		withdraw, err = o.withdrawals(s, e, logs, t, head, begin, plan)
		return err
	})
	if err != nil {
		return err
	}
	if plan.Archives, err = s.View.Archives(); err != nil {
		return err
	}
	plan.Archives = slices.DeleteFunc(plan.Archives, func(a *lifecycle.Archive) bool { return a.Stage != lifecycle.ArchiveOnDisk })
	plan.Held, plan.SignedChanges = begin.Held, s.View.Cluster().Settings.RequiresSignatures()
	plan.countKeys(s.View, begin.HoldsAll)
	plan.ApprovalRules = hasApprovalRules(s.View, e)
	if o.Key == nil {
		return nil
	}
	if _, err := s.Sign(begin, o.Key, now); err != nil { // the evidence may have changed Held
		return err
	}
	if o.Plan {
		return s.CheckSigned(o.Key, head, begin, append(first, withdraw...)...)
	}
	return s.Begin(o.Key, head, begin, append(first, withdraw...)...)
}

// hasApprovalRules reports whether the state has approval rules, or e, which may be nil, shows later ones.
func hasApprovalRules(v *state.View, e *backup.Evidence) bool {
	found := len(v.Cluster().Settings.Approvals) > 0
	v.EachKey("", func(k *lifecycle.Key) bool {
		found = found || len(k.Policy.Approvals) > 0
		return !found
	})
	changesRules := func(w backup.Withdrawal) bool { return w.Record.Kind == lifecycle.ApprovalsChanged }
	return found || (e != nil && slices.ContainsFunc(slices.Concat(e.Proven, e.Unproven), changesRules))
}

// readEvidence returns the evidence, or nil if there is none, and a line about each data directory.
func (o *RecoverOptions) readEvidence(s *cluster.Survivor, begin *command.BeginEpoch) (e *backup.Evidence, logs []string, err error) {
	e, inherited := new(backup.Evidence), backup.Restrictions(s.View.Node(begin.Replaces), s.View.Clock())
	if o.Evidence != nil {
		if e, err = o.Evidence(s.View); err != nil {
			return nil, nil, err
		}
	} else if len(inherited) == 0 {
		return nil, nil, nil
	}
	e.Proven = append(inherited, e.Proven...)
	logs, err = addRemains(s, o.EvidenceDir, e)
	if err != nil {
		return nil, nil, fmt.Errorf("read the data directories of other nodes: %w", err)
	}
	return e, logs, nil
}

// withdrawals returns the commands for what evidence says, as the new epoch accepts them. If it
// does not accept all, every key waits until an admin has looked.
func (o *RecoverOptions) withdrawals(s *cluster.Survivor, e *backup.Evidence, logs []string, t *state.Trial, head command.Header, begin *command.BeginEpoch, plan *RecoveryPlan) ([]command.Body, error) {
	if e == nil {
		return nil, nil
	}
	p, err := e.Plan(t, head)
	if err != nil {
		return nil, fmt.Errorf("plan what is withdrawn again: %w", err)
	}
	if a := t.View().Principal(head.Actor); o.Key != nil && a != nil && e.RevokesAdmin(a) {
		return nil, fmt.Errorf("%s was revoked after this state was saved: pass the key of another admin to --sign-as", a.Name)
	}
	if o.EvidenceDir != "" {
		served, err := e.ReadCRLNumbers(s.View, os.DirFS(o.EvidenceDir))
		if err != nil {
			return nil, fmt.Errorf("read the CRLs in the evidence: %w", err)
		}
		p.CRLs = append(p.CRLs, served...)
	}
	found := &Found{Logs: append([]string{}, logs...), Files: e.Files, Withdrawn: p.Withdrawn, Suspended: p.Suspended, Lost: len(p.Lost), Look: []string{}, Refused: []string{}}
	for _, w := range p.Reapplied {
		found.Reapplied = append(found.Reapplied, describeWithdrawal(w))
	}
	for _, m := range p.Manual {
		found.Look = append(found.Look, describeManual(m))
	}
	for _, m := range p.Unproven {
		found.Unproven = append(found.Unproven, describeManual(m))
	}
	found.LostProposals = e.LostReports(t.View())
	lifts, err := e.LostLifts(t.View())
	if err != nil {
		return nil, fmt.Errorf("list the holds and suspensions that apply again: %w", err)
	}
	for _, m := range lifts {
		found.NotLifted = append(found.NotLifted, describeManual(m))
	}
	for _, r := range e.Refused {
		found.Refused = append(found.Refused, r.File+": "+r.Why)
	}
	for part := range slices.Chunk(p.Lost, command.MaxListItems) {
		p.Commands = append(p.Commands, &command.RecordLostVersions{Versions: part})
	}
	for part := range slices.Chunk(p.Compromised, command.MaxListItems) {
		p.Commands = append(p.Commands, &command.RecordLostVersions{Compromised: part})
	}
	for part := range slices.Chunk(p.CRLs, command.MaxListItems) {
		p.Commands = append(p.Commands, &command.RecordLostVersions{CRLs: part})
	}
	if plan.Evidence = found; len(p.Manual) > 0 {
		begin.Held, begin.HoldsAll = true, true
	}
	return p.Commands, nil
}

func describeManual(m backup.Manual) string {
	return fmt.Sprintf("%s: %s. Next: %s", describeWithdrawal(m.Withdrawal), m.Why, m.Next)
}

func describeWithdrawal(w backup.Withdrawal) string {
	return fmt.Sprintf("%s %s, at %s by %s", w.Kind, w.Record.Subject(), w.At, w.Actor)
}

// Recover lets a stopped node go on alone. A plan changes nothing.
func Recover(ctx context.Context, c Config, o RecoverOptions, log *slog.Logger) (plan RecoveryPlan, err error) {
	p, err := openNodeFiles(c)
	if err != nil {
		return plan, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	var ks hsm.KeyStore // only for the rollback guard, because an HSM may be lost as well
	if c.guardOnToken() && !c.withoutGuard {
		if ks, err = c.openKeyStore(ctx, p.dir.Keys(), p.member.ClusterID, remote.Open, log); err != nil {
			return plan, fmt.Errorf("read the rollback guard on the token: %w; if the token is lost: --without-guard", err)
		}
		defer func() { err = errors.Join(err, ks.Close()) }()
	}
	s, err := cluster.OpenSurvivor(cluster.Config{ID: p.key.NodeID(), Dir: p.dir, Address: c.Advertise.Node, Logger: log, Guard: c.guardStore(ks), WithoutGuard: c.withoutGuard})
	if err != nil {
		return plan, fmt.Errorf("recover: %w", err)
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	gone, err := giveUp(s.View, s.ID, o.Gone)
	if err != nil {
		return plan, err
	}
	alive, silent := probeMembers(ctx, s.View.Cluster().ID, gone, dialMember)
	if len(alive) > 0 {
		return plan, runningMembersError(s.View.Voters(), s.ID, alive)
	}
	now := time.Now()
	begin := &command.BeginEpoch{Epoch: s.View.Cluster().Epoch + 1, Incarnation: disk.NewIncarnation(), Base: s.Last}
	plan = RecoveryPlan{Cluster: s.View.Cluster().Name, Node: c.NodeName, Epoch: begin.Epoch, Entry: s.Last, EntryAt: s.LastAt.UTC(), MayBeRunning: silent}
	for _, n := range gone {
		begin.Gone = append(begin.Gone, n.ID)
		plan.Gone = append(plan.Gone, n.Name)
	}
	slices.Sort(plan.Gone)
	if c := p.dir.Complete(); !c.Before.IsZero() {
		plan.Complete, plan.Fenced = c.Before.UTC(), c.Fenced.UTC()
	}
	if plan.Reissue, err = unrecorded(p.dir.Audit(), s.View); err != nil { // no reason to stay down
		log.Error("nobody knows which certificates of this node the log has lost", "err", err)
	}
	if r := s.View.Cluster().Recovery; s.Begun { // an earlier call did all, and perhaps could not say so
		plan.Epoch, plan.Entry, plan.Held, plan.Done = r.Epoch, r.Base, r.Held, true
		plan.Repeat, plan.SignedChanges = !r.Held && !o.NothingWithdrawn, s.View.Cluster().Settings.RequiresSignatures()
		plan.countKeys(s.View, r.HoldsAll)
		return plan, nil
	}
	before := !o.OthersStopped.IsZero() && !o.OthersStopped.After(plan.Fenced)
	begin.Held = !o.NothingWithdrawn && !before
	plan.Repeat = before && !o.NothingWithdrawn // no fence waits for the revocation of a certificate
	if err := o.begin(s, begin, &plan, now); err != nil {
		return plan, err
	}
	plan.Done = !o.planOnly()
	return plan, nil
}

func (p *RecoveryPlan) countKeys(v *state.View, holdsAll bool) {
	v.EachKey("", func(k *lifecycle.Key) bool {
		if p.Keys++; !holdsAll && k.Policy.AfterRecovery == lifecycle.SignAfterRecovery {
			p.AtOnce++
		}
		return true
	})
}

// giveUp returns the nodes that are named, which must be all others: also one without a vote
// may have entries that this log lacks, and has to start over.
func giveUp(v *state.View, self lifecycle.NodeID, names []string) (gone []*lifecycle.Node, err error) {
	var missing []string
	left := slices.Clone(names)
	for _, n := range v.Nodes() {
		if n.Status == lifecycle.Removed || n.ID == self {
			continue
		}
		at := slices.Index(left, n.Name)
		if at >= 0 {
			left = slices.Delete(left, at, at+1)
			gone = append(gone, n)
		} else {
			missing = append(missing, n.Name)
		}
	}
	switch {
	case len(left) > 0:
		return nil, fmt.Errorf("recover: there is no other node %s in this cluster", strings.Join(left, ", "))
	case len(missing) > 0:
		slices.Sort(missing)
		return nil, fmt.Errorf("recover: %s to the cluster too. If a majority of the voters can run, start them instead of recovering. Otherwise stop every node, and name all the others: --gone %s",
			withVerb(missing, "belongs", "belong"), strings.Join(append(slices.Clone(names), missing...), ","))
	case len(gone) == 0:
		return nil, errors.New("recover: this node is the only one: just start it")
	}
	return gone, nil
}
