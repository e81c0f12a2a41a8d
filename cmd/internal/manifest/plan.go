package manifest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/transport/wire"
)

// A Plan lists the changes that make a cluster match a file, in the order in which to apply them.
type Plan struct {
	Changes  []*Change `json:"changes"`
	Warnings []string  `json:"warnings"`
	// Starting lists the keys and issuers in the file that exist but cannot sign yet, for example
	// because an earlier run was interrupted.
	Starting []string `json:"-"`
	// CanCombine is set if one proposal can contain several changes.
	CanCombine bool `json:"-"`
	// ApprovedSets lists the caller's change sets of which only the later changes remain.
	ApprovedSets []wire.Proposal `json:"-"`

	file *File
}

// Options modify NewPlan.
type Options struct {
	// Prune removes the profiles, identity providers and roles that the file omits.
	Prune bool
	// ReadOnly skips the checks of whether the caller could apply the plan.
	ReadOnly bool
	// SigningKey returns the key with which the caller signs changes. It is called only if the plan
	// depends on that key.
	SigningKey func() (sshsig.Key, error)
}

// Warnf adds a warning, unless the plan has it already.
func (p *Plan) Warnf(format string, args ...any) {
	if w := fmt.Sprintf(format, args...); !slices.Contains(p.Warnings, w) {
		p.Warnings = append(p.Warnings, w)
	}
}

// Locate returns the position of a change's table in the file, such as "pki.toml:3: keys.web".
func (p *Plan) Locate(c *Change) string { return p.file.locate(c.path()) }

type planner struct {
	problems
	Options
	state *State
	plan  *Plan

	// The objects as they will be after the plan is applied.
	settings   lifecycle.Settings
	idps       map[string]IDP
	profiles   map[string]lifecycle.ProfileTerms
	principals map[string]Principal
	issuers    map[string]issuerState

	general, rules *Change // of the settings; rules changes approvals and break_glass
	idpChanges     map[string]*Change
	profileChanges map[string]*Change
	accessChanges  map[string]*Change // of principals
	issuerChanges  map[string]*Change // creations, and changes of terms
	policyChanges  []policyChange
}

// NewPlan compares a file with a cluster. Its error lists every reason why the file cannot be applied.
func NewPlan(f *File, s *State, opts Options) (*Plan, error) {
	p := &planner{
		problems: problems{file: f}, Options: opts, state: s,
		plan:     &Plan{Changes: []*Change{}, Warnings: []string{}, CanCombine: s.HasChangeSets, file: f},
		settings: s.settings, idps: maps.Clone(s.idps), profiles: map[string]lifecycle.ProfileTerms{},
		principals: maps.Clone(s.principals), issuers: maps.Clone(s.issuers),
		idpChanges: map[string]*Change{}, profileChanges: map[string]*Change{},
		accessChanges: map[string]*Change{}, issuerChanges: map[string]*Change{},
	}
	for name, profile := range s.profiles {
		p.profiles[name] = profile.Terms
	}
	if p.Prune && !s.seesCluster() {
		p.Prune = false
		p.plan.Warnf("--prune removes nothing, because profiles, identity providers and principals belong to the whole cluster and %s cannot manage them", s.Caller.Principal)
	}
	if s.recovering {
		p.plan.Warnf("the cluster was recovered, and new keys cannot sign until an admin runs chancery cluster confirm-recovery")
	}

	p.warnOfHiddenBlanks()
	p.planSettings()
	p.planIDPs()
	p.planProfiles()
	p.planIssuers()
	p.planKeys()
	p.planPrincipals() // a new signer must not get ahead of a stricter policy
	if p.Prune {
		p.prune()
	}
	p.planConsumers()
	if p.rules != nil {
		p.plan.Changes = append(p.plan.Changes, p.rules)
	}
	if p.count == 0 { // a rejected object would cause misleading errors about references to it
		p.linkPrincipals()
		p.linkIssuers()
		p.linkApprovals()
		p.checkCaller()
		p.sort()
	}
	if err := p.err(); err != nil {
		return nil, err
	}
	return p.plan, nil
}

func newChange(action Action, table Table, name string, fields []FieldChange) *Change {
	return &Change{Action: action, Table: table, Name: name, Fields: append([]FieldChange{}, fields...), Status: Planned}
}

func (p *planner) add(action Action, table Table, name string, fields []FieldChange) *Change {
	c := newChange(action, table, name, fields)
	p.plan.Changes = append(p.plan.Changes, c)
	return c
}

func (c *Change) skipf(format string, args ...any) {
	if c.Status == Planned {
		c.Status, c.Detail = Skipped, fmt.Sprintf(format, args...)
	}
}

// canRead reports whether the caller has a permission that planning itself needs.
func (p *planner) canRead(at path, verb permission.Verb, key string) bool {
	d := p.state.decide(verb, key)
	if !d.Allowed {
		p.addf(at, "missing permission %s: %s", verb, d.Why)
	}
	return d.Allowed
}

// require checks a permission that a change needs.
func (p *planner) require(c *Change, verb permission.Verb, key string) {
	if !p.ReadOnly && c.Status != Skipped {
		p.canRead(c.path(), verb, key)
	}
}

// sort moves each change behind those that it depends on, and skips it if one of them is skipped.
func (p *planner) sort() {
	sorted := make([]*Change, 0, len(p.plan.Changes))
	done := map[*Change]bool{} // false while its dependencies are visited
	var visit func(*Change)
	visit = func(c *Change) {
		if finished, seen := done[c]; seen {
			if !finished {
				p.addf(c.path(), "is part of a dependency cycle, such as issuers that are each other's parent or principals that swap certificates")
			}
			return
		}
		done[c] = false
		for _, other := range c.after {
			if visit(other); other.Status == Skipped {
				c.skipf("it depends on %s", other.Object())
			}
		}
		done[c], sorted = true, append(sorted, c)
	}
	for _, c := range p.plan.Changes {
		visit(c)
	}
	// New approval rules come as late as possible, so that they do not hold up the rest of the file.
	var late []*Change
	isLate := map[*Change]bool{}
	p.plan.Changes = p.plan.Changes[:0]
	for _, c := range sorted {
		if isLate[c] = c == p.rules || slices.ContainsFunc(c.after, func(o *Change) bool { return isLate[o] }); isLate[c] {
			late = append(late, c)
		} else {
			p.plan.Changes = append(p.plan.Changes, c)
		}
	}
	p.plan.Changes = append(p.plan.Changes, late...)
}
