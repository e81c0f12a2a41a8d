package state

import (
	"fmt"
	"slices"
	"strings"
)

// eventKinds are the kinds of all leaves, ascending. Kinds are never renamed: they are
// part of what was hashed.
var eventKinds = []string{
	"cert.expiring", "cert.issued", "cert.released", "cert.revoked",
	"cluster.acme_secret_rotated", "cluster.created", "cluster.fenced", "cluster.format_raised", "cluster.gossip_key_rotated", "cluster.settings_changed", "cluster.settled",
	"consumer.changed", "consumer.confirmed", "consumer.enrolled", "consumer.lapsed", "consumer.loaded", "consumer.registered", "consumer.retired",
	"consumer.silent", "consumer.waived",
	"crl.allocated", EventCRLImported, "crl.pruned",
	"epoch.changed", "epoch.confirmed", "epoch.fenced", "epoch.settled",
	"idp.added", "idp.changed", "idp.fenced", "idp.keys_changed", "idp.removed", "idp.settled",
	"instance.admitted", EventAttributesChanged, "instance.compromised", "instance.erased", "instance.lost", "instance.planned", "instance.ready",
	"issuer.certified", "issuer.changed", "issuer.created", EventCrossSignRequested, EventCrossSigned, "issuer.fenced", EventIssuerMoved, "issuer.settled",
	EventKeyAbandoned, "key.activated", "key.confirmed", "key.created", "key.deactivated", "key.destroy_cancelled", "key.destroy_scheduled", "key.destroyed", "key.erasing",
	EventKeyExposed, "key.fenced", "key.policy_changed", "key.prepared", "key.published", "key.replaced", "key.resumed", "key.revoked", "key.rolled_back", "key.settled",
	EventKeyShared, "key.suspended", "key.withdrawn",
	EventLedgerAcknowledged,
	"node.fenced", "node.joined", "node.quarantined", "node.readmitted", "node.rebuilt", "node.removed", "node.roles_changed", "node.sealed", "node.settled",
	"node.token_created", "node.unsealed", "node.updated",
	"principal.added", "principal.changed", "principal.fenced", "principal.revoked", "principal.settled",
	"profile.dropped", "profile.set",
	"proposal.approved", "proposal.break_glass", "proposal.executed", "proposal.expired", "proposal.opened", "proposal.rejected", "proposal.withdrawn",
	"responder.announced", "responder.bound",
	"rotation.paused", "rotation.resumed", "rotation.skipped", "rotation.waiting",
	"signature.recorded", "signature.tallied",
	"token.authorized", "token.changed", "token.created", "token.fenced", "token.revoked", "token.settled",
	EventTransferAnnounced, EventTransferClosed, EventTransferDelivered, EventTransferOpened,
}

// EventKinds returns every kind of event in ascending order.
func EventKinds() []string { return slices.Clone(eventKinds) }

// CheckEventKind accepts a kind of event, or a group such as "key". It refuses others,
// because a caller that waits for an unknown kind would wait for ever.
func CheckEventKind(kind string) error {
	group, _, single := strings.Cut(kind, ".")
	var groups []string
	for _, k := range eventKinds {
		if k == kind {
			return nil
		}
		if g, _, _ := strings.Cut(k, "."); !slices.Contains(groups, g) {
			groups = append(groups, g)
		}
	}
	switch {
	case group == "hsm":
		return fmt.Errorf("there are no events of kind %.60q: an event is an entry of the log, and what a node finds in its key store is in chancery status and in its metrics; a key pair that is given up is instance.lost", kind)
	case single && slices.Contains(groups, group):
		return fmt.Errorf("there are no events of kind %.60q: those of %s are %s", kind, group, strings.Join(kindsOf(group), ", "))
	case single || !slices.Contains(groups, group):
		return fmt.Errorf("there are no events of kind %.60q: they begin with one of %s", kind, strings.Join(groups, ", "))
	}
	return nil
}

func kindsOf(group string) (out []string) {
	for _, k := range eventKinds {
		if strings.HasPrefix(k, group+".") {
			out = append(out, k)
		}
	}
	return out
}
