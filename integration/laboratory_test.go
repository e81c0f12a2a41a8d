//go:build extended

package integration

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestLaboratory runs scenarios, one half after another on each of two clusters, while
// callers sign, read and take rights away on all nodes; then checks everything that
// they were answered and the nodes recorded. The long ones are run with
// CHANCERY_INTEGRATION=full, chosen ones with CHANCERY_SCENARIOS=zombie,"cut off".
func TestLaboratory(t *testing.T) {
	t.Parallel()
	all := chosen(t)
	for half := range slices.Chunk(all, (len(all)+1)/2) {
		t.Run("from "+half[0].name, func(t *testing.T) {
			t.Parallel()
			random := seeded(t)
			c := startBreakable(t, random.Uint64(), 3, 1)
			s := c.startScenarios(random, usual)
			for _, sc := range half {
				s.run(sc)
			}
			reportViolations(t, s.finish())
			checkAgreement(t, c)
		})
	}
}

func chosen(t *testing.T) (out []scenario) {
	t.Helper()
	words := os.Getenv(envScenes)
	for _, sc := range scenarios {
		switch {
		case words == "" && (full() || !sc.long):
			out = append(out, sc)
		case words != "":
			for word := range strings.SplitSeq(words, ",") {
				if strings.Contains(sc.name, word) {
					out = append(out, sc)
					break
				}
			}
		}
	}
	if len(out) == 0 {
		t.Fatalf("%s=%s chooses no scenario", envScenes, words)
	}
	return out
}
