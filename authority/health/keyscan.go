package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxKeyFindings bounds the findings of each code and severity in a KeyScan, so that a frequent code
// hides no other. It is far more than a status lists, because a caller may see only some of them.
const maxKeyFindings = 2000

// KeyScan has the counts and problems of all keys in one state. Creating it is most of the work for
// a status. It does not depend on the caller and never changes, so it can be cached.
type KeyScan struct {
	Total, Overdue, WithoutActive int
	Outages                       Outages // that the scan assumed
	found                         []Finding
	notices                       []Finding
	unusable                      unusableKeys
	ceremony                      Ceremony
	placements                    placements
}

// ScanKeys visits every key.
func (c Cluster) ScanKeys() KeyScan {
	scan, nodes := KeyScan{Outages: c.Outages, unusable: unusableKeys{}, placements: placements{}}, c.View.Nodes()
	p := &problems{Status: Status{Cluster: c}, topic: AboutKey}
	notices := &problems{Status: Status{Cluster: c}, topic: AboutKey}
	type kind struct {
		code     Code
		critical bool
	}
	counts := map[kind]int{}
	var warnings []Finding
	reports := c.View.KeyReports()
	c.View.EachKey("", func(k *lifecycle.Key) bool {
		scan.Total++
		c.addToCeremony(&scan.ceremony, k)
		scan.unusable.collect(c, nodes, k)
		scan.placements.add(k.ID, string(k.ID), c.Signers(k.ID, k.Active))
		late := Overdue(c.View, k, c.Now)
		if late {
			scan.Overdue++
		}
		ended := k.Active == 0 && report.Ended(c.View.Versions(k.ID))
		if k.Active == 0 && !ended {
			scan.WithoutActive++
		}
		reported := c.reportedKeyPairs(reports, k)
		open, closed := c.leakHoldouts(k.ID)
		unshared, unshareable := c.unsharedKey(k)
		if len(notices.found) < maxKeyFindings {
			for _, notice := range unshareable {
				notices.record(notice, string(k.ID), "")
			}
			notices.leaked(k, closed)
			notices.keyGrowth(k, false)
			notices.blockedErasures(k)
			notices.revokedWithCertificate(k)
			notices.found = append(notices.found, reported.notices...)
		}
		p.found = p.found[:0]
		p.key(k, late, ended)
		p.leaked(k, open)
		p.found = append(p.found, reported.problems...)
		p.keyCertificates(k)
		for _, problem := range slices.Concat(c.KeyProblems(k), unshared) {
			p.record(problem, string(problem.Key), "")
		}
		for _, f := range p.found {
			of := kind{f.Code, f.Critical}
			switch counts[of]++; {
			case counts[of] > maxKeyFindings:
			case f.Critical:
				scan.found = append(scan.found, f)
			default:
				warnings = append(warnings, f)
			}
		}
		return true
	})
	p.found = nil
	p.run(AboutConsumers, p.leakedCertificates)
	// A status takes findings until it is full, so critical ones come first.
	scan.found = slices.Concat(scan.found, p.found, warnings)
	surviving, survivingNotices := c.survivingRenewals()
	scan.found = append(scan.found, surviving...)
	scan.notices = append(notices.found, survivingNotices...)
	return scan
}

// unusableKey is an active key that a signer is meant to hold but cannot sign with. That
// includes an issuer with a stranded version, because replacing its last holder would stop a CRL.
type unusableKey struct {
	key     lifecycle.KeyID
	until   lifecycle.Instant // the end of the pre-publication period; 0 if there is another cause
	signers int               // how many other nodes can sign with the key

	holdouts []state.ConsumerStatus // that have yet to prove the node's new key pair
}

// unusableKeys lists such keys by node.
type unusableKeys map[lifecycle.NodeID][]unusableKey

func (u unusableKeys) collect(c Cluster, nodes []*lifecycle.Node, k *lifecycle.Key) {
	v := c.View
	active := v.Version(k.ID, k.Active)
	if active == nil {
		return
	}
	signers, unusable := 0, map[lifecycle.NodeID]lifecycle.Instant{}
	for _, n := range nodes {
		if !n.Signs() || !k.PlacedOn(n.ID) {
			continue
		}
		switch i := v.Instance(k.ID, k.Active, n.ID); {
		case i != nil && i.WaitsForLead():
			unusable[n.ID] = i.PublishedAt.Add(k.Policy.Lead)
		case i == nil, !i.MaySign(active), n.SealedFor(k.ID) != nil,
			k.Purpose == lifecycle.ForCertificate && v.CACert(k.ID, k.Active, n.ID) == nil:
			unusable[n.ID] = 0
		default:
			signers++
		}
	}
	for _, ver := range c.stranded(k) {
		holders := c.Holders(k.ID, ver.Number).intact()
		for _, n := range nodes {
			holds := slices.ContainsFunc(holders, func(h Holder) bool { return h.Node.ID == n.ID })
			if _, counted := unusable[n.ID]; !counted && !holds && n.Signs() && ver.Shared.Includes(n.ID) {
				unusable[n.ID] = 0
			}
		}
	}
	for node, until := range unusable {
		key := unusableKey{key: k.ID, until: until, signers: signers}
		if until != 0 {
			key.holdouts = v.AdmissionHoldouts(v.Instance(k.ID, k.Active, node), c.Now)
		}
		u[node] = append(u[node], key)
	}
}

// UnusableKeys counts the Readable active keys that a node is meant to hold but cannot sign with.
func (s Status) UnusableKeys(node lifecycle.NodeID) (count int) {
	for _, u := range s.Keys.unusable[node] {
		if s.mayName(u.key) {
			count++
		}
	}
	return count
}

// pendingKeys reports keys that a node cannot sign with yet. A pre-publication period follows every
// join, so it is a problem only for a key that would not survive the loss of a node.
func (p *problems) pendingKeys() {
	const maxNames = 5
	for _, n := range p.Members() {
		var waiting []string
		var until lifecycle.Instant
		for _, u := range p.Keys.unusable[n.ID] {
			if u.until > p.Now && u.signers < 2 && p.mayName(u.key) {
				waiting, until = append(waiting, string(u.key)), max(until, u.until)
			}
		}
		if len(waiting) > maxNames {
			waiting = slices.Replace(waiting, maxNames, len(waiting), fmt.Sprintf("and %d more", len(waiting)-maxNames))
		}
		if len(waiting) > 0 {
			p.add(warning, codeNodeKeysPending, n.Name, "until then, keep the nodes that can sign running; to list them: chancery key show "+waiting[0],
				"%s cannot sign with %s yet: verifiers have until %s to load the node's new public keys", n.Name, strings.Join(waiting, ", "), until)
		}
	}
}
