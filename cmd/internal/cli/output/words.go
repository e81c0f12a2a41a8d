package output

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// Count formats a number with a noun whose plural ends in s, as in "1 node" and "3 nodes".
func Count(n int, noun string) string {
	return strconv.Itoa(n) + " " + Plural(n, noun, noun+"s")
}

// Plural returns one if n is 1, and many otherwise.
func Plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// List joins items as in "a, b and c".
func List(items []string) string {
	if len(items) < 2 {
		return strings.Join(items, "")
	}
	last := len(items) - 1
	return strings.Join(items[:last], ", ") + " and " + items[last]
}

// Duration rounds d to one unit, as in "30 days". It changes to the next unit only at about two of
// them, so that rounding is never off by more than a quarter.
func Duration(d time.Duration) string {
	in := func(unit time.Duration, name string) string {
		return Count(int((d+unit/2)/unit), name)
	}
	switch {
	case d < 2*time.Minute-time.Second/2:
		return in(time.Second, "second")
	case d.Round(time.Minute) == time.Hour:
		return "1 hour"
	case d < 2*time.Hour-time.Minute/2:
		return in(time.Minute, "minute")
	case d < 2*day-time.Hour/2:
		return in(time.Hour, "hour")
	case d < 2*year-day/2:
		return in(day, "day")
	}
	return in(year, "year")
}

// Relative formats t as in "in 3 days" or "2 hours ago".
func Relative(t time.Time) string { return relativeTo(time.Now(), t) }

func relativeTo(now, t time.Time) string {
	// A time.Duration holds only 292 years, and certificates that never expire end in 9999.
	if years := t.Year() - now.Year(); years > 100 || years < -100 {
		return "in the year " + strconv.Itoa(t.Year())
	}
	switch d := t.Sub(now); {
	case d.Abs() < time.Second:
		return "now"
	case d < 0:
		return Duration(-d) + " ago"
	default:
		return "in " + Duration(d)
	}
}

// Bytes formats a size in decimal units, as in "1.5 MB".
func Bytes(n int64) string {
	switch {
	case n < 1e3:
		return Count(int(n), "byte")
	case n < 1e6:
		return fmt.Sprintf("%.1f kB", float64(n)/1e3)
	case n < 1e9:
		return fmt.Sprintf("%.1f MB", float64(n)/1e6)
	}
	return fmt.Sprintf("%.1f GB", float64(n)/1e9)
}
