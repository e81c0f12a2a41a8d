package manifest

import (
	"encoding"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// zeroWords spells the zero value of fields where it selects a default.
var zeroWords = map[string]string{
	"lease":                 "default",
	"request_age":           "default",
	"every":                 "default",
	"keep":                  "default",
	"timing":                lifecycle.TimingLocal,
	"audit_retention":       "forever",
	"certificate_retention": "forever",
	"common_name":           "none",
}

// orderedLists are the lists in which order has a meaning. All others are compared as sets.
var orderedLists = []string{"acme", "types", "public_urls", "leader_regions", "region_urls", "names", "subject"}

// A field is a tagged field of a struct.
type field struct {
	name     string
	value    reflect.Value
	optional bool // omitted when it is empty
}

// fieldsOf returns the fields of a struct, including those of embedded structs.
func fieldsOf(v reflect.Value) iter.Seq[field] {
	tags := tagsOf(v.Type())
	return func(yield func(field) bool) {
		for _, tag := range tags {
			if !yield(field{tag.name, v.FieldByIndex(tag.index), tag.optional}) {
				return
			}
		}
	}
}

type fieldTag struct {
	name     string
	index    []int
	optional bool
}

var tagCache sync.Map // reflect.Type to []fieldTag

func tagsOf(t reflect.Type) (tags []fieldTag) {
	if cached, ok := tagCache.Load(t); ok {
		return cached.([]fieldTag)
	}
	// A file changes only the settings, backup and policy fields that it lists, so an export lists all.
	complete := t == reflect.TypeFor[lifecycle.Settings]() || t == reflect.TypeFor[lifecycle.Backup]() || t == reflect.TypeFor[lifecycle.Policy]()
	for _, f := range reflect.VisibleFields(t) {
		if name, options, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			// An unset signed_changes means that nobody has chosen yet, and an export must not choose.
			mayOmit := !complete || name == "signed_changes"
			tags = append(tags, fieldTag{name, f.Index, strings.HasPrefix(options, "omit") && mayOmit})
		}
	}
	tagCache.Store(t, tags)
	return tags
}

// An object is a table whose members keep their order.
type object []member

type member struct {
	name  string
	value any // a string, int64, bool, []any or object
}

func (o object) MarshalJSON() ([]byte, error) {
	m := make(map[string]any, len(o))
	for _, e := range o {
		m[e.name] = e.value
	}
	return json.Marshal(m)
}

// plain converts the field called name to the form that it has in a file. It returns nil for an
// absent value.
func plain(name string, v reflect.Value) any {
	if word, ok := zeroWords[name]; ok && v.IsZero() {
		return word
	}
	switch x := v.Interface().(type) {
	case *lifecycle.Backup:
		if x == nil {
			return object{}
		}
	case lifecycle.Milliseconds:
		return x.String()
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return plain(name, v.Elem())
	case reflect.Struct:
		o := object{}
		for f := range fieldsOf(v) {
			if empty := f.value.IsZero() || f.value.Kind() == reflect.Slice && f.value.Len() == 0; !empty || !f.optional {
				o = append(o, member{f.name, plain(f.name, f.value)})
			}
		}
		return o
	case reflect.Map:
		labels, o := v.Interface().(map[string]string), object{}
		for _, k := range slices.Sorted(maps.Keys(labels)) {
			o = append(o, member{k, labels[k]})
		}
		return o
	case reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = plain("", v.Index(i))
		}
		return list
	case reflect.Bool:
		return v.Bool()
	case reflect.Int:
		return v.Int()
	}
	return v.String()
}

func plainOf(spec any) any { return plain("", reflect.ValueOf(spec)) }

func isText(v reflect.Value) (encoding.TextUnmarshaler, bool) {
	u, ok := v.Addr().Interface().(encoding.TextUnmarshaler)
	return u, ok
}

// inline formats a plain value as TOML on one line.
func inline(value any) string { return format("", value, false) }

// canonical returns a text that is equal for equal values of the field called name.
func canonical(name string, value any) string { return format(name, value, true) }

func format(name string, value any, sortSets bool) string {
	var parts []string
	switch v := value.(type) {
	case nil:
		return "none"
	case string:
		return quote(v)
	case []any:
		for _, e := range v {
			parts = append(parts, format("", e, sortSets))
		}
		if sortSets && !slices.Contains(orderedLists, name) {
			slices.Sort(parts)
			parts = slices.Compact(parts)
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case object:
		if len(v) == 0 {
			return "{}"
		}
		for _, m := range v {
			parts = append(parts, quoteKey(m.name)+" = "+format(m.name, m.value, sortSets))
		}
		return "{ " + strings.Join(parts, ", ") + " }"
	}
	return fmt.Sprint(value)
}

// quote returns a TOML basic string that contains only printable characters.
func quote(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r == '\n':
			b.WriteString(`\n`)
		case unicode.IsPrint(r):
			b.WriteRune(r)
		default:
			fmt.Fprintf(&b, `\U%08X`, r)
		}
	}
	b.WriteByte('"')
	return b.String()
}

func quoteKey(s string) string {
	const bare = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"
	if s != "" && strings.Trim(s, bare) == "" {
		return s
	}
	return quote(s)
}

// overlay copies from src to dst the fields whose dotted names are in set.
func overlay(dst, src reflect.Value, prefix string, set map[string]bool) {
	from := slices.Collect(fieldsOf(src))
	for i, f := range slices.Collect(fieldsOf(dst)) {
		switch {
		case !set[prefix+f.name]:
		case f.value.Kind() == reflect.Struct:
			overlay(f.value, from[i].value, prefix+f.name+".", set)
		case f.value.Type() == reflect.TypeFor[*lifecycle.Backup]() && !f.value.IsNil() && !from[i].value.IsNil():
			merged := *f.value.Interface().(*lifecycle.Backup) // dst shares it with the cluster's state
			f.value.Set(reflect.ValueOf(&merged))
			overlay(f.value.Elem(), from[i].value.Elem(), prefix+f.name+".", set)
		default:
			f.value.Set(from[i].value)
		}
	}
}

// diff returns the fields that differ between two structs. Where they differ only in spelling or
// order, it copies have's value to want, so that the cluster sees no change there either.
func diff[T any](have T, want *T) []FieldChange {
	return diffFields(reflect.ValueOf(have), reflect.ValueOf(want).Elem(), "")
}

func diffFields(have, want reflect.Value, prefix string) (changes []FieldChange) {
	old := slices.Collect(fieldsOf(have))
	for i, f := range slices.Collect(fieldsOf(want)) {
		if f.value.Kind() == reflect.Struct {
			changes = append(changes, diffFields(old[i].value, f.value, prefix+f.name+".")...)
			continue
		}
		before, after := plain(f.name, old[i].value), plain(f.name, f.value)
		if canonical(f.name, before) == canonical(f.name, after) {
			f.value.Set(old[i].value)
		} else {
			changes = append(changes, FieldChange{Field: prefix + f.name, Old: before, New: after})
		}
	}
	return changes
}

// initial returns the fields of a new object that differ from its defaults.
func initial[T any](defaults, want T) []FieldChange {
	fields := diff(defaults, &want)
	for i := range fields {
		fields[i].Old = nil
	}
	return fields
}
