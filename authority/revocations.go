package authority

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/authority/batch"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Many single certificates are often revoked at the same time: after an incident, or by a
// service that revokes the certificate of each workload that ends. Revocations that arrive
// while a log entry is being written share the next entry. A single one is proposed at
// once.

// revocations combines requests into log entries.
type revocations = batch.Batcher[*command.RevocationRequest, committed]

// committed is the outcome of a request and the time of its log entry.
type committed struct {
	state.Outcome
	at lifecycle.Instant
}

// commit proposes a command that was planned on v and whose dry run succeeded.
func (s *Service) commit(ctx context.Context, v *state.View, cmd *command.Command) (committed, error) {
	defer requesttime.Begin(ctx, requesttime.Commit).End()
	e := committed{at: cmd.Header.At}
	var err error
	if r := batchable(v, cmd); r == nil {
		e.Outcome, err = s.ledger.Propose(ctx, cmd)
	} else if e, err = s.revocations.Do(ctx, r); err != nil && ctx.Err() != nil && !errors.Is(err, ledger.ErrIndeterminate) {
		err = fmt.Errorf("%w: %w", ledger.ErrIndeterminate, err) // its entry may still be committed
	}
	if err != nil {
		return committed{}, fmt.Errorf("propose %s: %w", cmd.Body.Kind(), err)
	}
	return e, nil
}

// batchable returns the request in a command that may share a log entry, and nil for other
// commands. A shared entry cannot record a person.
func batchable(v *state.View, cmd *command.Command) *command.RevocationRequest {
	c, ok := cmd.Body.(*command.RevokeCertificates)
	if !ok || cmd.Header.Person != "" {
		return nil
	}
	r := c.AsRequest(&cmd.Header)
	if r == nil || reportsLogin(v, r.Item) {
		return nil
	}
	return r
}

// reportsLogin reports whether an item may block a login. Its response lists what the entry's fence stops,
// so it needs an entry of its own.
func reportsLogin(v *state.View, it command.RevokeItem) bool {
	if !it.Reason.IsCompromise() {
		return false
	}
	row, err := v.Certificate(it.Serial)
	return err != nil || (row != nil && v.PrincipalByCert(hex.EncodeToString(row.SPKIHash)) != nil)
}

// proposeRevocations proposes one entry for many requests. Each had its own dry run, and
// Apply judges each by itself.
func (s *Service) proposeRevocations(ctx context.Context, requests []*command.RevocationRequest) ([]committed, error) {
	c := &command.GatherRevocations{Requests: make([]command.RevocationRequest, len(requests))}
	for i, r := range requests {
		c.Requests[i] = *r
	}
	cmd := s.commandOf(systemActor, c)
	o, err := s.ledger.Propose(ctx, cmd)
	if err == nil {
		err = o.Err() // of the whole entry: nothing was done
	}
	if err != nil {
		return nil, err
	}
	all := make([]committed, len(o.Requests))
	for i := range o.Requests {
		all[i] = committed{o.Requests[i], cmd.Header.At}
	}
	return all, nil
}
