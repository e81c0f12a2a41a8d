package daemon

import (
	"context"
	"math"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/cluster/disk"
)

// forecastDisk samples the data volume until ctx ends.
func (d *Daemon) forecastDisk(ctx context.Context) {
	f, failing := d.files.dir.OpenForecaster(), false
	sample := func() {
		forecast, err := f.Sample()
		if forecast != nil {
			d.forecast.Store(forecast)
		}
		if err != nil && !failing {
			d.log.Warn("cannot update the disk usage history", "err", err)
		}
		failing = err != nil
	}
	sample()
	for range clock.Every(ctx, disk.SampleInterval) {
		sample()
	}
}

// diskForecast returns the newest forecast, or zeros before the first sample.
func (d *Daemon) diskForecast() disk.Forecast {
	if f := d.forecast.Load(); f != nil {
		return *f
	}
	return disk.Forecast{}
}

func (d *Daemon) secondsUntilDiskFull() float64 {
	if in := d.diskForecast().FullIn; in != 0 {
		return in.Seconds()
	}
	return math.Inf(1)
}
