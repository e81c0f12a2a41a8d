package camodel

import (
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// checkConsumers compares report revocations --verifiers with the delivered chains. Each issuer has one
// consumer.
func (w *world) checkConsumers() {
	for _, c := range w.caCerts {
		if c.revoked == "" || c.signer.issuer == nil || !w.published.current(c.Certificate) {
			continue
		}
		report := w.revocations(wire.QueryCertificate, encodePEM(c.Certificate))
		w.checkListed(c, c.key, report, func(link *certificate) bool { return link == c })
		w.checkLoaded(report, c)
	}
	for _, k := range w.keys {
		if !k.revokedAsKey || k.current == nil {
			continue
		}
		page := w.revocationPage(wire.QueryKey, k.issuer.Name)
		report := page.Items
		w.checkListed(k, k, report, func(link *certificate) bool { return link.signer == k })
		w.checkLoaded(filter(report, k.revokedBy), k.certs...)
		w.checkOmitted(k, filter(report, k.revokedBy), page.Warnings)
	}
}

// checkLeafReport requires that the report on a certificate lists its consumer if a CA of the cluster
// has revoked a part of its chain, and has only revocations of the CAs in that chain.
func (w *world) checkLeafReport(l *leaf) {
	if l.unrecorded {
		return
	}
	report := w.revocations(wire.QueryCertificate, hex.EncodeToString(l.SerialNumber.Bytes()))
	direct := l.delivered.direct()
	for _, r := range report {
		if !slices.ContainsFunc(l.delivered, func(c *certificate) bool { return c.signer.caName() == r.Key }) {
			broken("report-unrelated", "the report on %s has a revocation by %s", l.describe(), r.Key)
		}
	}
	if slices.ContainsFunc(direct, func(c *certificate) bool { return (c.revoked != "" && c.signer.issuer != nil) || c.signer.revokedAsKey }) {
		w.checkListed(l, l.signer, report, func(link *certificate) bool { return link == l.certificate })
	}
	if l.revoked != "" {
		serial := hex.EncodeToString(l.SerialNumber.Bytes())
		w.checkLoaded(filter(report, func(r wire.KeyRevocation) bool { return r.Serial == serial }), l.certificate)
	}
}

// confirm sometimes has the machine of a consumer load its issuer's current or previous files, and
// report them.
func (w *world) confirm(is *issuer) {
	files := is.machine
	switch {
	case w.oneIn(5, "current "+is.Name):
		files = is.own
	case w.oneIn(5, "previous "+is.Name):
		files = is.previous
	default:
		return
	}
	isNew := func(root *x509.Certificate) bool { return !slices.Contains(is.machine.roots, root) }
	files.roots = slices.Concat(filter(files.roots, isNew), is.machine.roots) // few operators remove a root
	store := &consumer.TrustStore{CRLs: map[string]uint64{}}
	for _, k := range w.keys {
		if slices.ContainsFunc(k.certs, func(c *certificate) bool { return slices.Contains(files.roots, c.Certificate) }) {
			store.Roots = append(store.Roots, k.kid)
		}
		if k.current == nil {
			continue
		}
		if list := files.crlOf(k.current.Certificate); list != nil {
			store.CRLs[k.kid] = list.Number.Uint64()
		}
	}
	must(w.leader().consumers.Confirm(w.t.Context(), consumer.Statement{Caller: authority.Caller{Principal: consumerOf(is)},
		Consumer: consumerOf(is), Instance: "machine", Key: lifecycle.KeyID(is.Name), CRLs: store}))
	is.machine = files
	is.reportedIn = w.step.id
}

func (k *caKey) revokedBy(r wire.KeyRevocation) bool {
	if r.NothingToDrop || !slices.Contains(r.Versions, k.version) {
		return false
	}
	// A restored node has the name of its predecessor, and may have another key pair.
	onNode := filter(k.issuer.Instances, func(i wire.IssuerInstance) bool { return i.Version == k.version && i.Node == string(r.Node) })
	return !slices.ContainsFunc(onNode, func(i wire.IssuerInstance) bool { return i.KID != k.kid })
}

// checkLoaded requires that a machine in the state loaded rejects the certificates, with any chain.
func (w *world) checkLoaded(report []wire.KeyRevocation, revoked ...*certificate) {
	pool := w.pool()
	for _, is := range w.issuers {
		loaded := func(v wire.Verifier) bool { return v.Consumer == consumerOf(is) && v.State == lifecycle.VerifierLoaded }
		if !slices.ContainsFunc(report, func(r wire.KeyRevocation) bool { return slices.ContainsFunc(r.Verifiers, loaded) }) {
			continue
		}
		w.done["loaded"] = true
		if c := w.firstAccepted(is.machine, revoked, pool); c != nil {
			broken("consumer-loaded", "%s counts as loaded, but its files accept %s", consumerOf(is), c)
		}
	}
}

// checkOmitted requires that the report on a revoked CA key lists every machine that accepts one of its
// certificates, or warns that it omits some.
func (w *world) checkOmitted(k *caKey, report []wire.KeyRevocation, warnings []string) {
	if len(report) == 0 || strings.Contains(strings.Join(warnings, "\n"), "are not counted") {
		return
	}
	pool := w.pool()
	for _, is := range w.issuers {
		isMachine := func(v wire.Verifier) bool { return v.Consumer == consumerOf(is) }
		if slices.ContainsFunc(report, func(r wire.KeyRevocation) bool { return slices.ContainsFunc(r.Verifiers, isMachine) }) {
			continue
		}
		if c := w.firstAccepted(is.machine, k.certs, pool); c != nil {
			broken("consumer-omitted", "the report on %s omits %s, whose files accept %s", k, consumerOf(is), c)
		}
	}
}

// firstAccepted returns a certificate that a machine's files accept with any chain from pool, or nil.
func (w *world) firstAccepted(files validator, certs []*certificate, pool []*x509.Certificate) *certificate {
	files.signatures, files.now = w.signatures, w.clock.Now()
	for _, c := range certs {
		if c.lost() {
			continue
		}
		trusted := slices.Contains(files.roots, c.Certificate) && files.current(c.Certificate)
		if trusted || files.reaches(chain{c}.parsed(), pool) {
			return c
		}
	}
	return nil
}

func (w *world) trustMap() []wire.TrustNode {
	return must(call[wire.List[wire.TrustNode]](w.leader(), wire.PathTrustMap, nil)).Items
}

func (w *world) revocations(parameter, value string) []wire.KeyRevocation {
	return w.revocationPage(parameter, value).Items
}

func (w *world) revocationPage(parameter, value string) wire.List[wire.KeyRevocation] {
	return must(call[wire.List[wire.KeyRevocation]](w.leader(), wire.PathRevocationReport+"?"+parameter+"="+url.QueryEscape(value), nil))
}

// checkListed requires that a report lists the consumers of every chain with an affected link, and none
// of another hierarchy.
func (w *world) checkListed(revoked fmt.Stringer, k *caKey, report []wire.KeyRevocation, affected func(*certificate) bool) {
	listed := map[string]bool{}
	for _, r := range report {
		for _, v := range r.Verifiers {
			listed[v.Consumer] = true
		}
	}
	expired := func(c *certificate) bool { return !w.published.current(c.Certificate) }
	for _, l := range w.watchedLeaves() {
		root := l.delivered[len(l.delivered)-1].signer
		rootExpired := !slices.ContainsFunc(root.certs, func(c *certificate) bool { return !expired(c) })
		if l.unrecorded || slices.ContainsFunc(l.delivered, expired) || rootExpired { // no verifier accepts an expired chain
			continue
		}
		if name := consumerOf(l.signer.issuer); slices.ContainsFunc(l.delivered, affected) && !listed[name] {
			broken("consumer-missing", "the report on %s omits %s, which verifies %s", revoked, name, l.describe())
		}
	}
	related := w.relatedTo(k)
	for _, is := range w.issuers {
		if listed[consumerOf(is)] && !related[is.Name] {
			broken("consumer-unrelated", "the report on %s lists %s", revoked, consumerOf(is))
		}
	}
}

// caName is the name of a key's issuer, or that of an outside CA.
func (k *caKey) caName() string {
	if k.issuer == nil {
		return k.name
	}
	return k.issuer.Name
}

// relatedTo returns the CAs that certificates, or requests for them, connect with a key.
func (w *world) relatedTo(k *caKey) map[string]bool {
	pairs := slices.Clone(w.requested)
	for _, c := range w.caCerts {
		pairs = append(pairs, [2]string{c.key.caName(), c.signer.caName()})
	}
	related := map[string]bool{k.caName(): true}
	for range pairs {
		for _, p := range pairs {
			if related[p[0]] || related[p[1]] {
				related[p[0]] = true
				related[p[1]] = true
			}
		}
	}
	return related
}
