//go:build !clientonly && !windows

package root

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/state"
)

// eventTexts describes every kind of event.
var eventTexts = map[string]string{
	"archive.deleted":             "An archive file of expired certificates was backed up and then deleted, because it was past `certificate_retention`.",
	"archive.sealed":              "Old certificates or events were moved from the replicated state to an archive file. The event contains the file's hash.",
	"cert.expiring":               "Certificates expire soon and have not been renewed.",
	"cert.issued":                 "A certificate was issued.",
	"cert.released":               "A certificate was released from hold.",
	"cert.revoked":                "Certificates were revoked.",
	"cluster.acme_secret_rotated": "The secret that protects ACME nonces, orders and account bindings was rotated.",
	"cluster.change_rejected":     "The nodes rejected a change from the leader because it had no valid signature. The leader may be compromised.",
	"cluster.created":             "The cluster was bootstrapped.",
	"cluster.fenced":              "After a change to the cluster settings, no node can still sign with the old settings.",
	"cluster.format_raised":       "The state format was raised. Older releases can no longer join.",
	"cluster.gossip_key_rotated":  "The gossip key was rotated.",
	"cluster.settings_changed":    "Cluster settings were changed.",
	"cluster.settled":             "Any signatures from before `cluster.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
	"consumer.changed":            "A consumer's registration was changed.",
	"consumer.confirmed":          "All expected instances of a consumer confirmed that they loaded a key's trust set.",
	"consumer.enrolled":           "A consumer received its API token.",
	"consumer.lapsed":             "A consumer no longer counts as having loaded a key's trust set, because too many of its instances' confirmations expired.",
	"consumer.loaded":             "One instance of a consumer loaded a trust set.",
	"consumer.registered":         "A consumer was registered.",
	"consumer.retired":            "A consumer was retired.",
	"consumer.silent":             "An instance of a consumer stopped reporting which public keys it has loaded, so its confirmation expired.",
	"consumer.waived":             "A consumer was exempted from confirming one rotation step. Until this waiver expires, the step does not wait for that consumer.",
	"crl.allocated":               "A node reserved the number for a CRL that it is about to sign.",
	"crl.imported":                "Revocations were imported from a migrated CA's CRL.",
	"crl.pruned":                  "Expired certificates were removed from a CRL.",
	"epoch.changed":               "The cluster was restarted from a single node, after a loss of quorum or from a backup.",
	"epoch.confirmed":             "An admin confirmed the recovery, so keys can sign again.",
	"epoch.fenced":                "All signing leases from before the recovery have expired.",
	"epoch.reapplied":             "Revocations and restrictions that were lost in a recovery were applied again from surviving data, such as backup files.",
	"epoch.settled":               "Any signatures from before `epoch.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
	"idp.added":                   "An identity provider was added.",
	"idp.changed":                 "An identity provider's settings were changed.",
	"idp.fenced":                  "Every node enforces the change or removal of an identity provider.",
	"idp.keys_changed":            "An identity provider added or removed public keys.",
	"idp.removed":                 "An identity provider was removed.",
	"idp.settled":                 "Any signatures from before `idp.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
	"instance.attributes_changed": "A node updated the recorded key store attributes of a key pair, such as whether it is extractable.",
	"instance.admitted":           "A key pair that was added to an active version completed its pre-publication period and can now sign.",
	"instance.compromised":        "A key pair was revoked as compromised.",
	"instance.erased":             "A node erased a private key.",
	"instance.lost":               "A key pair was recorded as lost, or revoked for a reason other than compromise.",
	"instance.planned":            "A node was instructed to generate a key pair for a key version.",
	"instance.ready":              "A node proved that it holds a new private key.",
	"issuer.certified":            "An issuer received a CA certificate.",
	"issuer.changed":              "An issuer's settings were changed.",
	"issuer.created":              "An issuer was created.",
	"issuer.cross_sign_requested": "A cross-certificate was requested for a root.",
	"issuer.cross_signed":         "A root was cross-signed.",
	"issuer.fenced":               "After a change to an issuer, no node can still sign with the issuer's old settings.",
	"issuer.moved":                "An issuer was moved to another parent.",
	"issuer.settled":              "Any signatures from before `issuer.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
	"key.abandoned":               "A new version of a shared key was discarded because no node received it.",
	"key.activated":               "A version started signing.",
	"key.confirmed":               "A principal confirmed that a key is still needed.",
	"key.created":                 "A key was created.",
	"key.deactivated":             "A version stopped signing. Its signatures still verify.",
	"key.destroy_cancelled":       "A scheduled erasure was canceled.",
	"key.destroy_scheduled":       "A version was scheduled for erasure.",
	"key.destroyed":               "All private keys of a version have been erased.",
	"key.erasing":                 "The nodes started erasing a version's private keys.",
	"key.exposed":                 "A key store that held a copy of a shared key was compromised.",
	"key.fenced":                  "Every node enforces a key's revocation, suspension or other restriction.",
	"key.policy_changed":          "A key's policy was changed.",
	"key.prepared":                "A new key version was created. It does not sign yet.",
	"key.published":               "A version's public keys were added to the trust set.",
	"key.replaced":                "A key received a new version through `chancery key replace --emergency`.",
	"key.resumed":                 "A suspended version was resumed.",
	"key.revoked":                 "A version was revoked.",
	"key.rolled_back":             "A rotation was rolled back.",
	"key.settled":                 "Any signatures from before `key.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
	"key.shared":                  "A new version of a shared key reached its first node, which proved that it holds the private key.",
	"key.suspended":               "A version was suspended.",
	"key.withdrawn":               "A version was removed from the trust set.",
	"ledger.acknowledged":         "An admin acknowledged that a node lost audit records.",
	"ledger.broken":               "A node lost audit records and started a new audit journal.",
	"node.fenced":                 "A node is confirmed to have stopped signing, for example after it was quarantined or lost its signer role.",
	"node.joined":                 "A node joined the cluster.",
	"node.quarantined":            "A node was quarantined or drained.",
	"node.readmitted":             "A node was allowed to sign again.",
	"node.rebuilt":                "A node rejoined with an empty data directory.",
	"node.compromised":            "A removed node was marked as compromised. Its CA was removed from the CA bundle that clients use to authenticate nodes.",
	"node.removed":                "A node was removed from the cluster.",
	"node.roles_changed":          "A node's voter or signer role was changed.",
	"node.sealed":                 "Signing on a node was stopped from the node's own machine with `chancery seal --local`.",
	"node.settled":                "Any signatures from before `node.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
	"node.token_created":          "A join token was created.",
	"node.unsealed":               "A node's seal (emergency signing stop) was removed.",
	"node.updated":                "A node's address or software version changed.",
	"principal.added":             "A principal was added.",
	"principal.changed":           "A principal's credentials or roles were changed.",
	"principal.fenced":            "Every node enforces a principal's revocation or reduced permissions.",
	"principal.revoked":           "A principal was revoked.",
	"principal.settled":           "Any signatures from before `principal.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
	"profile.dropped":             "A certificate profile was deleted.",
	"profile.fenced":              "After a change to a profile, no node can still issue unstored certificates (`store = false`) with the profile's old settings.",
	"profile.settled":             "Any unstored certificates from before `profile.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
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
	"rotation.skipped":            "An operator ran `chancery rotation skip`, so a rotation continued without waiting for consumers or for a waiting period to end.",
	"rotation.waiting":            "A rotation cannot continue, for example because a consumer has not confirmed that it loaded the new public keys.",
	"signature.recorded":          "Signatures were recorded in the log because the key's policy sets `strict`.",
	"signature.tallied":           "Nodes reported their signature counts.",
	"token.authorized":            "An ACME challenge succeeded or failed.",
	"token.changed":               "An ACME account's key or contacts were changed.",
	"token.collected":             "An expired API token or an unused ACME account was removed.",
	"token.created":               "An API token or ACME account was created.",
	"token.fenced":                "Every node has stopped signing for a revoked API token or ACME account.",
	"token.revoked":               "An API token or ACME account was revoked.",
	"token.settled":               "Any signatures from before `token.fenced` that are still in transit are now so old that the CLI and SDK reject them.",
	"transfer.announced":          "A node that is to receive a shared key published a one-time public key. The sender encrypts the shared key to it.",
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
