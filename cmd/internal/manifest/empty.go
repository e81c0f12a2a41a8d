package manifest

import (
	"slices"
	"strings"
)

// A template leaves an empty string for an unset variable. The checks in this file keep such a
// value from selecting a wider default or removing a safeguard.

const emptyValue = "must not be empty; write a value, or remove it from the file"

// harmlessIfEmpty lists the fields that export omits if they are empty, but that a file may
// leave empty. Either the default restricts, or another field has to confirm it.
var harmlessIfEmpty = []string{"acme_as", "common_name", "der", "escrow", "text"}

func isEmpty(raw any) bool {
	text, ok := raw.(string)
	return ok && strings.TrimSpace(text) == ""
}

// mayBeEmpty reports whether a file may set the field to an empty string. Every field that export
// writes as one must accept it.
func (f field) mayBeEmpty() bool {
	return !f.optional && zeroWords[f.name] == "" || slices.Contains(harmlessIfEmpty, f.name)
}

// cutNone clears value if it is the word "none", and reports whether it was.
func cutNone(value *string) bool {
	if !strings.EqualFold(strings.TrimSpace(*value), "none") {
		return false
	}
	*value = ""
	return true
}

// checkRemoval rejects an empty value that would remove a safeguard, unless the file says "none".
// A read-only plan reports the difference instead, because export writes such empty values.
func (p *planner) checkRemoval(at path, have, want string, none bool) {
	if !isEmpty(have) && isEmpty(want) && !none && !p.ReadOnly {
		p.addf(at, `is empty, but has a value in the cluster; to remove that value, write "none"`)
	}
}
