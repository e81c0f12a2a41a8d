package consumercmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

const sidecarHelp = `

			With --sidecar-of, the command continues for up to 20s after SIGTERM. If the service's port
			refuses connections by then, and has accepted one before, this machine's report expires at
			once, so that a deleted pod does not block a revocation. The consumer must be ephemeral.`

// Together, these fit in the 30 s that Kubernetes gives a pod to stop. If the service uses all of them, a
// native sidecar gets its signal as the service is killed, and has only 2 s.
const (
	serviceStopTimeout   = 20 * time.Second
	serviceCheckInterval = time.Second
	stopCheckInterval    = 100 * time.Millisecond // after the signal
	reportDrainTimeout   = 3 * time.Second        // a report that arrived after the end would undo it
	endReportTimeout     = 5 * time.Second
)

// A sidecar ends a machine's report when both the agent and its service stop. A signal alone is not
// enough, because the service keeps verifying while only the agent restarts.
type sidecar struct {
	follower *client.Follower
	address  string // of the service
	dial     func(ctx context.Context, network, address string) (net.Conn, error)

	wasListening bool // without it, a wrong address would pass for a stopped service
}

func checkSidecarFlag(s *cmdutil.Session) error {
	if !s.IsSet("sidecar-of") {
		return nil
	}
	if s.Bool("once") {
		return cmdutil.Usagef("--sidecar-of cannot be used with --once")
	}
	_, port, errAddress := net.SplitHostPort(s.String("sidecar-of"))
	if _, errPort := strconv.ParseUint(port, 10, 16); errAddress != nil || errPort != nil {
		return cmdutil.Usagef("--sidecar-of must be the HOST:PORT on which the service listens, such as 127.0.0.1:8080")
	}
	return nil
}

// run keeps the agent running until ctx ends, and then for as long as it waits for the service.
func (c *sidecar) run(ctx context.Context, agent func(context.Context) error) error {
	detached := context.WithoutCancel(ctx)
	agentCtx, stopAgent := context.WithCancel(detached)
	var stopped bool
	var stoppedAt time.Time
	var running sync.WaitGroup
	running.Go(func() { c.checkEphemeral(agentCtx) })
	running.Go(func() {
		defer stopAgent()
		stopped = c.awaitStop(agentCtx, ctx.Done())
		stoppedAt = time.Now()
	})
	err := agent(agentCtx)
	stopAgent()
	running.Wait()
	if err != nil {
		return err
	}
	time.Sleep(serviceCheckInterval - time.Since(stoppedAt)) // the service may only be restarting
	if !stopped || !c.hasStopped(detached) {
		c.follower.Log.Warn("the service was not seen to stop, so this machine's report stays valid", "address", c.address, "was_listening", c.wasListening)
		return nil
	}
	return c.endReport(detached)
}

// awaitStop waits for the signal, and reports whether the service stops within serviceStopTimeout of it.
func (c *sidecar) awaitStop(ctx context.Context, signal <-chan struct{}) bool {
	for signaled := false; !signaled; {
		if !c.wasListening {
			c.wasListening = c.connect(ctx) == nil
		}
		select {
		case <-ctx.Done():
			return false
		case <-signal:
			signaled = true
		case <-time.After(serviceCheckInterval):
		}
	}
	ctx, cancel := context.WithTimeout(ctx, serviceStopTimeout)
	defer cancel()
	for !c.hasStopped(ctx) {
		if !c.wasListening || !sleepUntil(ctx, time.Now().Add(stopCheckInterval)) {
			return false
		}
	}
	return true
}

// hasStopped requires a refused connection, because an overloaded service causes other errors too.
func (c *sidecar) hasStopped(ctx context.Context) bool {
	err := c.connect(ctx)
	if err == nil {
		c.wasListening = true
	}
	return c.wasListening && errors.Is(err, syscall.ECONNREFUSED)
}

func (c *sidecar) connect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, serviceCheckInterval)
	defer cancel()
	conn, err := c.dial(ctx, "tcp", c.address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// checkEphemeral warns early, because the log of a deleted pod is lost. The agent logs failed requests.
func (c *sidecar) checkEphemeral(ctx context.Context) {
	f := c.follower
	if con, err := f.Client.Consumer(ctx, f.Consumer); err == nil && !con.Ephemeral {
		f.Log.Warn("--sidecar-of cannot end the report, because the consumer is not ephemeral", "hint", "chancery consumer register "+f.Consumer+" --replace --ephemeral")
	}
}

func (c *sidecar) endReport(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, endReportTimeout)
	defer cancel()
	f := c.follower
	ended, err := f.Client.EndReport(ctx, f.Consumer, wire.EndReport{Key: f.Key, Instance: f.Instance})
	if err != nil {
		return fmt.Errorf("end this machine's report: %w", err)
	}
	f.Log.Info("the service has stopped, and this machine's report has ended", "instance", ended.Instance)
	return nil
}
