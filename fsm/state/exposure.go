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

// Within exposureWindow, the log gets maxMachineExposures of a machine, and maxExposures of a consumer and key.
// An exposure beyond these limits is logged with a later report, if it lasts until then.
const (
	exposureWindow      = lifecycle.Hour
	maxExposures        = 20
	maxMachineExposures = 6 // a probe that overlaps a reload must not hide the next exposure
)

// recordExposure logs that a machine has begun or stopped accepting revoked samples, and notes that in
// its new row. old may be nil.
func (in *confirmationBatch) recordExposure(old, row *lifecycle.Confirmation) {
	if old != nil && old.RetiredAt == 0 {
		row.ExposureLoggedAt, row.ExposureOpen = old.ExposureLoggedAt, old.ExposureOpen
		row.Exposures = in.recentExposures(old)
	}
	probe := row.Reported().Probe
	exposed := probe != nil && len(probe.Accepted) > 0
	switch {
	case exposed == row.ExposureOpen:
	case !exposed:
		row.ExposureOpen = false
		in.record(Leaf{Kind: EventConsumerExposureEnded, Consumer: row.Consumer, Key: row.Key, Detail: row.Instance})
	case row.Exposures < maxMachineExposures && in.countExposure(row) <= maxExposures:
		if row.Exposures == 0 {
			row.ExposureLoggedAt = in.now()
		}
		row.Exposures++
		row.ExposureOpen = true
		first := slices.MinFunc(probe.Accepted, func(a, b lifecycle.ProbedSample) int { return cmp.Compare(a.At, b.At) })
		what := fmt.Sprintf("key %.43q", first.KID)
		if first.Serial != "" {
			what = "certificate " + first.Serial
		}
		in.record(Leaf{Kind: EventConsumerExposed, Consumer: row.Consumer, Key: row.Key,
			Detail: fmt.Sprintf("%s accepted %s at %s", row.Instance, what, cmp.Or(first.At, in.now()))})
	}
}

func (in *confirmationBatch) recentExposures(row *lifecycle.Confirmation) int {
	if in.now() >= row.ExposureLoggedAt.Add(exposureWindow) {
		return 0
	}
	return row.Exposures
}

// countExposure adds one to the recent exposures of a row's consumer and key, and returns their number.
func (in *confirmationBatch) countExposure(row *lifecycle.Confirmation) int {
	prefix := confirmationPrefix(row.Consumer, row.Key)
	if in.exposures[prefix] == 0 {
		ascend(in.freeze(), TableConfirmations, prefix, func(r *lifecycle.Confirmation) bool {
			in.exposures[prefix] += in.recentExposures(r)
			return true
		})
	}
	in.exposures[prefix]++
	return in.exposures[prefix]
}
