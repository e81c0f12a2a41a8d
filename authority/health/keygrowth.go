package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// maxKeyHistory is how many key pairs, in any state, fit into the responses that list a key's versions.
	maxKeyHistory = 40_000
	// maxBundleCAs is how many RSA-4096 CA certificates fit into the 1 MiB of signers that clients read.
	maxBundleCAs = 400
	// jwkOverhead is what a JWK adds to the base64 of its public key, roughly.
	jwkOverhead = 100
)

// A growthLimit is a limit that a key reaches by rotating for long enough.
type growthLimit struct {
	used, max int
	unit      string
	effect    string // of exceeding it
	hint      string
	harmless  bool // it stops neither rotation nor verification
}

func (l growthLimit) halfUsed() bool { return 2*l.used > l.max }
func (l growthLimit) pressing() bool { return !l.harmless && 10*l.used > 9*l.max }

// growthLimits returns the limits that apply to a key.
func (c Cluster) growthLimits(k *lifecycle.Key) []growthLimit {
	var all, kept, published, bytes int
	for _, v := range c.View.Versions(k.ID) {
		all += len(c.View.Instances(k.ID, v.Number))
		if v.State == lifecycle.Destroyed || (!v.InTrustSet() && k.Purpose != lifecycle.ForCertificate) {
			continue
		}
		for _, i := range c.View.PublicKeys(v) {
			if ca := c.View.CACertByKID(i.KID); ca != nil && c.Now <= ca.NotAfter {
				kept++
			}
			if i.InTrustSet(v) {
				published++
				bytes += len(i.SPKI)*4/3 + jwkOverhead
			}
		}
	}
	unpublish := fmt.Sprintf("move new signatures to a new key, or set a shorter verify_window, after which old signatures no longer verify: chancery key policy set %s --policy FILE", k.ID)
	limits := []growthLimit{
		{used: all, max: maxKeyHistory, unit: "key pairs in its history", effect: "clients may fail to read the key", hint: "move to a new key: chancery key create NAME"},
		{used: bytes >> 10, max: lifecycle.MaxTrustSetBytes >> 10, unit: "KiB of published keys", effect: "clients cannot load them", hint: unpublish},
	}
	kids := growthLimit{used: published, max: lifecycle.MaxReportItems, unit: "published key pairs", hint: unpublish}
	consumers := c.View.ConsumersOf(k.ID)
	if k.Purpose == lifecycle.ForCertificate {
		kids.effect = "verifiers cannot report all their CRLs"
		kids.harmless = len(consumers) == 0
		return append(limits, kids, growthLimit{used: kept, max: maxBundleCAs, unit: "CA keys in its CRL bundle", effect: "clients may fail to read the bundle",
			hint: fmt.Sprintf("set verify_window and destroy_retired in its policy, or run chancery key destroy %s --version N", k.ID)})
	}
	if slices.ContainsFunc(consumers, func(con *lifecycle.Consumer) bool { return c.hasProbe(con, k.ID) }) {
		probed := kids
		probed.effect = "a revocation of all versions can be confirmed, but not tested"
		probed.harmless = true
		limits = append(limits, probed)
	}
	kids.max = command.KIDLimit(c.View.Cluster().Format)
	kids.effect = "consumers cannot confirm a rotation"
	kids.harmless = len(consumers) == 0
	return append(limits, kids)
}

func (c Cluster) hasProbe(con *lifecycle.Consumer, key lifecycle.KeyID) bool {
	return slices.ContainsFunc(c.View.ConfirmationsOf(con.Name, key), func(r *lifecycle.Confirmation) bool { return r.Reported().Probe != nil })
}

// keyGrowth reports the limits that a key approaches: the pressing ones, or the others.
func (p *problems) keyGrowth(k *lifecycle.Key, pressing bool) {
	if k.Active == 0 || k.Newest*command.MaxNodes <= lifecycle.MaxReportItems/2 {
		return // it no longer grows, or is too young to have used half of any limit
	}
	for _, l := range p.growthLimits(k) {
		if l.halfUsed() && l.pressing() == pressing {
			p.add(warning, codeKeyNearLimit, string(k.ID), l.hint, "%s has %d %s: above %d, %s", k.ID, l.used, l.unit, l.max, l.effect)
		}
	}
}

// blockedErasures reports the versions that erase_superseded skips. They can no longer sign a sample.
func (p *problems) blockedErasures(k *lifecycle.Key) {
	if !k.Policy.EraseSuperseded {
		return
	}
	var blocked []string
	for _, v := range p.View.Versions(k.ID) {
		if p.View.ErasureDueAt(k, v) != 0 && !p.View.SamplesStored(v) {
			blocked = append(blocked, fmt.Sprint(v.Number))
		}
	}
	if len(blocked) > 0 {
		p.add(warning, codeErasureBlocked, string(k.ID), fmt.Sprintf("once their signatures need not verify: chancery key destroy %s --version N", k.ID),
			"these versions of %s keep their private keys, because they have no stored sample: %s", k.ID, shortList(blocked))
	}
}
