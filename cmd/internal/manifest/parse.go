package manifest

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"go.yaml.in/yaml/v3"

	"github.com/chancery-project/chancery/cmd/internal/spelling"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// MaxSize is the size limit of a file in bytes. An export of about 10,000 keys fits.
const MaxSize = 8 << 20

// File is a parsed file whose fields all have valid names and types.
type File struct {
	name       string
	meta       toml.MetaData
	primitives map[string]toml.Primitive // nil unless the file is TOML

	settings   *entry[lifecycle.Settings] // nil if the file has none
	idps       map[string]*entry[IDP]
	profiles   map[string]*entry[lifecycle.ProfileTerms]
	principals map[string]*entry[Principal]
	issuers    map[string]*entry[Issuer]
	keys       map[string]*entry[Key]
	consumers  map[string]*entry[Consumer]

	// settingsErr is the error of InlineFiles. The plan reports it, so that apply exits with the same
	// code as when the cluster refuses an invalid inline value.
	settingsErr error
}

// An entry is the table of one object.
type entry[T any] struct {
	at   path
	spec T
	set  map[string]bool // dotted names of the fields that the table lists
	none bool            // the table removes its CA or its policy's issuer with the word "none"
}

// over returns base with the fields that the table lists.
func (e *entry[T]) over(base T) T {
	overlay(reflect.ValueOf(&base).Elem(), reflect.ValueOf(e.spec), "", e.set)
	return base
}

// Mentions reports whether the file has a table for the key or issuer.
func (f *File) Mentions(name string) bool { return f.keys[name] != nil || f.issuers[name] != nil }

// lists reports whether the file has a table with the given header.
func (f *File) lists(header string) bool {
	table, name, _ := strings.Cut(header, ".")
	name = strings.Trim(name, `"`)
	return map[Table]bool{
		Settings: f.settings != nil, IDPs: f.idps[name] != nil, Profiles: f.profiles[name] != nil,
		Principals: f.principals[name] != nil, Issuers: f.issuers[name] != nil, Keys: f.keys[name] != nil,
		Consumers: f.consumers[name] != nil,
	}[Table(table)]
}

// Parse parses a TOML, JSON or YAML file. It calls readFile for each public key or certificate
// that the file refers to by name.
func Parse(name string, data []byte, readFile func(name string) ([]byte, error)) (*File, error) {
	f := &File{name: name}
	if name == "-" {
		f.name = "standard input"
	}
	tree, err := f.parseSyntax(data)
	if err != nil {
		return nil, err
	}
	d := &decoder{problems: problems{file: f}, readFile: readFile}
	for _, table := range sortedKeys(tree) {
		raw := tree[table]
		switch Table(table) {
		case Settings:
			f.settings = decodeEntry(d, pathOf(Settings, ""), raw, d.cleanSettings)
		case IDPs:
			f.idps = decodeTable(d, IDPs, raw, nameCheck("identity provider"), d.cleanIDP)
		case Profiles:
			f.profiles = decodeTable(d, Profiles, raw, nameCheck("profile"), cleanProfile)
		case Principals:
			f.principals = decodeTable(d, Principals, raw, lifecycle.CheckPrincipalName, d.cleanPrincipal)
		case Issuers:
			f.issuers = decodeTable(d, Issuers, raw, nameCheck("issuer"), d.cleanIssuer)
		case Keys:
			f.keys = decodeTable(d, Keys, raw, nameCheck("key"), d.cleanKey)
		case Consumers:
			f.consumers = decodeTable(d, Consumers, raw, nameCheck("consumer"), d.cleanConsumer)
		default:
			d.unknown(nil, table, "table", texts([]Table{Settings, IDPs, Profiles, Principals, Issuers, Keys, Consumers}))
		}
	}
	for _, name := range sortedKeys(f.keys) {
		if f.issuers[name] != nil {
			d.addf(pathOf(Keys, name), "an issuer in this file has the same name")
		}
	}
	if err := d.err(); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *File) parseSyntax(data []byte) (tree map[string]any, err error) {
	if len(data) > MaxSize {
		return nil, fmt.Errorf("%s is larger than %d MiB: split it into several files", f.name, MaxSize>>20)
	}
	if data, err = userinput.Normalize(f.name, data); err != nil {
		return nil, err
	}
	text, err := userinput.Text(f.name, data)
	if err != nil {
		return nil, err
	}
	switch ext := strings.ToLower(filepath.Ext(f.name)); {
	case ext == ".json" || strings.HasPrefix(strings.TrimSpace(text), "{"):
		return tree, userinput.JSON(f.name, data, &tree)
	case ext == ".yaml" || ext == ".yml":
		return f.parseYAML(text)
	}
	if line, err := checkComplexity(text); err != nil {
		return nil, fmt.Errorf("%s:%d: %w", f.name, line, err)
	}
	if f.meta, err = toml.Decode(text, &f.primitives); err != nil {
		if e, ok := errors.AsType[toml.ParseError](err); ok {
			return nil, fmt.Errorf("%s:%d: invalid TOML: %s", f.name, e.Position.Line, e.Message)
		}
		return nil, fmt.Errorf("%s: %w", f.name, err)
	}
	tree = map[string]any{}
	for name, primitive := range f.primitives {
		var value any
		if err := f.meta.PrimitiveDecode(primitive, &value); err != nil {
			return nil, fmt.Errorf("%s: %w", f.name, err)
		}
		tree[name] = value
	}
	return tree, nil
}

