package state

import (
	"bytes"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Operation is a request that was decided, identified by principal and RequestID, so that a
// repeat gets the first answer, be it a refusal.
type Operation struct {
	Rev       uint64            `cbor:"1,keyasint"`
	RequestID string            `cbor:"2,keyasint"`
	Actor     string            `cbor:"3,keyasint"`
	Digest    []byte            `cbor:"4,keyasint"` // SHA-256 of the request as asked
	Kind      command.Kind      `cbor:"5,keyasint"`
	At        lifecycle.Instant `cbor:"6,keyasint"`
	Outcome   Outcome           `cbor:"7,keyasint"`
}

const (
	// OperationsKept is how long a RequestID is remembered, in Clock time.
	OperationsKept = lifecycle.Day
	// evictPerEntry is how many old operations are deleted for each new one, so that the
	// table shrinks while it is used.
	evictPerEntry = 2
	// maxRequestAhead is how far the time in a RequestID may be ahead of Clock. Otherwise
	// an id could be remembered for ever.
	maxRequestAhead = lifecycle.Hour
)

// replay looks a request up. done is true if the entry must not be executed.
func (x *tx) replay() (o Outcome, done bool) {
	h := x.head
	if h.RequestID == "" {
		return o, false
	}
	at, err := command.RequestTime(h.RequestID)
	if err != nil {
		return refuse(Invalid, "", "%v", err), true
	}
	if at < x.clock.Add(-OperationsKept) {
		return refuse(StaleRequestID, h.RequestID, "the request id is older than %s: whether it was carried out is no longer known here; look at the key, then use a new id", OperationsKept), true
	}
	if at > max(x.clock, h.At).Add(maxRequestAhead) { // h.At is later only while Clock is at its limit
		return refuse(StaleRequestID, h.RequestID, "the request id lies more than %s in the future: set the caller's clock", maxRequestAhead), true
	}
	b := x.coldGet(TableOperations, operationKey(h.Actor, h.RequestID))
	if b == nil {
		return o, false
	}
	var op Operation
	if err := command.Unmarshal(b, &op); err != nil {
		panic(&Corruption{Index: x.index, Err: err})
	}
	op.Outcome.restoreDetails(x.coldGet(TableOperationDetails, operationKey(h.Actor, h.RequestID)))
	return op.Answer(h.RequestDigest), true
}

// Answer returns the answer to a repeat: the first outcome, or a refusal if the same id
// came with other content.
func (op *Operation) Answer(digest []byte) Outcome {
	if !bytes.Equal(op.Digest, digest) {
		return refuse(RequestIDReused, op.RequestID, "this request id was used for another request at %s: use a new one", op.At)
	}
	o := op.Outcome
	o.Replayed = true
	return o
}

// remember stores the operation and deletes a few old ones.
func (x *tx) remember(kind command.Kind, o Outcome) {
	if x.head.RequestID == "" {
		return
	}
	x.putOperation(kind, o)
	x.forgetOperations(1)
}

func (x *tx) putOperation(kind command.Kind, o Outcome) {
	h := x.head
	key := operationKey(h.Actor, h.RequestID)
	op := Operation{Rev: x.index, RequestID: h.RequestID, Actor: h.Actor, Digest: h.RequestDigest, Kind: kind, At: h.At, Outcome: x.storeDetails(key, o)}
	x.coldAdd(TableOperations, key, command.Marshal(&op)) // replay found none
	if at, err := command.RequestTime(h.RequestID); err == nil && (x.requested == 0 || at < x.requested) {
		x.requested = at
	}
}

// forgetOperations deletes some old operations, in proportion to n new ones. It comes after
// putOperation.
func (x *tx) forgetOperations(n int) {
	first := lifecycle.Instant(0)
	if x.remembered != nil {
		first = *x.remembered
	}
	if first == 0 || first < x.clock.Add(-OperationsKept) {
		first = x.evict(TableOperations, evictPerEntry*n, operationTime)
	}
	if first == 0 || x.requested < first {
		first = x.requested // this entry's operations are not in the table yet
	}
	if x.remembered != nil {
		*x.remembered = first
	}
}

// operationTime returns the time in the key of an operation.
func operationTime(key string) (lifecycle.Instant, error) {
	return command.RequestTime(key[:min(len(key), command.MaxRequestIDSize)])
}

// evict deletes up to n old rows of a table whose keys sort by time. It returns the time of the
// first one that stays, 0 if there is none.
func (x *tx) evict(t Table, n int, timeOf func(key string) (lifecycle.Instant, error)) (first lifecycle.Instant) {
	var old []string
	x.cold.Ascend(t, "", func(key string, _ []byte) bool {
		at, err := timeOf(key)
		if err != nil {
			panic(&Corruption{Index: x.index, Err: err})
		}
		if len(old) == n || at >= x.clock.Add(-OperationsKept) {
			first = at
			return false
		}
		old = append(old, key)
		return true
	})
	for _, key := range old {
		x.coldDrop(t, key)
		if t == TableOperations {
			x.coldDrop(TableOperationDetails, key)
		}
	}
	return first
}
