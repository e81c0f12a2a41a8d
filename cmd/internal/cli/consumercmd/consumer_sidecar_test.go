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

// Kubernetes kills a native sidecar 2 s after its signal, if the service has used the whole grace period.
func TestSidecarEndsReportWithinTwoSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestAgent(t)
		signal := time.Now().Add(time.Minute)
		killed := signal.Add(50 * time.Millisecond)
		c := &sidecar{follower: a.follower, dial: func(context.Context, string, string) (net.Conn, error) {
			if time.Now().After(killed) {
				return nil, syscall.ECONNREFUSED
			}
			conn, _ := net.Pipe()
			return conn, nil
		}}
		ctx, cancel := context.WithDeadline(t.Context(), signal)
		defer cancel()
		err := c.run(ctx, func(ctx context.Context) error {
			<-ctx.Done()
			time.Sleep(time.Second) // a report is in flight
			return nil
		})
		a.locked(func() {
			if took := time.Since(signal); err != nil || !a.ended || took > 1500*time.Millisecond {
				t.Errorf("ended = %t after %s, %v", a.ended, took, err)
			}
		})
	})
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
