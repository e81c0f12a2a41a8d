// Package quote quotes text that is hashed or signed.
//
// strconv.Quote escapes the characters that Go's version of Unicode does not know, so its result
// changes with the toolchain. Nodes would then compute different log roots for one entry, and reject
// each other's signatures. This package always gives the result of Go 1.26, which has Unicode 15.0.
package quote

import (
	"slices"
	"strconv"
	"unicode/utf8"
)

// String returns s as a double-quoted Go string literal, which strconv.Unquote accepts.
func String(s string) string {
	quoted := append(make([]byte, 0, len(s)+2), '"')
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		isASCIIOrInvalid := size == 1
		if !isASCIIOrInvalid && isPrintable(r) {
			quoted = append(quoted, s[:size]...)
		} else {
			var buffer [len(`"\U0010ffff"`)]byte
			literal := strconv.AppendQuoteToASCII(buffer[:0], s[:size])
			quoted = append(quoted, literal[1:len(literal)-1]...)
		}
		s = s[size:]
	}
	return string(append(quoted, '"'))
}

func isPrintable(r rune) bool {
	_, found := slices.BinarySearchFunc(printable[:], r, func(in runeRange, r rune) int {
		switch {
		case in.last < r:
			return -1
		case in.first > r:
			return 1
		}
		return 0
	})
	return found
}
