// Package shell quotes the words of printed commands, and redacts the output of hooks.
package shell

import "strings"

const harmless = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.,:/@%+="

// Quote returns word as one word of a POSIX shell command. It adds quotes only if they are needed.
// Use it for every value in a printed command that is not a validated name, such as a path or a subject.
func Quote[T ~string](word T) string {
	s := string(word)
	if s != "" && s[0] != '=' && strings.Trim(s, harmless) == "" { // zsh expands =word
		return s
	}
	return QuoteAlways(s)
}

// QuoteAlways is Quote for commands whose released form has quotes around every value.
func QuoteAlways(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
