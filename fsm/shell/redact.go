package shell

import (
	"regexp"
	"strings"
)

const redacted = "[redacted]"

var (
	// binaryData matches the control characters that every DER or PKCS#12 key contains.
	binaryData = regexp.MustCompile(`[\x00-\x06]`)
	keyText    = regexp.MustCompile(strings.Join([]string{
		`(?s:-----BEGIN [A-Z0-9 ]*PRIVATE KEY.*?(?:-----END [A-Z0-9 ]*-----|$))`,
		`[A-Za-z0-9+/=\s\\]*-----END [A-Z0-9 ]*PRIVATE KEY[A-Z ]*-*`, // without its first line
		`\\?"(?:d|p|q|dp|dq|qi|k|priv)\\?"\s*:\s*\\?"[^"]*"?`,        // JWK
		`AGE-SECRET-KEY-[\w-]*`,
		`(?m:(?:^ {4}[0-9a-f:]+$\n?)+)`, // openssl pkey -text
	}, "|"))
	base64Lines = regexp.MustCompile(`[A-Za-z0-9+/]{40,}=*(?:\r?\n[A-Za-z0-9+/=]+\r?(?m:$))*`)
)

// Redact removes private keys from a program's output, also if their beginning or end is missing.
// It removes other long base64 text too, because it cannot distinguish that from a part of a key.
func Redact(output string) string {
	if binaryData.MatchString(output) {
		return "[binary output]"
	}
	return base64Lines.ReplaceAllStringFunc(keyText.ReplaceAllString(output, redacted), func(s string) string {
		upper := 0
		for _, c := range s {
			if 'A' <= c && c <= 'Z' {
				upper++
			}
		}
		if upper < len(s)/8 || s == strings.ToUpper(s) { // a path or a hexadecimal number
			return s
		}
		return redacted
	})
}
