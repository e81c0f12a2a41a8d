package root

import (
	"slices"
	"strings"

	"github.com/xrash/smetrics"

	"github.com/chancery-project/chancery/cmd/internal/spelling"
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
	if replaced, err := smetrics.Hamming(typed, known); err == nil && replaced == 1 {
		return len(known) > 4 // in a short word, another letter usually gives another word
	}
	return spelling.Distance(typed, known) == 1
}

// splitWords splits "list-peers" and "pki/issue" into lowercase words.
func splitWords(s string) []string {
	return strings.FieldsFunc(strings.ToLower(s), func(r rune) bool { return strings.ContainsRune(" -_/:", r) })
}
