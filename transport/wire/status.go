package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// Status is the cluster as one node sees it. The problems come first.
type Status struct {
	Cluster        string       `json:"cluster"`
	Epoch          uint64       `json:"epoch"`
	Format         FormatStatus `json:"format"`
	Leader         Text         `json:"leader"`
	Term           uint64       `json:"term"`
	Quorum         Quorum       `json:"quorum"`
	Nodes          []NodeStatus `json:"nodes"`
	Keys           KeyCounts    `json:"keys"`
	OpenFences     []OpenFence  `json:"open_fences"`
	OpenProposals  int          `json:"open_proposals"`
	LastSnapshotAt Time         `json:"last_snapshot_at"`
	Problems       []Problem    `json:"problems"`
	AnsweredBy     string       `json:"answered_by"`
	Position       Position     `json:"position"`
	AsOf           Time         `json:"as_of"`
	Freshness      string       `json:"freshness"`

	SignedChanges lifecycle.SignedChanges `json:"signed_changes,omitempty"`

	Redundancy *Redundancy `json:"redundancy,omitempty"`

	// Regions lists the regions of the members by name. It is absent if no member has a region.
	Regions []RegionStatus `json:"regions,omitempty"`

	FormatRaise *FormatRaise `json:"format_raise,omitempty"` // nil unless an upgrade is unfinished

	// Notices list access that is wider than it should be. They do not affect the cluster's health.
	Notices []Problem `json:"notices,omitempty"`

	Warnings []string `json:"warnings,omitempty"` // what the result does not cover
}

// FormatRaise announces the automatic switch to a newer format, after which no node can be downgraded.
type FormatRaise struct {
	At       Time     `json:"at,omitzero"`         // omitted while WaitsFor is set
	WaitsFor []string `json:"waits_for,omitempty"` // nodes that run an older release or set hold_format
	Warning  string   `json:"warning,omitempty"`   // what operators must do first
}

// Redundancy says how many more nodes may fail before changes become impossible, or no node can sign
// with a key or CA in use. Quorum.CanLose counts only voters.
type Redundancy struct {
	CanLose int    `json:"can_lose"`
	Why     string `json:"why,omitempty"` // the keys that set the limit; absent if the voters alone do
}

// RegionStatus says what the loss of all nodes in a region would mean, in addition to the nodes that
// are down already.
type RegionStatus struct {
	Region    string   `json:"region"`
	Voters    []string `json:"voters"`    // names
	Reachable int      `json:"reachable"` // those of Voters that count toward the quorum now

	// QuorumAfterLoss is kept, lost or unknown. It is unknown if it depends on where the voters
	// without a region are.
	QuorumAfterLoss string `json:"quorum_after_loss"`

	// OnlyCopies names the keys and CAs in use that no node in another region is known to sign with.
	OnlyCopies string `json:"only_copies,omitempty"`
}

// Values of RegionStatus.QuorumAfterLoss.
const (
	QuorumKept    = "kept"
	QuorumLost    = "lost"
	QuorumUnknown = "unknown"
)

// FormatStatus says which format the log entries have.
type FormatStatus struct {
	Current    uint64 `json:"current"`
	CanRaiseTo uint64 `json:"can_raise_to"`
}

// Quorum counts voters. CanLose says how many more may fail before changes become impossible.
type Quorum struct {
	Voters    int `json:"voters"`
	Reachable int `json:"reachable"`
	CanLose   int `json:"can_lose"`
}

// NodeStatus is what one node reports about itself. Fields that the answering node could not
// find out are null or missing.
type NodeStatus struct {
	Node          string               `json:"node"`
	ID            string               `json:"id"`
	Status        lifecycle.NodeStatus `json:"status"`
	Roles         []string             `json:"roles"`
	APIAddr       string               `json:"api_addr,omitempty"` // host and port; nodes of 0.7.0 omit it
	State         string               `json:"state"`              // leader, follower, candidate, unreachable
	Version       string               `json:"version"`
	AppliedIndex  uint64               `json:"applied_index"`
	StalenessMS   *int64               `json:"staleness_ms"`
	Lease         Lease                `json:"lease"`
	Keystore      Keystore             `json:"keystore"`
	ClockOffsetMS *int64               `json:"clock_offset_ms"`
	CertExpiresAt Time                 `json:"cert_expires_at"`
	Region        string               `json:"region,omitempty"`
	RoundTripMS   *int64               `json:"round_trip_ms,omitempty"` // from the answering node; of voters only

	// UnusableKeys counts the caller's active keys that the node is meant to hold but cannot sign with.
	UnusableKeys int `json:"unusable_keys,omitempty"`

	// DiskFullInMS estimates when the data volume is full. It is absent if that is more than a year away or not known yet.
	DiskFullInMS *int64 `json:"disk_full_in_ms,omitempty"`

	// BackupAt is when the node wrote its newest backup. It is absent if there is none, or that is not known.
	BackupAt Time `json:"backup_at,omitempty"`

	// Disk is absent if the node does not answer, or does not report its syncs.
	Disk *Disk `json:"disk,omitempty"`

	// Leader is the name of the leader that this node follows, or its own. It is absent if it has none, or that is not known.
	Leader string `json:"leader,omitempty"`

	// Links lists the node's connections to other nodes, sorted by name. It is absent if they are not known.
	Links []Link `json:"links,omitempty"`

	// CutOff is set if the node is running, but a broken link separates it from the leader.
	CutOff bool `json:"cut_off,omitempty"`
}