// maxYAMLSize is lower than MaxSize because the YAML decoder compares all pairs of keys in a mapping.
const maxYAMLSize = 256 << 10

func (f *File) parseYAML(text string) (tree map[string]any, err error) {
	if len(text) > maxYAMLSize {
		return nil, fmt.Errorf("%s is larger than %d KiB, the limit for YAML: use TOML or JSON", f.name, maxYAMLSize>>10)
	}
	d := yaml.NewDecoder(strings.NewReader(text))
	if err := d.Decode(&tree); err != nil {
		return nil, fmt.Errorf("%s: %w", f.name, err)
	}
	if err := d.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s contains more than one YAML document", f.name)
	}
	return tree, nil
}

type decoder struct {
	problems
	readFile func(name string) ([]byte, error)
}

func nameCheck(what string) func(string) error {
	return func(name string) error { return lifecycle.CheckName(what, name) }
}

func decodeTable[T any](d *decoder, table Table, raw any, checkName func(string) error, clean func(*entry[T])) map[string]*entry[T] {
	entries := map[string]*entry[T]{}
	tables := d.table(path{string(table)}, raw)
	for _, name := range sortedKeys(tables) {
		at := pathOf(table, name)
		if _, ok := tables[name].(map[string]any); !ok {
			d.addf(at, "must be a table; fields belong under a header such as [%s.NAME]", table)
		} else if d.check(at, checkName(name)) {
			entries[name] = decodeEntry(d, at, tables[name], clean)
		}
	}
	return entries
}

func decodeEntry[T any](d *decoder, at path, raw any, clean func(*entry[T])) *entry[T] {
	e := &entry[T]{at: at, set: map[string]bool{}}
	before := d.count
	d.decodeStruct(at, raw, reflect.ValueOf(&e.spec).Elem(), "", e.set)
	if d.count == before {
		clean(e)
	}
	return e
}

func (d *decoder) table(at path, raw any) map[string]any {
	table, ok := raw.(map[string]any)
	if !ok {
		d.addf(at, "must be a table")
	}
	return table
}

// decodeStruct adds the name of each decoded field to set, which may be nil.
func (d *decoder) decodeStruct(at path, raw any, into reflect.Value, prefix string, set map[string]bool) {
	fields := map[string]field{}
	for f := range fieldsOf(into) {
		fields[f.name] = f
	}
	table := d.table(at, raw)
	for _, name := range sortedKeys(table) {
		f, known := fields[name]
		v := f.value
		text, _ := table[name].(string)
		switch {
		case !known:
			d.unknown(at, name, "field", sortedKeys(fields))
		case isEmpty(table[name]) && !f.mayBeEmpty():
			d.addf(at.with(name), emptyValue)
		case zeroWords[name] != "" && strings.EqualFold(text, zeroWords[name]):
		case v.Kind() == reflect.Struct:
			d.decodeStruct(at.with(name), table[name], v, prefix+name+".", set)
		case v.Type() == reflect.TypeFor[*lifecycle.Backup]():
			v.Set(reflect.ValueOf(new(lifecycle.Backup)))
			d.decodeStruct(at.with(name), table[name], v.Elem(), prefix+name+".", set)
		default:
			d.decode(at.with(name), table[name], v)
		}
		if set != nil {
			set[prefix+name] = true
		}
	}
}

