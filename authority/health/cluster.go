package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// recoveryUnconfirmed reports that keys wait after a recovery. That is the cause of every
// missing lease.
func (p *problems) recoveryUnconfirmed() {
	if !p.View.AwaitsConfirmation() {
		return
	}
	r, what := p.View.Cluster().Recovery, "no key signs"
	if held, all := p.View.HeldKeys(); held < all {
		what = fmt.Sprintf("%d of %d keys do not sign", held, all)
	}
	p.add(critical, codeRecoveryUnconfirmed, "", "repeat any lost revocations, then: chancery cluster confirm-recovery",
		"the cluster was recovered at %s, and %s until an admin confirms that no revocation after entry %d was lost", r.Began.At, what, r.Base)
}

// backupsOff reports a cluster without backups.
func (p *problems) backupsOff() {
	c := p.View.Cluster()
	if c.Settings.Backup != nil {
		return
	}
	hint := createKitHint
	switch {
	case c.KitIsReplaced():
		hint = recordNewestKitHint
	case c.Kit != nil:
		hint = recordKitHint
	}
	p.add(warning, codeBackupsOff, "", hint, "backups are not enabled: if all nodes are lost, the cluster's keys and records are lost with them")
}

// Commands that give a cluster its kit.
const (
	createKitHint = "on your workstation: chancery cluster set-kit; if you already have a kit, add --kit kit.pub"
	recordKitHint = "chancery cluster set-kit --kit kit.pub, with the public file of the cluster's kit"

	recordNewestKitHint = "chancery cluster set-kit --kit kit.pub, with the public file of the newest kit"
)

// kitMissing reports a cluster that cannot escrow new keys to a kit.
func (p *problems) kitMissing() {
	switch c := p.View.Cluster(); {
	case c.Kit == nil && c.Settings.Backup == nil: // backupsOff has the same remedy
	case c.Kit == nil:
		p.add(warning, codeKitUnknown, "", createKitHint, "the cluster has no kit, so new keys are not escrowed, and a restore would not bring them back")
	case c.KitIsReplaced():
		p.add(warning, codeKitUnknown, "", recordNewestKitHint, "the kit was replaced, but the recovery lost its successor, so new keys are not escrowed, and a restore would not bring them back")
	case c.EscrowKey() == nil && c.Format >= command.Format10:
		hint := recordKitHint
		if c.Kit.RootKeySHA256 == "" { // like the kit that cluster set-kit creates
			hint = "chancery cluster set-kit --kit " + c.Name + "-kit/kit.pub, or with another copy of the kit's public file"
		}
		p.add(warning, codeKitUnknown, "", hint, "the cluster has only the hash of its kit's escrow key, so new keys are not escrowed, and a restore would not bring them back")
	}
}

// credential reports the caller's own client certificate. The state has only the key hashes of others.
func (p *problems) credential() {
	cert := p.Certificate
	if cert == nil {
		return
	}
	from, until := lifecycle.Instant(cert.NotBefore.UnixMilli()), lifecycle.Instant(cert.NotAfter.UnixMilli())
	if p.expiresSoon(from, until) {
		p.record(Problem{Code: codeCredentialExpiring, Deadline: until, Hint: "chancery auth renew",
			Message: "your client certificate expires " + p.countdown(until)}, "", "")
	}
}

// expiresSoon is false for a fresh credential, however short its lifetime.
func (p *problems) expiresSoon(from, until lifecycle.Instant) bool {
	return p.Now.Add(min(expiryNotice, lifecycle.Milliseconds(until-from)/3)) > until
}

// adminTokens reports each admin whose last API token expires soon, or has expired and is still in the
// state. A token that lasts a day or less, such as that of a login, is meant to expire.
func (p *problems) adminTokens() {
	last := map[string]*lifecycle.Token{}
	for _, t := range p.View.Tokens() {
		if t.Account != nil || t.RevokedAt != 0 || t.ExpiresAt <= t.Created.At.Add(lifecycle.Day) {
			continue
		}
		if other := last[t.Principal]; other == nil || p.outlasts(t, other) {
			last[t.Principal] = t
		}
	}
	isAdmin := func(g lifecycle.Grant) bool { return g.Role == lifecycle.Admin }
	for _, name := range slices.Sorted(maps.Keys(last)) {
		t, owner := last[name], p.View.Principal(name)
		if owner != nil && owner.RevokedAt == 0 && slices.ContainsFunc(owner.Grants, isAdmin) && p.expiresSoon(t.Created.At, t.ExpiresAt) {
			p.record(Problem{Code: codeCredentialExpiring, Deadline: t.ExpiresAt,
				Hint:    "chancery token create " + name + " --out FILE; if it is no longer needed: chancery token revoke " + t.ID,
				Message: fmt.Sprintf("the last API token of the admin %s %s", name, p.expiry(t.ExpiresAt))}, name, "")
		}
	}
}

