package state

import "github.com/chancery-project/chancery/fsm/lifecycle"

// The kinds of events, described in docs/reference/events.md. They are hashed into the log and are
// never renamed. The constants are untyped because Leaf.Kind is a string.
const (
	EventArchiveDeleted           = "archive.deleted"
	EventArchiveSealed            = "archive.sealed"
	EventCertExpiring             = "cert.expiring"
	EventCertImportAuthorized     = "cert.import_authorized"
	EventCertImported             = "cert.imported"
	EventCertIssued               = "cert.issued"
	EventCertReleased             = "cert.released"
	EventCertRevoked              = "cert.revoked"
	EventClusterACMESecretRotated = "cluster.acme_secret_rotated"
	EventClusterChangeRejected    = "cluster.change_rejected"
	EventClusterCreated           = "cluster.created"
	EventClusterFenced            = "cluster.fenced"
	EventClusterFormatRaised      = "cluster.format_raised"
	EventClusterGossipKeyRotated  = "cluster.gossip_key_rotated"
	EventClusterSettingsChanged   = "cluster.settings_changed"
	EventClusterSettled           = "cluster.settled"
	EventConsumerChanged          = "consumer.changed"
	EventConsumerConfirmed        = "consumer.confirmed"
	EventConsumerEnrolled         = "consumer.enrolled"
	EventConsumerLapsed           = "consumer.lapsed"
	EventConsumerLoaded           = "consumer.loaded"
	EventConsumerRegistered       = "consumer.registered"
	EventConsumerRetired          = "consumer.retired"
	EventConsumerSilent           = "consumer.silent"
	EventConsumerWaived           = "consumer.waived"
	EventCRLAllocated             = "crl.allocated"
	EventCRLImported              = "crl.imported"
	EventCRLPruned                = "crl.pruned"
	EventEpochChanged             = "epoch.changed"
	EventEpochConfirmed           = "epoch.confirmed"
	EventEpochFenced              = "epoch.fenced"
	EventEpochReapplied           = "epoch.reapplied"
	EventEpochSettled             = "epoch.settled"
	EventIDPAdded                 = "idp.added"
	EventIDPChanged               = "idp.changed"
	EventIDPFenced                = "idp.fenced"
	EventIDPKeysChanged           = "idp.keys_changed"
	EventIDPRemoved               = "idp.removed"
	EventIDPSettled               = "idp.settled"
	EventInstanceAdmitted         = "instance.admitted"
	EventAttributesChanged        = "instance.attributes_changed"
	EventInstanceCompromised      = "instance.compromised"
	EventInstanceErased           = "instance.erased"
	EventInstanceLost             = "instance.lost"
	EventInstancePlanned          = "instance.planned"
	EventInstanceReady            = "instance.ready"
	EventIssuerCertified          = "issuer.certified"
	EventIssuerChanged            = "issuer.changed"
	EventIssuerCreated            = "issuer.created"
	EventIssuerFenced             = "issuer.fenced"
	EventIssuerSettled            = "issuer.settled"
	EventKeyAbandoned             = "key.abandoned"
	EventKeyActivated             = "key.activated"
	EventKeyConfirmed             = "key.confirmed"
	EventKeyCreated               = "key.created"
	EventKeyDeactivated           = "key.deactivated"
	EventKeyDestroyCancelled      = "key.destroy_cancelled"
	EventKeyDestroyScheduled      = "key.destroy_scheduled"
	EventKeyDestroyed             = "key.destroyed"
	EventKeyErasing               = "key.erasing"
	EventKeyExposed               = "key.exposed"
	EventKeyFenced                = "key.fenced"
	EventKeyPolicyChanged         = "key.policy_changed"
	EventKeyPrepared              = "key.prepared"
	EventKeyPublished             = "key.published"
	EventKeyReplaced              = "key.replaced"
	EventKeyResumed               = "key.resumed"
	EventKeyRevoked               = "key.revoked"
	EventKeyRolledBack            = "key.rolled_back"
	EventKeySettled               = "key.settled"
	EventKeyShared                = "key.shared"
	EventKeySuspended             = "key.suspended"
	EventKeyWithdrawn             = "key.withdrawn"
	EventLedgerAcknowledged       = "ledger.acknowledged"
	EventLedgerBroken             = "ledger.broken"
	EventNodeCompromised          = "node.compromised"
	EventNodeFenced               = "node.fenced"
	EventNodeJoined               = "node.joined"
	EventNodeQuarantined          = "node.quarantined"
	EventNodeReadmitted           = "node.readmitted"
	EventNodeRebuilt              = "node.rebuilt"
	EventNodeRemoved              = "node.removed"
	EventNodeRolesChanged         = "node.roles_changed"
	EventNodeSealed               = "node.sealed"
	EventNodeSettled              = "node.settled"
	EventNodeTokenCreated         = "node.token_created"
	EventNodeUnsealed             = "node.unsealed"
	EventNodeUpdated              = "node.updated"
	EventPrincipalAdded           = "principal.added"
	EventPrincipalChanged         = "principal.changed"
	EventPrincipalFenced          = "principal.fenced"
	EventPrincipalRevoked         = "principal.revoked"
	EventPrincipalSettled         = "principal.settled"
	EventProfileDropped           = "profile.dropped"
	EventProfileFenced            = "profile.fenced"
	EventProfileSet               = "profile.set"
	EventProfileSettled           = "profile.settled"
	EventProposalApproved         = "proposal.approved"
	EventProposalBreakGlass       = "proposal.break_glass"
	EventProposalExecuted         = "proposal.executed"
	EventProposalExpired          = "proposal.expired"
	EventProposalOpened           = "proposal.opened"
	EventProposalRejected         = "proposal.rejected"
	EventProposalWithdrawn        = "proposal.withdrawn"
	EventResponderAnnounced       = "responder.announced"
	EventResponderBound           = "responder.bound"
	EventRotationPaused           = "rotation.paused"
	EventRotationResumed          = "rotation.resumed"
	EventRotationSkipped          = "rotation.skipped"
	EventRotationWaiting          = "rotation.waiting"
	EventSignatureRecorded        = "signature.recorded"
	EventSignatureTallied         = "signature.tallied"
	EventTokenAuthorized          = "token.authorized"
	EventTokenChanged             = "token.changed"
	EventTokenCollected           = "token.collected"
	EventTokenCreated             = "token.created"
	EventTokenFenced              = "token.fenced"
	EventTokenRevoked             = "token.revoked"
	EventTokenSettled             = "token.settled"
	EventTransferAnnounced        = "transfer.announced"
	EventTransferClosed           = "transfer.closed"
	EventTransferDelivered        = "transfer.delivered"
	EventTransferOpened           = "transfer.opened"
)

