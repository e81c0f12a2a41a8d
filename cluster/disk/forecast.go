package disk

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"time"
)

// SampleInterval is how often the owner of a Forecaster must call Sample.
const SampleInterval = time.Minute

const (
	samplesPerSlot = 10
	slotDuration   = samplesPerSlot * SampleInterval

	// Growth is the difference between two consecutive windows. A full window covers a day, so
	// that daily jobs and load cancel out.
	minWindowSlots = int(3 * time.Hour / slotDuration)
	maxWindowSlots = int(24 * time.Hour / slotDuration)

	// forecastHorizon is the longest time that is worth reporting.
	forecastHorizon = 365 * 24 * time.Hour

	historyFile = "disk-usage.json"
)

// Forecast describes the volume of a data directory.
type Forecast struct {
	FreeBytes   uint64
	BytesPerDay uint64        // 0 = not growing, or not known yet
	FullIn      time.Duration // 0 = not within a year
}

// usageRange is the lowest and highest number of used bytes in a period.
type usageRange struct {
	Low  uint64 `json:"low"`
	High uint64 `json:"high"`
}

func span(ranges ...usageRange) usageRange {
	all := usageRange{Low: math.MaxUint64}
	for _, r := range ranges {
		all = usageRange{min(all.Low, r.Low), max(all.High, r.High)}
	}
	return all
}

// Forecaster estimates when the volume of a data directory will be full.
//
// Snapshots, log compaction and journal sealing make usage a sawtooth, so the Forecaster compares
// peaks with peaks and troughs with troughs, and counts only the growth that both show. That also
// ignores a one-time step. It measures time in samples, so downtime and clock changes have no effect.
//
// A Forecaster belongs to one goroutine.
type Forecaster struct {
	space func() (free, total uint64, err error)
	save  func([]byte) error

	slots   []usageRange // oldest first
	pending []usageRange // the samples since the last slot
}

// OpenForecaster continues from the directory's usage history. It starts over if that is unreadable.
func (d *Dir) OpenForecaster() *Forecaster {
	f := &Forecaster{
		space: func() (uint64, uint64, error) { return spaceOf(d.root) },
		save:  func(b []byte) error { return d.write(historyFile, b) },
	}
	if b, err := os.ReadFile(d.path(historyFile)); err != nil || json.Unmarshal(b, &f.slots) != nil {
		f.slots = nil
	}
	return f
}

// Sample measures the volume and returns a new forecast. The forecast is nil only if the
// measurement failed; it is still valid if the history could not be saved.
func (f *Forecaster) Sample() (*Forecast, error) {
	free, total, err := f.space()
	if err != nil {
		return nil, fmt.Errorf("measure disk usage: %w", err)
	}
	used := total - min(free, total)
	if f.pending = append(f.pending, usageRange{used, used}); len(f.pending) == samplesPerSlot {
		f.slots = append(f.slots[max(0, len(f.slots)+1-2*maxWindowSlots):], span(f.pending...))
		f.pending = f.pending[:0]
		var b []byte
		if b, err = json.Marshal(f.slots); err == nil {
			err = f.save(b)
		}
	}
	return f.forecast(free, total), err
}

func (f *Forecaster) forecast(free, total uint64) *Forecast {
	out := &Forecast{FreeBytes: free}
	n := min(len(f.slots)/2, maxWindowSlots)
	if n < minWindowSlots {
		return out
	}
	recent := f.slots[len(f.slots)-2*n:]
	before, after := span(recent[:n]...), span(recent[n:]...)
	if after.Low <= before.Low || after.High <= before.High {
		return out
	}
	perSecond := float64(min(after.Low-before.Low, after.High-before.High)) / (time.Duration(n) * slotDuration).Seconds()
	out.BytesPerDay = uint64(perSecond * (24 * time.Hour).Seconds())

	// The disk is full when a peak reaches the level at which the reserve is released.
	headroom := float64(min(free, total-min(after.High, total))) - float64(reserveOf(total)/lowShare)
	if seconds := headroom / perSecond; seconds < forecastHorizon.Seconds() {
		out.FullIn = time.Duration(max(1, seconds)) * time.Second
	}
	return out
}