// Link is the connection from one node to another, as the first one has measured it.
type Link struct {
	Peer        string `json:"peer"`                    // name of the other node
	State       string `json:"state"`                   // up, timeout, refused or failed
	RoundTripMS *int64 `json:"round_trip_ms,omitempty"` // absent unless the link is up and has been measured
	Since       Time   `json:"since,omitzero"`          // when the link came up or went down
	Flaps       int    `json:"flaps,omitempty"`         // how often it came back in the last ten minutes without a restart of the peer

	// Broken is set if the link is down although the peer is running. The link to a stopped node is not broken.
	Broken bool `json:"broken,omitempty"`
}

// States of a link.
const (
	LinkUp      = "up"
	LinkTimeout = "timeout" // no response, or no route to the peer
	LinkRefused = "refused" // nothing listens on the peer's port, or a firewall rejects the connection
	LinkFailed  = "failed"  // any other error, such as a failed TLS handshake
)

// Disk describes the syncs of the slower one of a node's Raft log and audit journal.
type Disk struct {
	SyncMS float64 `json:"sync_ms"` // how long its recent syncs typically took
	Slow   bool    `json:"slow,omitempty"`

	// Failing means that it is so slow that requests fail. Slow is then set too.
	Failing bool `json:"failing,omitempty"`
}

// Lease is a node's right to release signatures.
type Lease struct {
	Usable      bool   `json:"usable"`
	ExpiresInMS *int64 `json:"expires_in_ms"`
	Why         Text   `json:"why"`
}

// Keystore is the health of a node's key store.
type Keystore struct {
	Driver  string `json:"driver"`
	OK      bool   `json:"ok"`
	Orphans int    `json:"orphans"`
	Missing int    `json:"missing"`
	Why     Text   `json:"why"`

	Algorithms []string `json:"algorithms,omitempty"` // for which it can make keys; missing = unknown

	// SignMS is how long its recent signatures took, without waiting for their turn. It is absent if the
	// node has not signed in the last minute, or does not report it.
	SignMS *int64 `json:"sign_ms,omitempty"`
	Slow   bool   `json:"slow,omitempty"`

	// Failing means that it is so slow that signatures exceed request_age. Slow is then set too.
	Failing bool `json:"failing,omitempty"`
}

// KeyCounts counts keys.
type KeyCounts struct {
	Total         int `json:"total"`
	Overdue       int `json:"overdue"`
	WithoutActive int `json:"without_active"`
}

// OpenFence is a change that took a right away and that some node may not have applied yet.
type OpenFence struct {
	Index     uint64        `json:"index"`    // of the entry that took the right away
	Cause     string        `json:"cause"`    // the kind of its event: key.revoked
	Key       Text          `json:"key"`      // null if it is about no key, or about one that the caller may not see
	Versions  []uint64      `json:"versions"` // of the key
	Subject   Text          `json:"subject"`  // the principal, token or node, if it is about one
	OpenedAt  Time          `json:"opened_at"`
	By        Time          `json:"by"`        // when the fence is complete at the latest
	WaitsFor  []string      `json:"waits_for"` // names of the nodes that are pending
	Nodes     []NodeOutcome `json:"nodes"`
	RequestID Text          `json:"request_id"`
}

// Problem severities.
const (
	Critical = "critical"
	Warning  = "warning"
	Notice   = "notice" // only in Status.Notices
)

// Problem is something that needs attention, with the next command.
type Problem struct {
	Severity string `json:"severity"`
	Code     string `json:"code"`
	Subject  string `json:"subject"`
	Message  string `json:"message"`
	Hint     string `json:"hint"`
	Link     string `json:"link,omitempty"` // page of the console about it, if the cluster settings have console_url

	Deadline Time `json:"deadline,omitzero"` // when verifiers start, or started, to fail

	// Group describes this problem and others like it in one line. All of them have the same Group,
	// and a client may show it once in their place. It is empty if the problem stands alone.
	Group string `json:"group,omitempty"`
}

