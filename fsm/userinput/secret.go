package userinput

import (
	"bytes"
	"strings"
	"unicode"
)

// Secret returns the PIN or passphrase in a file of one line, without the line end. It
// refuses other characters that an editor may have added, instead of removing them: a token
// counts each wrong PIN, and only the user knows whether a space belongs to it.
func Secret(name string, b []byte) (string, error) {
	doubt := func(cause, remedy string) (string, error) {
		return "", &Error{Name: name, Cause: cause, Remedy: remedy}
	}
	if _, hasMark := decodeMark(b); hasMark || bytes.IndexByte(b, 0) >= 0 {
		return doubt("is UTF-16 or binary, or begins with a byte-order mark", "save it as UTF-8 without a mark")
	}
	s := strings.TrimRight(string(b), "\r\n")
	switch {
	case strings.TrimSpace(s) == "":
		return doubt("is empty", "write the secret into it, on one line")
	case strings.ContainsAny(s, "\r\n"):
		return doubt("has more than one line", "keep the secret alone in it")
	case strings.TrimSpace(s) != s:
		return doubt("has a blank before or after the secret", "take it away")
	case quoted(s):
		return doubt("has quotes around the secret", "take them away")
	case strings.ContainsFunc(s, unicode.IsControl):
		return doubt("holds a control character", "write the secret anew")
	}
	return s, nil
}

// Token returns a bearer or join token. A token contains no spaces, so Token removes those
// around it.
func Token(name string, b []byte) (string, error) {
	s, err := Text(name, b)
	if err != nil {
		return "", err
	}
	s = strings.TrimSpace(s)
	if quoted(s) {
		s = strings.TrimSpace(s[1 : len(s)-1])
	}
	switch {
	case s == "":
		return "", &Error{Name: name, Cause: "is empty", Remedy: "write the token into it"}
	case strings.ContainsFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }):
		return "", &Error{Name: name, Cause: "does not hold one line with a token", Remedy: "keep the token alone in it"}
	}
	return s, nil
}

func quoted(s string) bool {
	return len(s) >= 2 && s[0] == s[len(s)-1] && (s[0] == '"' || s[0] == '\'')
}
