//go:build !clientonly && !windows

package root

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/state"
)

// eventTexts describes every kind of event.
var eventTexts = map[string]string{
	"archive.deleted":             "An archive file was backed up and then deleted, because its certificates expired more than `certificate_retention` ago.",
	"archive.sealed":              "Old certificates or events were moved from the cluster's database to an archive file. The event contains the file's hash.",
	"cert.expiring":               "Some certificates will expire soon and have not been renewed.",
	"cert.import_authorized":      "An admin started `cert import`, and received any required approvals.",
	"cert.imported":               "A batch of certificates was imported from a migrated CA.",
	"cert.issued":                 "A certificate was issued.",
	"cert.released":               "A certificate that was revoked with `certificateHold` was reinstated.",
	"cert.revoked":                "Certificates were revoked.",
	"cluster.acme_secret_rotated": "The secret that protects ACME nonces, orders and account bindings was rotated.",
	"cluster.change_rejected":     "The nodes rejected a change from the leader because it had no valid signature. The leader may be compromised.",
	"cluster.created":             "The cluster was bootstrapped.",
	"cluster.fenced":              "A change to the cluster settings has taken effect. No node can sign with the old settings.",
	"cluster.format_raised":       "The cluster upgraded its data schema (state format). Nodes that run older releases can no longer join.",
	"cluster.gossip_key_rotated":  "The key that encrypts node discovery traffic (gossip) was rotated.",
	"cluster.settings_changed":    "Cluster settings were changed.",
	"cluster.settled":             "All signing requests that started before a change to the cluster settings have finished or timed out.",
	"consumer.changed":            "The settings of a registered verifier (consumer) were changed.",
	"consumer.confirmed":          "A registered verifier has loaded a key's current public keys on the required number of machines (`--expect`).",
	"consumer.enrolled":           "A registered verifier exchanged its one-time enrolment token for an API token.",
	"consumer.lapsed":             "A registered verifier now has fewer than the required number of machines (`--expect`) reporting their public keys. Chancery no longer assumes that the verifier has the current keys.",
	"consumer.loaded":             "A machine that runs a registered verifier reported that it has loaded the public keys.",
	"consumer.registered":         "A verifier was registered with `chancery consumer register`.",
	"consumer.retired":            "A verifier was unregistered, so rotations no longer wait for it.",
	"consumer.silent":             "A machine that runs a registered verifier stopped reporting which public keys it has. Its last report has expired.",
	"consumer.waived":             "An operator allowed one step of a key rotation to proceed without waiting for a registered verifier. The exemption is temporary.",
	"crl.allocated":               "A node reserved the number for a CRL that it is about to sign.",
	"crl.imported":                "Revocations were imported from a migrated CA's CRL.",
	"crl.pruned":                  "Expired certificates were removed from a CRL.",
	"epoch.changed":               "The cluster was restarted from a single node, after a loss of quorum or from a backup.",
	"epoch.confirmed":             "An admin ran `chancery cluster confirm-recovery` after a disaster recovery, so keys can sign again.",
	"epoch.fenced":                "After a disaster recovery, the nodes of the old cluster can no longer sign. Their time-limited permissions (leases) have expired.",
	"epoch.reapplied":             "A disaster recovery lost some revocations or other restrictions, such as suspensions. Chancery found them in surviving data, such as backup files, and applied them again.",
	"epoch.settled":               "All signing requests that started before a disaster recovery have finished or timed out.",
	"idp.added":                   "An identity provider was added.",
	"idp.changed":                 "An identity provider's settings were changed.",
	"idp.fenced":                  "An identity provider was changed or removed, and every node now enforces that change.",
	"idp.keys_changed":            "An identity provider added or removed public keys.",
	"idp.removed":                 "An identity provider was removed.",
	"idp.settled":                 "All signing requests that started before an identity provider was changed or removed have finished or timed out.",
	"instance.attributes_changed": "A node reported a change in a key pair's HSM attributes, such as whether the private key is extractable.",
	"instance.admitted":           "A node's key pair can now sign, because verifiers have had time to fetch its public key. This event occurs only for key pairs that were added to an already active key version.",
	"instance.compromised":        "A key pair was revoked as compromised.",
	"instance.erased":             "A node erased a private key.",
	"instance.lost":               "A key pair was recorded as lost, or revoked for a reason other than compromise.",
	"instance.planned":            "A node was instructed to generate a key pair for a key version.",
	"instance.ready":              "A node generated or received a key pair, and proved that it has the private key.",
	"issuer.certified":            "An issuer received a CA certificate.",
	"issuer.changed":              "An issuer's settings were changed.",
	"issuer.created":              "An issuer was created.",
	"issuer.cross_sign_requested": "A cross-certificate was requested for a root.",
	"issuer.cross_signed":         "A root was cross-signed.",
	"issuer.fenced":               "A change to an issuer has taken effect. No node can sign with the issuer's old settings.",
	"issuer.moved":                "An issuer was moved to another parent.",
	"issuer.settled":              "All signing requests that started before a change to an issuer have finished or timed out.",
	"key.abandoned":               "A new version of a shared key was discarded because no node received it.",
	"key.activated":               "A key version started signing.",
	"key.confirmed":               "A user confirmed that a key is still needed, with `chancery key confirm`.",
	"key.created":                 "A key was created.",
	"key.deactivated":             "A key version stopped signing. Its signatures still verify.",
	"key.destroy_cancelled":       "The scheduled erasure of a key version was canceled.",
	"key.destroy_scheduled":       "A key version's private keys were scheduled for erasure.",
	"key.destroyed":               "All private keys of a key version have been erased.",
	"key.erasing":                 "The nodes started erasing a key version's private keys.",
	"key.exposed":                 "A node that had a copy of a shared key was reported as compromised.",
	"key.fenced":                  "Every node enforces a key's revocation, suspension or other restriction.",
	"key.policy_changed":          "A key's policy was changed.",
	"key.prepared":                "A new key version was created. It does not sign yet.",
	"key.published":               "A key version's public keys were published for verifiers to fetch.",
	"key.replaced":                "A key received a new version through `chancery key replace --emergency`.",
	"key.resumed":                 "A suspended key version was resumed.",
	"key.revoked":                 "A key version was revoked.",
	"key.rolled_back":             "A key rotation was canceled before the new version started signing.",
	"key.settled":                 "All signing requests that started before a key was revoked, suspended or restricted have finished or timed out.",
	"key.shared":                  "A node received a new version of a shared key, and proved that it has the private key. This event occurs only for the first node that receives the version.",
	"key.suspended":               "A key version was suspended.",
	"key.withdrawn":               "A key version's public keys are no longer published for verifiers.",
	"ledger.acknowledged":         "An admin acknowledged that a node lost audit records.",
	"ledger.broken":               "A node lost audit records and started a new audit journal.",
	"node.fenced":                 "A node is confirmed to have stopped signing, for example after it was quarantined or lost its signer role.",
	"node.joined":                 "A node joined the cluster.",
	"node.quarantined":            "A node was told to stop signing, with `chancery node quarantine` or `node drain`.",
	"node.readmitted":             "A node was allowed to sign again.",
	"node.rebuilt":                "A node rejoined with an empty data directory.",
	"node.compromised":            "A removed node was marked as compromised. A client stops trusting that node once you update the client's copy of the cluster's CA bundle.",
	"node.removed":                "A node was removed from the cluster.",
	"node.roles_changed":          "A node's voter or signer role was changed.",
	"node.sealed":                 "Signing on a node was stopped from the node's own machine with `chancery seal --local`.",
	"node.settled":                "A node has stopped signing, and all of its earlier signing requests have finished or timed out.",
	"node.token_created":          "A join token was created.",
	"node.unsealed":               "An emergency signing stop on a node was ended with `chancery unseal`.",
	"node.updated":                "A node's address or software version changed.",
	"principal.added":             "A user or service was added.",
	"principal.changed":           "The credentials or roles of a user or service were changed.",
	"principal.fenced":            "A user or service was revoked or lost permissions, and every node now enforces that change.",
	"principal.revoked":           "A user or service was revoked.",
	"principal.settled":           "A user or service lost access, and all of its earlier signing requests have finished or timed out.",
	"profile.dropped":             "A certificate profile was deleted.",
	"profile.fenced":              "A change to a profile with `store = false` has taken effect. No node can issue certificates with the profile's old settings.",
	"profile.settled":             "A profile with `store = false` was changed, and all earlier requests for its certificates have finished or timed out.",
	"profile.set":                 "A certificate profile was created or replaced.",
	"proposal.approved":           "A proposal received an approval.",
	"proposal.break_glass":        "An admin bypassed an approval rule.",
	"proposal.executed":           "An approved proposal was applied.",
	"proposal.expired":            "A proposal expired.",
	"proposal.opened":             "A change is waiting for approval.",
	"proposal.rejected":           "A proposal was rejected.",
	"proposal.withdrawn":          "A proposal was canceled by its author.",
	"responder.announced":         "A node registered a new OCSP responder key.",
	"responder.bound":             "An OCSP responder key received its certificate.",
	"rotation.paused":             "A rotation was paused.",
	"rotation.resumed":            "A rotation was resumed.",
	"rotation.skipped":            "An operator ran `chancery rotation skip`, so the next step of a key rotation ran without waiting for verifiers.",
	"rotation.waiting":            "A key rotation is blocked, for example because a registered verifier has not loaded the new public keys.",
	"signature.recorded":          "Signatures were recorded in the log because the key's policy sets `strict`.",
	"signature.tallied":           "A node recorded how many signatures it has created.",
	"token.authorized":            "An ACME challenge succeeded or failed.",
	"token.changed":               "An ACME account's public key or contact addresses were changed.",
	"token.collected":             "An expired API token or an unused ACME account was removed.",
	"token.created":               "An API token or ACME account was created.",
	"token.fenced":                "An API token or ACME account was revoked, and no node accepts its signing requests any longer.",
	"source.revoked":              "A credential or node was revoked as compromised, or was derived from one that was.",
	"token.revoked":               "An API token or ACME account was revoked.",
	"token.settled":               "An API token or ACME account was revoked, and all of its earlier signing requests have finished or timed out.",
	"transfer.announced":          "A node is ready to receive a shared key. It published a single-use public key, with which the sender encrypts the shared key.",
	"transfer.closed":             "The transfer of a shared key to a node failed, expired or was canceled.",
	"transfer.delivered":          "An encrypted copy of a shared key is ready for the receiving node to import.",
	"transfer.opened":             "The transfer of a shared key to a node was started.",
}

func eventsPage(t *testing.T) string {
	var b strings.Builder
	writeParagraph(&b, "# Events")
	writeParagraph(&b, "Stream events with `chancery events --follow`. Filter them by kind (`--kind key.revoked`) or "+
		"by group (`--kind key`). [Webhooks](../guides/webhooks.md) receive the same events, signed "+
		"and in order. Event kinds are never renamed.")
	var rows [][]string
	for _, k := range state.EventKinds() {
		if eventTexts[k] == "" {
			t.Errorf("eventTexts does not explain %s", k)
		}
		rows = append(rows, []string{inCode(k), eventTexts[k]})
	}
	markdownTable(&b, []string{"Kind", "Description"}, rows)
	return b.String()
}
