package operation

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	// startOfValue finds a JSON object or array in an effect that compares two settings.
	startOfValue = regexp.MustCompile(`( would become|, now) [{\[]`)
	// plainText matches the strings that are unambiguous without their quotes.
	plainText = regexp.MustCompile(`^"[\w.:/@*-]+"$`)
)

// readableEffect replaces the JSON objects and arrays in a server's effect with plain lists.
func readableEffect(effect string) string {
	match := startOfValue.FindStringIndex(effect)
	if match == nil {
		return effect
	}
	start := match[1] - 1
	var value json.RawMessage
	if json.NewDecoder(strings.NewReader(effect[start:])).Decode(&value) != nil {
		return effect
	}
	return effect[:start] + readableValue(value) + readableEffect(effect[start+len(value):])
}

// readableValue puts each list in parentheses, except an array with one element.
func readableValue(value json.RawMessage) string {
	var elements []json.RawMessage
	var fields map[string]json.RawMessage
	var parts []string
	switch {
	case json.Unmarshal(value, &elements) == nil:
		for _, element := range elements {
			parts = append(parts, readableValue(element))
		}
	case json.Unmarshal(value, &fields) == nil:
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			quoted, _ := json.Marshal(name) // a string cannot fail
			parts = append(parts, readableValue(quoted)+": "+readableValue(fields[name]))
		}
	case plainText.Match(value):
		return strings.Trim(string(value), `"`)
	default:
		return string(value)
	}
	switch {
	case len(parts) == 0:
		return "none"
	case len(elements) == 1:
		return parts[0]
	}
	return "(" + strings.Join(parts, ", ") + ")"
}
