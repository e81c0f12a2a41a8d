package manifest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

// An Action is what a change does to its object.
type Action string

// Actions.
const (
	Create Action = "create"
	Update Action = "update"
	Delete Action = "delete"
)

// A Status is the progress of a change.
type Status string

// Statuses.
const (
	Planned Status = "planned"
	Applied Status = "applied"
	Pending Status = wire.PendingApproval
	Blocked Status = "blocked" // it depends on a change that is pending
	Skipped Status = "skipped" // it needs a step that apply cannot take
	Failed  Status = "failed"
	Unknown Status = "unknown" // the response was lost
)

// A Change is one request to the cluster.
type Change struct {
	Action    Action        `json:"action"`
	Table     Table         `json:"table"`
	Name      string        `json:"name,omitempty"`
	Fields    []FieldChange `json:"fields"`
	Status    Status        `json:"status"`
	Detail    string        `json:"detail,omitempty"` // explains the status
	Proposal  string        `json:"proposal,omitempty"`
	RequestID string        `json:"request_id,omitempty"`

	// Uncombined is set while Proposal is a part that no change set contains.
	Uncombined bool `json:"-"`
	// Shared is set for the creation of a shared key, which takes longer.
	Shared bool `json:"-"`
	// External is set for the creation of an issuer that cannot sign until it has a certificate.
	External bool `json:"-"`
	// Unfenced is set for a change that is complete once it is committed.
	Unfenced bool `json:"-"`
	// Ungoverned is set for a change that never needs approval, and whose route rejects break-glass.
	Ungoverned bool `json:"-"`

	after      []*Change // changes that must be applied first
	dependent  bool      // the cluster would reject it until those in after are applied
	narrows    bool      // it only removes access, which needs no signature
	signDryRun bool      // its dry run checks the caller's signing key

	// basedOn identifies the values that the plan saw, so that the cluster rejects the change and the
	// client does not sign it if they are not the stored ones. It is nil if the request uses none
	// of them.
	basedOn client.Option
	// Send also compares, so that it retries only if the object is still the one that was planned.
	// before is the object as the plan saw it. reload reads it again, with its revision if the API
	// accepts one as a precondition. Both are nil if the request fails for an existing object.
	before any
	reload func(context.Context, *client.Client, ...client.Option) (current any, revision uint64, err error)
	send   func(ctx context.Context, c *client.Client, comment string, opts ...client.Option) (*wire.Operation, error)
	// preview plans the part of a dependent change that is valid on its own, for its warnings. It may be nil.
	preview func(context.Context, *client.Client, ...client.Option) (*wire.Operation, error)
	// intent identifies the proposal of a request that has no comment field.
	intent command.Body
	// body is the command that the request results in, if intent is nil and the change can depend on another.
	body command.Body
}

// A FieldChange is the old and new value of one field.
type FieldChange struct {
	Field string `json:"field"`
	Old   any    `json:"old"` // nil for a new object
	New   any    `json:"new"`
}

// Values formats the old and the new value on one line each.
func (f FieldChange) Values() (before, after string) { return abbreviate(f.Old), abbreviate(f.New) }

// abbreviate replaces a certificate or a key set with its digest.
func abbreviate(value any) string {
	if text, ok := value.(string); ok && (isPEM(text) || strings.HasPrefix(text, `{"keys":[{`)) {
		return fmt.Sprintf("(%d bytes, SHA-256 %.8x)", len(text), sha256.Sum256([]byte(text)))
	}
	return inline(value)
}

func (c *Change) path() path { return pathOf(c.Table, c.Name) }

// Object returns the header of the object's table, such as keys.web.
func (c *Change) Object() string { return c.path().String() }

// needs orders c after a change without which it is invalid. other may be nil.
func (c *Change) needs(other *Change) {
	if c != nil && other != nil {
		c.after, c.dependent = append(c.after, other), true
	}
}

// follows orders c after a change that affects its result, but not its validity.
func (c *Change) follows(other *Change) {
	if c != nil && other != nil {
		c.after = append(c.after, other)
	}
}

// Blocker returns a change that must be applied before c and has not been, or nil.
func (c *Change) Blocker() *Change {
	if i := slices.IndexFunc(c.after, func(o *Change) bool { return o.Status != Applied }); i >= 0 {
		return c.after[i]
	}
	return nil
}

