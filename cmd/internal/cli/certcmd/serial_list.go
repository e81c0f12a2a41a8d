package certcmd

import (
	"errors"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/userinput"
)

var errAmbiguousLine = errors.New("cannot tell which of its values are serial numbers: write one on each line, or add a heading row with a column named serial")

// serialsOnLine returns the serial numbers in a line of --file. The first value is always one. The others
// are either further serial numbers, or the other columns of a table without a heading.
func serialsOnLine(item userinput.Item) ([]string, error) {
	values := splitSerials(item.Value)
	for cell := range strings.SplitSeq(item.Rest, "\n") {
		if cell != "" {
			values = append(values, splitSerials(cell)...)
		}
	}
	first, others := values[0], values[1:]
	isSerial := resemblesOwnSerial
	if !isOwnSerial(first) {
		isSerial = isLongSerial
	}
	switch {
	case every(others, isSerial):
		return values, nil
	case !isLongSerial(first) && every(values, isHex): // a CA that counts, or a column of numbers
		if every(others, func(v string) bool { return len(v) == len(first) }) {
			return values, nil
		}
		return nil, errAmbiguousLine
	case slices.ContainsFunc(others, isSerial), slices.ContainsFunc(serialWords(item.Rest), isOwnSerial):
		return nil, errAmbiguousLine
	}
	return values[:1], nil
}

// splitSerials splits a cell that consists of several serial numbers, and returns any other cell whole.
func splitSerials(cell string) []string {
	if words := serialWords(cell); len(words) > 1 && every(words, isLongSerial) {
		return words
	}
	return []string{cell}
}

func serialWords(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" \t\n\u00a0,;|", r) })
}

func isOwnSerial(text string) bool {
	_, err := parseSerial(text)
	return err == nil
}

func isHex(text string) bool { return parseImportedSerial(text) != "" }

// isLongSerial reports whether text is too long to be a date or a port, and too short for a SHA-256 fingerprint.
func isLongSerial(text string) bool {
	digits := len(parseImportedSerial(text))
	return isOwnSerial(text) || (digits >= 16 && digits <= 50)
}

// resemblesOwnSerial includes a serial number that has lost a digit or was rounded, which must cause an error.
func resemblesOwnSerial(text string) bool {
	return isOwnSerial(text) || rounded.MatchString(text) || (isLongSerial(text) && len(parseImportedSerial(text)) >= 36)
}

func every(values []string, is func(string) bool) bool {
	return !slices.ContainsFunc(values, func(v string) bool { return !is(v) })
}
