package operation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	minPollInterval = 50 * time.Millisecond
	maxPollInterval = 2 * time.Second
	// nodeTimeout is how long a node may take to respond before it counts as unreachable.
	nodeTimeout = 5 * time.Second
	// propagationTimeout is how long a command waits for the part of an issuer that a stopped node holds.
	propagationTimeout = 20 * time.Second
)

// poll calls check until nothing is pending, check fails or ctx ends. It outlasts elections and
// restarts. hint is the command to suggest after a timeout.
func poll(ctx context.Context, s *cmdutil.Session, hint string, check func() (pending string, err error)) error {
	progress := s.StartProgress("waiting")
	defer progress.Stop()
	last := "the cluster has not responded"
	for started := time.Now(); ctx.Err() == nil; {
		pending, err := check()
		switch {
		case err == nil && pending == "":
			return nil
		case err == nil:
			last = pending
		case ctx.Err() != nil:
		case transient(err):
			last = err.Error()
		default:
			return err
		}
		progress.Setf("%s", last)
		select {
		case <-ctx.Done():
		case <-time.After(min(minPollInterval+time.Since(started)/20, maxPollInterval)):
		}
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: codeWaitTimedOut, Message: "stopped waiting: " + last,
		Hint: hint, Exit: cmdutil.ExitUnavailable}}
}

func transient(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || cmdutil.DescribeError(err).Exit == cmdutil.ExitUnavailable
}

// nodeCheck returns what one node is still waiting for, or "" if it is ready.
type nodeCheck func(ctx context.Context, at ...client.Option) (pending string, err error)

// pollNodes waits until check passes on every reachable node. It starts with the configured
// address, which may be a load balancer that hides the nodes. A terminal's warning about unreachable
// nodes says that they "may still" do what risk describes, unless it is empty.
func pollNodes(ctx context.Context, s *cmdutil.Session, c *client.Client, hint, risk string, check nodeCheck) error {
	var nodes wire.List[wire.Node]
	err := poll(ctx, s, hint, func() (pending string, err error) {
		if pending, err = check(ctx); pending == "" && err == nil {
			nodes, err = c.Nodes(ctx, client.Page(wire.MaxListLimit, ""))
		}
		return pending, err
	})
	if err != nil {
		return err
	}
	remaining := slices.DeleteFunc(nodes.Items, func(n wire.Node) bool {
		isSuspected := n.Status == lifecycle.Quarantined && n.DrainedUntil == 0 // it must not decide the outcome
		return n.Status == lifecycle.Removed || isSuspected
	})
	var skipped []string
	err = poll(ctx, s, hint, func() (string, error) {
		attempt, cancel := context.WithTimeout(ctx, nodeTimeout)
		defer cancel()
		type result struct {
			node    wire.Node
			pending string
			err     error
		}
		results := make(chan result, len(remaining))
		for _, n := range remaining {
			go func() {
				pending, err := check(attempt, client.At(n.Addrs.API))
				results <- result{n, pending, err}
			}()
		}
		remaining = nil
		var pending []string
		for range cap(results) {
			if r := <-results; r.err != nil {
				skipped = append(skipped, r.node.Name)
			} else if r.pending != "" {
				remaining, pending = append(remaining, r.node), append(pending, r.pending)
			}
		}
		slices.Sort(pending)
		return strings.Join(pending, "; "), ctx.Err()
	})
	if err == nil && len(skipped) > 0 {
		slices.Sort(skipped)
		unchecked := strings.Join(skipped, ", ")
		if risk != "" && s.ReplacesReceipts() {
			unchecked += ", which may still " + risk
		}
		s.Notef("warning: could not check %s; run chancery status", unchecked)
	}
	return err
}

func describeReadiness(r wire.Readiness) string {
	if len(r.Pending) == 0 {
		return ""
	}
	return fmt.Sprintf("%s is waiting for %s", r.Node, strings.Join(r.Pending, ", "))
}

