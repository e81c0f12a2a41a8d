package camodel

import (
	"fmt"
	"net/url"
	"slices"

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
	}
	for _, k := range w.keys {
		if !k.revokedAsKey || k.current == nil {
			continue
		}
		report := w.revocations(wire.QueryKey, k.issuer.Name)
		w.checkListed(k, k, report, func(link *certificate) bool { return link.signer == k })
	}
}

func (w *world) revocations(parameter, value string) []wire.KeyRevocation {
	return must(call[wire.List[wire.KeyRevocation]](w.leader(), wire.PathRevocationReport+"?"+parameter+"="+url.QueryEscape(value), nil)).Items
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
		if l.unrecorded || slices.ContainsFunc(l.delivered, expired) {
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
