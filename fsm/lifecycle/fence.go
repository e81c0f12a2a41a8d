package lifecycle

// Fence follows a command that took a right to sign away. The command's entry opens it
// (R, its Index). It is fenced when no correct node releases a signature with that right any
// more, and settled when no Chancery client accepts a signature that was on its way at that
// time. See cluster/lease.
type Fence struct {
	Rev          uint64       `cbor:"1,keyasint"`
	Index        uint64       `cbor:"2,keyasint"`           // R: the entry that opened it
	Cause        string       `cbor:"3,keyasint"`           // kind of its lifecycle leaf: "key.revoked"
	Key          KeyID        `cbor:"4,keyasint,omitempty"` // "" if it is about no key
	Versions     []uint64     `cbor:"5,keyasint,omitempty"`
	Subject      string       `cbor:"6,keyasint,omitempty"` // name of the principal, token or node, if it is about one
	Actor        string       `cbor:"7,keyasint"`
	RequestID    string       `cbor:"8,keyasint,omitempty"`
	OpenedAt     Instant      `cbor:"9,keyasint"`
	FencedAt     Instant      `cbor:"10,keyasint,omitempty"` // 0 = open
	FencedIndex  uint64       `cbor:"11,keyasint,omitempty"`
	SettledAt    Instant      `cbor:"12,keyasint,omitempty"` // 0 = not yet
	SettledIndex uint64       `cbor:"13,keyasint,omitempty"`
	Nodes        []FencedNode `cbor:"14,keyasint,omitempty"` // one for each node that might have signed, sorted by id

	// More is set if the entry had several revocations of key pairs. The fields above describe the
	// first. From Format 9 on.
	More []FencedKey `cbor:"15,keyasint,omitempty" json:",omitempty"`
}

// A FencedKey has the fields of a Fence that differ between the revocations of one entry.
type FencedKey struct {
	Cause    string   `cbor:"1,keyasint"`
	Key      KeyID    `cbor:"2,keyasint"`
	Versions []uint64 `cbor:"3,keyasint"`
	Subject  string   `cbor:"4,keyasint,omitempty"`
}

// Parts returns f, followed by a copy of it for each item of More.
func (f *Fence) Parts() []*Fence {
	parts := []*Fence{f}
	for _, k := range f.More {
		part := *f
		part.Cause, part.Key, part.Versions, part.Subject = k.Cause, k.Key, k.Versions, k.Subject
		part.More = nil
		parts = append(parts, &part)
	}
	return parts
}

// Event returns the kind of the lifecycle leaf that reports the progress of the fence. For
// the Cause "key.revoked" and what = "fenced" it is "key.fenced".
func (f *Fence) Event(what string) string {
	for i := 0; i < len(f.Cause); i++ {
		if f.Cause[i] == '.' {
			if noun := f.Cause[:i]; noun != "instance" && noun != "cert" {
				return noun + "." + what
			}
			break
		}
	}
	return "key." + what
}

// FencedNode says how the right ended on one node.
type FencedNode struct {
	Node    NodeID       `cbor:"1,keyasint" json:"node"`
	Outcome FenceOutcome `cbor:"2,keyasint" json:"outcome"`
	Boot    string       `cbor:"3,keyasint,omitempty" json:"boot_id,omitempty"` // of the process that acknowledged
	At      Instant      `cbor:"4,keyasint" json:"at"`                          // when the leader learned of it, by the leader's clock
}

// FenceOutcome says why a node cannot sign any more.
type FenceOutcome string

const (
	Acked        FenceOutcome = "acked"         // it applied R, and confirmed that its release checks use R
	LeaseExpired FenceOutcome = "lease_expired" // it did not answer, and every lease that it may have had has ended
	GoneNode     FenceOutcome = "removed"       // it was quarantined, fenced and removed before
)
