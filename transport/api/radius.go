package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// blastRadius returns who and what the end of versions of a key would affect. Unknown lists
// what could not be found out. since is when a compromise began, 0 = at the beginning. k may
// be nil. If node is set, only that node's key pairs count.
func (c *call) blastRadius(v *state.View, k *lifecycle.Key, versions []uint64, node lifecycle.NodeID, since lifecycle.Instant) *wire.BlastRadius {
	b := &wire.BlastRadius{Consumers: []wire.Dependent{}}
	if k == nil {
		return b
	}
	b.Consumers = c.dependents(concernedConsumers(v, k.ID, versions))
	unknown := func(format string, args ...any) { b.Unknown = append(b.Unknown, fmt.Sprintf(format, args...)) }
	for _, n := range versions {
		if p := v.Version(k.ID, n).Provenance(); p.External() {
			unknown("version %d was %s, so signatures made outside the cluster are not counted", n, p)
		}
		for _, i := range v.Instances(k.ID, n) {
			if i.AdmittedAt != 0 && (node == "" || i.Node == node) {
				b.SignaturesSince += c.signatures(v, i, since, unknown)
			}
		}
	}
	if b.SignaturesSince > 0 {
		b.Warnings = canaryWarnings(v, k.ID)
	}
	if k.Purpose == lifecycle.ForCertificate || k.Purpose == lifecycle.ForSSH {
		b.Certificates = c.certificates(v, k, versions, node, unknown)
	}
	below := report.Below(v, k.ID, func(ca *lifecycle.CACert) bool {
		onNode := node == "" || ca.Node == node || ca.Shared()
		return onNode && slices.Contains(versions, ca.Version)
	}, c.now())
	b.CertificatesBelow = below.Certificates
	b.Unknown = append(b.Unknown, below.Warnings...)
	b.Complete = len(b.Unknown) == 0
	return b
}

// concernedConsumers returns the consumers that may accept what the versions of a key sign.
func concernedConsumers(v *state.View, id lifecycle.KeyID, versions []uint64) (consumers []state.ConsumerStatus) {
	var kids []string
	for _, ca := range v.CACerts(id) {
		if slices.Contains(versions, ca.Version) {
			kids = append(kids, ca.KID)
		}
	}
	seen := map[string]bool{}
	for _, key := range v.ConcernedKeys(id, kids) {
		for _, con := range v.ConsumersOf(key) {
			if seen[con.Name] {
				continue
			}
			seen[con.Name] = true
			h := state.ConsumerStatus{Consumer: con}
			for _, conf := range v.ConfirmationsOf(con.Name, key) {
				h.LastAt = max(h.LastAt, conf.At)
			}
			consumers = append(consumers, h)
		}
	}
	return consumers
}

// talliedLately is the accepted age of a node's last report. Nodes report every ten seconds
// if there is anything new.
const talliedLately = lifecycle.Minute

// signatures returns the highest possible number of signatures of an instance since an
// instant. It is an upper bound, because a node reports sums, and may have signed since its
// last report.
func (c *call) signatures(v *state.View, i *lifecycle.Instance, since lifecycle.Instant, unknown func(string, ...any)) uint64 {
	node := nodeName(v, i.Node)
	head, known := v.LedgerHead(i.Node), c.signed(v, i)
	count := known.Released + known.Open
	switch {
	case i.Node == c.Service.Ledger().NodeID():
	case head == nil:
		unknown("signatures: %s has not accounted for its own yet", node)
	case c.isSilent(i.Node), c.Cluster == nil && c.now() > head.At.Add(talliedLately):
		unknown("signatures: those of %s are known to %s", node, head.At)
	}
	switch {
	case known.LastAt < since:
		return 0
	case i.AdmittedAt < since && count > 0:
		unknown("signatures: those of %s by version %d are counted from %s on: chancery report signatures %s --since %s", node, i.Version, i.AdmittedAt, i.Key, since)
	}
	return count
}

// isSilent reports whether a node is known not to respond. It may then have signed after its last
// report, however recent that is.
func (c *call) isSilent(id lifecycle.NodeID) bool {
	if c.Cluster == nil {
		return false
	}
	h, ok := c.health()[id]
	return !ok || h.State == unreachable
}

// mostCertificates limits the number of certificates that are counted for one answer.
const mostCertificates = 20 * state.MaxCertPage

// certificates counts the valid certificates that the versions have signed, on node if it is set.
func (c *call) certificates(v *state.View, k *lifecycle.Key, versions []uint64, node lifecycle.NodeID, unknown func(string, ...any)) (n int) {
	var unstored lifecycle.Instant
	for _, number := range versions {
		for _, i := range v.Instances(k.ID, number) {
			if t := v.CertTally(i.KID); t.HasUnstored(c.now()) && (node == "" || i.Node == node) {
				unstored = max(unstored, t.UnstoredUntil)
			}
		}
	}
	if unstored != 0 {
		unknown("%s", health.UnstoredWarning(unstored))
	}
	cursor := ""
	for looked := 0; ; {
		page, err := v.Affected(k.ID, node, c.now(), cursor, state.MaxCertPage)
		if err != nil {
			unknown("certificates: they could not be counted: %v", err)
			return n
		}
		for _, cert := range page.Certificates {
			if slices.Contains(versions, cert.Version) {
				n++
			}
		}
		looked += len(page.Certificates)
		if cursor = page.Next; cursor == "" {
			return n
		}
		if looked >= mostCertificates {
			unknown("certificates: there are more: chancery cert list --issuer %s", k.ID)
			return n
		}
	}
}

func dependent(c *lifecycle.Consumer) wire.Dependent {
	return wire.Dependent{Name: c.Name, Class: string(c.Class), Owner: c.Owner, Contact: c.Contact, Expect: c.Expect}
}
