package state

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// Remove removes a row from the set.
func (s *SetHash) Remove(t Table, key string, row []byte) { s.remove(new(chunk), expand(t, key, row)) }

// MissingPermission explains why p may not sign the command, or returns "".
func (v *View) MissingPermission(p *lifecycle.Principal, cmd *command.Command) string {
	x, _ := v.dryRunTx(cmd)
	return x.missingPermission(p, cmd.Body)
}

// Declaration describes the entry of one kind.
type Declaration struct {
	HasHandler, MayWithdraw bool

	Classes   []Class // those for which it declares a proof
	ByContent bool    // the content selects among Classes and ClassFree

	Permission              permission.Verb
	HasReferences           bool
	BaseTable               Table
	Replaces, LacksNodeBase bool
	Covers                  bool
	NoReferences, NoBase    string
}

// DeclarationOf returns the zero value if no entry of the kind's type is registered for it.
func DeclarationOf(kind command.Kind) Declaration {
	if e, ok := entries[kind].(interface {
		describe(command.Body) Declaration
	}); ok {
		return e.describe(command.New(kind))
	}
	return Declaration{}
}

func (e *entry[C]) describe(empty command.Body) Declaration {
	body, ok := empty.(C)
	if !ok {
		return Declaration{}
	}
	d := Declaration{HasHandler: e.apply != nil, MayWithdraw: e.mayWithdraw,
		Permission: e.permission, HasReferences: e.references != nil, LacksNodeBase: e.authors != nil && e.nodeBase == nil,
		BaseTable: e.baseRow(body).table, Replaces: e.replaces != nil, Covers: e.covers != nil, NoReferences: e.noReferences, NoBase: e.noBase}
	for i, has := range []bool{e.permission != "" && !e.free, e.authors != nil, e.voters != nil, e.schedule != nil, e.free} {
		if has {
			d.Classes = append(d.Classes, ClassCaller+Class(i))
		}
	}
	d.ByContent = e.class != nil && len(d.Classes) > 0
	if e.class != nil && !d.ByContent { // always
		d.Classes = []Class{e.class(nil, body)}
	}
	return d
}
