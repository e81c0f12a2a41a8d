package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// ConfirmPurpose confirms that a key is still needed, and why.
type ConfirmPurpose struct {
	BusinessReason string `json:"business_reason"`
	ConfirmBy      Time   `json:"confirm_by,omitzero"` // absent = the time from the cluster settings
}

// SignatureReport lists the signatures of a key according to the journals of the nodes, and
// says how complete it is. Only the first page has the counts.
type SignatureReport struct {
	Key      string          `json:"key"`
	Since    Time            `json:"since"`    // null = since the key was created
	Until    Time            `json:"until"`    // null = until now
	Complete bool            `json:"complete"` // the parts of all nodes are known: see nodes
	Released uint64          `json:"released"` // by the nodes that have answered
	Open     uint64          `json:"open"`     // uses of the key without a recorded outcome: each signature may have been released
	Callers  []CallerCount   `json:"callers"`  // those with the most signatures first
	Others   uint64          `json:"others"`   // released for callers who are not listed
	Days     []DayCount      `json:"days"`     // the newest 400 days with signatures, oldest first
	Items    []SignatureUse  `json:"items"`    // released signatures, oldest first
	OpenUses []SignatureUse  `json:"open_uses"`
	Nodes    []LedgerOfANode `json:"nodes"`
	Next     Text            `json:"next"`
	Position Position        `json:"position"`
	AsOf     Time            `json:"as_of"`

	Canaries uint64   `json:"canaries,omitempty"` // the part of released that is known to be test signatures for verifiers
	Warnings []string `json:"warnings,omitempty"` // what the result does not cover, besides nodes
}

// DayCount is the number of signatures released on one day in UTC.
type DayCount struct {
	Day      string `json:"day"` // as 2006-01-02
	Released uint64 `json:"released"`
	Canaries uint64 `json:"canaries,omitempty"` // the part of released that is known to be canaries
}

// CallerCount is the number of signatures for one caller.
type CallerCount struct {
	Caller   string `json:"caller"`
	Released uint64 `json:"released"`
	Open     uint64 `json:"open"`
	Canaries uint64 `json:"canaries,omitempty"` // the part of released that is known to be canaries
}

// SignatureUse is one record of a node's journal.
type SignatureUse struct {
	At        Time   `json:"at"`
	Node      string `json:"node"`
	Version   uint64 `json:"version"`
	KID       string `json:"kid"`
	Caller    string `json:"caller"`
	Digest    string `json:"digest"` // of the signed input, hex
	RequestID string `json:"request_id"`
	Remote    Text   `json:"remote"`
	Index     uint64 `json:"index"` // for strict keys the log entry that records it, otherwise the state in which the request was admitted
	Verb      string `json:"verb"`
	Seq       uint64 `json:"seq"`
	Hash      string `json:"hash"`
}

// How much of a node's journal is known.
const (
	LedgerComplete    = "complete"    // all uses in the time range are counted
	LedgerPartial     = "partial"     // it answered, but not for the whole time range
	LedgerUnreachable = "unreachable" // only its last report to the cluster is known
	LedgerRemoved     = "removed"     // likewise, and it is not a member any more
)

// LedgerOfANode says how much is known about one node.
type LedgerOfANode struct {
	Node        string           `json:"node"`
	ID          lifecycle.NodeID `json:"id"`
	State       string           `json:"state"`    // complete, partial, unreachable or removed
	KnownTo     Time             `json:"known_to"` // all earlier uses of the key are counted; null = none are known
	Why         Text             `json:"why"`      // what is missing; null if complete
	Released    uint64           `json:"released"` // in the time range, according to its own journal
	Open        uint64           `json:"open"`
	Tallied     uint64           `json:"tallied"`      // released since the key was created, according to its last report in the log
	TalliedOpen uint64           `json:"tallied_open"` // likewise, without a recorded outcome
	TalliedTo   Time             `json:"tallied_to"`
	Missing     uint64           `json:"missing"` // reported, and in no journal
	HeadSeq     uint64           `json:"head_seq,omitempty"`
	Head        Text             `json:"head"`
}

// What the log knows about a signature of a strict key.
const (
	SignatureRecorded    = "recorded"
	SignatureNotRecorded = "not_recorded" // the cluster did not release it, except perhaps as a canary
	SignatureUnknown     = "unknown"      // it need not be in the log, or no node could check
)

// Whether a signature was recorded before or after the time since which its key is
// compromised.
const (
	BeforeCompromise = "before"
	AfterCompromise  = "after"
)

// SignatureRecord says where the log records a signature of a strict key.
type SignatureRecord struct {
	State            string `json:"state"` // recorded, not_recorded or unknown
	Why              Text   `json:"why"`
	Index            uint64 `json:"index,omitempty"`
	At               Time   `json:"at"`         // by the clock of the node that proposed the entry
	By               Text   `json:"by"`         // who requested the signature; only for callers who may read the log
	RequestID        Text   `json:"request_id"` // likewise
	CompromisedSince Time   `json:"compromised_since"`
	Stands           Text   `json:"stands"` // before or after compromised_since; null if that is unknown
}

// SignedCanary says that the signed text is a canary: a node signed it so that a consumer
// could prove which key it has loaded. It shows only that the signer has the key, and is no
// statement of the key's owner. It is never recorded.
type SignedCanary struct {
	Consumer string `json:"consumer"` // for which it was made
	Instance string `json:"instance"` // of the consumer
}
