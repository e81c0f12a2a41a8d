package cluster

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/cluster/internal/syncmeter"
)

// handClock is moved by the test.
type handClock struct{ now time.Time }

func (c *handClock) step(w *Watchdog, d time.Duration) { c.now = c.now.Add(d); w.Look() }

func newHandWatchdog() (*Watchdog, *handClock, *[]string) {
	clock, reasons := &handClock{now: time.Unix(1000, 0)}, new([]string)
	w := NewWatchdog(StoreLimit, func() time.Time { return clock.now }, func(r string) { *reasons = append(*reasons, r) })
	return w, clock, reasons
}

func TestWatchdogExitsOnHungCall(t *testing.T) {
	w, clock, reasons := newHandWatchdog()
	quick := w.Begin("GetLog")
	for range 20 { // 5 s in steps of its own interval
		clock.step(w, 250*time.Millisecond)
	}
	if len(*reasons) != 0 {
		t.Fatalf("exit at the limit already: %v", *reasons)
	}
	w.End(quick)
	hung := w.Begin("StoreLogs")
	for range 20 {
		clock.step(w, 250*time.Millisecond)
	}
	if len(*reasons) != 0 {
		t.Fatalf("the time of an ended call was counted: %v", *reasons)
	}
	clock.step(w, time.Millisecond)
	if len(*reasons) != 1 || !strings.Contains((*reasons)[0], "StoreLogs") || !strings.Contains((*reasons)[0], "5.001s") {
		t.Fatalf("got %v", *reasons)
	}
	clock.step(w, time.Second)
	w.End(hung)
	if len(*reasons) != 1 {
		t.Fatalf("exited %d times", len(*reasons))
	}
}

// TestWatchdogForgivesStoppedProcess: SIGSTOP and SIGCONT, or a paused machine, and
// a wall clock set back.
func TestWatchdogForgivesStoppedProcess(t *testing.T) {
	w, clock, reasons := newHandWatchdog()
	w.Begin("StoreLogs")
	clock.step(w, time.Hour)
	clock.step(w, -time.Hour)
	clock.step(w, 30*time.Second)
	if len(*reasons) != 0 {
		t.Fatalf("a stopped process was taken for a hung disk: %v", *reasons)
	}
}

func TestWatchdogRuns(t *testing.T) { synctest.Test(t, testWatchdogRuns) }

func testWatchdogRuns(t *testing.T) {
	fired := make(chan string, 1)
	w := NewWatchdog(20*time.Millisecond, time.Now, func(r string) { fired <- r })
	w.Start()
	defer w.Stop()
	w.Begin("Set")
	select {
	case r := <-fired:
		if !strings.Contains(r, "Set") {
			t.Error(r)
		}
	case <-time.After(10 * time.Second):
		t.Error("a hung call was not noticed")
	}
}

// TestWatchdogInBusyProcess: a call gets more time while goroutines wait for a CPU, but a call that
// never returns still ends the process.
func TestWatchdogInBusyProcess(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct{ cpuWait, busyFor, aliveAt, exitedAt time.Duration }{
		"idle":          {0, 0, 5 * s, 6 * s},
		"light load":    {20 * time.Millisecond, time.Hour, 5 * s, 6 * s},
		"busy":          {100 * time.Millisecond, time.Hour, 29 * s, 31 * s},
		"very busy":     {2 * s, time.Hour, 29 * s, 33 * s},
		"starved":       {10 * s, time.Hour, 100 * s, 115 * s},
		"the load ends": {s, 12 * s, 14 * s, 17 * s},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, exited := time.Now(), make(chan time.Duration, 1)
				w := NewWatchdog(StoreLimit, time.Now, func(string) { exited <- time.Since(start) })
				w.yield = func() {
					if time.Since(start) < c.busyFor {
						time.Sleep(c.cpuWait)
					}
				}
				w.Begin("StoreLogs")
				w.Start()
				defer w.Stop()
				select {
				case after := <-exited:
					if after <= c.aliveAt {
						t.Errorf("exited after %s, want more than %s", after, c.aliveAt)
					}
				case <-time.After(c.exitedAt):
					t.Errorf("still running after %s", c.exitedAt)
				}
			})
		})
	}
}

// TestStoreReportsToWatchdog counts calls through a clock that the watchdog asks
// for nothing: every call to the disk begins and ends.
func TestStoreReportsToWatchdog(t *testing.T) {
	w, _, _ := newHandWatchdog()
	s, err := OpenLogStore(filepath.Join(t.TempDir(), "log.db"), LogStoreOptions{Watchdog: w, CacheEntries: 1, Fatal: func(error) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	calls := w.nextID
	expect := func(what string, err error) {
		t.Helper()
		if err != nil || w.nextID == calls || len(w.calls) != 0 {
			t.Errorf("%s: err %v, %d new calls, %d open", what, err, w.nextID-calls, len(w.calls))
		}
		calls = w.nextID
	}
	expect("StoreLogs", s.StoreLogs(entries(1, 4)))
	_, err = s.FirstIndex()
	expect("FirstIndex", err)
	_, err = s.LastIndex()
	expect("LastIndex", err)
	expect("DeleteRange", s.DeleteRange(1, 1))
	expect("SetUint64", s.SetUint64([]byte("k"), 1))
	_, err = s.GetUint64([]byte("k"))
	expect("GetUint64", err)
	_, err = s.Scan(1)
	expect("Scan", err)
}

func TestWatchdogAllowsSeveralSlowSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, exited := time.Now(), make(chan time.Duration, 1)
		w := NewWatchdog(StoreLimit, time.Now, func(string) { exited <- time.Since(start) })
		w.Start()
		defer w.Stop()
		store := &boltStore{failStop: &failStop{}, watchdog: w}
		err := store.writing("Set", "a vote", func() error {
			if after := <-exited; after < 3*StoreLimit || after > 3*StoreLimit+time.Second {
				t.Errorf("the process ended after %s", after)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// TestWaitingForCPUIsNotDiskTime: the watchdog waits three seconds for its turn, as does a sync.
func TestWaitingForCPUIsNotDiskTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWatchdog(StoreLimit, time.Now, func(reason string) { t.Error(reason) })
		w.yield = func() { time.Sleep(3 * time.Second) }
		w.Start()
		defer w.Stop()
		disks := newDiskMeters(w.running)
		for range 10 {
			end := disks.raft.Begin(1)
			time.Sleep(3 * time.Second)
			end(true)
		}
		if got := disks.raft.Read(); got.Typical > w.interval || got.Verdict == syncmeter.Failing {
			t.Errorf("got %+v", got)
		}
	})
}