// outlasts reports whether an admin can work for longer with token a than with b. A token that signs changes
// comes first, if the admin has no other way to sign them.
func (p *problems) outlasts(a, b *lifecycle.Token) bool {
	needsKey := p.View.Cluster().Settings.RequiresSignatures() && !p.View.Principal(a.Principal).CanSignChanges()
	if needsKey && (a.SigningKey == "") != (b.SigningKey == "") {
		return a.SigningKey != ""
	}
	return a.ExpiresAt > b.ExpiresAt
}

// openFences reports fences that take longer than the leases of silent nodes and an election.
func (p *problems) openFences() {
	for _, f := range p.View.OpenFences() {
		about, pending := f.Subject, p.FenceWaitsFor[f.Index]
		if f.Key != "" && p.mayName(f.Key) {
			about = string(f.Key)
		}
		if age := p.Now - f.OpenedAt; age > lifecycle.Instant(p.FenceLimit) {
			p.add(critical, codeFenceOpen, about, fenceHint(f, pending), "%s of entry %d is not fenced after %s: %s may still sign with the removed permission",
				f.Cause, f.Index, lifecycle.Milliseconds(age), orNobody(pending))
		}
	}
}

func fenceHint(f *lifecycle.Fence, pending []string) string {
	switch {
	case f.RequestID != "":
		return "chancery wait " + f.RequestID + " --for fenced"
	case len(pending) > 0:
		return "chancery node show " + pending[0]
	}
	return "chancery status --watch"
}

func orNobody(names []string) string {
	if len(names) == 0 {
		return "nobody, as far as is known,"
	}
	return strings.Join(names, ", ")
}

// glassProblem is how long the use of break glass is reported as a problem.
const glassProblem = lifecycle.Instant(lifecycle.Day)

// approvals reports changes that were made without their approvals.
func (p *problems) approvals() {
	g := p.View.Cluster().BrokenGlass
	if g == nil || p.Now-g.At >= glassProblem {
		return
	}
	var key, subject, reason string // a subject other than a key needs a role for all keys
	if g.Verb == lifecycle.ApproveIssuers || g.Verb.OfKey() && g.Verb != lifecycle.ApproveWaive {
		key, _, _ = strings.Cut(g.Subject, "/")
	}
	if p.mayName(lifecycle.KeyID(key)) {
		subject, reason = g.Subject, ": "+g.Reason
	}
	p.add(warning, codeGlassBroken, subject, "chancery events --kind proposal.break_glass", "%s did %s without the approvals it needs, at %s%s", g.By, g.Verb, g.At, reason)
}

// webhookPatience is how long a receiver may be unreachable before it is reported as a
// problem.
const webhookPatience = lifecycle.Minute

// webhooks reports webhooks with undelivered events, because nobody receives their alerts.
func (p *problems) webhooks() {
	for _, w := range p.View.Cluster().Settings.Webhooks {
		d := p.View.Delivery(w.Name)
		if d == nil || d.FailingSince == 0 || p.Now < d.FailingSince.Add(webhookPatience) {
			continue
		}
		waiting := p.View.Position().LogSize
		if first, err := p.View.LeafAfter(d.After); err == nil { // the number of events is optional information
			waiting -= first
		}
		p.add(warning, codeWebhookBehind, w.Name, "fix the receiver, which then gets the missed events; to skip them, remove the webhook from the settings and add it again",
			"webhook %s fails since %s: %s; up to %d events wait for it", w.Name, d.FailingSince, d.Why, waiting)
	}
}

// skippedProblem is how long a skipped message is reported as a problem.
const skippedProblem = lifecycle.Day

// skippedMessages reports chat webhooks that have lost an event or a reminder.
func (p *problems) skippedMessages() {
	for _, w := range p.View.Cluster().Settings.Webhooks {
		d := p.View.Delivery(w.Name)
		if d == nil || d.Skipped == nil || p.Now >= d.Skipped.At.Add(skippedProblem) {
			continue
		}
		s := d.Skipped
		hint := "the reminder is sent again when it is next due; check the chat server's limits and filters"
		if state.CheckEventKind(s.Kind) == nil {
			hint = "chancery events --kind " + s.Kind
		}
		p.add(warning, codeWebhookSkipped, w.Name, hint, "webhook %s skipped %s at %s, because %s; %d skipped in total, each logged by the leader", w.Name, s.Kind, s.At, s.Why, s.Count)
	}
}

// log checks the checkpoints on which a majority agreed.
func (p *problems) log() {
	every := p.View.Cluster().Settings.CheckpointEvery
	confirmed, pos := p.View.Confirmed(), p.View.Position()
	mark := p.View.Mark()
	if mark.Index > confirmed.Index && pos.Index > mark.Index+checkpointSlack {
		p.add(warning, codeCheckpointOld, "", "chancery log verify", "the last checkpoint that a majority agreed on is of entry %d, %d entries ago; one is due every %s",
			confirmed.Index, pos.Index-confirmed.Index, every)
	}
}

