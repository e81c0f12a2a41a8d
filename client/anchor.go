package client

import (
	"errors"
	"net/http"
	"strconv"

	"github.com/chancery-project/chancery/transport/wire"
)

// anchor is the highest position that the client has seen. Epoch 0 = none.
type anchor struct{ epoch, index uint64 }

// Seen returns the highest position that any answer named.
func (c *Client) Seen() (epoch, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.anchor.epoch, c.anchor.index
}

// Anchor makes later reads see at least this position, for instance that of another process's
// change. TrustSet and WaitForKRL drop a position that a majority of the voters contradicts.
func (c *Client) Anchor(epoch, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.anchor.epoch == 0 || c.anchor.epoch == epoch && index > c.anchor.index {
		c.anchor = anchor{epoch, index}
	}
}

// ReAnchor forgets the position. Call it after an *EpochChanged, once somebody has checked
// what the restored cluster knows.
func (c *Client) ReAnchor() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.anchor = anchor{}
}

// acceptRecovery reports whether err is a change to a newer epoch that Config.OnRecovery accepts.
func (c *Client) acceptRecovery(err error) bool {
	changed, ok := errors.AsType[*EpochChanged](err)
	if !ok || changed.Now < changed.Was || c.cfg.OnRecovery == nil {
		return false
	}
	c.recoveryMu.Lock()
	defer c.recoveryMu.Unlock()
	if epoch, _ := c.Seen(); epoch >= changed.Now {
		return true // accepted by a concurrent call
	}
	if !c.cfg.OnRecovery(*changed) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.anchor = anchor{epoch: changed.Now}
	return true
}

// missedRecovery reports whether err comes from a node that is still in an earlier epoch.
func missedRecovery(err error) bool {
	changed, ok := errors.AsType[*EpochChanged](err)
	return ok && changed.Now < changed.Was
}

// includes reports whether the cluster was recovered and still has everything that was seen.
func includes(h http.Header, seen anchor) bool {
	epoch, index, err := wire.ParseEventID(h.Get(wire.HeaderFormer))
	return err == nil && epoch == seen.epoch && seen.index <= index
}

func (a anchor) stamp(h http.Header) {
	if a.epoch != 0 {
		h.Set(wire.HeaderMinEpoch, strconv.FormatUint(a.epoch, 10))
		h.Set(wire.HeaderMinIndex, strconv.FormatUint(a.index, 10))
	}
}

// observe updates the anchor from an answer. asked is the anchor that was sent. Only the
// answer to a read must not be older than it.
func (c *Client) observe(h http.Header, asked anchor, read bool) error {
	epoch, errE := strconv.ParseUint(h.Get(wire.HeaderEpoch), 10, 64)
	index, errI := strconv.ParseUint(h.Get(wire.HeaderIndex), 10, 64)
	if errE != nil || errI != nil || epoch == 0 {
		return nil // an error before any state was read has no position
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.anchor.epoch == 0 && read && h.Get(wire.HeaderFreshness) == wire.Stale && h.Get(wire.HeaderAsOf) == "":
		// No leader has confirmed this node's state yet, so it may be replaying an old epoch.
	case c.anchor.epoch == 0:
		c.anchor = anchor{epoch, index}
	case c.anchor.epoch != epoch && includes(h, c.anchor):
		c.anchor = anchor{epoch, index}
	case c.anchor.epoch != epoch:
		return &EpochChanged{Was: c.anchor.epoch, Now: epoch}
	case read && asked.epoch == epoch && index < asked.index:
		return ErrWentBack
	case index > c.anchor.index:
		c.anchor.index = index
	}
	return nil
}
