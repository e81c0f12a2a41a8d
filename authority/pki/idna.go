package pki

import (
	"fmt"
	"strings"
	"unicode"

	"golang.org/x/net/idna"
	"golang.org/x/text/unicode/rangetable"
)

// Package idna follows the toolchain's version of Unicode. Names are restricted to the rules of Unicode
// 15.0, which Go 1.26 has, so that a request has the same result on every node.

var unicode15 = rangetable.Assigned("15.0.0")

// allowedLater has the characters of Unicode 15.0 that only later versions of UTS #46 allow in a host name.
var allowedLater = &unicode.RangeTable{
	R16: []unicode.Range16{
		{Lo: 0x04c0, Hi: 0x04c0, Stride: 1}, {Lo: 0x10a0, Hi: 0x10c5, Stride: 1}, {Lo: 0x115f, Hi: 0x1160, Stride: 1},
		{Lo: 0x17b4, Hi: 0x17b5, Stride: 1}, {Lo: 0x1806, Hi: 0x1806, Stride: 1}, {Lo: 0x180e, Hi: 0x180e, Stride: 1},
		{Lo: 0x2061, Hi: 0x2063, Stride: 1}, {Lo: 0x206a, Hi: 0x206f, Stride: 1}, {Lo: 0x2132, Hi: 0x2132, Stride: 1},
		{Lo: 0x2183, Hi: 0x2183, Stride: 1}, {Lo: 0x2260, Hi: 0x2260, Stride: 1}, {Lo: 0x226e, Hi: 0x226f, Stride: 1},
		{Lo: 0x3164, Hi: 0x3164, Stride: 1}, {Lo: 0xffa0, Hi: 0xffa0, Stride: 1},
	},
	R32: []unicode.Range32{
		{Lo: 0x1d173, Hi: 0x1d17a, Stride: 1}, {Lo: 0x2f868, Hi: 0x2f868, Stride: 1}, {Lo: 0x2f874, Hi: 0x2f874, Stride: 1},
		{Lo: 0x2f91f, Hi: 0x2f91f, Stride: 1}, {Lo: 0x2f95f, Hi: 0x2f95f, Stride: 1}, {Lo: 0x2f9bf, Hi: 0x2f9bf, Stride: 1},
	},
}

// hostToASCII is idna.Lookup.ToASCII with the rules of Unicode 15.0.
func hostToASCII(host string) (string, error) {
	ascii, err := idna.Lookup.ToASCII(strings.ReplaceAll(host, "ẞ", "ss")) // later versions map it to ß
	if err != nil {
		return "", err
	}
	decoded, err := idna.Punycode.ToUnicode(ascii)
	if err != nil {
		return "", err
	}
	for _, r := range host + decoded {
		if r > unicode.MaxASCII && (!unicode.Is(unicode15, r) || unicode.Is(allowedLater, r)) {
			return "", fmt.Errorf("idna: disallowed rune %U", r)
		}
	}
	return ascii, nil
}
