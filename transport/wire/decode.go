package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Decode reads one JSON object of at most limit bytes into v, a pointer to a struct of this
// package. It refuses unknown fields, wrong types, data after the object, a name that occurs
// twice, names of the outer object in another spelling than the documented one (encoding/json
// ignores case), and nesting deeper than MaxDepth. An empty body counts as {}. The error is
// an *Error with the code malformed or too_large, or that of the reader.
func Decode(r io.Reader, limit int64, v any) error {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return fmt.Errorf("read the body: %w", err)
	}
	return DecodeBytes(b, limit, v)
}

// DecodeBytes is Decode for a body that was read before.
func DecodeBytes(b []byte, limit int64, v any) error {
	if int64(len(b)) > limit {
		return Errorf(TooLarge, "the body has more than %d bytes", limit)
	}
	if len(bytes.TrimLeft(b, " \t\r\n")) == 0 {
		return nil
	}
	return decodeBytes(b, v, true)
}

// DecodeClaims reads the payload of a statement. It is as strict as Decode, but accepts
// unknown fields, because newer servers add some.
func DecodeClaims(b []byte, v any) error {
	if len(bytes.TrimLeft(b, " \t\r\n")) == 0 {
		return Errorf(Malformed, "there is no JSON object")
	}
	return decodeBytes(b, v, false)
}

func decodeBytes(b []byte, v any, strict bool) error {
	if err := checkText(b); err != nil {
		return err
	}
	s := scan(b)
	if s.tooDeep {
		return Errorf(Malformed, "the body is nested deeper than %d levels", MaxDepth)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	if strict {
		d.DisallowUnknownFields()
	}
	if err := d.Decode(v); err != nil {
		return describe(err)
	}
	if rest := bytes.TrimLeft(b[d.InputOffset():], " \t\r\n"); len(rest) > 0 {
		return Errorf(Malformed, "there is something after the JSON object")
	}
	switch {
	case b[s.start] != '{':
		return Errorf(Malformed, "the body is not a JSON object")
	case s.strange != "":
		e := Errorf(Malformed, "unknown field %q: names are written in lower case", s.strange)
		e.Unrecognized = true
		return e
	case s.twice != "":
		return Errorf(Malformed, "the name %q stands twice in one object", s.twice)
	}
	return nil
}

// checkText refuses text that encoding/json would silently change to U+FFFD: bytes that are
// not UTF-8, and an escape for half of a character. Otherwise the cluster could sign a name
// that nobody has written.
func checkText(b []byte) error {
	if !utf8.Valid(b) {
		at := 0
		for r, n := utf8.DecodeRune(b); r != utf8.RuneError || n > 1; r, n = utf8.DecodeRune(b[at:]) {
			at += n
		}
		return Errorf(Malformed, "the body is not UTF-8: see byte %d", at)
	}
	for i := bytes.IndexByte(b, '\\'); i >= 0 && i+1 < len(b); {
		width := 2
		if first, ok := escaped(b[i:]); ok && utf16.IsSurrogate(first) {
			width = 12
			if second, _ := escaped(b[min(i+6, len(b)):]); utf16.DecodeRune(first, second) == utf8.RuneError {
				return Errorf(Malformed, "the escape %s at byte %d is half of a character", b[i:i+6], i)
			}
		}
		next := bytes.IndexByte(b[i+width:], '\\')
		if next < 0 {
			return nil
		}
		i += width + next
	}
	return nil
}

// escaped decodes an escape such as \u00e4 at the beginning of b.
func escaped(b []byte) (rune, bool) {
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b[2:6]), 16, 16)
	return rune(n), err == nil
}

