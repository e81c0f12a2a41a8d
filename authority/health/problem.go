package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Code identifies a kind of problem in status output and metrics. Codes are never renamed.
type Code string

// Problem codes.
const (
	CRLExpiring           Code = "crl_expiring"
	CRLExpired            Code = "crl_expired"
	RevocationUnpublished Code = "revocation_unpublished"
	RevocationLost        Code = "revocation_lost"
	ReissueDeadline       Code = "reissue_deadline"
	Unverifiable          Code = "certificates_unverifiable"
	KeyUnavailable        Code = "key_unavailable"
	KeyWrappable          Code = "key_wrappable"
	NoKeyPair             Code = "no_key_pair"
	PinnedKeyRotates      Code = "pinned_key_rotates"
	HolderMissing         Code = "holder_missing"
	SingleHolder          Code = "single_holder"
	SharedKeyExposed      Code = "shared_key_exposed"
	TransferStuck         Code = "transfer_stuck"
	CeremonyDue           Code = "ceremony_due"
	CRLImportIncomplete   Code = "crl_import_incomplete"
	ImportedCertExpiring  Code = "imported_certificate_expiring"
)

// ProfileAnyPurpose is the code of a profile whose certificates have no extended key usage. It
// concerns no key, so it is not among Codes.
const ProfileAnyPurpose Code = "profile_any_purpose"

// Codes that no other package refers to. Each needs a row in docs/reference/problems.md.
const (
	codeNodeDrained         Code = "node_drained"
	codeNodeGivenUp         Code = "node_given_up"
	codeNodeQuarantined     Code = "node_quarantined"
	codeNodeSealed          Code = "node_sealed"
	codeNodeUnreachable     Code = "node_unreachable"
	codeDiskFull            Code = "disk_full"
	codeDiskSlow            Code = "disk_slow"
	codeDiskLow             Code = "disk_low"
	codeGuardMissing        Code = "guard_missing"
	codeIdentityPlaintext   Code = "identity_plaintext"
	codeBackupsOff          Code = "backups_off"
	codeCredentialExpiring  Code = "credential_expiring"
	codeNodeTLSMissing      Code = "node_tls_missing"
	codeCannotIssue         Code = "issuer_cannot_issue"
	codeChainExpiring       Code = "chain_expiring"
	codeNotVoting           Code = "not_voting"
	codeGuardBehind         Code = "guard_behind"
	codeBackupFailed        Code = "backup_failed"
	codeIDPUnreachable      Code = "idp_unreachable"
	codeKeyStoreFailed      Code = "keystore_failed"
	codeKeyStoreSlow        Code = "keystore_slow" // a notice while requests succeed
	codeKeyStoreSaturated   Code = "keystore_saturated"
	codeInstancesMissing    Code = "instances_missing"
	codeOrphans             Code = "orphans"
	codeClockOff            Code = "clock_off"
	codeCertificateExpiring Code = "certificate_expiring"
	codeDiskFilling         Code = "disk_filling"
	codeLinkDown            Code = "link_down"
	codeCutOff              Code = "cut_off"
	codeNoLease             Code = "no_lease"
	codeNoQuorum            Code = "no_quorum"
	codeNoLeader            Code = "no_leader"
	codeNoSpareVoter        Code = "no_spare_voter"
	codeChangesUnsigned     Code = "changes_unsigned"
	codeTimingTooShort      Code = "timing_too_short"
	codeRecoveryUnconfirmed Code = "recovery_unconfirmed"
	codeFenceOpen           Code = "fence_open"
	codeGlassBroken         Code = "glass_broken"
	codeWebhookBehind       Code = "webhook_behind"
	codeWebhookSkipped      Code = "webhook_skipped"
	codeCheckpointOld       Code = "checkpoint_old"
	codeCertificatesEnding  Code = "certificates_ending"
	codeRotationOverdue     Code = "rotation_overdue"
	codeNoActiveVersion     Code = "no_active_version"
	codeBusinessReasonStale Code = "business_reason_stale"
	codeKeyPairsWait        Code = "key_pairs_wait"
	codeInstanceNotMade     Code = "instance_not_made"
	codeInstanceLost        Code = "instance_lost"
	codeRotationPaused      Code = "rotation_paused"
	codeKeyNearLimit        Code = "key_near_limit"
	codeErasureBlocked      Code = "erasure_blocked"
	codeRotationWaiting     Code = "rotation_waiting"
	codeLeakedKeyTrusted    Code = "leaked_key_trusted"
	codeRevokedAccepted     Code = "revoked_certificate_accepted"
	codeNodeKeysPending     Code = "node_keys_pending"
	codeCompromisedLogin    Code = "compromised_key_registered"
	codeCompromisePending   Code = "compromise_pending"
	codeIDPNoKeys           Code = "idp_no_keys"
	codeJWTRuleInvalid      Code = "jwt_rule_invalid"
	codeProfileInvalid      Code = "profile_invalid"

	codeConsumerTokenExpiring Code = "consumer_token_expiring"
	codeConsumerTokenInvalid  Code = "consumer_token_invalid"
	codeProbeFailing          Code = "probe_failing"
	codeWithdrawnAccepted     Code = "withdrawn_key_accepted"
	codeConsumerUntested      Code = "consumer_untested"
	codeTestOutdated          Code = "consumer_test_outdated"
	codeTestIdentitySuspended Code = "test_identity_suspended"
	codeKeyCertificateInvalid Code = "key_certificate_invalid"
	codeRevokedCAAccepted     Code = "revoked_ca_accepted"
	codeKeyReported           Code = "key_reported_compromised" // a notice unless the report is about the key's own certificate
	codeTaskFailing           Code = "task_failing"

	codeCertificatesExpired      Code = "certificates_expired"
	codeRenewalsUnknown          Code = "renewals_unknown" // a notice unless a read has failed
	codeLeakedCertificateTrusted Code = "leaked_certificate_trusted"
)

