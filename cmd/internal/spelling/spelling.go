// Package spelling finds the word that a user meant to type.
package spelling

import (
	"strings"

	"github.com/xrash/smetrics"
)

// Nearest returns the known word with the fewest typing errors, at most one for each three
// letters, or one that begins with the typed text. It returns "" if there is none.
func Nearest(word string, known []string) string {
	best, least := "", 1+len(word)/3
	for _, k := range known {
		d := Distance(word, k)
		if len(word) >= 3 && strings.HasPrefix(k, word) {
			d = 1
		}
		if d <= least && (best == "" || d < least) {
			best, least = k, d
		}
	}
	return best
}

// Distance is the number of letters to insert, delete or replace. It is 1 if the only difference is
// a swap of two adjacent letters.
func Distance(a, b string) int {
	// A swap changes two positions, and equals one deletion and one insertion.
	if changed, err := smetrics.Hamming(a, b); err == nil && changed == 2 && smetrics.WagnerFischer(a, b, 1, 1, 2) == 2 {
		return 1
	}
	return smetrics.WagnerFischer(a, b, 1, 1, 1)
}
