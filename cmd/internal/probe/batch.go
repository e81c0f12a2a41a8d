package probe

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// repeats is how often a verdict must repeat. A worker that gets a quarter of all connections is
	// then missed in 3 of 1,000 rounds.
	repeats = 20
	// sshTestRepeats is lower, because sshd has no workers that could be stale, and penalizes each connection.
	sshTestRepeats = 3

	// A batch of JWT kids takes at most two windows of the pacer. It has room for the key pairs of two
	// versions on three nodes.
	maxBatchKIDs     = 6
	maxBatchRequests = 2 * maxUnknownKIDs
)

// A batch is samples that a round concludes together, with the number of offers of each.
type batch struct {
	samples []*item
	repeats func(*item) int
}

func times(n int) func(*item) int { return func(*item) int { return n } }

// batches returns at least one batch. JWTs are paced, so they have several: the newest revocation is then
// reported before the older ones are offered. A kid that an earlier round has shown to be rejected comes
// last, and is offered once.
func (r *round) batches() (batches []batch) {
	if r.purpose == lifecycle.ForSSH {
		return []batch{{r.samples, r.sshRepeats}}
	}
	if !r.isPaced() || len(r.samples) == 0 {
		return []batch{{r.samples, times(repeats)}}
	}
	var untested, tested []*item
	for _, sample := range r.samples {
		switch {
		case r.acceptedTokens[sample.KID]:
		case r.rejectedKIDs[sample.KID]:
			tested = append(tested, sample)
		default:
			untested = append(untested, sample)
		}
	}
	for samples := range slices.Chunk(untested, maxBatchKIDs) {
		budget := maxBatchRequests
		if len(batches) == 0 {
			budget -= min(r.rejectedTokens, maxBatchKIDs)
		}
		requests := min(budget/len(samples), maxUnknownKIDs)
		batches = append(batches, batch{samples, times(requests - 1)}) // one is a forgery
	}
	if len(tested) > 0 || len(batches) == 0 {
		batches = append(batches, batch{tested, times(1)})
	}
	return batches
}

func (r *round) isPaced() bool { return r.purpose.SignsTokens() }
