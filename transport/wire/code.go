package wire

import "net/http"

// Code says why a request was refused. Codes are part of the public interface and are never
// renamed. They include those of the state machine (fsm/state.Code).
type Code string

const (
	// The request cannot be read, or makes no sense.
	Malformed       Code = "malformed"
	Invalid         Code = "invalid"
	AmbiguousPrefix Code = "ambiguous_prefix"
	BadDigest       Code = "bad_digest"

	// The caller is unknown or may not do this.
	Unauthenticated    Code = "unauthenticated"
	LoginFailed        Code = "login_failed"
	AmbiguousPrincipal Code = "ambiguous_principal"
	Denied             Code = "denied"
	NeedsTLS           Code = "needs_tls"

	// The object does not exist.
	NotFound          Code = "not_found"
	KeyNotFound       Code = "key_not_found"
	VersionNotFound   Code = "version_not_found"
	InstanceNotFound  Code = "instance_not_found"
	NodeNotFound      Code = "node_not_found"
	PrincipalNotFound Code = "principal_not_found"
	TokenNotFound     Code = "token_not_found"
	IDPNotFound       Code = "idp_not_found"
	OperationNotFound Code = "operation_not_found"
	MethodNotAllowed  Code = "method_not_allowed"

	// Somebody else has changed the object.
	Conflict             Code = "conflict"
	AlreadyExists        Code = "already_exists"
	RotationOpen         Code = "rotation_in_progress"
	AlreadyReplaced      Code = "already_replaced"
	RotationPaused       Code = "rotation_paused"
	RequestIDReused      Code = "request_id_reused"
	StaleRequestID       Code = "stale_request_id"
	CheckpointStale      Code = "checkpoint_superseded"
	NotFenced            Code = "not_fenced"
	Behind               Code = "behind"
	EpochChanged         Code = "epoch_changed"
	PreconditionFailed   Code = "precondition_failed"
	PreconditionRequired Code = "precondition_required"

	// The request exceeds a limit or has a wrong format.
	TooLarge         Code = "too_large"
	HeaderTooLarge   Code = "header_too_large"
	UnsupportedMedia Code = "unsupported_media_type"
	RateLimited      Code = "rate_limited"
	BodyTimedOut     Code = "body_timed_out"

	// The request is valid, but the present state does not allow it.
	IllegalTransition Code = "illegal_transition"
	NotReady          Code = "not_ready"
	NotPublished      Code = "not_published"
	LeadNotPassed     Code = "lead_not_passed"
	NotConfirmed      Code = "not_confirmed"
	WaitNotPassed     Code = "wait_not_passed"
	NodeNotMember     Code = "node_not_member"
	SealNotFound      Code = "seal_not_found"
	NodeNotQuarantine Code = "node_not_quarantined"

	// Consumers and their confirmations.
	ConsumerNotFound Code = "consumer_not_found"
	NotADependent    Code = "not_a_dependent"
	UnknownKID       Code = "unknown_kid"
	WrongDigest      Code = "wrong_digest"
	ChallengeUnknown Code = "challenge_unknown"
	ChallengeOther   Code = "challenge_of_another"
	CanaryFailed     Code = "canary_failed"

	SignatureRequired Code = "signature_required"

	// Approvals.
	ApprovalRequired   Code = "approval_required"
	ApprovalNotNeeded  Code = "approval_not_needed"
	NotEnoughApprovers Code = "not_enough_approvers"
	ProposalNotFound   Code = "proposal_not_found"
	ProposalNotOpen    Code = "proposal_not_open"
	ProposalExpired    Code = "proposal_expired"
	NotAnApprover      Code = "not_an_approver"
	NotTheRequester    Code = "not_the_requester"
	OwnProposal        Code = "own_proposal"
	AlreadyApproved    Code = "already_approved"
	ApprovalInvalid    Code = "approval_invalid"
	NotApproved        Code = "not_approved"
	IntentMismatch     Code = "intent_mismatch"

	// Certificates.
	IssuerNotFound      Code = "issuer_not_found"
	ProfileNotFound     Code = "profile_not_found"
	CertificateNotFound Code = "certificate_not_found"
	NoCACertificate     Code = "no_ca_certificate"
	OutlivesCA          Code = "outlives_ca"
	KeyReused           Code = "key_reused"
	KeyTooOld           Code = "key_too_old"
	TBSMismatch         Code = "tbs_mismatch"
	CertificateRefused  Code = "certificate_refused"
	KeyCompromised      Code = "key_compromised"
	CertificateRevoked  Code = "certificate_revoked"
	CertificateNotHeld  Code = "certificate_not_held"
	CertificateExpired  Code = "certificate_expired"

	LastVoter         Code = "last_voter"
	LeaderCannotLeave Code = "leader_cannot_leave"
	NotAVoter         Code = "not_a_voter"
	TokenSpent        Code = "token_spent"
	TokenExpired      Code = "token_expired"
	ClockAhead        Code = "clock_ahead"
	FormatTooLow      Code = "format_too_low"
	FormatRefused     Code = "format_refused"
	LimitReached      Code = "limit_reached"
	WrongPurpose      Code = "wrong_purpose"
	InputRefused      Code = "input_refused"
	ClaimsRefused     Code = "claims_refused"
	NoActiveVersion   Code = "no_active_version"
	KeySuspended      Code = "key_suspended"
	KeyRevoked        Code = "key_revoked"
	KeyDestroyed      Code = "key_destroyed"
	Unsupported       Code = "unsupported"

	// Nothing was done. Another node may do it, or the same one later.
	NotInitialised      Code = "not_initialised"
	NotLeader           Code = "not_leader"
	IsStale             Code = "stale"
	RecoveryUnconfirmed Code = "recovery_unconfirmed"
	Busy                Code = "busy"
	ClockUnsure         Code = "clock_unsure"
	Stopping            Code = "stopping"
	NoLease             Code = "no_lease"
	IDPUnreachable      Code = "idp_unreachable"
	InstanceNotHere     Code = "instance_not_here"
	BeingReplaced       Code = "being_replaced"
	KeystoreBusy        Code = "keystore_busy"
	KeystoreUnavailable Code = "keystore_unavailable"
	KeystoreLocked      Code = "keystore_locked"
	AuditUnavailable    Code = "audit_unavailable"
	DiskFull            Code = "disk_full"
	ArchiveUnavailable  Code = "archive_unavailable"
	TooLate             Code = "too_late"
	Sealed              Code = "sealed"
	NotRecorded         Code = "not_recorded"
	NoStatusKey         Code = "no_status_key"

	// The outcome is unknown, or there is a bug.
	OutcomeUnknown Code = "outcome_unknown"
	NotAvailable   Code = "not_available"
	Internal       Code = "internal"
)