// Status of a key, kid or certificate. A node may say revoked from any state, but good only
// from a fresh one.
const (
	Good          = "good"
	Revoked       = "revoked"
	Unknown       = "unknown"
	OnHold        = "suspended"     // do not trust it at present
	Indeterminate = "indeterminate" // it would be good, but the state is too old to say so
)

// KeyStatus is the public listener's answer about a key or one kid. If signed is true, jws
// contains the same as StatusClaims and can be verified. Otherwise the answer is only as
// trustworthy as the connection.
type KeyStatus struct {
	Key           Text            `json:"key"`          // null for an unknown kid
	KID           Text            `json:"kid,omitzero"` // if the question was about one
	Status        string          `json:"status"`       // of the kid, or of the signing version
	Signed        bool            `json:"signed"`
	JWS           string          `json:"jws,omitempty"`
	ActiveVersion uint64          `json:"active_version"`
	TrustSet      TrustSet        `json:"trust_set"`
	Versions      []VersionStatus `json:"versions"`
	MaxAgeSeconds int64           `json:"max_age_seconds"` // how long it may be cached; 0 = not at all
	Position      Position        `json:"position"`
	AsOf          Time            `json:"as_of"`
	Freshness     string          `json:"freshness"`
}

// Only certificates can have these: revoked with certificateHold, which can end, and expired.
const (
	CertificateOnHold  = "on_hold"
	CertificateEnded   = "expired"
	CertificateCurrent = "current" // only as a filter: unrevoked, and its requester has to renew it
	CertificateLate    = "late"    // only as a filter: overdue for renewal, even if it has recently expired

	// CertificateUnrevoked is only a filter. It selects both Good and Unverifiable, as a revocation must.
	CertificateUnrevoked = "unrevoked"
)

// CertificateStatus is the public information about a certificate.
type CertificateStatus struct {
	Serial    string `json:"serial"`
	Status    string `json:"status"` // good, unverifiable, revoked, on_hold, expired, unknown or indeterminate
	Issuer    Text   `json:"issuer"`
	IssuerKID Text   `json:"issuer_kid"`
	NotBefore Time   `json:"not_before"`
	NotAfter  Time   `json:"not_after"`

	Revocation *CertificateRevocation `json:"revocation"`

	Deadline *ChainDeadline `json:"deadline,omitempty"` // set if it stops verifying before not_after

	// FingerprintSHA256 is the hash of the stored certificate that the status is about. Compare it,
	// because anyone can copy an issuer name and a serial number.
	FingerprintSHA256 string `json:"fingerprint_sha256,omitempty"`

	// IssuerIsRoot is set if the request specified the public key of a root in the cluster's trust set.
	IssuerIsRoot bool `json:"issuer_is_root,omitempty"`

	// Warning is set if the limits of a CA make only some verifiers reject the certificate, such as those
	// that trust a cross-signing root.
	Warning string `json:"warning,omitempty"`
}

// CertificateRevocation has the same information as a CRL entry.
type CertificateRevocation struct {
	At           Time             `json:"at"`
	Reason       lifecycle.Reason `json:"reason"`
	InvalidityAt Time             `json:"invalidity_at,omitzero"`
}

// CertificateAnswer is the body of a status answer about a certificate.
type CertificateAnswer struct {
	CertificateStatus
	Signed        bool     `json:"signed"`
	JWS           string   `json:"jws,omitempty"`
	MaxAgeSeconds int64    `json:"max_age_seconds"` // how long it may be cached; 0 = not at all
	Position      Position `json:"position"`
	AsOf          Time     `json:"as_of"`
	Freshness     string   `json:"freshness"`
}

// VersionStatus has the fields of a version that a verifier needs.
type VersionStatus struct {
	Version    uint64          `json:"version"`
	State      lifecycle.State `json:"state"`
	Status     string          `json:"status"`
	Since      Time            `json:"since"`
	InTrustSet bool            `json:"in_trust_set"`
	Revocation *Revocation     `json:"revocation"`
	KIDs       []string        `json:"kids"`

	// RevokedKIDs lists the revoked ones among KIDs, unless the whole version is revoked.
	RevokedKIDs []string `json:"revoked_kids,omitempty"`
}

// Health is the body of /livez and /readyz.
type Health struct {
	OK    bool   `json:"ok"`
	Node  string `json:"node"`
	Why   Text   `json:"why"`
	Index uint64 `json:"index"`
}
