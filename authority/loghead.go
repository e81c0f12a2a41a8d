package authority

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// LogHeadNamespace is the namespace of a node's SSH signature over a LogHead.
const LogHeadNamespace = "chancery-log"

// Reasons for which a node signs no LogHead.
var (
	ErrCannotVouch    = errors.New("this node is quarantined or has no identity key, so it does not sign the log")
	ErrDrainedVoter   = errors.New("this node is drained, so it does not sign the log until it resumes")
	ErrLogUnconfirmed = errors.New("the cluster was recovered and may lack events, so it does not sign the log yet")
)

// A LogHead states that the log's first Size events have the Merkle root Root, and include every event
// before CompleteUntil.
type LogHead struct {
	Cluster       string
	Epoch         uint64
	Size          uint64
	Root          tlog.Hash
	CompleteUntil time.Time
}

const logHeadFormat = "chancery-log-head/1\ncluster: %s\nepoch: %d\nsize: %d\nroot: %s\ncomplete-until: %s\n"

// Statement returns the text that a node signs.
func (h LogHead) Statement() string {
	return fmt.Sprintf(logHeadFormat, h.Cluster, h.Epoch, h.Size, h.Root, h.CompleteUntil.UTC().Format("2006-01-02T15:04:05.000Z"))
}

// ParseLogHead accepts only what Statement returns, so that all verifiers read the same values.
func ParseLogHead(statement string) (h LogHead, err error) {
	var root, until string
	_, err = fmt.Sscanf(statement, logHeadFormat, &h.Cluster, &h.Epoch, &h.Size, &root, &until)
	if err == nil {
		h.Root, err = tlog.ParseHash(root)
	}
	if err == nil {
		h.CompleteUntil, err = time.Parse(time.RFC3339, until)
	}
	if err != nil || h.Statement() != statement {
		return LogHead{}, errors.New("the statement is not in the format chancery-log-head/1")
	}
	return h, nil
}

// SignLogHead signs the head of the log's first size events with this node's identity key.
func (s *Service) SignLogHead(ctx context.Context, caller Caller, size uint64) (_ LogHead, signature []byte, _ error) {
	now := s.clock() // before the read, which then includes everything that was committed by now
	fresh, err := s.ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return LogHead{}, nil, fmt.Errorf("confirm that the log is current: %w", err)
	}
	if err := s.decide(ctx, fresh.View, Request{Caller: caller}, permission.LogRead); err != nil {
		return LogHead{}, nil, err
	}
	if err := s.checkCanVouch(fresh.View); err != nil {
		return LogHead{}, nil, err
	}
	head, err := logHeadAt(fresh.View, size, now)
	if err != nil {
		return LogHead{}, nil, err
	}
	signature, err = sshsign.SignWith(s.key, LogHeadNamespace, []byte(head.Statement()))
	return head, signature, err
}

func (s *Service) checkCanVouch(v *state.View) error {
	me := v.Node(s.ledger.NodeID())
	if me != nil && me.DrainedUntil != 0 {
		return ErrDrainedVoter
	}
	if s.key == nil || me == nil || me.Status != lifecycle.Member {
		return ErrCannotVouch
	}
	if v.AwaitsConfirmation() {
		return ErrLogUnconfirmed
	}
	if s.checkClock == nil {
		return nil
	}
	if err := s.checkClock(); err != nil {
		return Refuse(state.ClockUnsure, "set this node's clock; chancery status shows the clocks", "%v, so this node does not sign the log", err)
	}
	return nil
}

// logHeadAt returns the head of the first size events of v, which was current at now.
func logHeadAt(v *state.View, size uint64, now time.Time) (LogHead, error) {
	at := v.Position()
	if size == 0 || size > at.LogSize {
		return LogHead{}, Refuse(state.Invalid, "chancery log verify prints the number of events", "size must be from 1 to %d, not %d", at.LogSize, size)
	}
	root, err := tlog.TreeHash(int64(size), v.Hashes())
	if err != nil {
		return LogHead{}, fmt.Errorf("compute the root of %d events: %w", size, err)
	}
	until := now.UnixMilli()
	err = v.Leaves(size, func(_ uint64, omitted *state.Leaf, _ []byte) bool {
		until = min(until, int64(omitted.At))
		return false
	})
	return LogHead{Cluster: v.Cluster().ID, Epoch: at.Epoch, Size: size, Root: root, CompleteUntil: time.UnixMilli(until).UTC()}, err
}
