package root

import (
	"slices"
	"strings"
)

// A likeness ranks how closely a typed word matches a known one.
type likeness int

const (
	unlike likeness = iota
	misspelled
	synonymous
	identical
)

func splitList(list string) []string { return strings.Split(list, ", ") }

// listed reports whether a comma-separated list has the singular or plural of word.
func listed(list, word string) bool {
	return slices.ContainsFunc(splitList(list), func(entry string) bool { return sameWord(entry, word) })
}

// translate returns everything that table maps word to.
func translate(table []translation, word string) []string {
	var out []string
	for _, t := range table {
		if listed(t.from, word) {
			out = append(out, splitList(t.to)...)
		}
	}
	return out
}

func sameWord(a, b string) bool { return a == b || isPlural(a, b) || isPlural(b, a) }

func isPlural(word, singular string) bool {
	return len(singular) > 1 && (word == singular+"s" || word == strings.TrimSuffix(singular, "y")+"ies")
}

// isMisspelling reports whether typed abbreviates known, or differs by one inserted, deleted,
// replaced or swapped letter. Two edits would already turn "unseal" into "seal".
func isMisspelling(typed, known string) bool {
	if len(typed) < 3 || len(known) < 3 {
		return false
	}
	if strings.HasPrefix(known, typed) {
		return true
	}
	a, b := typed, known
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	switch {
	case len(a) == 1 && len(b) == 1:
		return len(known) > 4 // in a short word, another letter usually gives another word
	case len(a) == 2 && len(b) == 2:
		return a[0] == b[1] && a[1] == b[0]
	}
	return len(a)+len(b) == 1
}

// splitWords splits "list-peers" and "pki/issue" into lowercase words.
func splitWords(s string) []string {
	return strings.FieldsFunc(strings.ToLower(s), func(r rune) bool { return strings.ContainsRune(" -_/:", r) })
}
