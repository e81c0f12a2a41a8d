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
	"archive.sealed":              "Old history was moved from the state to an archive file. The event contains the file's hash.",
	"cert.expiring":               "Certificates expire soon and have not been renewed.",
	"cert.issued":                 "A certificate was issued.",
	"cert.released":               "A certificate was released from hold.",
	"cert.revoked":                "Certificates were revoked.",
	"cluster.acme_secret_rotated": "The ACME secret was rotated.",
	"cluster.created":             "The cluster was bootstrapped.",
	"cluster.fenced":              "Every node has stopped signing under the previous settings.",
	"cluster.format_raised":       "The state format was raised. Older releases can no longer join.",
	"cluster.gossip_key_rotated":  "The gossip key was rotated.",
	"cluster.settings_changed":    "Cluster settings were changed.",
	"cluster.settled":             "Clients no longer accept signatures that were in flight at `cluster.fenced`.",
	"consumer.changed":            "A consumer's registration was changed.",
	"consumer.confirmed":          "All expected instances of a consumer confirmed the trust set.",
	"consumer.enrolled":           "A consumer received its API token.",
	"consumer.lapsed":             "A consumer's confirmation expired.",
	"consumer.loaded":             "One instance of a consumer loaded a trust set.",
	"consumer.registered":         "A consumer was registered.",
	"consumer.retired":            "A consumer was retired.",
	"consumer.silent":             "A consumer has stopped reporting.",
	"consumer.waived":             "A rotation step may temporarily proceed without a consumer's confirmation.",
	"crl.allocated":               "A node reserved CRL numbers.",
	"crl.imported":                "Revocations were imported from a migrated CA's CRL.",
	"crl.pruned":                  "Expired certificates were removed from a CRL.",
	"epoch.changed":               "The cluster was recovered or restored on a single node.",
	"epoch.confirmed":             "An admin confirmed the recovery, so keys can sign again.",
	"epoch.fenced":                "All signing leases from before the recovery have expired.",
	"epoch.reapplied":             "Revocations and restrictions that the log had lost were reapplied from evidence.",
	"epoch.settled":               "Clients no longer accept signatures that were in flight at `epoch.fenced`.",
	"idp.added":                   "An identity provider was added.",
	"idp.changed":                 "An identity provider's settings were changed.",
	"idp.fenced":                  "Every node enforces the change or removal of an identity provider.",
	"idp.keys_changed":            "An identity provider added or removed public keys.",
	"idp.removed":                 "An identity provider was removed.",
	"idp.settled":                 "Clients no longer accept signatures that were in flight at `idp.fenced`.",
	"instance.attributes_changed": "A node corrected the recorded attributes of a key pair.",
	"instance.admitted":           "A key pair was cleared for use.",
	"instance.compromised":        "A key pair was revoked as compromised.",
	"instance.erased":             "A node erased a private key.",
	"instance.lost":               "A key pair was recorded as lost, or revoked for a reason other than compromise.",
	"instance.planned":            "A node was assigned a key pair to create.",
	"instance.ready":              "A node proved that it holds a new private key.",
	"issuer.certified":            "An issuer received a CA certificate.",
	"issuer.changed":              "An issuer's settings were changed.",
	"issuer.created":              "An issuer was created.",
	"issuer.cross_sign_requested": "A cross-certificate was requested for a root.",
	"issuer.cross_signed":         "A root was cross-signed.",
	"issuer.fenced":               "Every node has stopped signing under an issuer's previous settings.",
	"issuer.moved":                "An issuer was moved to another parent.",
	"issuer.settled":              "Clients no longer accept signatures that were in flight at `issuer.fenced`.",
	"key.abandoned":               "A new shared version was discarded because no node received it.",
	"key.activated":               "A version started signing.",
	"key.confirmed":               "A key's business reason was reconfirmed.",
	"key.created":                 "A key was created.",
	"key.deactivated":             "A version stopped signing. Its signatures still verify.",
	"key.destroy_cancelled":       "A scheduled erasure was canceled.",
	"key.destroy_scheduled":       "A version was scheduled for erasure.",
	"key.destroyed":               "All private keys of a version have been erased.",
	"key.erasing":                 "The nodes started erasing a version's private keys.",
	"key.exposed":                 "A key store that held a copy of a shared key was compromised.",
	"key.fenced":                  "Every node enforces a key's revocation, suspension or other restriction.",
	"key.policy_changed":          "A key's policy was changed.",
	"key.prepared":                "A new version was started.",
	"key.published":               "A version's public keys were added to the trust set.",
	"key.replaced":                "A key was replaced in an emergency.",
	"key.resumed":                 "A suspended version was resumed.",
	"key.revoked":                 "A version was revoked.",
	"key.rolled_back":             "A rotation was rolled back.",
	"key.settled":                 "Clients no longer accept signatures that were in flight at `key.fenced`.",
	"key.shared":                  "The first node proved that it holds a shared version's private key.",
	"key.suspended":               "A version was suspended.",
	"key.withdrawn":               "A version was removed from the trust set.",
	"ledger.acknowledged":         "An admin acknowledged that a node lost audit records.",
	"ledger.broken":               "A node lost audit records and started a new audit journal.",
	"node.fenced":                 "A node is confirmed to have stopped signing.",
	"node.joined":                 "A node joined the cluster.",
	"node.quarantined":            "A node was quarantined or drained.",
	"node.readmitted":             "A node was allowed to sign again.",
	"node.rebuilt":                "A node rejoined with an empty data directory.",
	"node.removed":                "A node was removed from the cluster.",
	"node.roles_changed":          "A node's voter or signer role was changed.",
	"node.sealed":                 "A node was sealed locally.",
	"node.settled":                "Clients no longer accept signatures that were in flight at `node.fenced`.",
	"node.token_created":          "A join token was created.",
	"node.unsealed":               "A seal was lifted.",
	"node.updated":                "A node's address or software version changed.",
	"principal.added":             "A principal was added.",
	"principal.changed":           "A principal's credentials or roles were changed.",
	"principal.fenced":            "Every node enforces a principal's revocation or reduced permissions.",
	"principal.revoked":           "A principal was revoked.",
	"principal.settled":           "Clients no longer accept signatures that were in flight at `principal.fenced`.",
	"profile.dropped":             "A certificate profile was deleted.",
	"profile.fenced":              "Every node has stopped issuing unstored certificates under a profile's previous settings.",
	"profile.settled":             "Clients no longer accept unstored certificates that were in flight at `profile.fenced`.",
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
	"rotation.skipped":            "A rotation's waiting step was skipped.",
	"rotation.waiting":            "A rotation is blocked, for example by a consumer.",
	"signature.recorded":          "Signatures by a strict key were recorded.",
	"signature.tallied":           "Nodes reported their signature counts.",
	"token.authorized":            "An ACME challenge succeeded or failed.",
	"token.changed":               "An ACME account's key or contacts were changed.",
	"token.collected":             "An expired API token or an unused ACME account was removed.",
	"token.created":               "An API token or ACME account was created.",
	"token.fenced":                "Every node has stopped signing for a revoked API token or ACME account.",
	"token.revoked":               "An API token or ACME account was revoked.",
	"token.settled":               "Clients no longer accept signatures that were in flight at `token.fenced`.",
	"transfer.announced":          "A node published the transport key with which it will receive a shared key.",
	"transfer.closed":             "The transfer of a shared key to a node was closed.",
	"transfer.delivered":          "An encrypted copy of a shared key was submitted for a node.",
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
