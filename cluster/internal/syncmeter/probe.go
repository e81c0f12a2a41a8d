package syncmeter

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// probeRetry is the pause after a failed probe, as on a full disk.
const probeRetry = 30 * time.Second

// Probe calls probe, which must sync once, whenever other syncs are too rare to confirm or clear a
// suspicion. It also does so once after the start. It returns when ctx ends.
func (m *Meter) Probe(ctx context.Context, probe func() error) {
	pause := probeSoon // a node that has just started usually syncs anyway
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		var needed bool
		pause, needed = m.untilProbe()
		switch {
		case !needed:
			select {
			case <-ctx.Done():
			case <-m.wake:
			}
		case pause > 0:
			pause = min(pause, probeSoon) // another sync may contradict the verdict meanwhile
		default:
			end := m.Begin(1)
			err := probe()
			end(err == nil)
			pause = probeSoon
			if err != nil {
				pause = probeRetry
			}
		}
	}
}

// SyncFile writes, syncs and removes a small file in dir.
func SyncFile(dir string) error {
	path := filepath.Join(dir, "probe"+osfile.TempInfix+"sync")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 512))
	if err == nil {
		err = osfile.Datasync(f)
	}
	return errors.Join(err, f.Close(), os.Remove(path))
}