// issuerCheck checks one version of an issuer, or all published versions if version is 0.
func issuerCheck(c *client.Client, name string, version uint64) nodeCheck {
	return func(ctx context.Context, at ...client.Option) (string, error) {
		issuer, err := c.Issuer(ctx, name, at...)
		if err != nil {
			return "", err
		}
		for _, r := range issuer.Readiness {
			if len(r.Pending) > 0 && (version == 0 || r.Version == version) {
				return describeReadiness(r), nil
			}
		}
		return "", nil
	}
}

// AwaitIssuer waits until every reachable node can use an issuer. If a node that is down keeps the others
// from being ready, and they can issue without it, AwaitIssuer returns a warning instead of an error. It
// does the same if the caller may not check.
func AwaitIssuer(s *cmdutil.Session, name string) (warnings []string, err error) {
	await := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(s.Ctx, timeout)
		defer cancel()
		return pollNodes(ctx, s, s.Conn, "", "", issuerCheck(s.Conn, name, 0))
	}
	first := min(propagationTimeout, s.Timeout/2)
	err = await(first)
	if isTimeout(err) && issuesDespiteOutage(s, name) {
		return []string{fmt.Sprintf("issuer %s is usable, but not with every node's key pair: %v", name, err)}, nil
	}
	if isTimeout(err) && s.Ctx.Err() == nil {
		err = await(s.Timeout - first)
	}
	if err != nil && !isTimeout(err) {
		return []string{fmt.Sprintf("issuer %s may not be usable yet: %v", name, err)}, nil
	}
	return nil, err
}

// issuesDespiteOutage reports whether an issuer has a key pair that its node cannot create or use, and
// another one with a running holder and a CRL.
func issuesDespiteOutage(s *cmdutil.Session, name string) bool {
	issuer, err := s.Conn.Issuer(s.Ctx, name)
	if err != nil {
		return false
	}
	isDown := func(ca wire.CAHealth) bool { return !ca.Revoked && ca.CRL.Blocked }
	isUsable := func(ca wire.CAHealth) bool {
		return !ca.Revoked && !ca.CRL.Blocked && ca.CRL.SignedAt != 0 && !ca.CRL.Missing
	}
	isPending := func(i wire.IssuerInstance) bool { return i.Condition == lifecycle.Pending }
	hasOutage := slices.ContainsFunc(issuer.CAs, isDown) || slices.ContainsFunc(issuer.Instances, isPending)
	return hasOutage && slices.ContainsFunc(issuer.CAs, isUsable)
}

// FinishIssuer is like Finish, but then waits until every reachable node can use the issuer, unless
// --no-wait is set.
func FinishIssuer(s *cmdutil.Session, name string, op *wire.Operation, err error, level string) error {
	return FinishIssuerWith(s, nil, name, op, err, level)
}

// FinishIssuerWith is FinishIssuer for a command that adds to the summary.
func FinishIssuerWith(s *cmdutil.Session, amend func(*output.Summary, *wire.Operation), name string, op *wire.Operation, err error, level string) error {
	usable := true
	view := func(op *wire.Operation) output.View {
		return ResultWith(s, op, func(sum *output.Summary, op *wire.Operation) {
			if !usable {
				sum.Status = output.Waiting
			}
			if amend != nil {
				amend(sum, op)
			}
		})
	}
	return FinishWith(s, func(op *wire.Operation) error {
		if op.Has(cmp.Or(level, wire.Committed)) && !op.Plan && op.Error == nil && !s.Bool("no-wait") {
			warnings, err := AwaitIssuer(s, name)
			op.Warnings = append(op.Warnings, warnings...)
			if err != nil {
				usable = false
				missing := "issuer " + name + " is not usable yet"
				return PrintOutcome(s, op, view, notUsableYet(op, missing, missing+": "+err.Error(), "chancery key wait "+name, err))
			}
			if op.AwaitsCRL() {
				return printAfterCRL(s, op, view)
			}
		}
		return s.Print(view(op))
	}, op, err, level)
}

