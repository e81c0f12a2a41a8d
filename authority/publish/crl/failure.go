package crl

import (
	"log/slog"
	"time"

	"github.com/chancery-project/chancery/fsm/osfile"
)

const (
	// logFailureEvery is how often a CRL that keeps failing is logged. Every log entry causes a retry.
	logFailureEvery = time.Minute
	// noSpacePause is the pause after a CRL did not fit on the disk. Each attempt reserves a number in
	// the log, which uses up the space that is left for revocations.
	noSpacePause = 5 * time.Second
)

// A failure describes the consecutive failed attempts to update one CRL.
type failure struct {
	loggedAt  time.Time
	level     slog.Level // of the last message
	noSpaceAt time.Time
}

// pause returns how long the next attempt must wait.
func (f failure) pause(now time.Time) time.Duration {
	return max(0, noSpacePause-now.Sub(f.noSpaceAt).Abs())
}

// noteFailure records a failed attempt, and reports whether to log it.
func (m *Maker) noteFailure(id listID, level slog.Level, err error) bool {
	f, now := m.failed[id], m.Clock()
	if osfile.IsNoSpace(err) {
		f.noSpaceAt = now
	}
	due := level > f.level || now.Sub(f.loggedAt).Abs() >= logFailureEvery
	if due {
		f.loggedAt, f.level = now, level
	}
	m.failed[id] = f
	return due
}
