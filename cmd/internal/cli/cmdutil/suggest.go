package cmdutil

import "github.com/chancery-project/chancery/cmd/internal/spelling"

// DidYouMean suggests a known word that is similar, or nothing.
func DidYouMean(word string, known []string) string {
	if best := spelling.Nearest(word, known); best != "" {
		return ": did you mean " + best + "?"
	}
	return ""
}
