package authority

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func fieldPaths(t reflect.Type, prefix string) (paths []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		path := prefix + cmp.Or(jsonName(f), f.Name)
		paths = slices.Concat(paths, []string{path}, fieldPaths(f.Type, path+"."))
	}
	return paths
}

// TestAddedFieldsAreDeclared fails if an object that clients replace as a whole gets a new field.
func TestAddedFieldsAreDeclared(t *testing.T) {
	for _, c := range []struct {
		object reflect.Type
		others int // fields that every supported client knows, or that are derived or protected in another way
	}{
		{reflect.TypeFor[lifecycle.Settings](), 35},
		{reflect.TypeFor[lifecycle.Policy](), 27},
		{reflect.TypeFor[lifecycle.ProfileTerms](), 49},
		{reflect.TypeFor[command.ConsumerRecord](), 16},
		{reflect.TypeFor[command.PrincipalRecord](), 15}, // see checkMayLiftSSOOnly and resolveRules
		{reflect.TypeFor[command.AddIDP](), 14},          // see Service.AddIDP
		// A request changes only those of an issuer's settings that it contains, but replaces these two.
		{reflect.TypeFor[lifecycle.NameConstraints](), 8},
		{reflect.TypeFor[lifecycle.ACMEChallenges](), 3},
	} {
		paths, added := fieldPaths(c.object, ""), addedFields[c.object]
		if got := len(paths) - len(added); got != c.others {
			t.Errorf("%s has %d undeclared fields, want %d: add a new field to addedFields, or clients of the last release remove it", c.object, got, c.others)
		}
		for _, f := range added {
			if !slices.Contains(paths, f.path) || f.since <= command.MinServedFormat {
				t.Errorf("%s: %+v does not exist, or every supported client knows it", c.object, f)
			}
		}
	}
}

func TestClientMustKnowEveryStoredField(t *testing.T) {
	type hook struct {
		Owners []string `json:"owners,omitempty"`
	}
	type object struct {
		Name  string  `json:"name"`
		Hooks []*hook `json:"hooks"`
	}
	const next = command.MinServedFormat + 1
	addedFields[reflect.TypeFor[object]()] = []addedField{{"hooks.owners", next}}
	t.Cleanup(func() { delete(addedFields, reflect.TypeFor[object]()) })

	unset := object{Name: "a", Hooks: []*hook{{}}}
	set := object{Hooks: []*hook{{}, {Owners: []string{"web"}}}}
	for name, c := range map[string]struct {
		format  uint64
		stored  object
		refused bool
	}{
		"the field is set":      {next - 1, set, true},
		"the field is not set":  {next - 1, unset, false},
		"the client knows it":   {next, set, false},
		"no format is declared": {0, set, false},
	} {
		err := Request{ClientFormat: c.format}.checkMayReplace("it", c.stored)
		if refused := err != nil && strings.Contains(err.Error(), "hooks.owners"); refused != c.refused || (err != nil) != c.refused {
			t.Errorf("%s: got %v, want a refusal: %t", name, err, c.refused)
		}
	}
}
