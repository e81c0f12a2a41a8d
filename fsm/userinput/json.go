package userinput

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// JSON decodes exactly one JSON value. It refuses unknown fields, duplicate names in an
// object, and text after the value. Its errors name the line and the field.
func JSON(name string, b []byte, into any) error {
	b, err := text(name, b)
	if err != nil {
		return err
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return &Error{Name: name, Cause: "is empty", Remedy: "a JSON value belongs there"}
	}
	if err := wellFormed(name, b); err != nil {
		return err
	}
	if CheckEncoding(b) != nil {
		return &Error{Name: name, Cause: `has an escape that is half of a character, such as "\ud83d" alone`, Remedy: "write the character itself"}
	}
	if err := namedOnce(name, b); err != nil {
		return err
	}
	if err := strict(b, into); err != nil {
		return blame(name, b, into, err)
	}
	return nil
}

func strict(b []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// wellFormed checks the syntax, and says in plain words where it is wrong.
func wellFormed(name string, b []byte) error {
	var whole json.RawMessage
	err := json.Unmarshal(b, &whole)
	var syntax *json.SyntaxError
	if !errors.As(err, &syntax) {
		return err
	}
	at := int(syntax.Offset) - 1
	if at < 0 || at >= len(b) || strings.Contains(syntax.Error(), "unexpected end") {
		return &Error{Name: name, Cause: "ends in the middle of the JSON", Remedy: "is it whole?"}
	}
	if strings.Contains(syntax.Error(), "after top-level value") {
		return &Error{Name: name, Line: lineAt(b, at), Cause: "has something after the end of the JSON value", Remedy: "one value belongs there"}
	}
	for at > 0 && !utf8.RuneStart(b[at]) { // Go 1.27 reports the end of the character
		at--
	}
	r, _ := utf8.DecodeRune(b[at:])
	remedy, before := "", bytes.TrimRight(b[:at], " \t\r\n")
	switch {
	case (r == '}' || r == ']') && bytes.HasSuffix(before, []byte(",")):
		remedy = "take away the comma before it"
	case r == '/' || r == '#':
		remedy = "JSON has no comments"
	case r == '"':
		remedy = "a comma is missing before it"
	case r == '\n' || r == '\r':
		remedy = `the text has no closing quote on its line; a line break in it is written \n`
	case r == '\'' || r == '\u201c' || r == '\u201d' || r == '\u201e', r >= 'A' && r <= 'Z', r >= 'a' && r <= 'z':
		remedy = `names and text stand in straight double quotes, "like this"`
	}
	return &Error{Name: name, Line: lineAt(b, at), Cause: fmt.Sprintf("is not JSON at %q", r), Remedy: remedy}
}

// namedOnce refuses duplicate names in an object, because encoding/json silently uses the
// last one. b must be valid JSON.
func namedOnce(name string, b []byte) error {
	type level struct {
		names map[string]bool // nil = this is an array
		value bool            // a name was read and its value follows
	}
	var stack []level
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	for {
		token, err := d.Token()
		if err != nil {
			return fmt.Errorf("read %s: %w", called(name), err) // nested more deeply than encoding/json accepts
		}
		top := len(stack) - 1
		if text, is := token.(string); is && top >= 0 && stack[top].names != nil && !stack[top].value {
			if stack[top].names[text] {
				return &Error{Name: name, Line: lineAt(b, int(d.InputOffset())), Cause: fmt.Sprintf("has the name %q for the second time", text), Remedy: "keep one of the two"}
			}
			stack[top].names[text], stack[top].value = true, true
			continue
		}
		if top >= 0 {
			stack[top].value = false
		}
		switch token {
		case json.Delim('{'):
			stack = append(stack, level{names: map[string]bool{}})
		case json.Delim('['):
			stack = append(stack, level{})
		case json.Delim('}'), json.Delim(']'):
			stack = stack[:top]
		}
		if len(stack) == 0 {
			return nil
		}
	}
}
