// Package fault lets the laboratory in integration/ break this program on purpose.
//
// An ordinary build has of it only Reached, which is empty and compiled away: no
// environment variable, file or flag can switch a fault on. For the laboratory the
// program is built with the tag chancery_faults, which no release is built with, and
// with altered copies of some source files (integration/seeds). Then faults are named in
// the environment, marked points can stop, delay or kill the process, and events that
// the checkers need are recorded. Orders come over a unix socket that the environment
// names (Command), so a fault can begin and end while the process runs.
//
// A laboratory that finds nothing proves nothing until it has been shown to find
// something: each Seeded name is one error in our own design or code that it must
// catch.
package fault

// Seeded faults. The altered copies ask On(name) where the error would be.
const (
	NoReleaseCheck    = "no-release-check"    // signatures are released without the release check
	LeaseFromReceipt  = "lease-from-receipt"  // a lease counts from the arrival of the grant
	NoElectionWait    = "no-election-wait"    // a new leader does not wait for leases of earlier terms
	IndexBeforeRecord = "index-before-record" // the grant's index is read before the lease is recorded
	NoConfirmation    = "no-confirmation"     // a grant is sent without a round of the voters
	CountNonvoters    = "count-nonvoters"     // servers without a vote confirm a leader
	RaftApplied       = "raft-applied"        // raft's applied index is taken for ours
	NoNonce           = "no-nonce"            // a grant is accepted that answers another question
	GrantAfterRestart = "grant-after-restart" // a grant made to an earlier process is accepted
	StaleGood         = "stale-good"          // a stale node says good
	CachedGood        = "cached-good"         // a cached good answer outlives the revocation
	DuplicateApply    = "duplicate-apply"     // a fence is acknowledged, or an entry applied, twice as if once
	AckBeforeReleases = "ack-before-releases" // a fence is acknowledged while a release check uses an older state
	AckBeforeApply    = "ack-before-apply"    // a fence is acknowledged before the revocation is applied
	NoWait            = "no-bound-wait"       // a fence is over without waiting for leases that are out
	StrictSkipped     = "strict-skipped"      // a strict signature is released before it is recorded
)

// Seeded faults of rollback guards and recoveries, for the tests in cluster and fsm/state.
const (
	NoGuardCheck    = "no-guard-check"    // a node votes although its disk is older than its rollback guard
	NoHold          = "no-hold"           // a recovered cluster signs before anybody has answered
	CompleteNow     = "complete-now"      // a node claims that its log has everything up to now
	NoEpochQuestion = "no-epoch-question" // a node goes on although an epoch began without it
	CRLNumberAgain  = "crl-number-again"  // after a recovery the next CRL may have the number of a lost one
)

// ShortIntents is no error: certificates that were announced and not recorded count as
// lost after seconds, which a test can wait for.
const ShortIntents = "short-intents"

// FrequentSnapshots is no error either: a node takes a snapshot every two seconds and keeps almost no
// entries, so that a node that was briefly away needs an install.
const FrequentSnapshots = "frequent-snapshots"

// Marked points, where a process can be stopped, delayed or killed.
const (
	SignAdmitted  = "sign-admitted"  // after a request was admitted
	SignInHSM     = "sign-in-hsm"    // inside C_Sign
	SignSigned    = "sign-signed"    // after C_Sign
	BeforeRelease = "before-release" // before the release check
	InRelease     = "in-release"     // inside the release check, after it has read the state
	FenceAck      = "fence-ack"      // before a fence is acknowledged
	LeaseIndexed  = "lease-indexed"  // with IndexBeforeRecord: between the two
	LeaseGrant    = "lease-grant"    // before a grant is sent
	LeaseTaken    = "lease-taken"    // before a grant is judged: Keep and Replay
	FenceBounded  = "fence-bounded"  // after a narrowing entry was applied, before the leader reads who may hold a lease
	FenceAsked    = "fence-asked"    // after the nodes were asked, before the fence is recorded
	FenceRecorded = "fence-recorded" // after the fence was recorded, before it is settled
	WritePlanned  = "write-planned"  // before a write that somebody asked for is proposed
	WriteAccepted = "write-accepted" // after it was, and before anybody is told
	PairMade      = "pair-made"      // after a key pair was generated, before it is bound
	PairBound     = "pair-bound"     // after the log has its public key

	SignAnnounced  = "sign-announced"  // after log and journal know of a structure, before the key is used
	CertRecorded   = "cert-recorded"   // after the log has a certificate, before it is given out
	CRLKept        = "crl-kept"        // after a list was signed and is on the disk
	IntentAsked    = "intent-asked"    // on the leader, before certificates are announced
	IntentAccepted = "intent-accepted" // after they are, and before their node is told
	RecordAsked    = "record-asked"    // the same for their records
	RecordAccepted = "record-accepted"
	NumberAsked    = "number-asked" // and for the number of a CRL
	NumberAccepted = "number-accepted"

	SnapshotAsked    = "snapshot-asked"    // before a snapshot is installed
	SnapshotRestored = "snapshot-restored" // after it has replaced the state, before the old log is deleted
	ApplyBatch       = "apply-batch"       // before a batch is applied
	DiskSync         = "disk-sync"         // before each fdatasync, as of the Raft log and the audit journal
	KeyStoreSign     = "keystore-sign"     // a signature by the key store: also Fail and Wrong
	KeyStoreState    = "keystore-state"    // its statement about itself: Fail is a device that is gone, Wrong another token
)
