package authority

import (
	"context"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// recordLoginTimeout limits how long a person's first request waits for the leader.
	recordLoginTimeout = 2 * time.Second
	// recordLoginBackoff keeps requests from waiting again while the cluster cannot commit.
	recordLoginBackoff = 30 * time.Second
)

type nameRecorder struct {
	propose func(context.Context, command.Body) (state.Outcome, error) // Config.Propose

	mu      sync.Mutex // held during a proposal, so that concurrent first requests cause one entry
	retryAt time.Time
}

// RecordLogin stores the caller's name if it is new for that person. An admin can then revoke the
// person under that name, even if they obtained everything under another. The request continues after a
// failure, because the revocation of a name that is not recorded has a warning.
func (s *Service) RecordLogin(ctx context.Context, c Caller) {
	recorded := func() bool { return c.PersonSub == "" || s.View().KnowsPersonName(c.Person, c.PersonSub) }
	if recorded() {
		return
	}
	s.names.mu.Lock()
	defer s.names.mu.Unlock()
	if recorded() || s.clock().Before(s.names.retryAt) {
		return
	}
	// A caller who disconnects must not start the backoff for others.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordLoginTimeout)
	defer cancel()
	if err := s.proposeLogin(ctx, &command.RecordLogin{Node: s.ledger.NodeID(), Person: c.Person, PersonSub: c.PersonSub}); err != nil {
		s.names.retryAt = s.clock().Add(recordLoginBackoff)
		s.log.Warn("cannot record a person's name", "person", c.Person, "err", err)
	}
}

func (s *Service) proposeLogin(ctx context.Context, c *command.RecordLogin) (err error) {
	if s.names.propose != nil {
		_, err = s.names.propose(ctx, c)
	} else {
		_, err = s.Peer(c.Node, "self").RecordLogin(ctx, c)
	}
	return err
}

// RecordLogin commits the name of a person whose ID token the node has verified.
func (p *Peer) RecordLogin(ctx context.Context, c *command.RecordLogin) (state.Outcome, error) {
	n, err := p.identify(ctx, "login.record", c.Node)
	if err != nil {
		return state.Outcome{}, err
	}
	if p.s.View().KnowsPersonName(c.Person, c.PersonSub) { // the node has not applied the entry yet
		return state.Outcome{}, nil
	}
	if p.s.full() {
		return state.Outcome{}, ErrFull
	}
	return p.s.proposeStatement(ctx, n, c, nil)
}
