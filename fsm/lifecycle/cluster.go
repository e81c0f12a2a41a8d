package lifecycle

import "slices"

// Settings are the same on all nodes, so they are in the log and not in a file.
type Settings struct {
	PublicURL             string         `cbor:"1,keyasint,omitempty" json:"public_url"` // base address of published links; empty = the address of each node
	CheckpointEvery       Milliseconds   `cbor:"2,keyasint,omitempty" json:"checkpoint_every"`
	MaxTokenTTL           Milliseconds   `cbor:"3,keyasint,omitempty" json:"max_token_ttl"`
	InsecureTrustAnchors  bool           `cbor:"4,keyasint,omitempty" json:"insecure_trust_anchors"`
	BusinessReasonConfirm Milliseconds   `cbor:"5,keyasint,omitempty" json:"business_reason_confirm"`
	Lease                 Milliseconds   `cbor:"6,keyasint,omitempty" json:"lease,omitempty"`       // how long a node may sign without hearing from the leader; 0 = the default of Timing
	RequestAge            Milliseconds   `cbor:"7,keyasint,omitempty" json:"request_age,omitempty"` // a signature whose request is older than this is not released; 0 = DefaultRequestAge
	Approvals             []ApprovalRule `cbor:"8,keyasint,omitempty" json:"approvals,omitempty"`   // changes that need approvals; empty = none
	BreakGlass            []string       `cbor:"9,keyasint,omitempty" json:"break_glass,omitempty"` // admins who may make them without approvals, which is reported; empty = nobody
	Webhooks              []Webhook      `cbor:"10,keyasint,omitempty" json:"webhooks,omitempty"`   // receivers of events; empty = none

	// PublicURLs are further base addresses of published links, in the order in which clients
	// try them. Empty = the public address of every voter. From Format 4 on.
	PublicURLs []string `cbor:"11,keyasint,omitempty" json:"public_urls,omitempty"`

	// ConsoleURL is the address of the console for people. Status and events then contain
	// links to it. From Format 4 on.
	ConsoleURL string `cbor:"12,keyasint,omitempty" json:"console_url,omitempty"`

	// Backup is nil until somebody has named recipients. From Format 4 on.
	Backup *Backup `cbor:"13,keyasint,omitempty" json:"backup,omitempty"`

	// Timing is the profile of time limits that fits the links between the nodes. Empty =
	// TimingLocal. From Format 4 on.
	Timing string `cbor:"20,keyasint,omitempty" json:"timing,omitempty"`

	// LeaderRegions are the regions whose nodes should lead, the preferred one first. Empty =
	// any voter may. From Format 4 on.
	LeaderRegions []string `cbor:"21,keyasint,omitempty" json:"leader_regions,omitempty"`

	// RegionURLs are base addresses of published links that are near to one region. Each entry
	// is REGION=URL. Nodes of the region put theirs before PublicURL. From Format 4 on.
	RegionURLs []string `cbor:"22,keyasint,omitempty" json:"region_urls,omitempty"`

	// AuditRetention is how long nodes keep audit records. 0 = forever. From Format 5 on.
	AuditRetention Milliseconds `cbor:"23,keyasint,omitempty" json:"audit_retention,omitempty"`

	// CertificateRetention is how long certificates are kept after they expire. 0 = forever.
	// From Format 5 on.
	CertificateRetention Milliseconds `cbor:"24,keyasint,omitempty" json:"certificate_retention,omitempty"`

	// SignedChanges says whether changes that widen access need a signature. From Format 5 on.
	SignedChanges SignedChanges `cbor:"25,keyasint,omitempty" json:"signed_changes,omitempty"`

	// TLSIssuer issues each node a server certificate for TLSNames. No caller gets a certificate
	// for those names. From Format 6 on.
	TLSIssuer string   `cbor:"26,keyasint,omitempty" json:"tls_issuer,omitempty"`
	TLSNames  []string `cbor:"27,keyasint,omitempty" json:"tls_names,omitempty"`

	// VaultMounts maps the paths of the listener for Vault's clients to keys. Each entry is
	// PATH=NAME. From Format 7 on.
	VaultMounts []string `cbor:"28,keyasint,omitempty" json:"vault_mounts,omitempty"`
}

