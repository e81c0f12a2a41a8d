package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// These events record from when to when a machine was known to accept a revoked sample.
const (
	EventConsumerExposed       = "consumer.exposed"
	EventConsumerExposureEnded = "consumer.exposure_ended"
)

func init() {
	eventRegistry[EventConsumerExposed] = noWithdrawal
	eventRegistry[EventConsumerExposureEnded] = noWithdrawal
}

// Within exposureWindow, the log gets one exposure of a machine, and maxExposures of a consumer and key.
// An exposure beyond these limits is logged with a later report, if it lasts until then.
const (
	exposureWindow = lifecycle.Hour
	maxExposures   = 20
)

// recordExposure logs that a machine has begun or stopped accepting revoked samples, and notes that in
// its new row. old may be nil.
func (in *confirmationBatch) recordExposure(old, row *lifecycle.Confirmation) {
	if old != nil && old.RetiredAt == 0 {
		row.ExposureLoggedAt, row.ExposureOpen = old.ExposureLoggedAt, old.ExposureOpen
	}
	probe := row.Reported().Probe
	exposed := probe != nil && len(probe.Accepted) > 0
	switch {
	case exposed == row.ExposureOpen:
	case !exposed:
		row.ExposureOpen = false
		in.record(Leaf{Kind: EventConsumerExposureEnded, Consumer: row.Consumer, Key: row.Key, Detail: row.Instance})
	case !in.loggedRecently(row) && in.countExposure(row) <= maxExposures:
		row.ExposureLoggedAt, row.ExposureOpen = in.now(), true
		first := slices.MinFunc(probe.Accepted, func(a, b lifecycle.ProbedSample) int { return cmp.Compare(a.At, b.At) })
		what := fmt.Sprintf("key %.43q", first.KID)
		if first.Serial != "" {
			what = "certificate " + first.Serial
		}
		in.record(Leaf{Kind: EventConsumerExposed, Consumer: row.Consumer, Key: row.Key,
			Detail: fmt.Sprintf("%s accepted %s at %s", row.Instance, what, cmp.Or(first.At, in.now()))})
	}
}

func (in *confirmationBatch) loggedRecently(row *lifecycle.Confirmation) bool {
	return row.ExposureLoggedAt != 0 && in.now() < row.ExposureLoggedAt.Add(exposureWindow)
}

// countExposure adds one to the recent exposures of a row's consumer and key, and returns their number.
func (in *confirmationBatch) countExposure(row *lifecycle.Confirmation) int {
	prefix := confirmationPrefix(row.Consumer, row.Key)
	if in.exposures[prefix] == 0 {
		ascend(in.freeze(), TableConfirmations, prefix, func(r *lifecycle.Confirmation) bool {
			if in.loggedRecently(r) {
				in.exposures[prefix]++
			}
			return true
		})
	}
	in.exposures[prefix]++
	return in.exposures[prefix]
}
