package api

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
)

// simulate runs a test on a fake clock. The clock starts near the real time, because request
// IDs contain a timestamp that never decreases within a process. It starts on a whole second, so
// that a certificate's dates, which have no fractions, are rounded alike in every run.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	now := time.Now().Truncate(time.Second).Add(time.Second)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		defer time.Sleep(time.Second) // lets the batchers' goroutines exit
		test(t)
	})
}

// startInMemory is start for tests that run under simulate.
func startInMemory(t *testing.T, opts ...option) *node {
	t.Helper()
	n := start(t, opts...)
	n.server.Close() // the fake clock does not advance while a goroutine waits for a socket
	n.server = &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: n.api.Handler()}}
	n.server.StartTLS()
	n.client().Transport.(*http.Transport).DialContext = memnet.Dial
	return n
}
