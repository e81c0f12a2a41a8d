package cmdutil

import (
	"slices"
	"strings"
)

// An unset variable in a script or template leaves an empty value. If that counted as an omitted
// value, the command would use its default, which is often the widest choice. So empty values are
// usage errors, unless a declaration allows them.

// IsNone reports whether value is "none", the word that removes a restriction or safeguard.
func IsNone(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "none") }

type listKind int

const (
	notAList listKind = iota
	strictList
	sparseList
)

// AllowEmpty makes the flag accept an empty value. Use it only if that value cannot widen the
// command's effect or remove a safeguard.
func (f Flag) AllowEmpty() Flag { f.allowEmpty = true; return f }

// List declares that the value is a comma-separated list, in which no item may be empty.
func (f Flag) List() Flag { f.list = strictList; return f }

// SparseList is like List, for interchangeable items such as the addresses of a cluster. One
// item that is not empty is enough.
func (f Flag) SparseList() Flag { f.list = sparseList; return f }

// CheckEmpty rejects an empty value or list item that the flag does not allow.
func (f Flag) CheckEmpty(value string) error {
	empty := IsEmpty(value) || f.list == sparseList && IsEmpty(strings.ReplaceAll(value, ",", ""))
	switch {
	case empty && f.required:
		return EmptyError("--"+f.name, "pass a value")
	case empty && !f.allowEmpty:
		return EmptyError("--"+f.name, "pass a value, or omit the flag")
	case !empty && f.list == strictList:
		return CheckItems("--"+f.name, value)
	}
	return nil
}

// CheckItems rejects an empty item in the comma-separated list of the flag or setting called name.
func CheckItems(name, list string) error {
	if slices.ContainsFunc(strings.Split(list, ","), IsEmpty) {
		return EmptyError("an item of "+name, "fill in the item, or remove the extra comma")
	}
	return nil
}

// IsEmpty reports whether value contains nothing but white space.
func IsEmpty(value string) bool { return strings.TrimSpace(value) == "" }

// EmptyError reports that what has an empty value. remedy says what to write instead.
func EmptyError(what, remedy string) error {
	return &Error{ErrorInfo: ErrorInfo{
		Code:    "usage",
		Message: what + " must not be empty",
		Hint:    "check for an unset variable; " + remedy,
		Exit:    ExitUsage,
	}}
}