// NoWaitIssuerFlag disables the additional wait of FinishIssuer.
func NoWaitIssuerFlag() cmdutil.Flag {
	return cmdutil.Bool("no-wait", "do not wait for the nodes to be ready to use the CA")
}

// AwaitPublication extends the level "published" from the node that reported it to every reachable
// node, because a verifier may fetch a CRL or JWKS from any of them. It fails if one of them stays
// behind. If the caller may not check the nodes, it adds a warning to op.
func AwaitPublication(s *cmdutil.Session, op *wire.Operation) error {
	if op.Plan || !op.Has(wire.Published) {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.Ctx, s.Timeout)
	defer cancel()
	risk := "serve older data to verifiers"
	if len(op.Revoked) > 0 {
		risk = "serve the old revocation list to verifiers"
	}
	err := pollNodes(ctx, s, s.Conn, "", risk, func(ctx context.Context, at ...client.Option) (string, error) {
		var node string
		onResponse := client.OnAnswer(func(addr string, h http.Header) { node = cmp.Or(h.Get(wire.HeaderNode), addr) })
		there, err := s.Conn.Operation(ctx, op.RequestID, append(at, onResponse)...)
		if err != nil || there.Has(wire.Published) {
			return "", err
		}
		return node + " has not published the change", nil
	})
	if err == nil {
		return nil
	}
	warning := fmt.Sprintf("some nodes may still serve older data: %v", err)
	if isTimeout(err) {
		return notUsableYet(op, "is not published by every node yet", warning, waitCommand(op, wire.Published), err)
	}
	op.Warnings = append(op.Warnings, warning)
	return nil
}

// Stage is a point in a key version's lifecycle that a command can wait for.
type Stage string

// Stages, in order.
const (
	Published Stage = wire.Published
	Active    Stage = wire.Activated
	Withdrawn Stage = "withdrawn"
)

// reached reports whether a version is at the stage, and whether it has left it or skipped it.
func (stage Stage) reached(v wire.Version) (reached, missed bool) {
	retired := v.State == lifecycle.Deactivated || v.State == lifecycle.Compromised || v.State == lifecycle.Destroyed
	switch stage {
	case Published:
		return v.InTrustSet, retired
	case Active:
		return v.State == lifecycle.Active, retired
	default:
		return retired && !v.InTrustSet, false
	}
}

// AwaitVersion waits until a key version is at a stage on every reachable node, and returns the
// key. Version 0 selects the newest one. The version of an issuer must also be usable.
func AwaitVersion(s *cmdutil.Session, name string, version uint64, stage Stage) (*wire.Key, error) {
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	key, err := c.Key(s.Ctx, name)
	if err != nil {
		return nil, err
	}
	if version == 0 {
		for _, v := range key.Versions {
			version = max(version, v.Version)
		}
	}
	err = pollNodes(s.Ctx, s, c, "chancery key show "+name, "", func(ctx context.Context, at ...client.Option) (string, error) {
		key, err := c.Key(ctx, name, at...)
		if err != nil {
			return "", err
		}
		pending, err := versionPending(key, version, stage)
		if err != nil || pending != "" || key.Purpose != lifecycle.ForCertificate || stage == Withdrawn {
			return pending, err
		}
		return issuerCheck(c, name, version)(ctx, at...)
	})
	if err != nil {
		return nil, err
	}
	return c.Key(s.Ctx, name)
}

// AwaitNewVersion waits until a new version is published. If that needs a person, it warns instead.
func AwaitNewVersion(s *cmdutil.Session, name string, version uint64) error {
	return poll(s.Ctx, s, "chancery key wait "+name+" --for "+string(Published), func() (string, error) {
		key, err := s.Conn.Key(s.Ctx, name)
		if err != nil {
			return "", err
		}
		pending, err := versionPending(key, version, Published)
		if r := key.Rotation; pending != "" && r != nil && r.Version == version && needsPerson(r.WaitsFor) {
			s.Notef("warning: %s", pending)
			return "", nil
		}
		return pending, err
	})
}

