package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// issuerReadiness reports, for each published version of an issuer, what this node still needs
// to issue certificates and to serve the CRLs and OCSP responses that verify them.
func (c *call) issuerReadiness(is *lifecycle.Issuer) []wire.Readiness {
	var all []wire.Readiness
	v, self := c.snap.View, c.Service.Ledger().NodeID()
	for _, ver := range v.Versions(is.Name) {
		if !ver.InTrustSet() {
			continue
		}
		pending := []string{}
		for _, i := range v.Instances(is.Name, ver.Number) {
			if n := v.Node(i.Node); n == nil || !n.Signs() || i.Revocation != nil {
				continue
			}
			ca := v.CACert(is.Name, ver.Number, i.Node)
			switch {
			case i.Condition == lifecycle.Pending && i.Node == self:
				pending = append(pending, "its key pair")
			case i.Condition != lifecycle.Ready: // lost, or its node may be down
			case i.WaitsForLead() && !i.MayUphold(ver): // its node came late, so it signs nothing yet, not even a CRL
			case ca == nil && is.MissingCRLEntries() > 0:
				pending = append(pending, "the import of its previous CRL")
			case ca != nil && ca.Revocation == nil && v.SignedByFormerParent(ca):
				pending = append(pending, "a CA certificate from "+string(is.Parent))
			case ca != nil && ca.AwaitsCrossCertificate():
				pending = append(pending, "a cross-certificate from "+string(ca.CrossSigner))
			case ca != nil:
				pending = append(pending, c.missingRevocationData(ca)...)
			case is.Kind != lifecycle.ExternalIssuer: // an operator imports those
				pending = append(pending, "the CA certificate of "+nodeName(v, i.Node))
			}
		}
		slices.Sort(pending)
		all = append(all, wire.Readiness{Node: c.Node, Version: ver.Number, Pending: slices.Compact(pending)})
	}
	return all
}

// missingRevocationData lists the CRLs and OCSP responder certificates that this node lacks for
// a CA and its parents.
func (c *call) missingRevocationData(ca *lifecycle.CACert) (missing []string) {
	v := c.snap.View
	self := v.Node(c.Service.Ledger().NodeID())
	for _, ca := range issuing.Chain(v, ca) {
		if !publish.CATrusted(v, ca, c.now()) {
			continue
		}
		if c.CRLs != nil && c.CRLs.Get(ca.KID, 0) == nil {
			missing = append(missing, "a CRL of "+string(ca.Issuer))
		}
		if self != nil && !self.Distrusted() && v.ResponderUnder(ca.KID, self.ID, "") == nil {
			missing = append(missing, "an OCSP responder certificate from "+string(ca.Issuer))
		}
	}
	return missing
}

// awaitsVote reports whether a node is due a vote in Raft. The node table can list a rebuilt voter,
// or the successor of a replaced one, as a voter before that.
func (c *call) awaitsVote(n *lifecycle.Node) bool {
	if members, ok := c.Service.Ledger().(ledger.Membership); ok && n.Voter {
		servers, err := members.Servers()
		return err != nil || !servers[n.ServerID()]
	}
	return !n.Voter && n.Vote == lifecycle.VoteSoon
}

// nodeReadiness reports what a node still needs to fill its roles. It returns nil for other nodes,
// whose key store and lease this node cannot see.
func (c *call) nodeReadiness(n *lifecycle.Node, inheritable []*lifecycle.Instance) *wire.Readiness {
	if n.ID != c.Service.Ledger().NodeID() {
		return nil
	}
	pending, empty := []string{}, false
	if c.Version != "" && !n.Distrusted() && (n.Version != c.Version || n.MaxFormat < command.MaxFormat && !c.HoldFormat) {
		pending = append(pending, "the cluster to record its release "+c.Version)
	}
	if c.HoldFormat && !n.Distrusted() && n.MaxFormat > c.snap.View.Cluster().Format {
		pending = append(pending, "the cluster to record its hold_format")
	}
	if c.awaitsVote(n) {
		pending = append(pending, "promotion to voter")
	}
	if issuing.AwaitsFirstNodeTLS(c.snap.View, n, c.now()) {
		pending = append(pending, "its certificate for tls_names")
	}
	if n.Signs() {
		if toAdopt := c.countAwaited(inheritable); toAdopt > 0 {
			what := fmt.Sprintf("adoption of %d key pairs", toAdopt)
			if c.Inventory != nil && c.Inventory().ForeignStore {
				what += " that are not in its key store (connect the old HSM, or join again with chancery node token --replace " + n.Name + ")"
			}
			pending = append(pending, what)
		}
		if !c.inventoryRecorded(n.ID) {
			pending = append(pending, "an inventory of its key store")
		} else if c.Inventory != nil && c.Inventory().Wiped {
			empty = len(authority.LostInstances(c.snap.View, n.ID, false)) > 0 // not reprovisioned yet
		}
		if c.Ready != nil {
			if err := c.Ready("sign"); err != nil {
				pending = append(pending, fmt.Sprintf("the ability to sign (%v)", err))
			}
		}
	}
	return &wire.Readiness{Node: c.Node, Pending: pending, KeystoreEmpty: empty}
}

// countAwaited counts the predecessor's key pairs that this node will adopt or replace by itself.
// Status reports the others if they are needed.
func (c *call) countAwaited(inheritable []*lifecycle.Instance) (n int) {
	if c.Inventory == nil {
		return len(inheritable)
	}
	absent := c.Inventory().NotInherited
	for _, i := range inheritable {
		if k := c.snap.Key(i.Key); !absent[i.CKAID] || k.Custody == lifecycle.Distributed && k.Active == i.Version {
			n++
		}
	}
	return n
}

// inventoryRecorded reports whether this node has listed its key store, and the log records the
// key pairs that it found missing.
func (c *call) inventoryRecorded(self lifecycle.NodeID) bool {
	if c.Inventory == nil {
		return true
	}
	inventory := c.Inventory()
	unrecorded := inventory.Missing
	c.snap.EachInstance(func(i *lifecycle.Instance) bool {
		if i.Node == self && i.Condition == lifecycle.Lost {
			unrecorded--
		}
		return unrecorded > 0
	})
	return inventory.Looked && unrecorded <= 0
}