// CodeInfo is a row of the table of error codes.
type CodeInfo struct {
	Code      Code
	Status    int  // HTTP status
	Retryable bool // the same request may succeed later or on another node
	Meaning   string
}

// Codes is the table of all error codes, in the order of the documentation.
var Codes = []CodeInfo{
	{Malformed, http.StatusBadRequest, false, "the request body is not valid JSON of the expected shape"},
	{Invalid, http.StatusBadRequest, false, "a value is missing or out of range"},
	{AmbiguousPrefix, http.StatusBadRequest, false, "the abbreviated ID matches more than one ID; give more characters"},
	{BadDigest, http.StatusBadRequest, false, "the digest's length or hash function does not match the key's algorithm"},

	{Unauthenticated, http.StatusUnauthorized, false, "the credential is missing, unknown, expired or revoked"},
	{LoginFailed, http.StatusUnauthorized, false, "the login was rejected, for example because the SSH key is unknown or the challenge has expired"},
	{AmbiguousPrincipal, http.StatusUnauthorized, false, "the person can log in as several principals; select one in the Chancery-Principal header"},
	{Denied, http.StatusForbidden, false, "the caller does not have permission"},
	{NeedsTLS, http.StatusForbidden, false, "the request used plain HTTP, but TLS is required for ACME, root certificates and public keys"},

	{NotFound, http.StatusNotFound, false, "there is no such path"},
	{KeyNotFound, http.StatusNotFound, false, "there is no such key"},
	{VersionNotFound, http.StatusNotFound, false, "the key has no such version"},
	{InstanceNotFound, http.StatusNotFound, false, "no key pair matches the key ID or node"},
	{NodeNotFound, http.StatusNotFound, false, "there is no such node"},
	{ConsumerNotFound, http.StatusNotFound, false, "there is no registered verifier (consumer) of that name"},
	{NotADependent, http.StatusUnprocessableEntity, false, "the verifier (consumer) is not registered for this key"},
	{UnknownKID, http.StatusUnprocessableEntity, false, "the key ID does not belong to this key"},
	{WrongDigest, http.StatusConflict, false, "a verifier reported that it has loaded a set of public keys, but its digest of that set differs from the cluster's; fetch the public keys again"},
	{ChallengeUnknown, http.StatusUnprocessableEntity, false, "the challenge that tests a verifier's public keys is unknown, already used or expired; request a new one"},
	{ChallengeOther, http.StatusUnprocessableEntity, false, "the challenge that tests a verifier's public keys was issued for another verifier, machine or key"},
	{CanaryFailed, http.StatusUnprocessableEntity, false, "the verifier accepted an invalid test signature or rejected a valid one, so it has not proved that it loaded the public keys"},
	{SealNotFound, http.StatusNotFound, false, "the node has no seal (emergency signing stop) with this ID"},
	{IssuerNotFound, http.StatusNotFound, false, "there is no such issuer"},
	{ProfileNotFound, http.StatusNotFound, false, "there is no such profile"},
	{CertificateNotFound, http.StatusNotFound, false, "no certificate has this serial"},
	{ProposalNotFound, http.StatusNotFound, false, "there is no such proposal"},
	{PrincipalNotFound, http.StatusNotFound, false, "there is no such principal"},
	{TokenNotFound, http.StatusNotFound, false, "there is no such token"},
	{IDPNotFound, http.StatusNotFound, false, "there is no such identity provider"},
	{OperationNotFound, http.StatusNotFound, false, "the request ID is unknown, or its record has expired"},
	{MethodNotAllowed, http.StatusMethodNotAllowed, false, "the path does not support this HTTP method"},

	{Conflict, http.StatusConflict, true, "a concurrent change invalidated the request"},
	{ProposalNotOpen, http.StatusConflict, false, "the proposal has already been applied, rejected or canceled, or it has expired"},
	{AlreadyApproved, http.StatusConflict, false, "this approver has already approved the proposal"},
	{SignatureRequired, http.StatusForbidden, false, "the caller's signature on the change is missing or invalid"},
	{ApprovalRequired, http.StatusConflict, false, "the change requires approval; submit it as a proposal"},
	{ApprovalNotNeeded, http.StatusConflict, true, "the change no longer requires approval; submit it directly"},
	{NotApproved, http.StatusConflict, false, "the proposal has too few valid approvals"},
	{IntentMismatch, http.StatusConflict, false, "the proposal cannot be applied, because the change or its target differs from what the approvers saw"},
	{ProposalExpired, http.StatusConflict, false, "the proposal has expired; submit the change again"},
	{NotAnApprover, http.StatusForbidden, false, "the caller, or the owner of the SSH key that signed the approval, is not an approver for this change"},
	{NotTheRequester, http.StatusForbidden, false, "only the proposal's author can withdraw it"},
	{OwnProposal, http.StatusForbidden, false, "authors cannot approve their own proposals"},
	{AlreadyExists, http.StatusConflict, false, "the name is taken; names are never reused"},
	{RotationOpen, http.StatusConflict, false, "the key already has a new version that is waiting to be activated"},
	{AlreadyReplaced, http.StatusConflict, false, "a concurrent request has already replaced the key"},
	{RotationPaused, http.StatusConflict, false, "the key's rotation is paused"},
	{RequestIDReused, http.StatusConflict, false, "the request ID was already used for a different request"},
	{StaleRequestID, http.StatusConflict, false, "the request ID contains its creation time, and that time is too old or in the future"},
	{CheckpointStale, http.StatusConflict, true, "the request refers to a log checkpoint that a newer checkpoint has replaced"},
	{NotFenced, http.StatusConflict, true, "the node cannot be removed until it is known to have stopped signing"},
	{Behind, http.StatusPreconditionFailed, true, "the node did not catch up in time with the Raft log position that the request requires"},
	{EpochChanged, http.StatusPreconditionFailed, false, "the cluster was restored, so the Raft log position that the client sent is no longer valid; retry without that position"},
	{PreconditionFailed, http.StatusPreconditionFailed, false, "the resource has changed since the If-Match revision or the read that the request is based on, or a node has no lost entries that can be reapplied"},
	{PreconditionRequired, http.StatusPreconditionRequired, false, "the request needs an If-Match header with the resource's current revision"},

	{TooLarge, http.StatusRequestEntityTooLarge, false, "the body or one of its parts is too large"},
	{HeaderTooLarge, http.StatusRequestHeaderFieldsTooLarge, false, "the headers are too large"},
	{UnsupportedMedia, http.StatusUnsupportedMediaType, false, "the body is not application/json"},
	{RateLimited, http.StatusTooManyRequests, true, "the caller has exceeded its rate limit"},
	{BodyTimedOut, http.StatusRequestTimeout, true, "the body did not arrive in time"},

	{IllegalTransition, http.StatusUnprocessableEntity, false, "the key version's current state does not allow the action"},
	{NotEnoughApprovers, http.StatusUnprocessableEntity, false, "there are fewer eligible approvers than the approval rule requires"},
	{ApprovalInvalid, http.StatusUnprocessableEntity, false, "the approval's signature is invalid; an approver must sign the proposal's exact text with a registered SSH key"},
	{NotReady, http.StatusUnprocessableEntity, false, "the key version is not ready; for example, a CA certificate is missing, or too few nodes have a key pair"},
	{NotPublished, http.StatusUnprocessableEntity, false, "the key version's public keys are not published yet"},
	{LeadNotPassed, http.StatusUnprocessableEntity, false, "verifiers have not had enough time to fetch the new public key; the policy field `lead` sets the delay"},
	{NotConfirmed, http.StatusUnprocessableEntity, false, "a registered verifier has not yet confirmed that it loaded the new version's public keys"},
	{WaitNotPassed, http.StatusUnprocessableEntity, false, "it is too early for this action, for example because the key's `verify_window` or `destroy_wait` has not elapsed"},
	{NodeNotMember, http.StatusUnprocessableEntity, false, "the node was removed from the cluster, or is not allowed to store keys"},
	{NodeNotQuarantine, http.StatusUnprocessableEntity, false, "the node must be quarantined before it is removed"},
	{NoCACertificate, http.StatusServiceUnavailable, true, "this node has no valid CA certificate for the issuer; try another node"},
	{OutlivesCA, http.StatusUnprocessableEntity, false, "the requested certificate would expire after its CA certificate"},
	{KeyReused, http.StatusUnprocessableEntity, false, "another user or service already has a certificate for this public key; generate a new key pair"},
	{KeyTooOld, http.StatusUnprocessableEntity, false, "the certificate would keep its key in use for longer than the profile's `max_key_lifetime`; generate a new key pair"},
	{TBSMismatch, http.StatusUnprocessableEntity, false, "the signed certificate differs from the contents that the node logged before signing it"},
	{CertificateRefused, http.StatusUnprocessableEntity, false, "the profile or issuer does not allow the requested certificate"},
	{KeyCompromised, http.StatusUnprocessableEntity, false, "the key was reported as compromised; generate a new key pair"},
	{CertificateRevoked, http.StatusUnprocessableEntity, false, "the certificate is revoked"},
	{CertificateNotHeld, http.StatusUnprocessableEntity, false, "the certificate cannot be reinstated, because it was not revoked with the reason certificateHold"},
	{CertificateExpired, http.StatusUnprocessableEntity, false, "the certificate has expired"},
	{LastVoter, http.StatusUnprocessableEntity, false, "the cluster would have no quorum without this voter"},
	{LeaderCannotLeave, http.StatusUnprocessableEntity, false, "the leader cannot remove itself; transfer leadership first"},
	{NotAVoter, http.StatusUnprocessableEntity, false, "only a voter can become the leader"},
	{TokenSpent, http.StatusUnprocessableEntity, false, "the single-use token, such as a join token, has already been used"},
	{TokenExpired, http.StatusUnprocessableEntity, false, "the token has expired"},
	{ClockAhead, http.StatusUnprocessableEntity, false, "the clock of the node that submitted the change is too far ahead of the cluster's time"},
	{FormatTooLow, http.StatusUnprocessableEntity, false, "the feature requires a newer data schema (state format); upgrade every node, then run `chancery cluster raise-format`"},
	{FormatRefused, http.StatusUnprocessableEntity, false, "the requested data schema (state format) is older than the current one, or too new for a node's release"},
	{LimitReached, http.StatusUnprocessableEntity, false, "the request would exceed a fixed limit, such as the number of nodes, identity providers or open proposals"},
	{WrongPurpose, http.StatusUnprocessableEntity, false, "the key's purpose does not allow this kind of signature"},
	{InputRefused, http.StatusUnprocessableEntity, false, "the key's policy does not allow this input or format"},
	{ClaimsRefused, http.StatusUnprocessableEntity, false, "the JWT claims violate the key's policy"},
	{NoActiveVersion, http.StatusUnprocessableEntity, false, "no version of the key is active"},
	{KeySuspended, http.StatusUnprocessableEntity, false, "the version is suspended"},
	{KeyRevoked, http.StatusUnprocessableEntity, false, "the version is revoked"},
	{KeyDestroyed, http.StatusUnprocessableEntity, false, "the version's private keys are destroyed"},
	{Unsupported, http.StatusUnprocessableEntity, false, "a node's key store does not support the operation"},

	{NotInitialised, http.StatusServiceUnavailable, true, "the cluster has not been bootstrapped"},
	{NotLeader, http.StatusServiceUnavailable, true, "this node does not know of a leader, for example during an election"},
	{IsStale, http.StatusServiceUnavailable, true, "this node's copy of the cluster's data is out of date"},
	{RecoveryUnconfirmed, http.StatusServiceUnavailable, true, "after a disaster recovery, the cluster serves no public keys or revocation lists until an admin runs `chancery cluster confirm-recovery`"},
	{Busy, http.StatusServiceUnavailable, true, "too many requests are queued"},
	{ClockUnsure, http.StatusServiceUnavailable, true, "the leader or the signing node has too much clock skew"},
	{Stopping, http.StatusServiceUnavailable, true, "the node is stopping"},
	{NoLease, http.StatusServiceUnavailable, true, "the node cannot sign, because the leader has not renewed the node's permission to sign (its lease)"},
	{InstanceNotHere, http.StatusServiceUnavailable, true, "this node cannot sign with the key; try another node"},
	{IDPUnreachable, http.StatusServiceUnavailable, true, "this node or the CLI cannot reach the identity provider; retry, or try another node"},
	{BeingReplaced, http.StatusServiceUnavailable, true, "the key is being replaced, and its new version is not ready yet"},
	{KeystoreBusy, http.StatusServiceUnavailable, true, "the key store's queue is full"},
	{KeystoreUnavailable, http.StatusServiceUnavailable, true, "the key store is not responding"},
	{KeystoreLocked, http.StatusServiceUnavailable, true, "the PKCS#11 token rejected the PIN; an operator must correct it"},
	{ArchiveUnavailable, http.StatusServiceUnavailable, true, "the request needs old certificates or events from an archive file, and this node's copy of the file is missing or damaged"},
	{DiskFull, http.StatusServiceUnavailable, true, "the leader's disk is full; only revocations and similar restrictions are accepted"},
	{AuditUnavailable, http.StatusServiceUnavailable, true, "the request was rejected because the audit journal cannot be written"},
	{TooLate, http.StatusServiceUnavailable, true, "the signing request timed out; no signature was returned"},
	{Sealed, http.StatusServiceUnavailable, true, "signing on this node was stopped with `chancery seal`"},
	{NotRecorded, http.StatusServiceUnavailable, true, "the signature was withheld because this node could not confirm that the log has recorded it"},
	{NoStatusKey, http.StatusServiceUnavailable, true, "the node's certificate for signing revocation status responses is missing or expired; try another node"},

	{OutcomeUnknown, http.StatusServiceUnavailable, true, "the leader changed during the request, so the change may or may not have been applied; retry with the same request ID"},
	{NotAvailable, http.StatusNotImplemented, false, "this node cannot perform the operation, for example because a setting that it needs is missing"},
	{Internal, http.StatusInternalServerError, false, "an internal error occurred; see the node's log"},
}

var codeIndex = func() map[Code]CodeInfo {
	m := make(map[Code]CodeInfo, len(Codes))
	for _, c := range Codes {
		m[c.Code] = c
	}
	return m
}()

// Info returns the row of a code, or that of Internal for an unknown one.
func (c Code) Info() CodeInfo {
	if i, ok := codeIndex[c]; ok {
		return i
	}
	return codeIndex[Internal]
}

// Known reports whether the table has the code.
func (c Code) Known() bool { _, ok := codeIndex[c]; return ok }
