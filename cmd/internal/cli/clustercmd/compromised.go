package clustercmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// compromisedFlags returns the flags of `node remove` that require --compromised.
func compromisedFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.PastTime("compromised-since", "record that the compromise began at `TIME`"),
		cmdutil.Bool("replace-shared-keys", "revoke and replace the shared keys that the node had a copy of, except root CA keys"),
		cmdutil.Bool("revoke-tokens", "revoke every API token created before the node's removal, except the one that you are using, and what was derived from them"),
		cmdutil.Bool("keep-certificates", "do not revoke the certificates that a compromised node issued; even forged ones stay valid and renewable"),
	}
}

// incident is one run of `node remove --compromised`. It sends ordinary API requests, so the caller
// signs each change. Every action follows from the cluster's state, so a rerun continues where an
// interrupted run stopped.
type incident struct {
	keepsQuorum error // the refusal of the removal's dry run, if the quorum depends on the node
	unpublished error // of the first change that did not reach a CRL in time

	s     *cmdutil.Session
	c     *client.Client
	since wire.Time

	exposure     *wire.NodeExposure
	certificates map[string][]string // serials by issuer, of the unrevoked certificates that the node issued, and of their successors
	unlisted     []string            // warnings about the certificates that it lacks
	planWarnings []string            // of the removal's dry run, such as what it means for the quorum
}

func removeCompromised(s *cmdutil.Session) (err error) {
	if s.IsSet("request-id") || s.IsSet("wait") {
		return cmdutil.Usagef("--compromised does not support --request-id or --wait: it waits for every change, and you can safely run it again")
	}
	in := &incident{s: s}
	if in.since, err = s.PastTime("compromised-since"); err != nil {
		return err
	}
	if in.c, err = s.Client(); err != nil {
		return err
	}
	s.NoTimeout() // each request and each wait has its own
	if err := in.load(s.Arg(0)); err != nil {
		return err
	}
	if err := in.checkRemovable(); err != nil {
		return err
	}
	report := in.newReport()
	if report.Plan {
		report.Warnings = append(report.Warnings, in.planWarnings...)
		for _, a := range append(in.containment(), in.cleanup()...) {
			report.add(a, actionPlanned, nil)
		}
		report.Remaining = byUrgency(in.remaining(), in.exposure.Steps)
		if err := in.checkCallerBundle(); err != nil {
			report.Warnings = append(report.Warnings, err.Error())
		}
		return errors.Join(report.print(s), in.keepsQuorum)
	}
	if err := in.checkCallerBundle(); err != nil {
		return err
	}
	if s.Interactive() && !s.Bool("yes") {
		s.Warn(in.planWarnings)
	}
	if err := s.Confirm(in.confirmation(), s.Arg(0)); err != nil {
		return err
	}
	err = in.respond(report)
	if report.Complete = err == nil; err != nil {
		err = &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Message: "the incident response is incomplete: " + err.Error(),
			Hint: cmp.Or(cmdutil.DescribeError(err).Hint, "check the cluster: chancery status") + "; then run this command again"}}
	}
	return errors.Join(report.print(s), err)
}

// respond attempts every action and returns the first error. Only a failed quarantine stops it: a
// caller who cannot sign the removal can still revoke.
func (in *incident) respond(report *incidentReport) (first error) {
	for _, a := range in.containment() {
		err := in.perform(a, report)
		if err != nil && a.kind == quarantineNode {
			return err
		}
		first = cmp.Or(first, err)
	}
	// The node could still obtain certificates and secrets until now.
	hadGossipKey := in.exposure.GossipKey
	if err := in.load(in.node().ID); err != nil {
		return cmp.Or(first, err)
	}
	// The leader also rotates the key after a removal. The actions must not depend on who is faster.
	in.exposure.GossipKey = in.exposure.GossipKey || hadGossipKey
	own := in.remaining()
	report.Remaining = byUrgency(own, in.exposure.Steps)
	for _, a := range in.cleanup() {
		first = cmp.Or(first, in.perform(a, report))
		if in.s.Ctx.Err() != nil {
			return cmp.Or(first, in.s.Ctx.Err())
		}
	}
	warnings, err := in.awaitRenewals()
	report.Warnings = cmdutil.MergeWarnings(report.Warnings, warnings)
	// Only now can the cluster report the nodes that a replaced key did not reach.
	final, readErr := in.c.NodeExposure(in.s.Ctx, in.node().ID, client.Consistency(wire.Linearizable))
	if readErr == nil {
		report.Remaining = byUrgency(own, final.Steps)
	}
	return cmp.Or(first, err, readErr, in.unpublished)
}

