package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

// A script sends an empty value for an unset variable. If that counted as an omitted value, then
// "node": "" would revoke a key on every node, and ?plan= would apply a change. So an optional
// parameter or field must not be empty, unless it is listed here as harmless.
var (
	emptyParameters = []string{
		wire.QueryBreak, wire.QueryCursor, wire.QueryFormat, wire.QueryFrom, wire.QueryLimit, wire.QueryPurpose, wire.QueryWait, wire.QueryWithin,
	}
	emptyFields = slices.Concat(proseFields, []string{
		// The default does not allow more than another value would.
		"acme_terms", "after_recovery", "alg", "class", "common_name", "console_url", "custody", "format", "hash", "kind",
		"organization", "typ",
		// Alternatives: the request fails unless another field or the path has a value.
		"certificate", "challenge", "der", "digest", "fingerprint", "message", "name", "principal", "signature", "text", "token",
	})
)

func emptyError(kind, name string) error {
	return wire.Errorf(wire.Invalid, "%s %q must not be empty", kind, name).WithHint("send a value, or omit it")
}

// checkEmptyFields rejects empty optional fields and list items in body, which was decoded into
// request. The SDK omits an empty optional field, but sends the other fields even if they
// are empty, so those are left to the handler.
func checkEmptyFields(body []byte, request any) error {
	// Most requests to sign have no candidate, and are not decoded again.
	if !slices.ContainsFunc([]string{`""`, `" `, `"\`, `"versions"`, "null"}, func(s string) bool { return bytes.Contains(body, []byte(s)) }) {
		return nil
	}
	var content any
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	if err := d.Decode(&content); err != nil {
		return fmt.Errorf("decode the body again: %w", err)
	}
	if at := firstEmpty(content, reflect.TypeOf(request)); at != "" {
		return emptyError("field", strings.TrimPrefix(at, "."))
	}
	return nil
}

// firstEmpty returns the path of the first empty value below value, which has the type t, or "".
func firstEmpty(value any, t reflect.Type) string {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if list, ok := value.([]any); ok && t.Kind() == reflect.Slice && t != of[json.RawMessage]() {
		for i, item := range list {
			if at := firstEmpty(item, t.Elem()); at != "" || isEmptyString(item) {
				return fmt.Sprintf("[%d]%s", i, at)
			}
		}
	}
	object, ok := value.(map[string]any)
	if !ok || t.Kind() != reflect.Struct {
		return ""
	}
	for _, f := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		value, present := object[name]
		// jq turns an unset variable into null. That means "omitted", except where it widens a revocation.
		if present && value == nil && t == of[wire.Revoke]() && f.Type.Kind() == reflect.String {
			value = ""
		}
		// A webhook without owners receives the events of all owners.
		if present && value == nil && name == "owners" {
			return "." + name
		}
		// In a request to sign, kid only selects among key pairs that the caller may use anyway.
		if name == "kid" && t == of[wire.SignRequest]() {
			continue
		}
		if options == "omitempty" && isEmptyString(value) && !slices.Contains(emptyFields, name) {
			return "." + name
		}
		// An omitted list of versions selects all of them.
		if list, ok := value.([]any); ok && name == "versions" && len(list) == 0 {
			return "." + name
		}
		if at := firstEmpty(value, f.Type); at != "" {
			return "." + name + at
		}
	}
	return ""
}

func isEmptyString(value any) bool {
	text, ok := value.(string)
	return ok && strings.TrimSpace(text) == ""
}
