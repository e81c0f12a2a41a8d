package disk

import (
	"os"
	"testing"
	"time"
)

const (
	gigabyte = 1e9
	oneDay   = 24 * time.Hour
)

// simulatedVolume has 1000 GB, and a usage in gigabytes that depends on simulated time.
type simulatedVolume struct {
	now  time.Duration
	used func(days float64) float64
}

func (v *simulatedVolume) space() (free, total uint64, err error) {
	return uint64((1000 - v.used(v.now.Hours()/24)) * gigabyte), 1000 * gigabyte, nil
}

// run samples for a duration and passes each forecast to check.
func (v *simulatedVolume) run(t *testing.T, f *Forecaster, d time.Duration, check func(*Forecast)) (last *Forecast) {
	t.Helper()
	f.space = v.space
	for end := v.now + d; v.now < end; v.now += SampleInterval {
		var err error
		if last, err = f.Sample(); err != nil {
			t.Fatal(err)
		}
		if check != nil {
			check(last)
		}
	}
	return last
}

// sawtooth rises to height and drops to 0 perDay times a day.
func sawtooth(days, perDay, height float64) float64 {
	x := days * perDay
	return (x - float64(int(x))) * height
}

func TestForecast(t *testing.T) {
	after := func(days, start float64) float64 { return max(0, days-start) }
	for name, c := range map[string]struct {
		used       func(days float64) float64
		wantPerDay float64 // in gigabytes, on days 5 to 7; 0 = no forecast from day 2 on
	}{
		"constant":                 {func(float64) float64 { return 500 }, 0},
		"shrinking":                {func(d float64) float64 { return 500 - d }, 0},
		"daily sawtooth":           {func(d float64) float64 { return 500 + sawtooth(d, 1, 300) }, 0},
		"one-time step":            {func(d float64) float64 { return 500 + min(300, after(d, 3.5)*1e6) }, 0},
		"steady growth":            {func(d float64) float64 { return 300 + 20*d }, 20},
		"growth under a sawtooth":  {func(d float64) float64 { return 300 + 20*d + sawtooth(d, 6, 100) }, 20},
		"growth after quiet days":  {func(d float64) float64 { return 300 + 50*after(d, 3) }, 50},
		"growth after a cleanup":   {func(d float64) float64 { return 600 + 20*d - min(400, after(d, 2.5)*1e6) }, 20},
		"growth with daily sweeps": {func(d float64) float64 { return 300 + 20*d + sawtooth(d, 1, 100) }, 20},
	} {
		t.Run(name, func(t *testing.T) {
			v, f := &simulatedVolume{used: c.used}, &Forecaster{save: func([]byte) error { return nil }}
			v.run(t, f, 2*oneDay, nil)
			v.run(t, f, 5*oneDay, func(got *Forecast) {
				perDay := float64(got.BytesPerDay) / gigabyte
				switch {
				case c.wantPerDay == 0 && got.FullIn != 0:
					t.Fatalf("after %s: got %+v, want no forecast", v.now, got)
				case c.wantPerDay != 0 && v.now > 5*oneDay && (got.FullIn == 0 || perDay < 0.8*c.wantPerDay || perDay > 1.2*c.wantPerDay):
					t.Fatalf("after %s: got %+v, want %g GB a day", v.now, got, c.wantPerDay)
				}
			})
			if len(f.slots) > 2*maxWindowSlots {
				t.Errorf("the history has %d slots", len(f.slots))
			}
		})
	}
}

func TestForecastSurvivesRestart(t *testing.T) {
	d := &Dir{root: t.TempDir()}
	v := &simulatedVolume{used: func(days float64) float64 { return 775 + 100*days }}
	if got := v.run(t, d.OpenForecaster(), 5*time.Hour, nil); got.FullIn != 0 {
		t.Errorf("after 5 hours: got %+v, want no forecast yet", got)
	}
	if got := v.run(t, d.OpenForecaster(), time.Hour, nil); (got.FullIn - 2*oneDay).Abs() > time.Hour {
		t.Errorf("after 6 hours: got %+v, want 2 days", got)
	}
	if err := os.WriteFile(d.path(historyFile), []byte(`[{"low":1},`), FileMode); err != nil {
		t.Fatal(err)
	}
	if got := v.run(t, d.OpenForecaster(), time.Minute, nil); got.FullIn != 0 || got.FreeBytes == 0 {
		t.Errorf("with a damaged history: got %+v", got)
	}
}
