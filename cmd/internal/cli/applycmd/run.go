package applycmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/manifest"
	"github.com/chancery-project/chancery/transport/wire"
)

const rerunHint = "run the same command again to continue"

// A run executes one plan.
type run struct {
	s    *cmdutil.Session
	plan *manifest.Plan

	mayWait int // changes that need approval, or of which that is not known yet
}

// restartTimeout gives each change the whole default timeout. An explicit --timeout limits the run.
func (r *run) restartTimeout(c *manifest.Change) {
	if c.Shared {
		custody.ExtendTimeout(r.s)
	} else {
		r.s.SetTimeout(r.s.Timeout)
	}
}

// options returns the request options of a change. An empty level waits for nothing.
func (r *run) options(c *manifest.Change, level string) []client.Option {
	if c.Ungoverned {
		return nil
	}
	return operation.WaitOptions(r.s, level)
}

func (r *run) check() error {
	if err := r.printPlan(); err != nil || len(r.plan.Changes) == 0 {
		return err
	}
	return cmdutil.CheckFailedf("the cluster differs from the file by %s", output.Count(len(r.plan.Changes), "change"))
}

// dryRun has the cluster validate the changes before any of them is applied.
func (r *run) dryRun() error {
	for _, c := range r.plan.Changes {
		r.restartTimeout(c)
		op, err := c.DryRun(r.s.Ctx, r.s.Conn, r.options(c, "")...)
		if err != nil {
			return fmt.Errorf("%s: %w; nothing was changed", r.plan.Locate(c), err)
		}
		if c.Blocker() != nil || c.Status == manifest.Pending || (op != nil && op.NeedsApproval) {
			r.mayWait++
		}
		if op == nil && r.s.Bool("plan") {
			r.preview(c)
		}
		if op != nil && r.s.Bool("plan") {
			r.addWarnings(c, op)
			if op.NeedsApproval {
				r.plan.Warnf("%s: the change would need approval", c.Object())
			}
		}
	}
	return nil
}

// preview adds the warnings about a change that the cluster cannot validate yet.
func (r *run) preview(c *manifest.Change) {
	warnings, err := c.PreviewWarnings(r.s.Ctx, r.s.Conn)
	if err != nil {
		warnings = []string{fmt.Sprintf("cannot check the effect of this change in advance: %v", err)}
	}
	r.addWarnings(c, &wire.Operation{Warnings: warnings})
}

func (r *run) addWarnings(c *manifest.Change, op *wire.Operation) {
	for _, w := range op.Warnings {
		r.plan.Warnf("%s: %s", c.Object(), w)
	}
}

func (r *run) apply() error {
	err := r.applyChanges()
	if err == nil {
		err = errors.Join(r.combineProposals(), r.closeUsedSets())
	}
	if printErr := r.printResult(); err == nil {
		return cmp.Or(printErr, r.unfinished())
	}
	return err
}

func (r *run) applyChanges() error {
	for _, c := range r.plan.Changes {
		if createsKey(c) { // its issuer may be one of them
			if err := r.awaitStarting(); err != nil {
				return err
			}
		}
		var err error
		if blocker := c.Blocker(); c.Status == manifest.Planned && blocker != nil {
			c.Status, c.Detail = manifest.Blocked, "it depends on "+blocker.Object()
		} else if c.Status == manifest.Planned {
			err = r.applyChange(c)
		}
		if err := errors.Join(r.printChange(c, manifest.Applied), stopped(c, err)); err != nil {
			return err
		}
	}
	return r.awaitStarting()
}

// awaitStarting waits for the keys that an earlier run created. It is called as late as possible, so
// that an unusable key does not hold up a change such as the removal of a role.
func (r *run) awaitStarting() error {
	for _, name := range r.plan.Starting {
		r.s.SetTimeout(r.s.Timeout)
		if _, err := operation.AwaitVersion(r.s, name, 1, operation.Active); err != nil {
			return fmt.Errorf("%s cannot sign yet: %w", name, err)
		}
	}
	r.plan.Starting = nil
	return nil
}

func createsKey(c *manifest.Change) bool {
	return c.Action == manifest.Create && (c.Table == manifest.Keys || c.Table == manifest.Issuers)
}

// stopped describes the error that ends a run at c. It returns nil if err is nil.
func stopped(c *manifest.Change, err error) error {
	if err == nil {
		return nil
	}
	info := cmdutil.DescribeError(err)
	if info.Exit != cmdutil.ExitRefused || info.Hint == "" {
		info.Hint = rerunHint
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Hint: info.Hint}, Cause: fmt.Errorf("%s %s: %w", c.Action, c.Object(), err)}
}

// applyChange returns once every node enforces the change, or can sign with the new key.
func (r *run) applyChange(c *manifest.Change) error {
	r.restartTimeout(c)
	s, level := r.s, wire.Fenced
	if createsKey(c) {
		level = wire.Activated
	} else if c.Unfenced {
		level = wire.Committed
	}
	opts, asPart := r.options(c, level), r.sendsParts() && c.CanNeedApproval()
	if asPart {
		opts = append(opts, client.AsPart())
	}
	op, err := c.Send(s.Ctx, s.Conn, s.String("comment"), opts...)
	if err == nil {
		r.addWarnings(c, op)
	}
	err = operation.FinishWith(s, func(last *wire.Operation) error { op = last; return nil }, op, err, level)
	if err != nil {
		op = cmp.Or(cmdutil.DescribeError(err).Operation, op)
	}
	if c.Status = manifest.Failed; op == nil {
		if info := cmdutil.DescribeError(err); info.Exit == cmdutil.ExitUnknown {
			c.Status, c.RequestID = manifest.Unknown, info.RequestID
		}
		return err
	}
	c.RequestID = op.RequestID
	if op.Status == wire.PendingApproval {
		c.Await(op.Proposal, op.Standing(), op.Needs)
		c.Uncombined = asPart
		if asPart {
			c.Detail = "" // combineProposals replaces the proposal
		}
		return nil
	}
	if op.Error == nil && op.Has(wire.Committed) {
		c.Status = manifest.Applied
	}
	if err == nil && createsKey(c) && !c.External {
		_, err = operation.AwaitVersion(s, c.Name, 1, operation.Active)
	}
	return err
}

// unfinished returns an error if the run ended without a failure, but left changes unapplied.
func (r *run) unfinished() error {
	var proposals, skipped []string
	for _, c := range r.plan.Changes {
		if c.Status == manifest.Pending && !slices.Contains(proposals, c.Proposal) {
			proposals = append(proposals, c.Proposal)
		}
		if c.Status == manifest.Skipped {
			skipped = append(skipped, c.Object())
		}
	}
	switch {
	case len(proposals) > 0:
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{
			Code: wire.PendingApproval, Exit: cmdutil.ExitPending,
			Message: "waiting for approval of " + strings.Join(proposals, ", "),
			Hint:    "have the approvers run chancery proposal approve " + proposals[0] + ", then " + rerunHint,
		}}
	case len(skipped) > 0:
		return cmdutil.CheckFailedf("the cluster still differs from the file: skipped %s", strings.Join(skipped, ", "))
	}
	return nil
}
