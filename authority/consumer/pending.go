package consumer

import (
	"container/list"
	"fmt"
	"sync"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const maxOpen = 16_384 // challenges in memory, over all consumers; some hundred bytes each

// recipient is the only caller that may answer a challenge.
type recipient struct {
	consumer, instance string
	key                lifecycle.KeyID
}

// pending is a challenge that waits for its answer.
type pending struct {
	recipient
	id        string
	expiresAt lifecycle.Instant
	good      map[string]uint16 // kid -> bit n: item n is good
	element   *list.Element     // in challenges.byConsumer

	algorithmOf   uint64 // the version of the AlgorithmTest; 0 = there is none
	algorithmGood uint16
}

// challenges are the open challenges of this node. They are only in memory: after a restart
// the consumer asks for a new one.
type challenges struct {
	mu          sync.Mutex // keeps the indexes consistent, and lets only one answer take a challenge
	byID        map[string]*pending
	byRecipient map[recipient]*pending
	byConsumer  map[string]*list.List // of *pending, oldest first; never empty
}

// add stores a challenge. It replaces an older one of the same instance, and the oldest of
// a consumer that has too many, so that no consumer fills the memory.
func (cs *challenges) add(p *pending, now lifecycle.Instant, most int) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if old := cs.byRecipient[p.recipient]; old != nil {
		cs.remove(old)
	}
	cs.trim(p.consumer, now, most-1)
	if len(cs.byID) >= maxOpen {
		for consumer := range cs.byConsumer {
			cs.trim(consumer, now, maxOpen)
		}
	}
	if len(cs.byID) >= maxOpen {
		return fmt.Errorf("%w: %d challenges are open on this node", ledger.ErrBusy, len(cs.byID))
	}
	if cs.byConsumer[p.consumer] == nil {
		cs.byConsumer[p.consumer] = list.New()
	}
	p.element = cs.byConsumer[p.consumer].PushBack(p)
	cs.byID[p.id], cs.byRecipient[p.recipient] = p, p
	return nil
}

// take returns a challenge, or nil. It removes the challenge only if r is its recipient.
func (cs *challenges) take(id string, r recipient) *pending {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	p := cs.byID[id]
	if p != nil && p.recipient == r {
		cs.remove(p)
	}
	return p
}

// trim removes a consumer's expired challenges, and its oldest ones beyond limit.
func (cs *challenges) trim(consumer string, now lifecycle.Instant, limit int) {
	for own := cs.byConsumer[consumer]; own != nil && own.Len() > 0; {
		oldest := own.Front().Value.(*pending)
		if own.Len() <= limit && now < oldest.expiresAt {
			return
		}
		cs.remove(oldest)
	}
}

func (cs *challenges) remove(p *pending) {
	delete(cs.byID, p.id)
	delete(cs.byRecipient, p.recipient)
	own := cs.byConsumer[p.consumer]
	if own.Remove(p.element); own.Len() == 0 {
		delete(cs.byConsumer, p.consumer)
	}
}
