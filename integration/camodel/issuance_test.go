package camodel

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// activeKeys returns the keys of an issuer's active version that a node holds.
func (w *world) activeKeys(is *issuer) []*caKey {
	return filter(w.keysOf(is, 0), func(k *caKey) bool { return k.inState(lifecycle.Active) && slices.ContainsFunc(w.nodes, k.heldBy) })
}

// holderOf returns the oldest node that has a key.
func (w *world) holderOf(k *caKey) *node { return w.nodes[slices.IndexFunc(w.nodes, k.heldBy)] }

// mustIssue reports whether an active key has no reason to refuse.
func (w *world) mustIssue(k *caKey) bool {
	return k.current != nil && !k.disturbed && w.untouched(k.currentChain())
}

// hasValidChain reports whether no certificate in a key's current chain is revoked or has expired.
func (w *world) hasValidChain(k *caKey) bool {
	ch := k.currentChain()
	expired := func(c *certificate) bool { return !w.published.current(c.Certificate) }
	return len(ch) > 0 && !ch.condemned() && !slices.ContainsFunc(ch, expired)
}

// situationOf describes all certificates of the CAs in the current chains of some keys.
func (w *world) situationOf(keys []*caKey) string {
	var text []byte
	for _, k := range keys {
		text = fmt.Appendln(text, k, k.issuer.Terms.StrictIssuance, w.format)
		for _, link := range k.currentChain() {
			if is := link.key.issuer; is != nil {
				text = fmt.Appendln(text, is.limits)
			}
			for _, c := range link.key.certs {
				text = fmt.Appendln(text, c, c.revoked, c.key.ended, c.key.disturbed, c.signer.ended, c.signer.disturbed, c.signer.issuer == nil)
			}
		}
	}
	return string(text)
}

// checkIssuance requests a certificate from each active key of an issuer.
func (w *world) checkIssuance(is *issuer) {
	profile := "leaf-"
	usesUnstored := w.seed%3 == 0 && !is.Terms.StrictIssuance
	if usesUnstored && w.oneIn(3, "unstored "+is.Name) {
		profile = "unstored-"
	}
	var refusal error
	var signed, mayIssue bool
	keys := w.activeKeys(is)
	if len(keys) == 0 {
		return
	}
	reported := w.reportsKey([]string{"issuer_cannot_issue"}, keys[0])
	if !w.isDue(is, w.situationOf(keys)) && !reported {
		return
	}
	for _, k := range keys {
		permitted := orders[:1]
		if w.varied {
			permitted = filter(orders, k.path().permits)
			w.checkRefusal(k, profile)
		}
		w.checkSettingsRefusal(k, profile)
		permitted = filter(permitted, func(o *order) bool { return !w.settingsForbid(k, o.cert) })
		if len(permitted) == 0 { // its chain permits none of our orders, but may permit other names
			mayIssue = mayIssue || w.hasValidChain(k)
			continue
		}
		o := w.pickOrder(k, permitted)
		issued, err := w.issue(k, profile, o)
		switch {
		case err == nil:
			signed = true
			w.checkFresh(w.addLeaf(issued), issued.Warnings)
		case w.mustIssue(k):
			broken("bystander-issues", "nothing happened to the chain %v, which permits %s, but %s refuses: %v", k.currentChain(), o, is, err)
		case k.current != nil:
			refusal = err
		}
	}
	if signed && reported {
		broken("cannot-issue-false", "%s issues, but status reports issuer_cannot_issue", is)
	}
	if !signed && !mayIssue && refusal != nil && !reported {
		broken("cannot-issue-missing", "status does not report that %s refuses: %v", is, refusal)
	}
}

func (w *world) pickOrder(k *caKey, from []*order) *order {
	return from[draw(w.seed, w.step.id, "order", k)%uint64(len(from))]
}

func (w *world) issue(k *caKey, profilePrefix string, o *order) (wire.IssuedCertificate, error) {
	in := wire.IssueCertificate{Profile: profilePrefix + o.profile, CSR: w.leafCSR,
		DNS: []string{fmt.Sprintf("host%d.%s", len(w.leaves), o.domain)}, IPs: o.ips, Emails: o.emails}
	return call[wire.IssuedCertificate](w.holderOf(k), wire.Path(wire.PathIssueCertificate, k.issuer.Name), in)
}

// checkRefusal requests a certificate that one CA in the chain of a key forbids, and that the others
// permit if there is such a one.
func (w *world) checkRefusal(k *caKey, profilePrefix string) {
	p := k.path()
	forbidden := filter(orders, func(o *order) bool { return !p.permits(o) })
	if len(forbidden) == 0 {
		return
	}
	others := slices.Clone(p)
	others[draw(w.seed, w.step.id, "forbidding CA", k)%uint64(len(p))] = &x509.Certificate{MaxPathLen: -1}
	if byOne := filter(forbidden, others.permits); len(byOne) > 0 {
		forbidden = byOne
	}
	o := w.pickOrder(k, forbidden)
	if _, err := w.issue(k, profilePrefix, o); err == nil {
		broken("forbidden-issued", "%s was issued with the chain %v, although %s", o, k.currentChain(), p.judge(o.cert))
	}
	w.done["refused: "+string(p.judge(o.cert))] = true
}