// Timing profiles.
const (
	TimingLocal = "local" // nodes in one region
	TimingWAN   = "wan"   // round trips of up to 300 ms
)

// Default values of Settings.
const (
	DefaultLease      = 3 * Second
	DefaultLeaseWAN   = 6 * Second // with TimingWAN: signing goes on while another leader is elected
	DefaultRequestAge = 2 * Second
)

// LeaderRank returns the position of a region in LeaderRegions. All other regions share the last rank.
func (s Settings) LeaderRank(region string) int {
	if i := slices.Index(s.LeaderRegions, region); i >= 0 {
		return i
	}
	return len(s.LeaderRegions)
}

// SigningTerms returns the lease duration and the age limit for requests, or their defaults.
func (s Settings) SigningTerms() (lease, age Milliseconds) {
	lease, age = s.Lease, s.RequestAge
	if lease == 0 {
		lease = DefaultLease
		if s.Timing == TimingWAN {
			lease = DefaultLeaseWAN
		}
	}
	if age == 0 {
		age = min(DefaultRequestAge, lease)
	}
	return lease, age
}

// DefaultSettings returns the settings of a new cluster.
func DefaultSettings() Settings {
	return Settings{CheckpointEvery: 10 * Second, MaxTokenTTL: 366 * Day, BusinessReasonConfirm: 365 * Day}
}

// Cluster is the only row about the cluster itself.
type Cluster struct {
	Rev      uint64   `cbor:"1,keyasint"`
	ID       string   `cbor:"2,keyasint"` // 128 random bits, hex
	Name     string   `cbor:"3,keyasint"`
	Epoch    uint64   `cbor:"4,keyasint"` // 1 for a new cluster; only a restore or recovery raises it
	Format   uint64   `cbor:"5,keyasint"`
	Settings Settings `cbor:"6,keyasint"`
	Created  Origin   `cbor:"7,keyasint"`

	// The longest lease duration and request age with which a node may still sign, after
	// these settings were shortened. 0 = those in Settings. A leader uses them until the
	// fence of CeilingIndex, the last entry that shortened one, is complete (LeaseCeiling)
	// and settled (AgeCeiling).
	LeaseCeiling Milliseconds `cbor:"8,keyasint,omitempty"`
	AgeCeiling   Milliseconds `cbor:"9,keyasint,omitempty"`
	CeilingIndex uint64       `cbor:"10,keyasint,omitempty"`

	BrokenGlass *BrokenGlass `cbor:"11,keyasint,omitempty"` // nil = never

	Warned *CertMark `cbor:"12,keyasint,omitempty"` // until where expiring certificates have been reported; nil = none

	GossipKey *GossipKey `cbor:"20,keyasint,omitempty"` // nil = the first one

	ACMESecret *ACMESecret `cbor:"21,keyasint,omitempty"` // nil = no issuer has used ACME yet; from Format 4 on
	Recovery   *Recovery   `cbor:"30,keyasint,omitempty"` // how this epoch began; nil = by init

	SequenceFloor *SequenceFloor `cbor:"31,keyasint,omitempty"` // nil until node reapply sets it; from Format 5 on

	Rejected *RejectedEntries `cbor:"32,keyasint,omitempty"` // nil = none; from Format 5 on

	Kit *Kit `cbor:"33,keyasint,omitempty"` // nil = unknown; from Format 7 on
	// FormerKitEscrow has the EscrowKeySHA256 of each kit that Kit has replaced. From Format 7 on.
	FormerKitEscrow []string `cbor:"34,keyasint,omitempty"`
	// FormerKitKeys has the RecoveryKeySHA256 and BackupRecipient of each replaced kit. From Format 10 on.
	FormerKitKeys []string `cbor:"35,keyasint,omitempty" json:",omitempty"`
	// PausedBackup has the interval and retention of the setting backup, from when a recovery removes
	// its last recipient until an admin turns backups on again. From Format 10 on.
	PausedBackup *Backup `cbor:"36,keyasint,omitempty" json:",omitempty"`

	// Format8At is when the format was raised to 8. It is 0 before that, and if the cluster began with it.
	Format8At Instant `cbor:"40,keyasint,omitempty" json:",omitempty"`
	// Format7Index is the entry that raised the format from below 7 to 8 or later. It is 0 if none did.
	Format7Index uint64 `cbor:"42,keyasint,omitempty" json:",omitempty"`
	// Format10At is when the format was raised to 10. It is 0 before that, and if the cluster began with it.
	Format10At Instant `cbor:"43,keyasint,omitempty" json:",omitempty"`
}

