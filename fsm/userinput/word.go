package userinput

import "strings"

// Word finds the one of some fixed words that s means, whatever its case and whether its
// parts are joined by a hyphen, an underscore or a blank: KEY_COMPROMISE is keyCompromise.
func Word(s string, words ...string) (string, bool) {
	found, key := "", folded(s)
	for _, w := range words {
		if w == s {
			return w, true
		}
		if key != "" && folded(w) == key {
			if found != "" {
				return "", false // two words differ in case only: s has to be exact
			}
			found = w
		}
	}
	return found, found != ""
}

func folded(s string) string {
	return strings.Map(func(r rune) rune {
		switch r {
		case '-', '_', ' ', '\t', '\r', '\n':
			return -1
		}
		return r
	}, strings.ToLower(s))
}
