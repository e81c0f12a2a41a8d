package state

// Code is why a command or a request was refused; "" means it was accepted. Codes are
// part of the HTTP interface and are never renamed: transport/wire says what each means.
type Code string

const (
	OK                Code = ""
	Invalid           Code = "invalid"
	Conflict          Code = "conflict" // a row that the plan was based on has changed: plan again
	KeyNotFound       Code = "key_not_found"
	VersionNotFound   Code = "version_not_found"
	InstanceNotFound  Code = "instance_not_found"
	NodeNotFound      Code = "node_not_found"
	PrincipalNotFound Code = "principal_not_found"
	TokenNotFound     Code = "token_not_found"
	IDPNotFound       Code = "idp_not_found"
	AlreadyExists     Code = "already_exists"
	IllegalTransition Code = "illegal_transition"
	NotReady          Code = "not_ready"
	NotPublished      Code = "not_published"
	LeadNotPassed     Code = "lead_not_passed"
	WaitNotPassed     Code = "wait_not_passed"
	RotationOpen      Code = "rotation_in_progress"
	RotationPaused    Code = "rotation_paused"
	NotConfirmed      Code = "not_confirmed" // required consumers have not confirmed
	NodeNotMember     Code = "node_not_member"
	NodeNotQuarantine Code = "node_not_quarantined"
	TokenSpent        Code = "token_spent"
	TokenExpired      Code = "token_expired"
	ClockAhead        Code = "clock_ahead"
	FormatTooLow      Code = "format_too_low"
	FormatRefused     Code = "format_refused"
	RequestIDReused   Code = "request_id_reused"
	StaleRequestID    Code = "stale_request_id"
	LimitReached      Code = "limit_reached"
	NotInitialised    Code = "not_initialised"
	NotFenced         Code = "not_fenced"
	SealNotFound      Code = "seal_not_found"
	ConsumerNotFound  Code = "consumer_not_found"
	NotADependent     Code = "not_a_dependent" // the consumer does not list the key
	UnknownKID        Code = "unknown_kid"

	SignatureRequired Code = "signature_required" // the command lacks the proof that its Class demands

	// Codes of approvals.
	ApprovalRequired   Code = "approval_required"   // not executed: make a proposal for it
	ApprovalNotNeeded  Code = "approval_not_needed" // no rule requires approvals: make the change directly
	NotEnoughApprovers Code = "not_enough_approvers"
	ProposalNotFound   Code = "proposal_not_found"
	ProposalNotOpen    Code = "proposal_not_open"
	ProposalExpired    Code = "proposal_expired"
	NotAnApprover      Code = "not_an_approver"
	NotTheRequester    Code = "not_the_requester"
	OwnProposal        Code = "own_proposal"
	AlreadyApproved    Code = "already_approved"
	ApprovalInvalid    Code = "approval_invalid"
	NotApproved        Code = "not_approved" // fewer valid approvals than the rule requires
	IntentMismatch     Code = "intent_mismatch"

	// Codes of certificates. Codes of a single item are in its GroupOutcome.
	IssuerNotFound      Code = "issuer_not_found"
	ProfileNotFound     Code = "profile_not_found"
	CertificateNotFound Code = "certificate_not_found"
	NoCACertificate     Code = "no_ca_certificate" // the instance has no valid one
	OutlivesCA          Code = "outlives_ca"
	KeyReused           Code = "key_reused"      // the public key was certified for another requester
	KeyTooOld           Code = "key_too_old"     // the certificate would exceed its profile's max_key_lifetime
	KeyCompromised      Code = "key_compromised" // somebody else may have the private key
	TBSMismatch         Code = "tbs_mismatch"
	CertificateRevoked  Code = "certificate_revoked"
	CertificateNotHeld  Code = "certificate_not_held"
	CertificateExpired  Code = "certificate_expired"

	// Codes of one request's signatures (GroupOutcome), as in the release check.
	Denied          Code = "denied"
	Sealed          Code = "sealed"
	NoActiveVersion Code = "no_active_version"
	KeySuspended    Code = "key_suspended"
	KeyRevoked      Code = "key_revoked"
	BeingReplaced   Code = "being_replaced" // in an emergency: the next version can sign soon
	KeyDestroyed    Code = "key_destroyed"
	InstanceNotHere Code = "instance_not_here"

	// Codes of requests that a node refuses before it proposes or signs anything.
	NotFound            Code = "not_found"
	BadDigest           Code = "bad_digest"
	TooLarge            Code = "too_large"
	TooLate             Code = "too_late"
	WrongPurpose        Code = "wrong_purpose"
	InputRefused        Code = "input_refused"
	ClaimsRefused       Code = "claims_refused"
	CertificateRefused  Code = "certificate_refused"
	PreconditionFailed  Code = "precondition_failed"
	AlreadyReplaced     Code = "already_replaced"
	LastVoter           Code = "last_voter"
	LeaderCannotLeave   Code = "leader_cannot_leave"
	NotAVoter           Code = "not_a_voter"
	Unsupported         Code = "unsupported"
	NotAvailable        Code = "not_available"
	NotRecorded         Code = "not_recorded"
	IDPUnreachable      Code = "idp_unreachable"
	ClockUnsure         Code = "clock_unsure"
	KeystoreUnavailable Code = "keystore_unavailable"

	// Codes of confirmations by consumers.
	WrongDigest      Code = "wrong_digest"
	ChallengeUnknown Code = "challenge_unknown"
	ChallengeOther   Code = "challenge_of_another"
	CanaryFailed     Code = "canary_failed"
)
