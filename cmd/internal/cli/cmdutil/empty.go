package cmdutil

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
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

// CheckEmpty rejects empty strings, and YAML fields without a value. If the document is printed
// output, only its object called inner is checked. The fields in allowed may be empty, but their
// list items may not.
func (f Document) CheckEmpty(inner string, allowed ...string) error {
	content, err := f.values()
	if err != nil {
		return err
	}
	if object, ok := content[inner].(map[string]any); ok {
		content = object
	}
	if at := firstEmpty("", content, allowed); at != "" {
		return EmptyError(f.name+": "+strings.TrimPrefix(at, "."), "write a value, or remove it from the file")
	}
	return nil
}

// values returns the document's fields. A YAML field without a value becomes "", whereas a null
// that is written out stays nil.
func (f Document) values() (content map[string]any, err error) {
	if f.yaml == "" {
		err = f.Decode(&content)
		return content, err
	}
	var root yaml.Node
	if err = yaml.Unmarshal([]byte(f.yaml), &root); err == nil {
		retagMissing(&root)
		err = root.Decode(&content)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.name, err)
	}
	return content, nil
}

func retagMissing(n *yaml.Node) {
	if n.Tag == "!!null" && n.Value == "" {
		n.Tag = "!!str"
	}
	for _, child := range n.Content {
		retagMissing(child)
	}
}

// firstEmpty returns the path of the first empty string in or below value, or "".
func firstEmpty(at string, value any, allowed []string) string {
	switch value := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			if _, isString := value[name].(string); isString && slices.Contains(allowed, name) {
				continue
			}
			if found := firstEmpty(at+"."+name, value[name], allowed); found != "" {
				return found
			}
		}
	case []any:
		for i, item := range value {
			if found := firstEmpty(fmt.Sprintf("%s[%d]", at, i), item, allowed); found != "" {
				return found
			}
		}
	case string:
		if IsEmpty(value) {
			return at
		}
	}
	return ""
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
