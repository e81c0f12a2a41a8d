package blobcache

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"
)

type file struct {
	strings.Reader
	closed bool
}

func (f *file) Close() error {
	f.closed = true
	return nil
}

// newCache has room for two blobs of 10 bytes, and a budget for three builds.
func newCache() *Cache {
	return &Cache{MaxBytes: 20, MaxBlobs: 10, Retain: time.Minute, BuildRate: rate.NewLimiter(1, 30), Clock: time.Now}
}

func tenBytes() (Content, error) { return Content{new(file), 10}, nil }

func TestOneBuildServesAllCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, builds := newCache(), 0
		slow := func() (Content, error) {
			builds++
			time.Sleep(time.Minute)
			return tenBytes()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Build(ctx, Key{}, 10, slow); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the caller that left got %v", err)
		}
		var callers sync.WaitGroup
		for range 50 {
			callers.Go(func() {
				if _, err := c.Build(t.Context(), Key{}, 10, slow); err != nil {
					t.Error(err)
				}
			})
		}
		if callers.Wait(); builds != 1 {
			t.Errorf("%d builds, want 1", builds)
		}
	})
}

func TestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCache()
		build := func(series string, want error) *Blob {
			t.Helper()
			b, err := c.Build(t.Context(), Key{Series: series}, 10, tenBytes)
			if !errors.Is(err, want) {
				t.Fatalf("%s: got %v, want %v", series, err, want)
			}
			return b
		}
		a, b := build("a", nil), build("b", nil)
		build("c", ErrLimit) // both are in use
		b.Release()
		build("c", nil).Release()
		if a.Data.(*file).closed || !b.Data.(*file).closed {
			t.Error("only the released file must be closed")
		}
		build("d", ErrLimit) // the budget is spent
		time.Sleep(10 * time.Second)
		build("d", nil)
	})
}

func TestFailureIsCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, full := newCache(), errors.New("disk full")
		for _, build := range []func() (Content, error){func() (Content, error) { return Content{}, full }, tenBytes} {
			if _, err := c.Build(t.Context(), Key{}, 10, build); !errors.Is(err, full) {
				t.Errorf("got %v, want the first error", err)
			}
		}
		time.Sleep(retryAfter)
		if _, err := c.Build(t.Context(), Key{}, 10, tenBytes); err != nil {
			t.Error(err)
		}
	})
}

func TestSupersededBlobsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCache()
		var files [3]file
		for i := range files {
			c.Add(Key{Version: [32]byte{byte(i)}}, Content{&files[i], 1}).Release()
			time.Sleep(c.Retain)
		}
		if !files[0].closed || files[1].closed || files[2].closed {
			t.Errorf("only the oldest version must be closed: %v", files)
		}
	})
}
