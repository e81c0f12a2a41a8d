package certcmd

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// maxSerialDigits allows a serial number in decimal, but no SHA-256 fingerprint.
const maxSerialDigits = 50

// A lineRole says why a value in a line of --file may be a serial number.
type lineRole int

const (
	// firstValue is always a serial number. If it is unknown, the file is refused.
	firstValue lineRole = iota
	// furtherSerial stands in a line that has only serial numbers, so it is revoked too.
	furtherSerial
	// otherColumn may be a port, or the serial number of a successor. It is never revoked, but the
	// command reports it if a certificate has it, or if it is a damaged serial number of this cluster.
	otherColumn
)

// A lineValue is a value in a line of --file.
type lineValue struct {
	text string
	role lineRole
}

// valuesOnLine returns the values in a line of --file that are or could be serial numbers.
func valuesOnLine(item userinput.Item) []lineValue {
	cells := splitSerials(item.Value)
	for cell := range strings.SplitSeq(item.Rest, "\n") {
		if cell != "" {
			cells = append(cells, splitSerials(cell)...)
		}
	}
	values := []lineValue{{cells[0], firstValue}}
	onlySerials := allResembleSerials(cells[1:])
	for _, cell := range cells[1:] {
		if onlySerials {
			values = append(values, lineValue{cell, furtherSerial})
			continue
		}
		for _, word := range append([]string{cell}, serialWords(cell)...) {
			value := lineValue{word, otherColumn}
			if couldBeSerial(word) && !slices.Contains(values, value) {
				values = append(values, value)
			}
		}
	}
	return values
}

// splitSerials splits a cell that consists of several serial numbers, and returns any other cell whole.
func splitSerials(cell string) []string {
	if words := serialWords(cell); len(words) > 1 && !isOwnSerial(cell) && allResembleSerials(words) {
		return words
	}
	return []string{cell}
}

func serialWords(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" \t\u00a0,;|", r) })
}

func isOwnSerial(text string) bool {
	_, err := parseSerial(text)
	return err == nil
}

// couldBeSerial reports whether text resembles a serial number, or is a short one of a CA that counts.
func couldBeSerial(text string) bool {
	const minDamagedLength = 38 // shorter text with a typo is rather another ID
	if parseImportedSerial(text) == "" {
		return isOwnSerial(text) || (len(text) >= minDamagedLength && resemblesSerial(text))
	}
	return len(text) <= maxSerialDigits || resemblesSerial(text)
}

func allResembleSerials(values []string) bool {
	return !slices.ContainsFunc(values, func(v string) bool { return !resemblesSerial(v) })
}

// resemblesSerial reports whether text is a serial number, or a damaged one. It must be too long for a
// date or a port, and too short for a SHA-256 fingerprint.
func resemblesSerial(text string) bool {
	const minDigits, maxTypos = 16, 2
	digits, typos := 0, 0
	for _, r := range strings.ToLower(text) {
		switch {
		case strings.ContainsRune("0123456789abcdef", r):
			digits++
		case r != ':' && r != ' ':
			typos++
		}
	}
	return isOwnSerial(text) || rounded.MatchString(text) || (digits >= minDigits && digits <= maxSerialDigits && typos <= maxTypos)
}