// DryRun has the cluster validate the change. It returns nil for a change that the cluster cannot
// validate before other changes are applied.
func (c *Change) DryRun(ctx context.Context, conn *client.Client, opts ...client.Option) (*wire.Operation, error) {
	if c.dependent || c.Status != Planned {
		return nil, nil
	}
	if c.signDryRun {
		opts = append(opts, client.Signed())
	}
	// An earlier change of the same object may not have been applied yet, so before is not compared.
	return c.request(ctx, conn, "", len(c.after) == 0, append(opts, client.Plan()))
}

// PreviewWarnings returns the warnings that the cluster can already give about a change that DryRun skips.
func (c *Change) PreviewWarnings(ctx context.Context, conn *client.Client) ([]string, error) {
	if !c.dependent || c.Status != Planned || c.preview == nil {
		return nil, nil
	}
	op, err := c.preview(ctx, conn, client.Plan())
	if err != nil {
		return nil, err
	}
	return op.Warnings, nil
}

// Send requests the change, unless its object differs from what the plan saw. Approvers see comment.
func (c *Change) Send(ctx context.Context, conn *client.Client, comment string, opts ...client.Option) (*wire.Operation, error) {
	return c.request(ctx, conn, strings.TrimSpace(comment+" "+c.marker()), true, opts)
}

// maxAttempts bounds the retries after a revision has changed although the fields have not. The
// cluster does that itself, for example when an old lease duration has passed.
const maxAttempts = 5

func (c *Change) request(ctx context.Context, conn *client.Client, comment string, compare bool, opts []client.Option) (*wire.Operation, error) {
	if c.reload == nil {
		return c.send(ctx, conn, comment, opts...)
	}
	for attempt := 1; ; attempt++ {
		current, revision, err := c.reload(ctx, conn, client.Consistency(wire.Linearizable))
		if err != nil {
			return nil, err
		}
		if compare && fingerprint(current) != fingerprint(c.before) {
			return nil, wire.Errorf(wire.PreconditionFailed, "another request changed it after the plan was made").
				WithHint("review the new plan with --plan, then run the command again")
		}
		all := slices.Clip(opts)
		if compare && c.basedOn != nil {
			all = append(all, c.basedOn)
		}
		if revision != 0 {
			all = append(all, client.IfMatch(revision))
		}
		op, err := c.send(ctx, conn, comment, all...)
		if wire.CodeOf(err) != wire.PreconditionFailed || attempt == maxAttempts {
			return op, err
		}
	}
}

func fingerprint(spec any) string {
	if spec == nil {
		return ""
	}
	return canonical("", plainOf(spec))
}

const markerPrefix = "(chancery apply: "

// marker ends the comment of a proposal, so that a later run recognizes it. It covers the old state,
// because the cluster does not execute a proposal whose object has changed.
func (c *Change) marker() string {
	h := sha256.New()
	fmt.Fprintln(h, c.Action, fingerprint(c.before))
	for _, f := range c.Fields {
		fmt.Fprintln(h, f.Field, canonical(f.Field[strings.LastIndexByte(f.Field, '.')+1:], f.New))
	}
	return fmt.Sprintf("%s%s %.8x)", markerPrefix, c.Object(), h.Sum(nil))
}

// proposedBy reports whether p would make this change.
func (c *Change) proposedBy(p *wire.Proposal) bool {
	if c.intent == nil {
		return strings.HasSuffix(p.Reason, c.marker())
	}
	lines := command.RequestedLines(c.intent)
	return len(lines) > 0 && slices.Equal(lines, command.WithoutPlannedLines(p.Intent))
}

// CanNeedApproval reports whether the route of the change can open a proposal.
func (c *Change) CanNeedApproval() bool { return c.Table != IDPs || c.Action != Delete }

// AsLater returns a blocked change in the form in which a change set contains it. ok is false if no rule
// can apply to it.
func (c *Change) AsLater() (later wire.LaterChange, ok bool) {
	body := c.command()
	if _, _, _, ok := command.IntentOf(body); !ok {
		return later, false
	}
	plan := command.PlanOf(body)
	return wire.LaterChange{Kind: uint16(plan.Kind), Plan: plan.Body}, true
}

// command returns the command that the change results in, or nil if the plan does not know it.
func (c *Change) command() command.Body {
	if c.intent != nil {
		return c.intent
	}
	return c.body
}

// Await marks the change as waiting for a proposal.
func (c *Change) Await(proposal string, have, needs int) {
	c.Status, c.Proposal = Pending, proposal
	c.Detail = fmt.Sprintf("proposal %s has %d of %d approvals", proposal, have, needs)
}
