package main

// edit changes the one place in a file that reads at; without at it adds to the end.
type edit struct {
	file, at      string
	before, after string // what is put around it
	instead       string // what takes its place; "" = it stays
}

// edits are the seeded faults, in the order of the constants of package fault, and then
// what the laboratory records, and the clocks, messages and key stores that it falsifies.
var edits = []edit{
	{file: "authority/signing/release.go", at: "\tlock := s.releaseLocks.of(j.right.Key.ID)\n", before: `
	begunNS := fault.Now()
	if fault.On(fault.NoReleaseCheck) {
		s.passed(j, j.view, begunNS)
		return s.Elapsed(), nil
	}
`},
	{file: "cluster/lease/holder.go", at: "\th.asked, h.answered, h.term = nil, h.seq, g.Term\n", before: `
	if fault.On(fault.LeaseFromReceipt) {
		l.from = now
	}
`},
	{file: "cluster/lease/fence.go", at: "\treturn earlier.Later(p.bound).Left(now)\n", before: `
	if fault.On(fault.NoElectionWait) {
		earlier = Reading{}
	}
`},
	{file: "cluster/lease/grantor.go", at: "\tg.mu.Lock()\n\tdefer g.mu.Unlock()\n\tindex, timing := look()\n", before: `
	fault.Record("asked", "node", r.Node)
	if fault.On(fault.IndexBeforeRecord) {
		early, timing := look()
		fault.Reached(fault.LeaseIndexed)
		look = func() (uint64, Timing) { return early, timing }
	}
`},
	{file: "cluster/readindex.go", at: "if p.index, err = n.confirmedIndex(ctx, lead.Term); err == nil {",
		instead: "if p.index, err = n.confirmedIndex(ctx, lead.Term); err == nil || fault.On(fault.NoConfirmation) {"},
	{file: "cluster/readindex.go", at: "index, err := n.confirmedIndex(ctx, lead.Term)\n\tif err != nil {",
		instead: "index, err := n.confirmedIndex(ctx, lead.Term)\n\tif err != nil && !fault.On(fault.NoConfirmation) {"},
	{file: "cluster/members.go", at: "if s.Suffrage == raft.Voter {\n\t\t\tout = append(out, s.ID)",
		instead: "if s.Suffrage == raft.Voter || fault.On(fault.CountNonvoters) {\n\t\t\tout = append(out, s.ID)"},
	{file: "cluster/lease.go", at: "func (n *Node) applied(v *state.View) uint64 {", after: `
	if fault.On(fault.RaftApplied) {
		return n.raft.AppliedIndex()
	}
`},
	{file: "cluster/lease/holder.go", at: "\tcase g.Seq > h.seq ||", before: `
	case h.asked != nil && fault.On(fault.NoNonce), h.asked != nil && g.Boot != h.boot:
		return nil
`},
	{file: "cluster/lease/holder.go", at: "\tcase g.Boot != h.boot:\n", instead: "\tcase g.Boot != h.boot && !fault.On(fault.GrantAfterRestart):\n"},
	{file: "cluster/read.go", at: "\treturn s, err\n}\n\n// age returns", before: `
	if errors.Is(err, ledger.ErrStale) && fault.On(fault.StaleGood) {
		s.Fresh, err = true, nil
	}
`},
	{file: "transport/public/statement.go", at: "\tp := s.snap.Position()\n\treturn a.index == p.Index", before: `
	if fault.On(fault.CachedGood) && a.fresh {
		return true
	}
`},
	{file: "transport/public/statement.go", at: "\ta.found.Clear()\n", before: `
	if fault.On(fault.CachedGood) {
		return
	}
`},
	{file: "cluster/fence.go", at: "\tf.node.fences.wake()\n\treturn nil\n", before: `
	if fault.On(fault.DuplicateApply) { // one acknowledgement counts for every node
		for _, n := range f.node.View().Nodes() {
			if r, ok := f.grantor.Ask(n.ID); ok && n.ID != a.Node {
				a.Node, a.Nonce = n.ID, r.Nonce
				_ = f.grantor.Ack(n.ID, a) // the seeded fault works or it does not
			}
		}
	}
`},
	{file: "cluster/endedrights.go", at: "\tn.WaitForReleases(v)\n", instead: `
	if !fault.On(fault.AckBeforeReleases) {
		n.WaitForReleases(v)
	}
`},
	{file: "cluster/endedrights.go", at: "\tif err := n.reach(ctx, r.Index); err != nil {\n", instead: `
	if fault.On(fault.AckBeforeApply) {
		n.holder.Advance(r.Index)
	} else if err := n.reach(ctx, r.Index); err != nil {
`},
	{file: "cluster/lease/fence.go", at: "\tg.fences[index] = f\n", before: `
	if fault.On(fault.NoWait) {
		for _, p := range f.nodes {
			p.bound = now
		}
	}
`},
	{file: "authority/signing/keystore.go", at: "if !j.right.Key.Policy.Strict {", instead: "if !j.right.Key.Policy.Strict || fault.On(fault.StrictSkipped) {"},
	{file: "authority/issuing/issue.go", at: "const intentLife = 10 * lifecycle.Minute\n", instead: `
func intentLife() lifecycle.Milliseconds {
	if fault.On(fault.ShortIntents) {
		return 5 * lifecycle.Second
	}
	return 10 * lifecycle.Minute
}
`},
	{file: "authority/issuing/issue.go", at: "Add(intentLife)", instead: "Add(intentLife())"},
	{file: "authority/issuing/own.go", at: "Add(intentLife)", instead: "Add(intentLife())"},
	{file: "cluster/snapshot.go", at: "clock.UntilTick(10 * time.Second)", instead: "clock.UntilTick(map[bool]time.Duration{false: 10 * time.Second, true: 2 * time.Second}[fault.On(fault.FrequentSnapshots)])"},
	{file: "cluster/snapshot.go", at: "&& !n.fsm.SnapshotDue()", after: " && !fault.On(fault.FrequentSnapshots)"},
	{file: "cluster/snapshot.go", at: "\tif previous == 0 {\n", before: "\tif fault.On(fault.FrequentSnapshots) {\n\t\treturn 2\n\t}\n"},
	{file: "cluster/probation.go", at: "\tif n.Guard == nil || n.WithoutGuard {", instead: "\tif n.Guard == nil || n.WithoutGuard || fault.On(fault.NoGuardCheck) {"},
	{file: "cluster/lease.go", at: "\tcase heldWhole(v):\n", instead: "\tcase heldWhole(v) && !fault.On(fault.NoHold):\n"},
	{file: "cluster/lease.go", at: "Before: ends.Add(-longestLease(v))", instead: "Before: map[bool]time.Time{false: ends.Add(-longestLease(v)), true: n.Wall()}[fault.On(fault.CompleteNow)]"},
	{file: "cluster/epoch.go", at: "\tif r.Recovery == nil {", instead: "\tif r.Recovery == nil || fault.On(fault.NoEpochQuestion) {"},
	{file: "cluster/epoch.go", at: "\tif len(said) < 2 {", instead: "\tif len(said) < 2 || fault.On(fault.NoEpochQuestion) {"},
	{file: "fsm/state/sequence.go", at: "\tc, next := r.Cluster(), last.Number+1\n", after: "\tif fault.On(fault.CRLNumberAgain) {\n\t\treturn next\n\t}\n"},

	// Records each release: by which state, and a time before the check read it, because the
	// process can be stopped at any moment after that.
	{file: "authority/signing/release.go", at: "\treturn s.checkAge(j)\n", instead: `
	if releasedAt, err = s.checkAge(j); err == nil {
		s.passed(j, v, begunNS)
	}
	return releasedAt, err
`},
	{file: "authority/signing/release.go", after: `
func (s *Signer) passed(j *job, v *state.View, begunNS int64) {
	fault.Record("release", "key", j.right.Key.ID, "version", j.right.Version.Number, "node", j.right.Instance.Node, "request_id", j.ID, "caller", j.Caller.Principal,
		"index", v.Position().Index, "begun_ns", begunNS)
}
`},
	{file: "cluster/fence.go", at: "\t\t\tfault.Reached(fault.FenceRecorded)\n", before: `
			fault.Record("fenced", "index", index, "term", f.grantor.Term())
`},
	{file: "cluster/fencerecord.go", at: "\t\t\tc.Indexes = append(c.Indexes, row.Index)\n", before: `
			fault.Record("settled", "index", row.Index)
`},
	{file: "cluster/endedrights.go", at: "\treturn n.holder.Answer(r), nil\n", instead: `
	a := n.holder.Answer(r)
	fault.Record("ack", "node", n.ID, "index", a.Fenced, "boot", a.Boot)
	return a, nil
`},
	{file: "cluster/grant.go", at: "type pendingGrant struct {\n", after: "\tbegunNS int64\n"},
	{file: "cluster/grant.go", at: "return pendingGrant{grantor: g, lease: rec}", instead: "return pendingGrant{grantor: g, lease: rec, begunNS: fault.Now()}"},
	{file: "cluster/grant.go", at: "\tfault.Reached(fault.LeaseGrant)\n", after: `
	fault.Record("grant", "node", grant.Node, "term", grant.Term, "min_index", grant.MinIndex, "boot", grant.Boot, "seq", grant.Seq, "begun_ns", g.begunNS)
`},

	// The laboratory commands the node, and not its key store's process.
	{file: "authority/hsm/remote/process.go", at: `append(os.Environ(), envStarted+"=1")`, instead: `append(os.Environ(), envStarted+"=1", fault.EnvControl+"=")`},
	{file: "cluster/lease/clock.go", at: "Reading{Raw: raw, Boot: boot}", instead: "Reading{Raw: fault.Raw(raw), Boot: fault.Boot(boot)}"},
	{file: "cluster/node.go", at: "c.Wall = time.Now", instead: "c.Wall = func() time.Time { return fault.Wall(time.Now()) }"},
	{file: "cluster/lease.go", at: "\tswitch {\n\tcase grant != nil:\n", before: "\tgrant = tampered(grant)\n"},
	{file: "cmd/daemon/run.go", at: "\tif d.journal, err = audit.Open(", before: "\td.store = breakable(d.store)\n"},
}
