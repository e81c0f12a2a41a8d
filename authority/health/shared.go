package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// transferGrace returns how long a transfer may stay open before it is a problem. Slow HSMs need
// minutes for each RSA key, and take turns. An adoption generates no key, and an emergency is urgent.
func (c Cluster) transferGrace(t *lifecycle.Transfer, ver *lifecycle.Version, n *lifecycle.Node) lifecycle.Milliseconds {
	generates := ver.Provenance() != lifecycle.Adopted && (t.TransportKey == nil || len(ver.Shared.Holders) == 0)
	urgent := ver.Emergency && ver.State == lifecycle.PreActivation
	if generates && !urgent && c.nodeState(n, t.Key) == Running {
		return 2 * lifecycle.CreationTimeout
	}
	return 2 * lifecycle.Minute
}

func (c Cluster) sharedProblems(k *lifecycle.Key, ver *lifecycle.Version) []Problem {
	var problems []Problem
	if exposed(ver) && ver.InTrustSet() {
		var names []string
		for _, id := range ver.Shared.Exposed {
			names = append(names, c.View.Node(id).Name)
		}
		problems = append(problems, Problem{Code: SharedKeyExposed, Critical: true, Key: k.ID, Cause: strings.Join(names, causeSeparator),
			Hint:    c.exposureHint(k, ver),
			Message: fmt.Sprintf("%s version %d is still trusted, but the compromised key store of %s had a copy", k.ID, ver.Number, strings.Join(names, ", "))})
	}
	for _, n := range c.View.Nodes() {
		if c.awaitsReturn(k, ver, n) {
			problems = append(problems, Problem{Code: HolderMissing, Key: k.ID, Cause: n.Name,
				Hint:    "bring " + n.Name + " back, and it receives the key by itself: chancery node show " + n.Name,
				Message: fmt.Sprintf("%s has no copy of %s version %d yet: it %s", n.Name, k.ID, ver.Number, holderPhrases[c.nodeState(n, k.ID)])})
			continue
		}
		if t := c.View.OpenTransfer(k.ID, ver.Number, n.ID); t != nil && c.Now > t.Opened.At.Add(c.transferGrace(t, ver, n)) && (t.Envelope != nil || !n.Signs() || !c.awaitsCeremony(ver)) {
			problems = append(problems, c.stuckTransfer(t, ver, n))
		}
	}
	pending := ver.State == lifecycle.PreActivation
	if pending {
		problems = append(problems, c.pendingWithoutHolder(k, ver)...)
	}
	if !c.mustBeReplaced(ver) && !c.awaitsCeremony(ver) && (ver.Number == k.Active || c.signsCRLs(k, ver) || pending && ver.PublishedAt != 0) {
		problems = append(problems, c.redundancy(k, ver)...)
	}
	return problems
}

// awaitsReturn reports whether an envelope of a version in use is waiting for a signer that is not running.
func (c Cluster) awaitsReturn(k *lifecycle.Key, ver *lifecycle.Version, n *lifecycle.Node) bool {
	t := c.View.OpenTransfer(k.ID, ver.Number, n.ID)
	if t == nil || t.Envelope == nil || ver.PublishedAt == 0 || c.mustBeReplaced(ver) {
		return false
	}
	return n.Signs() && c.nodeState(n, k.ID) != Running
}

// exposed reports whether a compromised node had a copy of ver. Such a version must be replaced, so
// no hint suggests copying it.
func exposed(ver *lifecycle.Version) bool { return ver.Shared != nil && len(ver.Shared.Exposed) > 0 }

// caRevoked reports whether the CA certificate of a shared version is permanently revoked. Its key
// gets no other certificate. ver may be nil.
func (c Cluster) caRevoked(ver *lifecycle.Version) bool {
	if ver == nil || ver.Shared == nil {
		return false
	}
	ca := c.View.CACertByKID(ver.Shared.KID)
	return ca != nil && ca.Revocation != nil && ca.Revocation.Reason != lifecycle.CertificateHold
}

// mustBeReplaced reports whether more copies of a version would not help.
func (c Cluster) mustBeReplaced(ver *lifecycle.Version) bool { return exposed(ver) || c.caEnded(ver) }

// caEnded is caRevoked, unless the key must still sign CRLs for an earlier certificate. A revocation by
// a kit always ends it, because the kit then refuses to copy the key.
func (c Cluster) caEnded(ver *lifecycle.Version) bool {
	if !c.caRevoked(ver) {
		return false
	}
	ca := c.View.CACertByKID(ver.Shared.KID)
	return signedByAKit(ExternalCA{Certificate: ca}) || !c.View.NeedsRevocationData(ca, c.Now)
}