// checkpointSlack is the number of entries after a mark within which a majority normally
// agrees.
const checkpointSlack = 1000

// deadlocked reports whether too few voters would vote even if all of them were running. Only a
// leader ends a probation, so waiting does not help.
func (q Quorum) deadlocked() bool { return q.probation > 0 && q.Voters-q.probation <= q.Voters/2 }

// quorum reports what the loss of some voters means.
func (p *problems) quorum() {
	q, t := p.Quorum(), p.topology()
	silent, spare, need := q.silent, q.spare, q.Voters/2+1
	if p.lacksLeader(t) {
		p.leaderElsewhere(t)
	}
	switch {
	case p.lacksLeader(t) && (q.Reachable < need || !t.running[t.leader]):
		// The others have a quorum, and this node cannot count it.
	case p.lacksLeader(t) && q.CanLose == 0 && len(silent) > 0:
		p.noSpareVoter(t, q)
	case p.lacksLeader(t):
	case p.Leader == "" && q.Reachable >= need && p.Known.Nodes[p.Self].Storage.Lost != nil:
		// This node ignores the leader, which may still accept changes. entries_lost reports the cause.
	case p.Leader == "" && q.deadlocked():
		p.add(critical, codeNoLeader, "", fmt.Sprintf("make the volume or token of each rollback guard available again, and restart the nodes; "+
			"if the guards are lost, choose %d of those nodes whose data_dir was not restored from a copy, and start each once with: chancery server --without-guard", need-q.Voters+q.probation),
			"%d of %d voters do not vote, so no leader can be elected: nothing can be changed, and %s", q.probation, q.Voters, p.stillSigning())
	case q.Reachable < need:
		code := codeNoQuorum
		if p.Leader == "" {
			code = codeNoLeader
		}
		p.add(critical, code, "", p.noQuorumHint(t, q),
			"%d of %d voters answer and %d are needed: nothing can be changed, and %s", q.Reachable, q.Voters, need, p.stillSigning())
	case p.Leader == "":
		p.add(critical, codeNoLeader, "", p.electionHint()+"; "+sealHint,
			"%s knows of no leader: nothing can be changed, and %s", p.SelfName, p.stillSigning())
	case q.Voters > 1 && q.CanLose == 0 && len(silent) > 0:
		p.noSpareVoter(t, q)
	case q.Voters == 1 && len(spare) > 0 && p.View.Cluster().Recovery != nil:
		p.add(warning, codeNoSpareVoter, "", "chancery node promote "+spare[0], "since the recovery one node has a vote: its loss would stop all changes")
	case q.Voters == 2:
		hint := "add a third node: chancery node token --print-command, and then chancery node promote NAME"
		if len(spare) > 0 {
			hint = "chancery node promote " + spare[0]
		}
		p.add(warning, codeNoSpareVoter, "", hint, "the cluster has 2 voters and needs both: losing one stops all changes")
	}
}

// stillSigning names the nodes that may sign without a leader until their leases end.
func (p *problems) stillSigning() string {
	var names []string
	for _, n := range p.Members() {
		if p.Known.Nodes[n.ID].Signs() {
			names = append(names, n.Name)
		}
	}
	switch len(names) {
	case 0:
		return "no node signs"
	case 1:
		return names[0] + " signs until its lease ends"
	}
	return strings.Join(names, ", ") + " sign until their leases end"
}

// The longest round trips between voters for which the timing profiles are made.
const (
	localTrip = 50 * time.Millisecond
	wanTrip   = 300 * time.Millisecond
)

// distance reports voters that are too far away for the timing profile.
func (p *problems) distance() {
	far, longest := "", time.Duration(0)
	for id, trip := range p.Known.RoundTrips {
		if trip > longest {
			far, longest = id.Short(), trip
			if n := p.View.Node(id); n != nil {
				far = n.Name
			}
		}
	}
	switch timing := p.View.Cluster().Settings.Timing; {
	case timing != lifecycle.TimingWAN && longest > localTrip:
		p.add(warning, codeTimingTooShort, far, "chancery cluster set timing=wan",
			"a round trip from %s to %s takes %d ms, and the timing profile %s is for %d ms: signing can pause when the leader fails", p.SelfName, far, longest.Milliseconds(), lifecycle.TimingLocal, localTrip.Milliseconds())
	case longest > wanTrip:
		p.add(warning, codeTimingTooShort, far, "give the vote to a nearer node: chancery node promote NODE --voter, then chancery node demote "+far,
			"a round trip from %s to %s takes %d ms, and the timing profile %s is for %d ms: signing can pause when the leader fails", p.SelfName, far, longest.Milliseconds(), timing, wanTrip.Milliseconds())
	}
}
