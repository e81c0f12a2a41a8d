package authority

import (
	"reflect"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

// An addedField is a field that a client of an earlier format omits when it replaces the field's object.
type addedField struct {
	path  string // JSON names, joined by dots
	since uint64 // the format that added it
}

// addedFields has the fields that were added after command.MinServedFormat, by the type of the object
// that clients replace as a whole. TestAddedFieldsAreDeclared fails if one is missing.
var addedFields = map[reflect.Type][]addedField{}

// checkMayReplace refuses the replacement of a stored object by a client that could remove a safeguard
// from it, by omitting a field that it does not know. what names the object in the error.
func (r Request) checkMayReplace(what string, stored any) error {
	const upgrade = "upgrade the CLI or SDK"
	switch {
	case r.GoClientWithoutFormat:
		return Refuse(state.Invalid, upgrade+"; a Go program that sends every field without the SDK must set the header Chancery-Format, or its own User-Agent",
			"cannot replace %s: the client declares no format, so it could remove fields that it does not know", what)
	case r.ClientFormat == 0: // a program such as curl sends exactly the fields that its user wants
		return nil
	case r.ClientFormat < command.MinServedFormat:
		return Refuse(state.Invalid, upgrade, "cannot replace %s: the client is too old (format %d), so it could remove fields that it does not know", what, r.ClientFormat)
	}
	for _, f := range addedFields[reflect.TypeOf(stored)] {
		if f.since > r.ClientFormat && hasField(reflect.ValueOf(stored), f.path) {
			return Refuse(state.Invalid, upgrade, "cannot replace %s: the client does not know the field %s, and would remove it", what, f.path)
		}
	}
	return nil
}

// checkSeesProposal refuses to propose a token for a client that would report it as created. The
// responses for tokens have no field for a proposal before format 10.
func (r Request) checkSeesProposal(body command.Body) error {
	isToken := body.Kind() == command.KindAddToken || body.Kind() == command.KindAddJoinToken
	if isToken && r.ClientFormat != 0 && r.ClientFormat < command.Format10 {
		return Refuse(state.Invalid, "upgrade the CLI or SDK, and request the token again",
			"the token needs approval, which this client is too old to request, so nothing was created")
	}
	return nil
}

// hasField reports whether the field at path is set in v or, if v is a list, in one of its items.
func hasField(v reflect.Value, path string) bool {
	switch {
	case path == "", v.IsZero():
		return !v.IsZero()
	case v.Kind() == reflect.Slice:
		for _, item := range v.Seq2() {
			if hasField(item, path) {
				return true
			}
		}
		return false
	}
	name, rest, _ := strings.Cut(path, ".")
	for field, value := range reflect.Indirect(v).Fields() {
		if jsonName(field) == name {
			return hasField(value, rest)
		}
	}
	return false
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}