func (c Cluster) exposureHint(k *lifecycle.Key, ver *lifecycle.Version) string {
	active := c.View.Version(k.ID, k.Active)
	switch issuer := c.View.Issuer(k.ID); {
	case active == nil || !exposed(active):
		return fmt.Sprintf("chancery key revoke %s --version %d --reason keyCompromise --plan", k.ID, ver.Number)
	case issuer != nil && issuer.Kind == lifecycle.RootIssuer:
		return replaceRootHint
	}
	return RevocationHint(c.View, k.ID, lifecycle.KeyCompromise) + " --plan"
}

// signsCRLs reports whether a shared version is a CA with unexpired certificates.
func (c Cluster) signsCRLs(k *lifecycle.Key, ver *lifecycle.Version) bool {
	return state.AcceptsHolders(k, ver) && c.Now <= c.View.ListedUntil(k.ID, ver.Number)
}

// stranded returns the earlier versions of an issuer that still sign CRLs, and are down to their last
// holder or their escrow copy.
func (c Cluster) stranded(k *lifecycle.Key) []*lifecycle.Version {
	return slices.DeleteFunc(slices.Clone(c.View.Versions(k.ID)), func(ver *lifecycle.Version) bool {
		if ver.Number >= k.Active || c.mustBeReplaced(ver) || !c.signsCRLs(k, ver) {
			return true
		}
		holders := len(c.Holders(k.ID, ver.Number).intact())
		return holders > 1 || holders == 0 && !c.View.Restorable(ver)
	})
}

// pendingWithoutHolder reports a version that lost all its holders before its activation.
func (c Cluster) pendingWithoutHolder(k *lifecycle.Key, ver *lifecycle.Version) []Problem {
	holders := c.Holders(k.ID, ver.Number)
	if len(holders) == 0 || len(holders.intact()) > 0 {
		return nil
	}
	discard := fmt.Sprintf("discard the version: chancery key revoke %s --version %d --reason superseded", k.ID, ver.Number)
	return []Problem{{Code: NoKeyPair, Key: k.ID, Cause: holders.causes(), Hint: alternatives(c.restoreHint(ver, holders), holders.RecoveryHint(), discard),
		Message: fmt.Sprintf("no node holds %s version %d, which is waiting to be activated: %s", k.ID, ver.Number, holders)}}
}

// restoreHint returns how to give a running signer a version that has no intact holder. It returns
// "" if there is such a holder, or no source for a copy.
func (c Cluster) restoreHint(ver *lifecycle.Version, holders Holders) string {
	if len(holders.intact()) > 0 || c.mustBeReplaced(ver) || !c.View.Restorable(ver) {
		return ""
	}
	if c.awaitsCeremony(ver) {
		return CeremonyHint
	}
	var running []string
	for _, n := range c.View.Nodes() {
		if c.nodeState(n, ver.Key) == Running {
			running = append(running, n.Name)
		}
	}
	if len(running) == 0 {
		return shareHint(ver, "NODE")
	}
	return shareHint(ver, slices.Min(running))
}

func (c Cluster) stuckTransfer(t *lifecycle.Transfer, ver *lifecycle.Version, n *lifecycle.Node) Problem {
	share := shareCommand(ver, n.Name)
	step, hint := n.Name+" "+holderPhrases[c.nodeState(n, t.Key)]+" and has not completed its step", "check the log of "+n.Name+": journalctl -u chancery"
	switch {
	case exposed(ver):
		step, hint = "the version is compromised", ""
	case c.caEnded(ver):
		step, hint = "its CA certificate is revoked", ""
	case t.TransportKey == nil || t.Envelope != nil:
	case len(c.View.PublicKeys(ver)) > 0:
		step, hint = "it is waiting for the envelope from key rewrap", share+" --envelope "+n.Name+".env"
	default:
		step, hint = "it is waiting for the other holders or the importing client", "chancery key show "+string(t.Key)
	}
	return Problem{Code: TransferStuck, Key: t.Key, Cause: n.Name, Hint: alternatives(hint, "cancel it: "+share+" --cancel"),
		Message: fmt.Sprintf("the transfer of %s version %d to %s has been open since %s: %s", t.Key, t.Version, n.Name, t.Opened.At, step)}
}