// describe turns an error of encoding/json into a sentence about the request.
func describe(err error) error {
	var typ *json.UnmarshalTypeError
	var syntax *json.SyntaxError
	var notBase64 base64.CorruptInputError
	switch {
	case errors.As(err, &notBase64): // Go 1.27 wraps it in an UnmarshalTypeError
		return Errorf(Malformed, "%v", notBase64)
	case errors.As(err, &typ) && typ.Field != "":
		return Errorf(Malformed, "field %q: a %s stands where a %s belongs", typ.Field, typ.Value, jsonType(typ.Type.Kind().String()))
	case errors.As(err, &typ):
		return Errorf(Malformed, "the body is a JSON %s, not an object", typ.Value)
	case errors.As(err, &syntax):
		return Errorf(Malformed, "the body is not JSON: %s at byte %d", syntax.Error(), syntax.Offset)
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return Errorf(Malformed, "the body is cut off in the middle of the JSON")
	}
	// These errors come from our UnmarshalText methods, or report an unknown field,
	// for which encoding/json has no type.
	e := Errorf(Malformed, "%s", strings.TrimPrefix(err.Error(), "json: "))
	e.Unrecognized = strings.HasPrefix(err.Error(), "json: unknown field ")
	return e
}

func jsonType(kind string) string {
	switch kind {
	case "struct", "map":
		return "object"
	case "slice", "array":
		return "array"
	case "bool":
		return "boolean"
	case "string":
		return "string"
	}
	return "whole number"
}

// scanned is what encoding/json does not report.
type scanned struct {
	start   int // where the value begins
	tooDeep bool
	twice   string // a name that occurs twice in one object
	strange string // a name of the outer object with characters other than a-z, 0-9 and _
}

// scan reads the bytes once without building values. Its result is meaningful only if the
// bytes are valid JSON; for others it just ends.
func scan(b []byte) (s scanned) {
	stack := make([]level, 0, MaxDepth)
	names := make([][]byte, 0, 2*manyNames) // of all open objects
	for s.start < len(b) && strings.IndexByte(" \t\r\n", b[s.start]) >= 0 {
		s.start++
	}
	for i := s.start; i < len(b); i++ {
		switch b[i] {
		case '{', '[':
			if len(stack) == MaxDepth {
				s.tooDeep = true
				return s
			}
			stack = append(stack, level{object: b[i] == '{', first: len(names)})
		case '}', ']':
			if len(stack) == 0 {
				return s
			}
			names = names[:stack[len(stack)-1].first]
			stack = stack[:len(stack)-1]
			if len(stack) == 0 {
				return s
			}
		case ',':
			if len(stack) > 0 {
				stack[len(stack)-1].value = false
			}
		case '"':
			end := stringEnd(b, i)
			if end < 0 || len(stack) == 0 {
				return s
			}
			top := &stack[len(stack)-1]
			if top.object && !top.value {
				name := plainName(b[i:end])
				if top.has(names, name) && s.twice == "" {
					s.twice = string(name)
				}
				names = append(names, name)
				if s.strange == "" && len(stack) == 1 && !documented(name) {
					s.strange = string(name)
				}
				top.value = true
			}
			i = end - 1
		}
	}
	return s
}

// stringEnd returns the index after the closing quote of the string at i, or -1.
func stringEnd(b []byte, i int) int {
	for j := i + 1; j < len(b); j++ {
		switch b[j] {
		case '\\':
			j++
		case '"':
			return j + 1
		}
	}
	return -1
}

// plainName decodes escapes, so that "a" and "\u0061" are the same name.
func plainName(quoted []byte) []byte {
	inner := quoted[1 : len(quoted)-1]
	if bytes.IndexByte(inner, '\\') < 0 {
		return inner
	}
	var s string
	if json.Unmarshal(quoted, &s) != nil {
		return inner
	}
	return []byte(s)
}

// level is an open object or array.
type level struct {
	object bool
	value  bool            // in an object: the next string is a value, not a name
	first  int             // where its names begin in the list of all
	many   map[string]bool // its names, if there are many
}

// manyNames are looked up in a map, so that a hostile object cannot cause a quadratic search.
const manyNames = 32

// has reports whether the object had the name before.
func (l *level) has(names [][]byte, name []byte) bool {
	mine := names[l.first:]
	if len(mine) < manyNames {
		return slices.ContainsFunc(mine, func(n []byte) bool { return bytes.Equal(n, name) })
	}
	if l.many == nil {
		l.many = make(map[string]bool, 2*manyNames)
		for _, n := range mine {
			l.many[string(n)] = true
		}
	}
	was := l.many[string(name)]
	l.many[string(name)] = true
	return was
}

// documented reports whether a name has only the characters that our field names use.
func documented(name []byte) bool {
	for _, c := range name {
		if !(c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '_') {
			return false
		}
	}
	return true
}
