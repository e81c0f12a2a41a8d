package vault

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// fields is a request body. As in Vault, numbers and booleans may be strings, and an empty value equals
// an absent one. Each getter consumes its field, and retains the first error for call.checkFields.
type fields struct {
	values map[string]any
	err    error
}

// readFields ignores Content-Type, which clients omit or get wrong.
func (c *call) readFields() *fields {
	f := &c.fields
	body, err := io.ReadAll(io.LimitReader(c.r.Body, wire.MaxSignBytes+1))
	switch {
	case err != nil:
		f.failf("the body ended early")
	case len(body) > wire.MaxSignBytes && c.route.mount == transitMount:
		f.failf("the body has more than %d bytes, which limits input to about %d KiB: send its hash with prehashed=true, or use chancery sign for an Ed25519 key",
			wire.MaxSignBytes, base64.StdEncoding.DecodedLen(wire.MaxSignBytes)>>10)
	case len(body) > wire.MaxSignBytes:
		f.failf("the body has more than %d bytes", wire.MaxSignBytes)
	case len(bytes.TrimSpace(body)) > 0:
		d := json.NewDecoder(bytes.NewReader(body))
		d.UseNumber()
		if d.Decode(&f.values) != nil || len(bytes.TrimSpace(body[d.InputOffset():])) > 0 {
			f.failf("the body must be one JSON object")
		}
	}
	return f
}

// checkFields returns the first invalid field, and warns of those that no getter has consumed.
func (c *call) checkFields() error {
	if len(c.fields.values) > 0 {
		names := userinput.Redact(strings.Join(slices.Sorted(maps.Keys(c.fields.values)), ", "))
		c.warnings = append(c.warnings, fmt.Sprintf("ignored unrecognized parameters: %.500s", names))
	}
	return c.fields.err
}

func (f *fields) failf(format string, args ...any) { f.err = cmp.Or(f.err, invalid(format, args...)) }

func (f *fields) take(name string) any {
	v := f.values[name]
	delete(f.values, name)
	return v
}

// ignore consumes fields that have no effect on the result.
func (f *fields) ignore(names ...string) {
	for _, name := range names {
		delete(f.values, name)
	}
}

// refuse rejects fields that would change the result in Vault.
func (f *fields) refuse(names ...string) {
	for _, name := range names {
		if !isEmpty(f.take(name)) {
			f.failf("%s is not supported", name)
		}
	}
}

func isEmpty(value any) bool {
	switch v := value.(type) {
	case nil:
		return true
	case []any:
		return len(v) == 0
	case object:
		return len(v) == 0
	}
	return value == "" || value == json.Number("0") || value == any(false)
}

func (f *fields) text(name string) string { return f.scalar(name, f.take(name)) }

func (f *fields) scalar(name string, value any) string {
	switch v := value.(type) {
	case nil:
	case string:
		return v
	case json.Number:
		return v.String()
	case bool:
		return strconv.FormatBool(v)
	default:
		f.failf("%s must be a string", name)
	}
	return ""
}

func (f *fields) required(name string) string {
	s := f.text(name)
	if s == "" {
		f.failf("%s is required", name)
	}
	return s
}

// choice returns one of allowed. The first is the default.
func (f *fields) choice(name string, allowed ...string) string {
	s := cmp.Or(f.text(name), allowed[0])
	if !slices.Contains(allowed, s) {
		f.failf("%s must be %s, got %.40q", name, strings.Join(allowed, " or "), s)
	}
	return s
}

func (f *fields) flag(name string) bool {
	b, err := strconv.ParseBool(cmp.Or(f.text(name), "false"))
	if err != nil {
		f.failf("%s must be true or false", name)
	}
	return b
}

func (f *fields) number(name string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(f.text(name), "0"), 10, 64)
	if err != nil {
		f.failf("%s must be a non-negative integer", name)
	}
	return n
}

// binary decodes a required field. Unlike other fields, it may be empty.
func (f *fields) binary(name string) []byte {
	s, isString := f.take(name).(string)
	b, err := base64.StdEncoding.DecodeString(s)
	if !isString || err != nil {
		f.failf("%s is required, and must be base64", name)
	}
	return b
}

// list accepts an array, or a string with commas.
func (f *fields) list(name string) (items []string) {
	value := f.take(name)
	values, isArray := value.([]any)
	if !isArray {
		for _, part := range strings.SplitN(f.scalar(name, value), ",", lifecycle.MaxCertificateNames+1) {
			values = append(values, part)
		}
	}
	if len(values) > lifecycle.MaxCertificateNames { // the caller is not authenticated yet
		f.failf("%s must have at most %d items", name, lifecycle.MaxCertificateNames)
		return nil
	}
	for _, v := range values {
		if item := strings.TrimSpace(f.scalar(name, v)); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// stringMap accepts an object of strings. It returns nil for an empty one.
func (f *fields) stringMap(name string) map[string]string {
	value := f.take(name)
	if isEmpty(value) {
		return nil
	}
	members, isObject := value.(object)
	if !isObject {
		f.failf("%s must be a JSON object", name)
	}
	m := map[string]string{}
	for key, v := range members {
		m[key] = f.scalar("each value of "+name, v)
	}
	return m
}

// duration accepts seconds, days such as 30d, and Go's durations.
func (f *fields) duration(name string) lifecycle.Milliseconds {
	s := cmp.Or(f.text(name), "0")
	digits, unit := s, lifecycle.Second
	if days, ok := strings.CutSuffix(s, "d"); ok {
		digits, unit = days, lifecycle.Day
	}
	if n, err := strconv.ParseUint(digits, 10, 32); err == nil {
		return lifecycle.Milliseconds(n) * unit
	}
	d, err := time.ParseDuration(s)
	if err != nil || d != 0 && d < time.Second {
		f.failf("%s must be a number of seconds or a duration such as 72h, got %.40q", name, s)
	}
	return lifecycle.Milliseconds(d.Milliseconds())
}
