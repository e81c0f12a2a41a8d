package api

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// describer converts Go types to JSON Schemas, one for each struct. It follows encoding/json:
// a field without omitempty or omitzero is always in an answer, and a field that can be nil
// can be null.
//
// A type that is used in answers and in requests has two schemas. In an answer, the required
// fields are those that are always there, and later versions may add others. In a request,
// they are those that the caller must send, and unknown fields are refused.
type describer struct {
	schemas object
	answers map[string]bool // names of the types in answers
	asking  bool            // a request is being described
}

func values[T any](list ...T) (out []string) {
	for _, v := range list {
		out = append(out, fmt.Sprint(v))
	}
	return out
}

// enums are the types with a fixed set of values.
var enums = map[reflect.Type][]string{
	of[lifecycle.Algorithm]():      values(lifecycle.Algorithms...),
	of[lifecycle.ApprovalVerb]():   values(lifecycle.ApprovalVerbs...),
	of[lifecycle.CertState]():      values(lifecycle.CertStates...),
	of[lifecycle.Condition]():      values(lifecycle.Conditions...),
	of[lifecycle.ConsumerClass]():  values(lifecycle.ConsumerClasses...),
	of[lifecycle.Custody]():        values(lifecycle.Distributed, lifecycle.Singleton, lifecycle.Shared),
	of[lifecycle.Provenance]():     values(lifecycle.Generated, lifecycle.Dealt, lifecycle.Imported, lifecycle.Adopted),
	of[wire.TransferState]():       values(wire.TransferRequested, wire.TransferAnnounced, wire.TransferDelivered, wire.TransferClosed),
	of[lifecycle.Gate]():           values(lifecycle.Gates...),
	of[lifecycle.Hash]():           values(lifecycle.SHA256, lifecycle.SHA384, lifecycle.SHA512),
	of[lifecycle.IssuerKind]():     values(lifecycle.RootIssuer, lifecycle.IssuingIssuer, lifecycle.ExternalIssuer),
	of[lifecycle.NodeStatus]():     values(lifecycle.Member, lifecycle.Quarantined, lifecycle.Removed),
	of[lifecycle.PrincipalKind]():  values(lifecycle.Person, lifecycle.Service),
	of[lifecycle.ProposalStatus](): values(proposalStates...),
	of[lifecycle.Purpose]():        values(lifecycle.Purposes...),
	of[lifecycle.Reason]():         values(lifecycle.Reasons...),
	of[lifecycle.State]():          values(lifecycle.States...),
}

// schema describes a type.
func (d *describer) schema(t reflect.Type) object {
	switch t {
	case of[wire.Time]():
		return object{"type": []string{"string", "null"}, "format": "date-time"}
	case of[wire.Text]():
		return object{"type": []string{"string", "null"}}
	case of[wire.Number]():
		return object{"type": []string{"integer", "null"}, "format": "int64", "minimum": 1}
	case of[lifecycle.Milliseconds]():
		return object{"type": "string", "description": "a length of time", "examples": []string{"30d", "1h30m"}}
	case of[json.RawMessage]():
		return object{}
	case of[[]byte]():
		return object{"type": "string", "format": "byte", "contentEncoding": "base64"}
	case of[wire.Code]():
		codes := []string{}
		for _, c := range wire.Codes {
			codes = append(codes, string(c.Code))
		}
		return object{"type": "string", "enum": codes}
	}
	if list := enums[t]; list != nil {
		return object{"type": "string", "enum": list}
	}
	if t.Kind() != reflect.Pointer && (t.Implements(marshaler) || reflect.PointerTo(t).Implements(unmarshaler)) {
		return object{"type": "string"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return d.schema(t.Elem())
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.String:
		return object{"type": "string"}
	case reflect.Slice, reflect.Array:
		return object{"type": "array", "items": d.schema(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": d.schema(t.Elem())}
	case reflect.Interface:
		return object{}
	case reflect.Struct:
		return d.structure(t, false)
	case reflect.Float32, reflect.Float64:
		return object{"type": "number"}
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return object{"type": "integer", "format": "int64", "minimum": 0}
	}
	return object{"type": "integer", "format": "int64"}
}

var (
	marshaler   = reflect.TypeFor[interface{ MarshalText() ([]byte, error) }]()
	unmarshaler = reflect.TypeFor[interface{ UnmarshalText([]byte) error }]()
)

// structure describes a struct under its name. The name of a generic type includes its type
// parameter. A struct that can be null has a schema of its own, because in JSON Schema
// nothing beside a reference can allow more.
func (d *describer) structure(t reflect.Type, null bool) object {
	name := schemaName(t)
	if d.asking && d.answers[name] {
		name += "Input"
	} else if !d.asking {
		d.answers[name] = true
	}
	var kind any = "object"
	if null {
		name, kind = name+"OrNull", []string{"object", "null"}
	}
	ref := object{"$ref": "#/components/schemas/" + name}
	if _, ok := d.schemas[name]; ok {
		return ref
	}
	s := object{"type": kind}
	d.schemas[name] = s // stored before its fields, because types can contain each other
	properties, required := object{}, []string{}
	d.fields(t, properties, &required)
	s["properties"] = properties
	if len(required) > 0 {
		s["required"] = required
	}
	if d.asking {
		s["additionalProperties"] = false
	}
	return ref
}

func (d *describer) fields(t reflect.Type, properties object, required *[]string) {
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			d.fields(f.Type, properties, required)
		case f.IsExported() && name != "-" && name != "":
			properties[name] = d.field(t, f, strings.Contains(options, "omit"))
			if !strings.Contains(options, "omit") && d.demands(t, name) {
				*required = append(*required, name)
			}
		}
	}
}

// field describes the value of a field. A pointer without omitempty can be null, and so can a
// list in a type of the state. Lists in wire types are never null.
func (d *describer) field(in reflect.Type, f reflect.StructField, omitted bool) object {
	t := f.Type
	list := t.Kind() == reflect.Slice && in.PkgPath() != of[wire.Error]().PkgPath() &&
		in != of[lifecycle.ApprovalRule]() && in != of[lifecycle.Webhook]() // their lists must not be empty
	if t.Kind() != reflect.Pointer && !list || omitted || d.asking {
		return d.schema(t)
	}
	if t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.Struct {
		return d.structure(t.Elem(), true)
	}
	s := d.schema(t)
	if kind, ok := s["type"].(string); ok {
		s["type"] = []string{kind, "null"}
	}
	return s
}

// demands reports whether a field without omitempty is required. In answers all of them are.
// In requests, those of wire types are; types of the state, such as policies, use default or
// zero values for missing fields.
func (d *describer) demands(t reflect.Type, name string) bool {
	return !d.asking || t.PkgPath() == of[wire.Error]().PkgPath() && !optional[schemaName(t)+"."+name]
}

// optional are fields of requests that have a default although their tag has no omitempty.
// The tag cannot change: a repeated request is recognized by the digest of its decoded form,
// on nodes of all versions.
var optional = map[string]bool{"CreateKey.alg": true, "AddPrincipal.roles": true, "JWTRequest.claims": true}

func schemaName(t reflect.Type) string {
	name, rest, generic := strings.Cut(t.Name(), "[")
	if generic {
		rest = strings.TrimSuffix(rest, "]")
		return name + "Of" + rest[strings.LastIndexByte(rest, '.')+1:]
	}
	if t.PkgPath() != of[wire.Error]().PkgPath() {
		pkg := t.PkgPath()[strings.LastIndexByte(t.PkgPath(), '/')+1:]
		return pkg + "." + name
	}
	return name
}
