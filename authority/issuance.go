package authority

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/batch"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/state"
)

// Every node announces and records its certificates in batches. The leader combines the
// batches of all nodes: those that arrive while a log entry is being written share the next
// entry. A single one is proposed at once, as an entry of its own kind.

// issuances combines batches into log entries.
type issuances = batch.Batcher[issuancePart, state.Outcome]

// issuancePart is one batch of a node: RecordIssued, IssueCertificates or IssueIntents.
type issuancePart struct {
	actor string
	body  command.Body
}

// maxSharedBytes bounds the size of one entry, so that a large one does not delay the
// heartbeats to a follower.
const maxSharedBytes = 256 << 10

// leastItemBytes is the least size that is counted for a certificate. It keeps the number
// of certificates in an entry below command.MaxGatheredCerts.
const leastItemBytes = maxSharedBytes / command.MaxGatheredCerts

// bytes returns the approximate size of the part in a log entry.
func (p issuancePart) bytes() (n int) {
	switch c := p.body.(type) {
	case *command.RecordIssued:
		for i := range c.Items {
			n += max(len(c.Items[i].DER)+32, leastItemBytes)
		}
	case *command.IssueCertificates:
		for i := range c.Items {
			n += len(c.Items[i].DER) + describedBytes(&c.Items[i].IssueItem)
		}
	case *command.IssueIntents:
		for i := range c.Items {
			n += describedBytes(&c.Items[i])
		}
	}
	return n
}

func describedBytes(it *command.IssueItem) int {
	n := leastItemBytes + len(it.Subject)
	for _, l := range [][]string{it.DNS, it.IPs, it.URIs, it.Emails, it.UPNs, {it.DN}} {
		for _, name := range l {
			n += len(name) + 2
		}
	}
	return n
}

// commitIssuance proposes what a node announces or records. The caller has checked the
// node.
func (s *Service) commitIssuance(ctx context.Context, p issuancePart) (state.Outcome, error) {
	o, err := s.issuances.Do(ctx, p)
	if err != nil && ctx.Err() != nil && !errors.Is(err, ledger.ErrIndeterminate) {
		err = fmt.Errorf("%w: %w", ledger.ErrIndeterminate, err) // its entry may still be committed
	}
	if err != nil {
		return o, fmt.Errorf("propose %s: %w", p.body.Kind(), err)
	}
	return o, o.Err()
}

// proposeIssuances proposes one entry for the parts of many nodes. Apply judges each part
// by itself.
func (s *Service) proposeIssuances(ctx context.Context, parts []issuancePart) ([]state.Outcome, error) {
	if len(parts) == 1 {
		o, err := s.ledger.Propose(ctx, s.commandOf(parts[0].actor, parts[0].body))
		return []state.Outcome{o}, err
	}
	c := &command.GatherIssuance{}
	var records, unannounced, announcements []int // index in parts of each
	for i, p := range parts {
		switch b := p.body.(type) {
		case *command.RecordIssued:
			c.Records, records = append(c.Records, *b), append(records, i)
		case *command.IssueCertificates:
			c.Unannounced, unannounced = append(c.Unannounced, *b), append(unannounced, i)
		case *command.IssueIntents:
			c.Announcements, announcements = append(c.Announcements, *b), append(announcements, i)
		}
	}
	o, err := s.ledger.Propose(ctx, s.commandOf(systemActor, c))
	if err == nil {
		err = o.Err() // of the whole entry: nothing was done
	}
	if err == nil && len(o.Requests) != len(parts) {
		err = fmt.Errorf("%d answers for %d parts", len(o.Requests), len(parts))
	}
	if err != nil {
		return nil, err
	}
	all := make([]state.Outcome, len(parts))
	for i, at := range slices.Concat(records, unannounced, announcements) { // the order of the entry
		all[at] = o.Requests[i]
	}
	return all, nil
}