// Codes of notices.
const (
	codeRootExpiring     Code = "root_expiring"
	codeTeamRoot         Code = "team_root"
	codeTeamCAUnconfined Code = "team_ca_unconfined"
	codeTeamHoldsKey     Code = "team_holds_key"
	codeJWTRuleOverlap   Code = "jwt_rule_overlap"
	codeLinkFlapping     Code = "link_flapping"
	codeRegionMissing    Code = "region_missing"

	codeRegionHoldsQuorum Code = "region_holds_quorum"
	codeRegionHoldsKey    Code = "region_holds_key"
	codeLeaderRegionEmpty Code = "leader_region_without_voter"

	codeCertificatesLate          Code = "certificates_late"
	codeCertificatesOutsideLimits Code = "certificates_outside_limits"
	codeLimitsNotEnforced         Code = "limits_not_enforced"
)

// Codes lists the codes of problems with keys and CRLs.
var Codes = []Code{CRLExpiring, CRLExpired, RevocationUnpublished, ReissueDeadline, Unverifiable, KeyUnavailable, NoKeyPair, PinnedKeyRotates,
	KeyWrappable, HolderMissing, SingleHolder, SharedKeyExposed, TransferStuck, CRLImportIncomplete, ImportedCertExpiring, RevocationLost, CeremonyDue}

// Problem is a condition that needs an operator.
type Problem struct {
	Code     Code
	Critical bool
	Key      lifecycle.KeyID
	Message  string
	Hint     string
	Deadline lifecycle.Instant // when verifiers start, or started, to fail; 0 if there is no date

	// Cause is what the problem may have in common with those of other keys: a node's name, or a
	// clause such as "n2 is unreachable". See Summaries and causeSeparator.
	Cause string
}

// countdown formats a future time as "in 2d3h, at TIME".
func (c Cluster) countdown(at lifecycle.Instant) string {
	left := lifecycle.Milliseconds(at - c.Now)
	switch {
	case left >= lifecycle.Day:
		return fmt.Sprintf("in %dd%dh, at %s", left/lifecycle.Day, left%lifecycle.Day/lifecycle.Hour, at)
	case left >= lifecycle.Hour:
		return fmt.Sprintf("in %dh%dm, at %s", left/lifecycle.Hour, left%lifecycle.Hour/lifecycle.Minute, at)
	}
	return fmt.Sprintf("in %dm%ds, at %s", left/lifecycle.Minute, left%lifecycle.Minute/lifecycle.Second, at)
}

// alternatives joins the hints that are not empty, the preferred one first.
func alternatives(hints ...string) string {
	return strings.Join(slices.DeleteFunc(hints, func(h string) bool { return h == "" }), "; otherwise ")
}