// redundancy reports a shared version that has fewer holders than intended, but at least one.
func (c Cluster) redundancy(k *lifecycle.Key, ver *lifecycle.Version) []Problem {
	holders := c.Holders(k.ID, ver.Number).intact()
	// Rotation restores an intermediate, so its previous version only needs to keep a holder.
	issuer, newest := c.View.Issuer(k.ID), c.View.Version(k.ID, k.Newest)
	superseded := issuer != nil && issuer.Kind == lifecycle.IssuingIssuer && (ver.Number != k.Active || newest.State == lifecycle.PreActivation)
	if len(holders) == 0 {
		return nil
	}
	if superseded && len(holders) > 1 {
		return c.missedActiveVersion(k, ver, holders)
	}
	var lacking []string
	for _, n := range c.View.Nodes() {
		if t := c.View.OpenTransfer(k.ID, ver.Number, n.ID); t != nil && c.Now <= t.Opened.At.Add(c.transferGrace(t, ver, n)) && (t.Envelope != nil || ver.Provenance() == lifecycle.Adopted) {
			return nil // about to change
		}
		if holders.lack(ver, n) && !c.awaitsReturn(k, ver, n) {
			lacking = append(lacking, n.Name)
		}
	}
	slices.Sort(lacking)
	hint := func(node string) string {
		switch {
		case shareHint(ver, node) != "":
			return shareHint(ver, node)
		case ver.State == lifecycle.PreActivation:
			return fmt.Sprintf("without escrow, only a new public key can reach other nodes: chancery rotation rollback %s --comment TEXT, then rotate again", k.ID)
		case superseded:
			return fmt.Sprintf("renew its certificates before replacing %s: chancery cert list --issuer %s --status current", holders[0].Node.Name, k.ID)
		}
		return "without escrow, only a new public key can reach other nodes: chancery key rotate " + string(k.ID)
	}
	if len(holders) == 1 && ver.Shared.Escrow == nil {
		return []Problem{{Code: SingleHolder, Key: k.ID, Cause: holders[0].Node.Name, Hint: hint(append(lacking, "NODE")[0]),
			Message: fmt.Sprintf("%s is the only holder of %s version %d, which has no escrow", holders[0].Node.Name, k.ID, ver.Number)}}
	}
	var problems []Problem
	use := ""
	if ver.Number < k.Active {
		use = ", which still signs the CRL for its certificates"
	}
	for _, node := range lacking {
		problems = append(problems, Problem{Code: HolderMissing, Key: k.ID, Cause: node, Hint: hint(node),
			Message: fmt.Sprintf("%s has no copy of %s version %d%s (holders left: %d)", node, k.ID, ver.Number, use, len(holders))})
	}
	return problems
}

// missedActiveVersion reports the signers that were members when an intermediate's active version was
// created, and cannot issue until the pending version replaces it.
func (c Cluster) missedActiveVersion(k *lifecycle.Key, ver *lifecycle.Version, holders Holders) (problems []Problem) {
	if ver.Number != k.Active {
		return nil
	}
	for _, n := range c.View.Nodes() {
		missed := n.Joined.At < ver.Created.At && c.View.Instance(k.ID, ver.Number, n.ID) == nil
		if missed && holders.lack(ver, n) {
			problems = append(problems, Problem{Code: HolderMissing, Key: k.ID, Cause: n.Name,
				Hint:    fmt.Sprintf("wait for version %d: chancery rotation show %s; or, once verifiers have its CRL: %s", k.Newest, k.ID, activateEarlyHint(k)),
				Message: fmt.Sprintf("%s has no copy of %s version %d, so it cannot issue until version %d is active", n.Name, k.ID, ver.Number, k.Newest)})
		}
	}
	return problems
}

func shareCommand(ver *lifecycle.Version, node string) string {
	return fmt.Sprintf("chancery key share %s --version %d --node %s", ver.Key, ver.Number, node)
}

// shareHint returns how to give a node a copy of ver, or "" if there is no source for one.
func shareHint(ver *lifecycle.Version, node string) string {
	switch {
	case ver.Provenance() == lifecycle.Adopted:
		return "copy the key into the HSM of " + node + " with the vendor's tools: chancery key show " + string(ver.Key)
	case ver.Provenance() == lifecycle.Imported, ver.Shared != nil && ver.Shared.Escrow != nil:
		return shareCommand(ver, node) + " --request " + node + ".req"
	}
	return ""
}
