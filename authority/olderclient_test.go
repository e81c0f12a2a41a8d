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
		added  []addedField
		others int // fields that are as old as their parent, derived, or protected in another way
	}{
		{reflect.TypeFor[lifecycle.Settings](), addedSettings, 20},
		{reflect.TypeFor[lifecycle.Policy](), addedPolicyFields, 23},
		{reflect.TypeFor[lifecycle.ProfileTerms](), addedProfileFields, 34},
		{reflect.TypeFor[command.ConsumerRecord](), addedConsumerFields, 12},
		{reflect.TypeFor[command.PrincipalRecord](), nil, 15}, // see checkMayLiftSSOOnly and resolveRules
		{reflect.TypeFor[command.AddIDP](), nil, 14},          // see Service.AddIDP
		// A request changes only those of an issuer's settings that it contains, but replaces these two.
		{reflect.TypeFor[lifecycle.NameConstraints](), nil, 8},
		{reflect.TypeFor[lifecycle.ACMEChallenges](), nil, 3},
	} {
		paths := fieldPaths(c.object, "")
		if got := len(paths) - len(c.added); got != c.others {
			t.Errorf("%s has %d undeclared fields, want %d: pass a new field to retainAddedFields, or older clients drop it", c.object, got, c.others)
		}
		for i, f := range c.added {
			if !slices.Contains(paths, f.path) || f.retain && strings.Contains(f.path, ".") || i > 0 && f.since < c.added[i-1].since {
				t.Errorf("%s: %+v does not exist, cannot be retained, or is out of order", c.object, f)
			}
		}
	}
}
