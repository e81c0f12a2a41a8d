package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// about has what responses say about commands of type B. The route that enters them carries it, and
// any field may be unset. The exception is effects, if the command can need approval.
type about[B command.Body] struct {
	// effects describes what the command would do, for its plan and for its approvers.
	effects func(*planned, B)
	// preview adds what only the dry run of the caller can show. Approvers do not see it.
	preview func(*call, *wire.Operation, *planned, B) error

	// progress adds to the operation of a command that took effect.
	progress  func(*call, *wire.Operation, applied)
	ownLevels bool // progress also reports the levels

	// crls makes the level "published" refer to CRLs, and reports which of them lack the change.
	crls      func(*crlTracker, health.Cluster) publication
	crlsLater bool // the first response precedes the CRLs, so it does not look at them

	// revokes adds the levels "confirmed" and "tested", and returns what verifiers must drop for them.
	revokes func(*crlTracker, *state.View) (revoked health.Revocations, known bool)
}

// effects is short for an about that has no other field.
func effects[B command.Body](describe func(*planned, B)) about[B] { return about[B]{effects: describe} }

// A description is an about of any command type.
type description interface{ register() }

// descriptions lets proposals and remembered requests, which have no route, find an about by kind.
var descriptions = map[command.Kind]about[command.Body]{}

func (a about[B]) register() {
	var zero B
	if _, taken := descriptions[zero.Kind()]; taken {
		panic("api: only the first route that enters " + zero.Kind().String() + " may describe it")
	}
	d := about[command.Body]{progress: a.progress, ownLevels: a.ownLevels, crls: a.crls, crlsLater: a.crlsLater, revokes: a.revokes}
	if a.effects != nil {
		d.effects = func(p *planned, body command.Body) { a.effects(p, body.(B)) }
	}
	if a.preview != nil {
		d.preview = func(c *call, op *wire.Operation, p *planned, body command.Body) error {
			return a.preview(c, op, p, body.(B))
		}
	}
	descriptions[zero.Kind()] = d
}

// planned collects the sentences that describe what a change would do.
type planned struct {
	v       *state.View // before the change
	outcome state.Outcome
	fence   *lifecycle.Fence // that the caller's dry run has opened, or nil
	effects []string
	redacts bool // the readers need not have the permission to make the change
}

func (p *planned) say(format string, args ...any) {
	p.effects = append(p.effects, fmt.Sprintf(format, args...))
}

// describe adds the effects of a command, and returns all that p has.
func (p *planned) describe(body command.Body) []string {
	if d := descriptions[body.Kind()]; d.effects != nil {
		d.effects(p, body)
	}
	return p.effects
}

// orAccepted returns effects, or a general sentence if there are none.
func orAccepted(effects []string, verb string) []string {
	if len(effects) == 0 {
		return []string{verb + " would be accepted"}
	}
	return effects
}

func exchanged(say func(string, ...any), who, what string, old, now []string) {
	for _, key := range now {
		if !slices.Contains(old, key) {
			say("%s would get the %s %s", who, what, key)
		}
	}
	for _, key := range old {
		if !slices.Contains(now, key) {
			say("%s would lose the %s %s", who, what, key)
		}
	}
}

// differences compares two rows by the field names of the API. omitted describes what happens to
// a field that only the old row has.
func differences(say func(string, ...any), what string, old, now any, omitted string) {
	was, is := fieldsOf(old), fieldsOf(now)
	for _, name := range slices.Sorted(maps.Keys(is)) {
		if was[name] != is[name] {
			say("%s: %s would become %s, now %s", what, name, is[name], cmp.Or(was[name], "none"))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(was)) {
		if _, kept := is[name]; !kept {
			say("%s: %s would be %s, now %s", what, name, omitted, was[name])
		}
	}
}

// versionsText formats versions of a key: ci/3.
func versionsText(key string, versions []uint64) string {
	var parts []string
	for _, n := range versions {
		parts = append(parts, key+"/"+strconv.FormatUint(n, 10))
	}
	return strings.Join(parts, ", ")
}

// fieldsOf returns the fields of a row as JSON text.
func fieldsOf(row any) map[string]string {
	b, err := json.Marshal(row)
	var raws map[string]json.RawMessage
	if err != nil || json.Unmarshal(b, &raws) != nil {
		return nil // rows are plain values, so this is impossible
	}
	out := map[string]string{}
	for name, value := range raws {
		out[name] = string(value)
	}
	return out
}

func signingNodes(v *state.View) (names []string) {
	for _, n := range v.Nodes() {
		if n.Signs() {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}