// checkEachRoot requires that the root of a new certificate permits it, and that its warnings specify
// exactly the other roots whose limits reject the chain that came with it.
func (w *world) checkEachRoot(l *leaf, warnings []string) {
	direct, delivered := l.delivered.direct(), l.delivered.parsed()
	forbidding := w.forbiddingRoots(l.delivered)
	for _, root := range forbidding {
		got := w.published.alone(root.current.Certificate).limits(delivered)
		if root == direct[len(direct)-1].signer {
			broken("fresh-limits", "%s was just issued, but with its own root, %s", l.describe(), got)
		}
		if !slices.ContainsFunc(warnings, func(text string) bool { return saysRejects.MatchString(text) && mentions(text, root) }) {
			broken("cross-unannounced", "%s was issued with the warnings %q, but with %s, %s", l.describe(), warnings, root, got)
		}
		w.done["cross-signer: "+string(got)] = true
	}
	ownEnd := firstExpiry(append(direct.parsed(), l.rootCertificate()))
	crossEndsFirst := firstExpiry(append(delivered, l.delivered[len(delivered)-1].signer.current.Certificate)).Before(ownEnd)
	if i := slices.IndexFunc(warnings, saysRejects.MatchString); i >= 0 && len(forbidding) == 0 && !crossEndsFirst {
		broken("cross-false", "no root rejects %s, but it was issued with the warning %q", l.describe(), warnings[i])
	}
}

// checkFresh requires that a new certificate verifies with its issuer's files.
func (w *world) checkFresh(l *leaf, warnings []string) {
	w.checkEachRoot(l, warnings)
	if w.settingsForbid(l.signer, l.Certificate) {
		broken("settings-issued", "%s was just issued, but the settings of its chain forbid it", l.describe())
	}
	if l.delivered.condemned() {
		broken("fresh-condemned", "%s was issued with a revoked certificate or key in its chain", l.describe())
	}
	// An outage of a CRL does not stop issuance.
	got := l.signer.issuer.own.verify(l.delivered.parsed())
	outage := got.lacksCRL() && w.reports(crlProblems, l.delivered)
	// If its own root is withdrawn, only the cross-signer remains: checkEachRoot has required the warning.
	crossOnly := got.breaksLimit() && !slices.Contains(w.published.roots, l.rootCertificate())
	if got != accepted && !outage && !crossOnly {
		broken("fresh-verifies", "%s was just issued, but %s", l.describe(), got)
	}
	direct := l.delivered.direct()
	for _, c := range direct[len(direct)-1].signer.certs {
		valid := w.untouched(chain{c}) && w.published.verify(chain{c}.parsed()) == accepted // that of a lost root is revoked
		if c.isCross() && valid && len(direct) == len(l.delivered) {
			broken("fresh-cross", "%s came without the cross-certificate %s", l.describe(), c)
		}
	}
}

// renew requests the successor of a certificate with a proof by its key.
func (w *world) renew() bool {
	old := pick(w, "leaf", filter(w.watchedLeaves(), func(l *leaf) bool { return !l.unrecorded })...)
	k := pick(w, "key", w.activeKeys(old.signer.issuer)...)
	digest := sha256.Sum256(issuing.RenewalStatement(old.Raw, w.requestID(), w.clock.At(), []byte(w.leafCSR)))
	in := wire.RenewCertificate{CSR: w.leafCSR, At: wire.Time(w.clock.At()), Proof: must(ecdsa.SignASN1(rand.Reader, w.leafKey, digest[:]))}
	issued, err := call[wire.IssuedCertificate](w.holderOf(k), wire.Path(wire.PathRenewCertificate, hex.EncodeToString(old.SerialNumber.Bytes())), in)
	renewable := old.revoked == "" && w.published.current(old.Certificate)
	if !w.did(err, "cert renew %s", old) {
		if k.path().judge(old.Certificate) != accepted {
			w.done["renewal-forbidden"] = true
		} else if w.settingsForbid(k, old.Certificate) {
			w.done["renewal-forbidden-by-settings"] = true
		} else if renewable && w.mustIssue(k) {
			broken("renewal-refused", "%s can issue, but does not renew %s: %v", k, old.describe(), err)
		}
		return false
	}
	if !renewable {
		broken("renewal-granted", "%s is revoked or expired, but was renewed", old.describe())
	}
	old.renewed = true
	w.fetch()
	renewal := w.addLeaf(issued)
	renewal.isRenewal = true
	w.checkFresh(renewal, issued.Warnings)
	return true
}