func versionPending(key *wire.Key, version uint64, stage Stage) (string, error) {
	hint := "chancery key versions " + key.Name
	i := slices.IndexFunc(key.Versions, func(v wire.Version) bool { return v.Version == version })
	if i < 0 {
		return "", wire.Errorf(wire.VersionNotFound, "%s has no version %d", key.Name, version).WithHint("%s", hint)
	}
	switch reached, missed := stage.reached(key.Versions[i]); {
	case reached && stage == Active && !slices.ContainsFunc(key.Versions[i].Instances, func(i wire.Instance) bool { return i.MaySign }):
		return fmt.Sprintf("%s version %d is active, but no node can sign with it (see chancery status)", key.Name, version), nil
	case reached:
		return "", nil
	case missed:
		return "", &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "level_not_reached", Hint: hint,
			Message: fmt.Sprintf("%s version %d is %s and cannot become %s", key.Name, version, key.Versions[i].State, stage)}}
	}
	pending := fmt.Sprintf("%s version %d is not %s yet", key.Name, version, stage)
	if r := key.Rotation; r != nil {
		for _, step := range append([]wire.Step{r.Step}, r.Retiring...) {
			if step.Version != version {
				continue
			}
			for _, b := range step.WaitsFor {
				pending += "; waiting for " + strings.TrimSpace(b.Kind+" "+b.Name)
			}
		}
	}
	return pending, nil
}

// AwaitNode waits until a node reports that it has caught up and can fill its roles.
func AwaitNode(s *cmdutil.Session, name string) (node *wire.Node, err error) {
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	err = poll(s.Ctx, s, "chancery status", func() (string, error) {
		// The client remembers this position, and the node responds only once it has reached it.
		var mayJoin bool
		if node, mayJoin, err = findNode(s.Ctx, c, name); err != nil {
			return "", err
		}
		if mayJoin {
			return name + " is not a member, but a join token has not been used yet", nil
		}
		if node.Status == lifecycle.Removed {
			return "", fmt.Errorf("node %s was removed; to join it again, run chancery node token", name)
		}
		if node.Readiness == nil {
			attempt, cancel := context.WithTimeout(s.Ctx, nodeTimeout)
			defer cancel()
			// Any error may pass: a node that is catching up does not even know the caller.
			if node, err = c.Node(attempt, name, client.At(node.Addrs.API)); err != nil {
				return fmt.Sprintf("%s is not available: %v", name, err), s.Ctx.Err()
			}
		}
		if node.Readiness == nil {
			return name + " does not report its readiness; another node may have its address", nil
		}
		if node.Readiness.KeystoreEmpty {
			return "", fmt.Errorf("the key store of %s is empty; reconnect its HSM, or run chancery node reprovision %[1]s", name)
		}
		return describeReadiness(*node.Readiness), nil
	})
	return node, err
}

// findNode reads a node. If the node is unknown or removed, it reports whether the node may still
// join. A join token does not specify a name, so any usable token counts.
func findNode(ctx context.Context, c *client.Client, name string) (node *wire.Node, mayJoin bool, err error) {
	latest := client.Consistency(wire.Linearizable)
	node, err = c.Node(ctx, name, latest)
	if absent := wire.CodeOf(err) == wire.NodeNotFound || err == nil && node.Status == lifecycle.Removed; !absent {
		return node, false, err
	}
	switch cluster, err := c.Cluster(ctx, latest); {
	case err == nil && cluster.JoinPending:
		return nil, true, nil
	case err != nil && wire.CodeOf(err) != wire.Denied:
		return nil, false, err
	}
	node, err = c.Node(ctx, name, latest) // it may have used the last token since the first request
	return node, false, err
}
