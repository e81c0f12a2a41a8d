package userinput

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"
)

// strictOptions give the values that encoding/json gives, except where it would silently drop or
// change input: a duplicate name, invalid UTF-8 and half of a surrogate pair are errors.
// The library does not know encoding/json's Number type, so no decoded type may contain it.
var strictOptions = jsonv2.JoinOptions(
	jsonv1.DefaultOptionsV1(),
	jsontext.AllowDuplicateNames(false),
	jsontext.AllowInvalidUTF8(false),
	jsonv1.ReportErrorsWithLegacySemantics(false),
)

// JSON decodes a file with exactly one JSON value. It refuses unknown fields, duplicate names in
// an object, and text after the value. Its errors name the line and the field.
func JSON(name string, b []byte, into any) error {
	b, err := text(name, b)
	if err != nil {
		return err
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return &Error{Name: name, Cause: "is empty", Remedy: "a JSON value belongs there"}
	}
	problem := DecodeJSON(b, into, true)
	if problem == nil {
		return nil
	}
	e := &Error{Name: name, Cause: problem.Cause, Remedy: problem.Remedy}
	if problem.Offset < len(b) {
		e.Line = lineAt(b, problem.Offset)
	}
	return e
}

// JSONProblem describes why JSON was refused. It quotes a value only if the error of the field's
// own Unmarshal method does.
type JSONProblem struct {
	Offset  int    // in bytes; the input's length if it is truncated
	Cause   string // follows the input's name: "has the unknown field ..."
	Remedy  string // "" if the cause is enough
	Unknown bool   // the cause is an unknown field
	Field   string // the path of that field
}

// DecodeJSON decodes exactly one JSON value in UTF-8, and returns nil on success. Field names match
// in any letter case. After a failure, into may be partly written.
func DecodeJSON(b []byte, into any, refuseUnknown bool) *JSONProblem {
	if err := jsonv2.Unmarshal(b, into, strictOptions, jsonv2.RejectUnknownMembers(refuseUnknown)); err != nil {
		return explainJSON(b, err)
	}
	return nil
}

// CheckJSONObject returns nil if b is one JSON object of at most maxDepth levels, whose own names
// have only the characters a-z, 0-9 and _. It leaves duplicate names to DecodeJSON.
func CheckJSONObject(b []byte, maxDepth int) *JSONProblem {
	check := shapeCheck{maxDepth: maxDepth}
	err := jsonv2.Unmarshal(b, &check, jsontext.AllowDuplicateNames(true))
	if err != nil && check.problem == nil {
		return explainJSON(b, err)
	}
	return check.problem
}

// shapeCheck walks the tokens for CheckJSONObject, because the library has no depth limit.
type shapeCheck struct {
	maxDepth int
	problem  *JSONProblem
}

// UnmarshalJSONFrom reads one value, and stops at the first violation.
func (c *shapeCheck) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	for {
		token, err := d.ReadToken()
		if err != nil {
			return err
		}
		depth := d.StackDepth()
		container, tokens := d.StackIndex(min(depth, 1))
		isOuterName := depth == 1 && token.Kind() == '"' && tokens%2 == 1
		switch {
		case depth == 0 && token.Kind() == '}':
			return nil
		case container != '{':
			c.problem = &JSONProblem{Cause: "is not a JSON object"}
		case depth > c.maxDepth:
			c.problem = &JSONProblem{Cause: fmt.Sprintf("is nested deeper than %d levels", c.maxDepth)}
		case isOuterName && !isSnakeCase(token.String()):
			c.problem = unknownField(token.String())
			c.problem.Remedy = "names are written in lower case"
		default:
			continue
		}
		c.problem.Offset = int(d.InputOffset()) - 1
		return errors.New(c.problem.Cause)
	}
}

func isSnakeCase(name string) bool {
	return strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == ""
}

func unknownField(path string) *JSONProblem {
	return &JSONProblem{Cause: fmt.Sprintf("has the unknown field %q", path), Unknown: true, Field: path}
}

// explainJSON replaces the library's messages, which name Go types and can quote a secret.
func explainJSON(b []byte, err error) *JSONProblem {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return &JSONProblem{Offset: len(b), Cause: "ends in the middle of the JSON", Remedy: "is it whole?"}
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		problem := &JSONProblem{Offset: min(int(syntax.ByteOffset), len(b))}
		if errors.Is(err, jsontext.ErrDuplicateName) {
			problem.Cause = fmt.Sprintf("has the name %q for the second time", fieldPath(syntax.JSONPointer))
			problem.Remedy = "keep one of the two"
		} else {
			problem.Cause, problem.Remedy = explainSyntax(b[:problem.Offset], b[problem.Offset:])
		}
		return problem
	}
	semantic, ok := errors.AsType[*jsonv2.SemanticError](err)
	if !ok {
		return &JSONProblem{Cause: "cannot be decoded: " + err.Error()}
	}
	problem := unknownField(fieldPath(semantic.JSONPointer))
	if !errors.Is(err, jsonv2.ErrUnknownName) {
		problem = &JSONProblem{Cause: explainValue(semantic)}
	}
	problem.Offset = int(semantic.ByteOffset)
	return problem
}