func (in *incident) perform(a action, report *incidentReport) error {
	progress := in.s.StartProgress(a.description)
	defer progress.Stop()
	warnings, err := a.run()
	report.Warnings = cmdutil.MergeWarnings(report.Warnings, warnings)
	if err != nil {
		report.add(a, actionFailed, err)
		return fmt.Errorf("%s: %w", a.description, err)
	}
	report.add(a, actionDone, nil)
	return nil
}

func (in *incident) node() *wire.Node { return &in.exposure.Node }

// load reads what is left to do.
func (in *incident) load(node string) (err error) {
	if in.exposure, err = in.c.NodeExposure(in.s.Ctx, node, client.Consistency(wire.Linearizable)); err != nil {
		return err
	}
	in.certificates = map[string][]string{}
	err = in.loadCertificates(client.Query(wire.QueryNode, in.node().ID))
	if err == nil {
		err = in.loadCertificates(client.Query(wire.QuerySource, string(lifecycle.FromNode.Of(in.node().ID))))
	}
	for issuer, serials := range in.certificates {
		slices.Sort(serials)
		in.certificates[issuer] = slices.Compact(serials)
	}
	return err
}

func (in *incident) loadCertificates(filter client.Option) error {
	for _, status := range []string{wire.CertificateUnrevoked, wire.CertificateOnHold} {
		for cursor, more := "", true; more; {
			page, err := in.c.Certificates(in.s.Ctx, client.Query(wire.QueryState, status), filter, client.Page(wire.MaxListLimit, cursor))
			if err != nil {
				return err
			}
			in.unlisted = cmdutil.MergeWarnings(in.unlisted, page.Warnings)
			for _, cert := range page.Items {
				// The cluster replaces its own certificates, which other nodes depend on.
				if cert.Profile != lifecycle.ProfileCA && cert.Profile != lifecycle.ProfileOCSP && cert.Instance == "" && !lifecycle.IsNodeTLS(cert.Profile, cert.Requester) {
					in.certificates[cert.Issuer] = append(in.certificates[cert.Issuer], cert.Serial)
				}
			}
			cursor, more = string(page.Next), page.Next != ""
		}
	}
	return nil
}

// checkRemovable rejects the command before it changes anything if the caller cannot remove the
// node, or it is the only voter. If the quorum depends on the node for now, the other actions still
// run, and the removal fails.
func (in *incident) checkRemovable() error {
	if in.node().Status == lifecycle.Removed {
		return nil
	}
	plan, err := in.c.RemoveNode(in.s.Ctx, in.node().ID, in.removal(), client.Plan(), client.Patience(cmdutil.LeaderTimeout))
	if wire.CodeOf(err) == wire.NotFenced { // the quarantine of an earlier run is still taking effect
		return nil
	}
	if wire.CodeOf(err) == wire.NotReady {
		in.keepsQuorum = err
		in.planWarnings = []string{in.node().Name + " can only be quarantined: " + cmdutil.DescribeError(err).Message}
		return nil
	}
	if err != nil {
		return err
	}
	in.planWarnings = plan.Warnings
	return nil
}

func (in *incident) confirmation() string {
	n := in.node()
	text := fmt.Sprintf("This will remove node %s (%s) and permanently revoke its key pairs", n.Name, lifecycle.NodeID(n.ID).Short())
	for _, k := range in.exposure.Keys {
		if k.Root && len(k.KeyPairs) > 0 {
			text += ", including that of root CA " + k.Key
		}
	}
	if count := in.certificateCount(); count > 0 && !in.s.Bool("keep-certificates") {
		text += ", and the " + output.Count(count, "certificate") + " that it issued or that were renewed from those"
	}
	if in.s.Bool("replace-shared-keys") {
		text += ", and replace its shared keys"
	}
	if in.s.Bool("revoke-tokens") {
		text += ", and revoke " + output.Count(len(in.otherTokens()), "API token")
	}
	return text + " (preview with --plan)"
}