func (d *decoder) decode(at path, raw any, into reflect.Value) {
	text, isString := raw.(string)
	if u, ok := isText(into); ok {
		if !isString {
			d.addf(at, `must be a duration in quotes, such as "30d"`)
			return
		}
		d.check(at, u.UnmarshalText([]byte(withoutFinalNewline(text))))
		return
	}
	switch into.Kind() {
	case reflect.Pointer:
		into.Set(reflect.New(into.Type().Elem()))
		d.decode(at, raw, into.Elem())
	case reflect.Struct:
		d.decodeStruct(at, raw, into, "", nil)
	case reflect.Map:
		table, labels := d.table(at, raw), map[string]string{}
		for _, name := range sortedKeys(table) {
			text, isString := table[name].(string)
			if labels[name] = withoutFinalNewline(text); !isString {
				d.addf(at.with(name), "must be a string in quotes")
			}
		}
		into.Set(reflect.ValueOf(labels))
	case reflect.Slice:
		list := reflect.ValueOf(raw)
		if list.Kind() != reflect.Slice {
			d.addf(at, "must be a list in square brackets")
			return
		}
		into.Set(reflect.MakeSlice(into.Type(), list.Len(), list.Len()))
		for i := range list.Len() {
			if item := list.Index(i).Interface(); isEmpty(item) {
				d.addf(at.with(index(i)), emptyValue)
			} else {
				d.decode(at.with(index(i)), item, into.Index(i))
			}
		}
	case reflect.Bool:
		b, ok := raw.(bool)
		if into.SetBool(b); !ok {
			d.addf(at, "must be true or false, without quotes")
		}
	case reflect.Int:
		n, ok := wholeNumber(raw)
		if into.SetInt(n); !ok {
			d.addf(at, "must be a whole number, without quotes")
		}
	default:
		if into.SetString(withoutFinalNewline(text)); !isString {
			d.addf(at, "must be a string in quotes")
		} else if strings.Contains(text, "PRIVATE KEY-----") {
			d.addf(at, "contains a private key: remove it from the file")
		}
	}
}

// withoutFinalNewline removes the line end with which YAML and TOML end a block of text, unless the
// block has several lines, as PEM does.
func withoutFinalNewline(text string) string {
	if line, rest, _ := strings.Cut(text, "\n"); strings.Trim(rest, "\n") == "" {
		return line
	}
	return text
}

func wholeNumber(raw any) (int64, bool) {
	var f float64
	switch n := raw.(type) {
	case int:
		f = float64(n)
	case int64:
		f = float64(n)
	case float64:
		f = n
	default:
		return 0, false
	}
	if f != math.Trunc(f) || math.Abs(f) > math.MaxInt32 {
		return 0, false
	}
	return int64(f), true
}

// aliases maps names from the API and the command line to the fields that they mean.
var aliases = map[string]string{
	"algorithm": "alg", "business_reason": "reason", "common_name": "cn", "ca_validity": "validity",
	"cert_of": "certs", "permitted_dns": "permit_dns", "permitted_ips": "permit_ips", "jwks_url": "jwks",
}

func (d *decoder) unknown(at path, name, what string, known []string) {
	const maxSuggested = 64 // bytes; also bounds the cost of the search
	suggestion := ""
	if len(name) <= maxSuggested && d.count < maxProblems {
		suggestion = spelling.Nearest(strings.ToLower(name), known)
	}
	if slices.Contains(known, aliases[name]) {
		suggestion = aliases[name]
	}
	if suggestion != "" {
		d.addf(at.with(name), "unknown %s; did you mean %s?", what, suggestion)
	} else {
		d.addf(at.with(name), "unknown %s; expected one of %s", what, strings.Join(known, ", "))
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func texts[T ~string](values []T) []string {
	out := make([]string, len(values))
	for i, v := range values {
		out[i] = string(v)
	}
	return out
}
