package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// Event is one leaf of the lifecycle log. GET /v1/events streams events, and `key history`
// lists them.
type Event struct {
	ID        string         `json:"id"` // EventID; all events of one log entry have the same
	At        Time           `json:"at"`
	Kind      string         `json:"kind"` // "key.revoked", "instance.ready", "node.joined", ...
	Key       Text           `json:"key"`
	Version   Number         `json:"version"` // null if the event is about no version
	KID       Text           `json:"kid"`
	Serial    Text           `json:"serial"`
	Node      Text           `json:"node"`
	Consumer  Text           `json:"consumer"` // that was registered, or has confirmed
	Proposal  Text           `json:"proposal"` // that was opened or ended, or that carried out the change
	Actor     string         `json:"actor"`
	RequestID Text           `json:"request_id"`
	Before    Text           `json:"before"`
	After     Text           `json:"after"`
	Reason    Text           `json:"reason"`
	Detail    string         `json:"detail,omitempty"`
	Data      map[string]any `json:"data"`
	Link      string         `json:"link,omitempty"` // page of the console about it, if the cluster settings have console_url
	Index     uint64         `json:"index"`

	PersonID lifecycle.PersonID `json:"person_id,omitempty"` // who acted as the actor, or requested the certificates, as PROVIDER/NAME
}

// EventClaims is the payload of a webhook's request: the event, and fields with which the
// receiver recognizes requests for others and repeated ones.
type EventClaims struct {
	Event
	Cluster string `json:"cluster"` // id
	Webhook string `json:"webhook"` // its name in the settings
	Number  uint64 `json:"number"`  // number of the event in the cluster's log; it grows, and is the same when the event is sent again
	SentBy  string `json:"sent_by"` // name of the node
	NodeID  string `json:"node_id"` // of that node, as in the certificate
	SentAt  Time   `json:"sent_at"` // of this attempt
}

// LogEntry is one leaf of the lifecycle log. Leaf is the exact text over which the leaf hash
// (RFC 6962) is computed.
type LogEntry struct {
	Number uint64 `json:"number"`
	Leaf   string `json:"leaf"`
	Event  Event  `json:"event"`
}

// LogProof contains proofs (RFC 6962 section 2.1) about the log at the position, which has
// log_size leaves and the root log_root.
type LogProof struct {
	Leaf        *uint64  `json:"leaf,omitempty"`        // number of the requested leaf
	Inclusion   [][]byte `json:"inclusion,omitempty"`   // proof that the log contains it; empty for a log with one leaf
	OldSize     *uint64  `json:"old_size,omitempty"`    // the requested size
	Consistency [][]byte `json:"consistency,omitempty"` // proof that the log is an extension of the one with that size; empty for its own size
	Position    Position `json:"position"`
}

// AuditRecord is one record of the answering node's journal.
type AuditRecord struct {
	Seq       uint64 `json:"seq"`
	At        Time   `json:"at"`
	Node      string `json:"node"`
	Kind      string `json:"kind"`
	Principal string `json:"principal,omitempty"`
	Verb      string `json:"verb,omitempty"`
	Key       string `json:"key,omitempty"`
	Version   uint64 `json:"version,omitempty"`
	KID       string `json:"kid,omitempty"`
	RequestID string `json:"request_id,omitempty"`
	Remote    string `json:"remote,omitempty"`
	Allowed   bool   `json:"allowed"`
	Code      string `json:"code,omitempty"`
	Detail    string `json:"detail,omitempty"`
	Digest    string `json:"digest,omitempty"`
	Index     uint64 `json:"index,omitempty"`
	Prev      string `json:"prev"`
	Hash      string `json:"hash"`

	PersonID lifecycle.PersonID `json:"person_id,omitempty"` // who logged in as the principal, as PROVIDER/NAME
}

// AcknowledgeJournalLoss acknowledges that a node lost audit records.
type AcknowledgeJournalLoss struct {
	Comment string `json:"comment"`
}

// AuditCheck is the result of a node's check of its own journal.
type AuditCheck struct {
	Node    string `json:"node"`
	OK      bool   `json:"ok"`
	Records uint64 `json:"records"`
	Head    string `json:"head"` // hash of the last record, hex: store it elsewhere
	HeadSeq uint64 `json:"head_seq"`
	Why     Text   `json:"why"` // set unless ok

	FirstSeq uint64 `json:"first_seq"` // of the oldest record; 0 if unknown
	FirstAt  Time   `json:"first_at"`  // when its segment was created
	Pruned   bool   `json:"pruned"`    // audit_retention deleted the records before first_seq
}

// InventoryItem is one instance in the inventory.
type InventoryItem struct {
	Key            string              `json:"key"`
	Purpose        lifecycle.Purpose   `json:"purpose"`
	Alg            lifecycle.Algorithm `json:"alg"`
	Bits           int                 `json:"bits,omitempty"`
	Owner          string              `json:"owner"`
	BusinessReason string              `json:"business_reason"`
	Version        uint64              `json:"version"`
	State          lifecycle.State     `json:"state"`
	Node           string              `json:"node"`
	KID            Text                `json:"kid"`
	Condition      lifecycle.Condition `json:"condition"`
	Driver         Text                `json:"driver"`
	CKAID          string              `json:"cka_id"`
	Attributes     []string            `json:"attributes"`
	Extractable    *bool               `json:"extractable"` // null while unknown
	CreatedAt      Time                `json:"created_at"`
	ActivatedAt    Time                `json:"activated_at"`
	InTrustSet     bool                `json:"in_trust_set"`
	Overdue        bool                `json:"overdue"`

	Provenance      lifecycle.Provenance `json:"provenance,omitempty"`
	EscrowKeySHA256 string               `json:"escrow_key_sha256,omitempty"`
}
