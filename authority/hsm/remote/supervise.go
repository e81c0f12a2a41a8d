//go:build unix

package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/internal/stall"
)

// openPatience is the time limit for opening a key store, in multiples of AbandonAfter.
// Drivers use the same factor for their longest calls.
const openPatience = 4

// silence is how long a process may send nothing before it is ended.
const silence = 10 * aliveEvery

// launch starts a process and opens the key store in it.
func (s *Store) launch(ctx context.Context) (*session, error) {
	p, conn, err := s.start()
	if err != nil {
		return nil, err
	}
	next := newSession(p, conn, mostCalls(s.config))
	s.tended.Go(func() { next.run(s.handleMessage) })
	if err := s.handOver(ctx, next); err != nil {
		_ = conn.Close() // this ends the process
		<-next.ended
		s.logins.ended(next, s.config)
		return nil, err
	}
	s.logins = 0
	if s.config.TokenSerial == "" {
		s.config.TokenSerial = s.state.Load().Health.Serial // never log in to another token
	}
	return next, nil
}

// handOver sends the configuration and the PIN to a new process, and waits until the key
// store is open.
func (s *Store) handOver(ctx context.Context, next *session) error {
	ctx, cancel := context.WithTimeout(ctx, openPatience*s.config.AbandonAfter)
	defer cancel()
	c, id, err := next.enter()
	if err != nil {
		return err
	}
	o := opening{Config: s.config, Level: lowest(ctx, s.log)}
	o.Config.LoginUnsure = s.logins > 0
	message, err := appendOpening(beginFrame(nil, kindOpen, id), &o, s.pin)
	if err != nil {
		return err
	}
	// Write directly to the connection, because the link would keep a buffer with the PIN.
	_, err = next.conn.Write(endFrame(message, 0))
	clear(message)
	next.sent(err)
	_, err = next.wait(ctx, c, id)
	if ctx.Err() != nil && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: the PKCS#11 library did not open the token within %v", hsm.ErrUnavailable, openPatience*s.config.AbandonAfter)
	}
	return err
}

// handleMessage handles messages that answer no call.
func (s *Store) handleMessage(f frame) {
	switch f.kind {
	case kindState:
		var now state
		if err := json.Unmarshal(f.payload, &now); err == nil {
			s.state.Store(&now)
		}
	case kindLog:
		repeat(s.log, f.payload)
	}
}

// supervise waits for the end of each process and starts the next, until Close.
func (s *Store) supervise(now *session) {
	var p restartBackoff
	for now != nil {
		began := time.Now()
		s.watch(now, aliveEvery, silence)
		s.logins.ended(now, s.config)
		if s.closed.Load() {
			return
		}
		s.log.Error("the key store's process ended", "why", now.cause)
		now = s.restart(&p, now.cause, time.Since(began))
	}
}

// watch returns when a process has ended. It ends a process that sends nothing for too long.
func (s *Store) watch(now *session, every, silence time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	heard, quiet := uint64(0), time.Duration(0)
	for {
		select {
		case <-now.ended:
			return
		case <-s.life.Done():
			_ = now.conn.Close() // this ends the process
			<-now.ended
			return
		case <-tick.C:
		}
		// Count ticks and do not compare times, because the clock also runs while this
		// process is stopped.
		if n := now.heard.Load(); n != heard {
			heard, quiet = n, 0
		} else if quiet += every; quiet == silence && stall.Confirm(func() bool { return now.heard.Load() == heard }) {
			why := fmt.Sprintf("the process with the PKCS#11 library stood still for %v", silence)
			now.hung.Store(&why)
			now.process.kill()
		}
	}
}

// restart starts processes until one has opened the key store. nil = there will be no other.
func (s *Store) restart(p *restartBackoff, why string, served time.Duration) *session {
	for {
		last := s.state.Load().Health
		if last.Locked {
			return s.giveUp(last.Why)
		}
		if s.logins >= mostUnsure {
			return s.giveUp(fmt.Sprintf("%s, %d times in a row while it logged in. The PIN is not offered again, because each attempt may have counted as a wrong one. "+
				"Look at the token's PIN state with its own tool, then restart the node", why, mostUnsure))
		}
		pause, times := p.next(time.Now(), served)
		s.down.Store(&hsm.Health{Token: last.Token, Serial: last.Serial, Why: fmt.Sprintf("%s%s; next attempt in %v. "+
			"This node signs nothing until one succeeds. If it goes on, look at the module's own log, and for a newer module", why, often(times), pause)})
		s.session.Store(nil)
		if background.Wait(s.life, pause); s.life.Err() != nil {
			return nil
		}
		s.restarts.Add(1)
		next, err := s.launch(s.life)
		if err == nil {
			s.session.Store(next)
			s.down.Store(nil)
			s.log.Warn("the key store's process was started again", "restarts", s.restarts.Load())
			return next
		}
		if s.closed.Load() {
			return nil
		}
		if errors.Is(err, hsm.ErrLocked) {
			return s.giveUp(err.Error())
		}
		s.log.Error("the key store's process does not open the key store", "err", err)
		why, served = err.Error(), 0
	}
}

// giveUp stops all attempts with this PIN until the node is restarted.
func (s *Store) giveUp(why string) *session {
	last := s.state.Load().Health
	s.down.Store(&hsm.Health{Why: why, Locked: true, Token: last.Token, Serial: last.Serial})
	s.session.Store(nil)
	s.log.Error("the PIN is not offered to the token again; signing stops until restart", "why", why)
	return nil
}

// restartBackoff delays restarts. The first pause is short and each further one twice as
// long, until a process has run without problems for a while.
type restartBackoff struct {
	pause time.Duration
	ends  []time.Time // since the last period without problems
}

const (
	firstPause = 100 * time.Millisecond
	lastPause  = 30 * time.Second
	quietTime  = time.Minute
)

// next records an end. It returns the pause, and the number of recent ends.
func (p *restartBackoff) next(now time.Time, served time.Duration) (pause time.Duration, times int) {
	if served >= quietTime {
		p.pause = 0
	}
	p.pause = min(max(2*p.pause, firstPause), lastPause)
	for len(p.ends) > 0 && now.Sub(p.ends[0]) > quietTime {
		p.ends = p.ends[1:]
	}
	p.ends = append(p.ends, now)
	return p.pause, len(p.ends)
}

func often(times int) string {
	if times < 2 {
		return ""
	}
	return fmt.Sprintf(", %d times in the last minute", times)
}