// explainSyntax describes a syntax error at the start of rest.
func explainSyntax(before, rest []byte) (cause, remedy string) {
	r, size := utf8.DecodeRune(rest)
	switch {
	case r == 0, r == utf8.RuneError && size == 1:
		return "is not UTF-8", ""
	case jsontext.Value(before).IsValid(jsontext.AllowDuplicateNames(true)):
		return "has something after the end of the JSON value", "one value belongs there"
	case bytes.HasPrefix(rest, []byte(`\u`)):
		return `has an escape that is invalid or half of a character, such as "\ud83d" alone`, "write the character itself"
	case r == '\\':
		remedy = `a backslash is written \\`
	case r == ',', (r == '}' || r == ']') && bytes.HasSuffix(bytes.TrimSpace(before), []byte(",")):
		remedy = "remove the extra comma"
	case r == '/', r == '#':
		remedy = "JSON has no comments"
	case r == '"':
		remedy = "a comma is missing before it"
	case r == '\n', r == '\r':
		remedy = `the text has no closing quote on its line; a line break in it is written \n`
	case unicode.In(r, unicode.Letter, unicode.Quotation_Mark):
		remedy = `names and text stand in straight double quotes, "like this"`
	}
	return fmt.Sprintf("is not JSON at %q", r), remedy
}

var jsonKinds = map[jsontext.Kind]string{'"': "a string", '0': "a number", 't': "true", 'f': "false", '{': "an object", '[': "a list"}

// explainValue describes a value that does not fit its field.
func explainValue(e *jsonv2.SemanticError) string {
	where := ""
	if e.JSONPointer != "" {
		where = fmt.Sprintf(" in %q", fieldPath(e.JSONPointer))
	}
	_, notBase64 := errors.AsType[base64.CorruptInputError](e.Err)
	parsesText := e.GoType != nil && reflect.PointerTo(e.GoType).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
	parsesJSON := e.GoType != nil && reflect.PointerTo(e.GoType).Implements(reflect.TypeFor[json.Unmarshaler]())
	switch {
	case e.Err != nil && (notBase64 || parsesJSON || (parsesText && e.JSONKind == '"')):
		return fmt.Sprintf("is wrong%s: %v", where, e.Err)
	case e.JSONKind == '0' && errors.Is(e.Err, strconv.ErrRange):
		return "has a number" + where + " that is out of range"
	case e.JSONKind == '0' && errors.Is(e.Err, strconv.ErrSyntax):
		return "has a number" + where + " that is not a whole number in the field's range"
	case e.GoType == nil, jsonKinds[e.JSONKind] == "":
		return fmt.Sprintf("is wrong%s: %v", where, e.Err)
	}
	return fmt.Sprintf("has %s%s, where %s belongs", jsonKinds[e.JSONKind], where, wanted(e.GoType, parsesText))
}

// Exampler is a type with its own notation, such as a duration.
type Exampler interface {
	// Example returns a value as people write it, such as 30d.
	Example() string
}

// wanted describes a Go type in terms of JSON.
func wanted(t reflect.Type, parsesText bool) string {
	if e, is := reflect.New(t).Interface().(Exampler); is {
		return "a value like " + strconv.Quote(e.Example())
	}
	switch kind := t.Kind(); {
	case parsesText, kind == reflect.String:
		return "text in quotes"
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return "base64 in quotes"
	case kind == reflect.Struct, kind == reflect.Map:
		return "an object"
	case kind == reflect.Slice, kind == reflect.Array:
		return "a list"
	case kind == reflect.Bool:
		return "true or false"
	case kind == reflect.Float32, kind == reflect.Float64:
		return "a number"
	}
	return "a whole number"
}

// fieldPath turns the pointer /rules/1/verb into rules[1].verb.
func fieldPath(pointer jsontext.Pointer) string {
	var path strings.Builder
	for token := range pointer.Tokens() {
		if _, err := strconv.ParseUint(token, 10, 64); err == nil {
			path.WriteString("[" + token + "]")
		} else {
			path.WriteString("." + token)
		}
	}
	return strings.TrimPrefix(path.String(), ".")
}

// ErrNotText is returned by CheckEncoding for JSON whose text encoding/json would change.
var ErrNotText = errors.New("not UTF-8, or half of a surrogate pair")

// CheckEncoding refuses JSON with bytes that are not UTF-8, or with half of a surrogate pair
// ("\ud83d" alone). encoding/json silently replaces them by U+FFFD, so that the stored or
// signed text would differ from the input. Other errors are left to the caller's decoder.
func CheckEncoding(b []byte) error {
	value, duplicates := jsontext.Value(b), jsontext.AllowDuplicateNames(true)
	if value.IsValid(duplicates) {
		return nil
	}
	if !utf8.Valid(b) || value.IsValid(duplicates, jsontext.AllowInvalidUTF8(true)) {
		return ErrNotText
	}
	return nil
}

// EncodeJSON is json.Marshal, but refuses a string that is not UTF-8 instead of replacing its
// bytes by U+FFFD.
func EncodeJSON(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	// Go 1.26 escapes the replacement character, and Go 1.27 does not.
	if err != nil || (!bytes.Contains(b, []byte(`\ufffd`)) && !bytes.ContainsRune(b, utf8.RuneError)) {
		return b, err
	}
	err = jsonv2.MarshalWrite(io.Discard, v, strictOptions, jsontext.AllowDuplicateNames(true))
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return nil, fmt.Errorf("%s is not UTF-8", fieldPath(syntax.JSONPointer))
	}
	if err != nil {
		return nil, err
	}
	return b, nil
}
