package userinput

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
)

// Exampler is a type with its own notation, such as a duration.
type Exampler interface {
	// Example returns a value as people write it, such as 30d.
	Example() string
}

// blameDepth is how deep blame searches. Below that it names the object that contains the
// field.
const blameDepth = 16

// blame finds the field that err is about. encoding/json does not name it for unknown fields
// and for types with their own decoder. So blame decodes each part separately, within the
// structure around it, down to the smallest part that fails.
func blame(name string, b []byte, into any, err error) error {
	typ := reflect.TypeOf(into).Elem()
	try := func(text string) error { return strict([]byte(text), reflect.New(typ).Interface()) }
	field, at, around, behind := "", 0, "", ""
	part := b
	for range blameDepth {
		found := false
		for i, m := range members(part) {
			open, end := "[", "]"
			if m.name != "" {
				open, end = "{"+m.name+":", "}"
			}
			if i == 0 && try(around+open[:1]+end+behind) != nil {
				break // the object or the array itself is wrong here
			}
			alone := try(around + open + string(m.value) + end + behind)
			if alone == nil {
				continue
			}
			field, at, err = field+m.step(field), at+m.at, alone
			part, around, behind, found = m.value, around+open, end+behind, true
			break
		}
		if !found {
			break
		}
	}
	return &Error{Name: name, Line: lineAt(b, at), Cause: complaint(field, part, err)}
}

// member is an element of an object or an array.
type member struct {
	name  string // with its quotes; "" in an array
	index int
	value json.RawMessage
	at    int // start of the value
}

// step adds the member to the path of a field.
func (m member) step(before string) string {
	if m.name == "" {
		return "[" + strconv.Itoa(m.index) + "]"
	}
	var plain string
	if json.Unmarshal([]byte(m.name), &plain) != nil {
		plain = m.name
	}
	if before == "" {
		return plain
	}
	return "." + plain
}

// members returns the elements of an object or an array, and none for other values.
func members(b []byte) (all []member) {
	d := json.NewDecoder(bytes.NewReader(b))
	open, err := d.Token()
	if err != nil || open != json.Delim('{') && open != json.Delim('[') {
		return nil
	}
	for d.More() {
		m := member{index: len(all)}
		if open == json.Delim('{') {
			name, err := d.Token()
			if err != nil {
				return nil
			}
			quoted, err := json.Marshal(name)
			if err != nil {
				return nil
			}
			m.name = string(quoted)
		}
		if d.Decode(&m.value) != nil {
			return nil
		}
		m.at = int(d.InputOffset()) - len(m.value)
		all = append(all, m)
	}
	return all
}

// complaint says what is wrong with a field. It follows the name of the file in a sentence.
func complaint(field string, value []byte, err error) string {
	about := ""
	if field != "" {
		about = fmt.Sprintf(" in %q", field)
	}
	if notBase64, ok := errors.AsType[base64.CorruptInputError](err); ok {
		err = notBase64 // Go 1.27 wraps it in an UnmarshalTypeError
	}
	var typ *json.UnmarshalTypeError
	switch {
	case strings.HasPrefix(err.Error(), "json: unknown field "):
		return fmt.Sprintf("has the unknown field %q", field)
	case errors.As(err, &typ):
		return "has " + shown(value) + about + ", where " + wanted(typ.Type) + " belongs"
	}
	return "is wrong" + about + ": " + strings.TrimPrefix(err.Error(), "json: ")
}

// shown returns a value for a message, shortened if it is long.
func shown(value []byte) string {
	const short = 40 // bytes
	switch {
	case len(value) > 0 && value[0] == '{':
		return "an object"
	case len(value) > 0 && value[0] == '[':
		return "a list"
	case len(value) > short:
		return "a long text"
	}
	return string(value)
}

var textReader = reflect.TypeFor[encoding.TextUnmarshaler]()

// wanted describes a Go type in terms of JSON.
func wanted(t reflect.Type) string {
	if e, is := reflect.New(t).Interface().(Exampler); is {
		return "a value like " + strconv.Quote(e.Example())
	}
	if reflect.PointerTo(t).Implements(textReader) {
		return "text in quotes"
	}
	switch t.Kind() {
	case reflect.Struct, reflect.Map:
		return "an object"
	case reflect.Slice, reflect.Array:
		return "a list"
	case reflect.Bool:
		return "true or false"
	case reflect.String:
		return "text in quotes"
	case reflect.Float32, reflect.Float64:
		return "a number"
	}
	return "a whole number"
}