const noWithdrawal lifecycle.WithdrawalKind = ""

// eventRegistry has every kind of event, with the kind of withdrawal that it can report. A file
// that alone records an event adds it in its init function.
var eventRegistry = map[string]lifecycle.WithdrawalKind{
	EventArchiveDeleted:           noWithdrawal,
	EventArchiveSealed:            noWithdrawal,
	EventCertExpiring:             noWithdrawal,
	EventCertImportAuthorized:     noWithdrawal,
	EventCertImported:             noWithdrawal,
	EventCertIssued:               noWithdrawal,
	EventCertReleased:             lifecycle.CertificateReleased,
	EventCertRevoked:              lifecycle.CertificateRevoked,
	EventClusterACMESecretRotated: lifecycle.ACMESecretRevoked,
	EventClusterChangeRejected:    noWithdrawal,
	EventClusterCreated:           noWithdrawal,
	EventClusterFenced:            noWithdrawal,
	EventClusterFormatRaised:      noWithdrawal,
	EventClusterGossipKeyRotated:  noWithdrawal,
	EventClusterSettingsChanged:   lifecycle.ApprovalsChanged,
	EventClusterSettled:           noWithdrawal,
	EventConsumerChanged:          lifecycle.EnrollmentClosed,
	EventConsumerConfirmed:        noWithdrawal,
	EventConsumerEnrolled:         lifecycle.EnrollmentClosed,
	EventConsumerLapsed:           noWithdrawal,
	EventConsumerLoaded:           noWithdrawal,
	EventConsumerRegistered:       noWithdrawal,
	EventConsumerRetired:          noWithdrawal,
	EventConsumerSilent:           noWithdrawal,
	EventConsumerWaived:           noWithdrawal,
	EventCRLAllocated:             noWithdrawal,
	EventCRLImported:              lifecycle.CRLImported,
	EventCRLPruned:                noWithdrawal,
	EventEpochChanged:             noWithdrawal,
	EventEpochConfirmed:           noWithdrawal,
	EventEpochFenced:              noWithdrawal,
	EventEpochReapplied:           noWithdrawal,
	EventEpochSettled:             noWithdrawal,
	EventIDPAdded:                 noWithdrawal,
	EventIDPChanged:               lifecycle.ProviderNarrowed,
	EventIDPFenced:                noWithdrawal,
	EventIDPKeysChanged:           lifecycle.ProviderNarrowed,
	EventIDPRemoved:               lifecycle.ProviderRemoved,
	EventIDPSettled:               noWithdrawal,
	EventInstanceAdmitted:         noWithdrawal,
	EventAttributesChanged:        noWithdrawal,
	EventInstanceCompromised:      lifecycle.InstanceRevoked,
	EventInstanceErased:           noWithdrawal,
	EventInstanceLost:             lifecycle.InstanceRevoked,
	EventInstancePlanned:          noWithdrawal,
	EventInstanceReady:            noWithdrawal,
	EventIssuerCertified:          noWithdrawal,
	EventIssuerChanged:            lifecycle.IssuerNarrowed,
	EventIssuerCreated:            noWithdrawal,
	EventIssuerFenced:             noWithdrawal,
	EventIssuerSettled:            noWithdrawal,
	EventKeyAbandoned:             noWithdrawal,
	EventKeyActivated:             noWithdrawal,
	EventKeyConfirmed:             noWithdrawal,
	EventKeyCreated:               noWithdrawal,
	EventKeyDeactivated:           lifecycle.VersionDeactivated,
	EventKeyDestroyCancelled:      noWithdrawal,
	EventKeyDestroyScheduled:      noWithdrawal,
	EventKeyDestroyed:             noWithdrawal,
	EventKeyErasing:               lifecycle.VersionUnpublished,
	EventKeyExposed:               lifecycle.InstanceExposed,
	EventKeyFenced:                noWithdrawal,
	EventKeyPolicyChanged:         lifecycle.PolicyNarrowed,
	EventKeyPrepared:              noWithdrawal,
	EventKeyPublished:             noWithdrawal,
	EventKeyReplaced:              noWithdrawal,
	EventKeyResumed:               lifecycle.VersionResumed,
	EventKeyRevoked:               lifecycle.VersionRevoked,
	EventKeyRolledBack:            lifecycle.VersionRolledBack,
	EventKeySettled:               noWithdrawal,
	EventKeyShared:                noWithdrawal,
	EventKeySuspended:             lifecycle.VersionSuspended,
	EventKeyWithdrawn:             lifecycle.VersionUnpublished,
	EventLedgerAcknowledged:       noWithdrawal,
	EventLedgerBroken:             noWithdrawal,
	EventNodeCompromised:          noWithdrawal,
	EventNodeFenced:               noWithdrawal,
	EventNodeJoined:               noWithdrawal,
	EventNodeQuarantined:          lifecycle.NodeQuarantined,
	EventNodeReadmitted:           lifecycle.NodeReadmitted,
	EventNodeRebuilt:              noWithdrawal,
	EventNodeRemoved:              lifecycle.NodeRemoved,
	EventNodeRolesChanged:         lifecycle.NodeQuarantined,
	EventNodeSealed:               lifecycle.NodeSealed,
	EventNodeSettled:              noWithdrawal,
	EventNodeTokenCreated:         noWithdrawal,
	EventNodeUnsealed:             lifecycle.NodeUnsealed,
	EventNodeUpdated:              noWithdrawal,
	EventPrincipalAdded:           noWithdrawal,
	EventPrincipalChanged:         lifecycle.PrincipalNarrowed,
	EventPrincipalFenced:          noWithdrawal,
	EventPrincipalRevoked:         lifecycle.PrincipalRevoked,
	EventPrincipalSettled:         noWithdrawal,
	EventProfileDropped:           lifecycle.ProfileDropped,
	EventProfileFenced:            noWithdrawal,
	EventProfileSet:               lifecycle.ProfileNarrowed,
	EventProfileSettled:           noWithdrawal,
	EventProposalApproved:         noWithdrawal,
	EventProposalBreakGlass:       noWithdrawal,
	EventProposalExecuted:         noWithdrawal,
	EventProposalExpired:          noWithdrawal,
	EventProposalOpened:           noWithdrawal,
	EventProposalRejected:         lifecycle.ProposalCanceled,
	EventProposalWithdrawn:        lifecycle.ProposalCanceled,
	EventResponderAnnounced:       noWithdrawal,
	EventResponderBound:           noWithdrawal,
	EventRotationPaused:           noWithdrawal,
	EventRotationResumed:          noWithdrawal,
	EventRotationSkipped:          noWithdrawal,
	EventRotationWaiting:          noWithdrawal,
	EventSignatureRecorded:        noWithdrawal,
	EventSignatureTallied:         noWithdrawal,
	EventTokenAuthorized:          lifecycle.AuthorizationDeactivated,
	EventTokenChanged:             lifecycle.AccountRekeyed,
	EventTokenCollected:           noWithdrawal,
	EventTokenCreated:             noWithdrawal,
	EventTokenFenced:              noWithdrawal,
	EventTokenRevoked:             lifecycle.TokenRevoked,
	EventTokenSettled:             noWithdrawal,
	EventTransferAnnounced:        noWithdrawal,
	EventTransferClosed:           noWithdrawal,
	EventTransferDelivered:        noWithdrawal,
	EventTransferOpened:           noWithdrawal,
}
