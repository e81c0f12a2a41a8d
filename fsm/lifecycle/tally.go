package lifecycle

// Tally is what a node has reported about its signatures with one instance, up to a record of
// its journal. Released never decreases, even if the journal is lost.
type Tally struct {
	Rev      uint64  `cbor:"1,keyasint"`
	Key      KeyID   `cbor:"2,keyasint"`
	Version  uint64  `cbor:"3,keyasint"`
	Node     NodeID  `cbor:"4,keyasint"`
	KID      string  `cbor:"5,keyasint"`
	Released uint64  `cbor:"6,keyasint"`           // signatures that were released
	Open     uint64  `cbor:"7,keyasint,omitempty"` // uses of the key without a recorded outcome: each signature may have been released
	LastAt   Instant `cbor:"8,keyasint,omitempty"` // of the last release or use, by the node's clock
	Seq      uint64  `cbor:"9,keyasint"`           // the record of the journal up to which this counts
}

// LedgerHead is the position up to which a node's signature journal is counted in the log.
// Its hash protects the journal: after a change to an older record, the hash cannot be
// reached again.
type LedgerHead struct {
	Rev      uint64        `cbor:"1,keyasint"`
	Node     NodeID        `cbor:"2,keyasint"`
	Seq      uint64        `cbor:"3,keyasint"`
	Hash     []byte        `cbor:"4,keyasint"` // of record Seq
	At       Instant       `cbor:"5,keyasint"` // by the node's clock: all earlier records are counted
	Released uint64        `cbor:"6,keyasint"` // by all instances of the node, in total
	Breaks   []LedgerBreak `cbor:"7,keyasint,omitempty"`

	// Acknowledged is the index of the entry that acknowledged all earlier breaks. From Format 5 on.
	Acknowledged uint64 `cbor:"8,keyasint,omitempty"`
}

// UnacknowledgedBreak returns the latest break, or nil if there is none or an admin has
// acknowledged it. h may be nil.
func (h *LedgerHead) UnacknowledgedBreak() *LedgerBreak {
	if h == nil || len(h.Breaks) == 0 || h.Breaks[len(h.Breaks)-1].Index < h.Acknowledged {
		return nil
	}
	return &h.Breaks[len(h.Breaks)-1]
}

// LedgerBreak records that a node has lost its signature journal and begun a new one: the
// disk was lost, or records were changed or removed. Signatures between KnownAt and At are in
// no count. For earlier ones, only the counts remain.
type LedgerBreak struct {
	At      Instant `cbor:"1,keyasint" json:"at"`       // first report from the new journal
	KnownAt Instant `cbor:"2,keyasint" json:"known_at"` // LedgerHead.At of the old one
	Seq     uint64  `cbor:"3,keyasint" json:"seq"`      // its last counted record
	Index   uint64  `cbor:"4,keyasint" json:"index"`    // the entry with this report; older counts refer to the old journal
}