// SequenceFloor keeps KRL versions and SPIFFE sequence numbers above those of lost entries.
type SequenceFloor struct {
	Index  uint64 `cbor:"1,keyasint"`
	Number uint64 `cbor:"2,keyasint"` // of the entry at Index
}

// At returns the lowest sequence number of a log entry. Each entry after f.Index adds one.
func (f SequenceFloor) At(index uint64) uint64 { return f.Number + max(index, f.Index) - f.Index }

// Recovery is how an epoch began without most of the voters of the one before.
type Recovery struct {
	Epoch     uint64   `cbor:"1,keyasint"`
	Began     Origin   `cbor:"2,keyasint"`
	Gone      []NodeID `cbor:"3,keyasint"`           // voters of the epoch before
	Held      bool     `cbor:"4,keyasint,omitempty"` // keys wait until an admin says that nothing was withdrawn, see Holds
	Statement string   `cbor:"5,keyasint"`           // shown to nodes of the epoch before, see EpochStatement
	SPKI      []byte   `cbor:"6,keyasint"`           // of an admin of that epoch
	Signature []byte   `cbor:"7,keyasint"`
	Base      uint64   `cbor:"8,keyasint"` // entry up to which the epoch before is in the log
	// HoldsAll lets keys wait whose policy has SignAfterRecovery, because much may be lost: the
	// epoch began with a backup, or evidence names rights that could not be withdrawn again.
	HoldsAll bool `cbor:"9,keyasint,omitempty"`
	// WallTime is when the recovery ran. Began.At is earlier if the state was over a day old.
	// From Format 5 on.
	WallTime Instant `cbor:"10,keyasint,omitempty"`
	// Skipped counts the epochs just before Epoch that are not in this history. From Format 5 on.
	Skipped uint64 `cbor:"11,keyasint,omitempty"`
}

// BaseEpoch returns the epoch that Base belongs to.
func (r *Recovery) BaseEpoch() uint64 { return r.Epoch - r.Skipped - 1 }

// LostVersion names a version that the log does not know any more.
type LostVersion struct {
	Key     KeyID  `cbor:"1,keyasint"`
	Version uint64 `cbor:"2,keyasint"`
}

// Holds reports whether the key may neither sign nor be called good, because nobody has said
// yet whether rights were withdrawn that were lost. k may be nil, for a key that is not known.
func (r *Recovery) Holds(k *Key) bool {
	return r != nil && r.Held && (r.HoldsAll || k == nil || k.Policy.AfterRecovery != SignAfterRecovery)
}

// Includes reports whether a position of the epoch before is part of this history. Whoever
// has seen it can go on.
func (r *Recovery) Includes(epoch, index uint64) bool {
	return r != nil && epoch == r.BaseEpoch() && index <= r.Base
}

// SharedKey is the public information about a secret that all members share. Members pass the
// secret itself to each other, and verify it with this digest.
type SharedKey = GossipKey

// GossipKey is the original name of SharedKey.
type GossipKey struct {
	Generation uint64 `cbor:"1,keyasint"` // rotations so far
	Digest     []byte `cbor:"2,keyasint"` // SHA-256 with which a member verifies the secret
	Rotated    Origin `cbor:"3,keyasint"`
}

// ACMESecret identifies the secrets that authenticate what ACME clients send back: nonces,
// bindings and orders.
type ACMESecret struct {
	Newest SharedKey      `cbor:"1,keyasint"`
	Former []FormerSecret `cbor:"2,keyasint,omitempty"` // still accepted, the newest first
}

// FormerSecret is accepted for a limited time.
type FormerSecret struct {
	Digest []byte  `cbor:"1,keyasint"`
	Until  Instant `cbor:"2,keyasint"`
}

// LongestTerms returns the lease duration and the request age for which a leader must wait.
func (c *Cluster) LongestTerms() (lease, age Milliseconds) {
	lease, age = c.Settings.SigningTerms()
	return max(lease, c.LeaseCeiling), max(age, c.AgeCeiling)
}
