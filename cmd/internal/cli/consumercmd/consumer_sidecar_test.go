package consumercmd

import (
	"context"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestSidecarEndsReportOnlyAfterItsService(t *testing.T) {
	const signalAt, never = time.Minute, time.Hour
	for name, tt := range map[string]struct {
		downFrom, downUntil time.Duration
		dialErr             error
		agentRuns           time.Duration
		wantEnded           bool
	}{
		"service stops first":      {time.Second, never, syscall.ECONNREFUSED, signalAt, true},
		"service stops later":      {signalAt + 5*time.Second, never, syscall.ECONNREFUSED, signalAt + 5*time.Second, true},
		"only the agent stops":     {never, never, syscall.ECONNREFUSED, signalAt + serviceStopTimeout, false},
		"service starts late":      {0, 10 * time.Second, syscall.ECONNREFUSED, signalAt + serviceStopTimeout, false},
		"service restarts":         {signalAt, signalAt + time.Second/2, syscall.ECONNREFUSED, signalAt, false},
		"service is overloaded":    {time.Second, never, os.ErrDeadlineExceeded, signalAt + serviceStopTimeout, false},
		"address has never worked": {0, never, syscall.ECONNREFUSED, signalAt, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, start := newTestAgent(t), time.Now()
				c := &sidecar{follower: a.follower, dial: func(context.Context, string, string) (net.Conn, error) {
					if at := time.Since(start); at >= tt.downFrom && at < tt.downUntil {
						return nil, tt.dialErr
					}
					conn, _ := net.Pipe()
					return conn, nil
				}}
				ctx, cancel := context.WithTimeout(t.Context(), signalAt)
				defer cancel()
				var ran time.Duration
				err := c.run(ctx, func(ctx context.Context) error {
					<-ctx.Done()
					ran = time.Since(start)
					return nil
				})
				a.locked(func() {
					if err != nil || a.ended != tt.wantEnded || ran != tt.agentRuns {
						t.Errorf("ended = %t after %s, %v; want %t after %s", a.ended, ran, err, tt.wantEnded, tt.agentRuns)
					}
				})
			})
		})
	}
}

func TestShutdownWaitsForReportInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		a.latency, a.reporter.drain = 2*time.Second, reportDrainTimeout
		a.mustInstall(1)
		ctx, cancel := context.WithTimeout(t.Context(), a.latency/2)
		defer cancel()
		a.reporter.run(ctx)
		a.after(0, 1)
	})
}
