package camodel

import (
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// This file predicts which certificates a change breaks, and compares that with its warnings.

var saysCount = regexp.MustCompile(`root (.+?) will reject (?:at least )?(\d+) unexpired certificate`)

// A forecast returns the chains that replace one after a change, or none if the change leaves it alone.
// All chains here lead from a CA up to and including a root. They may have unsigned certificates.
type forecast func(ch chain, isCurrent bool) []chain

func (ch chain) root() *caKey { return ch[len(ch)-1].key }

// spoils reports whether a chain forbids a certificate for some purpose, or expires before it.
func (ch chain) spoils(c *certificate) bool {
	if c.IsCA && !canCertify(ch.parsed(), c.Certificate) {
		return true
	}
	return path(ch.parsed()).judge(c.Certificate) != accepted || firstExpiry(ch.parsed()).Before(c.NotAfter)
}

// reissued returns an unsigned certificate of the same key with other limits.
func (c *certificate) reissued(terms lifecycle.IssuerTerms, notAfter time.Time) *certificate {
	next := &certificate{Certificate: templateOf(terms), name: c.name + "'", key: c.key, signer: c.signer}
	next.NotAfter = notAfter
	return next
}

// isImportedRoot reports whether a certificate stays as it is, whatever the settings of its issuer.
func (c *certificate) isImportedRoot() bool { return c.isRoot() && c.key.outside != nil }

// withSettings returns the chain that results once each issuer has a certificate with its settings.
func (ch chain) withSettings() chain {
	next := slices.Clone(ch)
	for i, c := range ch {
		if c.key.issuer != nil && !c.isCross() && !c.isImportedRoot() {
			next[i] = c.reissued(c.key.limitsWith(c.key.issuer.Terms), c.NotAfter)
		}
	}
	return next
}

// toEachRoot returns a direct chain, and those through the cross-certificates of its root.
func (ch chain) toEachRoot() []chain {
	all := []chain{ch}
	for _, cross := range filter(ch.root().certs, (*certificate).isCross) {
		all = append(all, slices.Concat(ch[:len(ch)-1], chain{cross, cross.signer.current}))
	}
	return all
}

// afterSet replaces the certificates that an issuer's settings apply to. Servers go on presenting
// those of intermediates, but verifiers load a root again.
func (w *world) afterSet(is *issuer, terms lifecycle.IssuerTerms) forecast {
	return func(ch chain, isCurrent bool) []chain {
		i := slices.IndexFunc(ch, func(c *certificate) bool { return c.key.issuer == is && !c.isCross() })
		if i < 0 || ch[i].isImportedRoot() || (!ch[i].isRoot() && !isCurrent) {
			return nil
		}
		next := slices.Clone(ch)
		next[i] = ch[i].reissued(ch[i].key.limitsWith(terms), ch[i].NotAfter)
		if is.Kind == lifecycle.IssuingIssuer {
			return w.belowParent(next[:i+1], is)
		}
		return []chain{next}
	}
}

func (w *world) afterMove(is, parent *issuer) forecast {
	return func(ch chain, isCurrent bool) []chain {
		i := slices.IndexFunc(ch, func(c *certificate) bool { return c.key.issuer == is })
		if i < 0 || !isCurrent {
			return nil
		}
		moved := ch[i].reissued(ch[i].key.limitsWith(is.Terms), w.endOfNext(is))
		return w.below(append(slices.Clone(ch[:i]), moved), parent.Name)
	}
}

// endOfNext returns when a certificate expires that an issuer gets now, unless its parent's does first.
func (w *world) endOfNext(is *issuer) time.Time {
	return w.clock.Now().Add(time.Duration(is.Terms.CAValidity) * time.Millisecond)
}

// belowParent is below for an issuer that is not moved, and so may stay with an earlier version of its root.
func (w *world) belowParent(cas chain, is *issuer) []chain {
	all := w.below(cas, is.Parent)
	for _, k := range is.certifiers {
		if w.format >= command.Format10 && k.issuer.Kind == lifecycle.RootIssuer && k.inState(lifecycle.Deactivated) {
			all = append(all, slices.Concat(cas, k.currentChain()).toEachRoot()...)
		}
	}
	return all
}

// below returns the chains that some CAs may get below an issuer: with the certificates of its active
// version, and with the next one that its settings lead to.
func (w *world) below(cas chain, name string) (all []chain) {
	parent := w.issuers[slices.IndexFunc(w.issuers, func(is *issuer) bool { return is.Name == name })]
	for _, k := range w.keysOf(parent, 0) {
		if k.current != nil && (k.inState(lifecycle.Active) || k.inState(lifecycle.Suspended)) {
			all = append(all, slices.Concat(cas, k.currentChain()).toEachRoot()...)
		}
	}
	k := &caKey{name: name, issuer: parent, disturbed: true} // so that nothing is certain about it
	next := &certificate{name: name, key: k, signer: k}
	cas = append(slices.Clip(cas), next.reissued(k.limitsWith(parent.Terms), w.endOfNext(parent)))
	if parent.Kind == lifecycle.IssuingIssuer {
		return append(all, w.belowParent(cas, parent)...)
	}
	return append(all, cas)
}

func (w *world) afterCrossSigning(root, by *issuer) forecast {
	return func(ch chain, isCurrent bool) (next []chain) {
		if last := ch[len(ch)-1]; last.key.issuer == root && isCurrent && !slices.ContainsFunc(ch, (*certificate).isCross) {
			for _, k := range w.activeKeys(by) {
				next = append(next, append(slices.Clip(ch), k.current))
			}
		}
		return next
	}
}

// A breakage counts the certificates that a root rejects after a change. The product may or may not count
// those that were replaced, that fail already, or that only settings forbid which are not yet in effect.
type breakage struct{ certain, possible map[*certificate]bool }

// predictBreakage returns a breakage for the name of each root.
func (w *world) predictBreakage(after forecast) map[string]breakage {
	all := map[string]breakage{}
	add := func(c *certificate, before chain, isCurrent, inUse bool) {
		next := after(before, isCurrent)
		if len(next) == 0 && !before.spoils(c) {
			next = []chain{before} // settings that are not yet in effect may forbid it
		}
		for _, ch := range next {
			name := ch.root().caName()
			if !ch.spoils(c) && !ch.withSettings().spoils(c) {
				continue
			}
			if all[name].possible == nil {
				all[name] = breakage{map[*certificate]bool{}, map[*certificate]bool{}}
			}
			all[name].possible[c] = true
			// The key pairs of a parent may be below different roots, and any of them may sign.
			survives := func(other chain) bool {
				sameKind := slices.ContainsFunc(other, (*certificate).isCross) == slices.ContainsFunc(ch, (*certificate).isCross)
				if other.root().caName() != name {
					return sameKind && w.inService(other)
				}
				return w.inService(other) && !other.spoils(c)
			}
			failsAlready := func(other chain) bool { return other.root().caName() == name && other.spoils(c) }
			worked := inUse && w.inService(before) && !before.spoils(c) && !slices.ContainsFunc(before.toEachRoot(), failsAlready)
			if worked && w.inService(ch) && !slices.ContainsFunc(next, survives) {
				all[name].certain[c] = true
			}
		}
	}
	for _, c := range w.certificates() {
		bySigner := c.key == nil || c.key.outside != nil // the cluster's own CAs get new certificates
		if !bySigner || c.isRoot() || c.signer.issuer == nil || c.revoked != "" || !w.published.current(c.Certificate) {
			continue
		}
		var inUse bool
		if i := slices.IndexFunc(w.leaves, func(l *leaf) bool { return l.certificate == c }); i >= 0 {
			l := w.leaves[i]
			if l.unstored {
				continue
			}
			inUse = !l.unrecorded && !l.renewed && !w.isReissued(l) && w.untouched(l.delivered.direct())
			add(c, l.delivered.toRoot(), false, inUse)
			for _, ch := range l.delivered.direct().toRoot().toEachRoot() {
				add(c, ch, false, inUse && !slices.ContainsFunc(ch, (*certificate).isCross))
			}
		}
		for _, ch := range c.signer.currentChain().toEachRoot() {
			add(c, ch, true, inUse)
		}
	}
	return all
}

// inService reports whether nothing has happened to the CAs of a chain.
func (w *world) inService(ch chain) bool {
	return !slices.ContainsFunc(ch, func(c *certificate) bool {
		return c.revoked != "" || c.key.disturbed || c.lost() || w.clock.Now().After(c.NotAfter)
	})
}

// checkBreakage requires that a change warns about the certificates that it breaks, with their number
// and the root, and about no others.
func (w *world) checkBreakage(change string, said announcement, predicted map[string]breakage) {
	said.each(func(where string, warnings []string) {
		most := map[string]int{}
		for _, warning := range warnings {
			match := saysCount.FindStringSubmatch(warning)
			if match == nil {
				continue
			}
			root, count := w.rootNamed(match[1]), must(strconv.Atoi(match[2]))
			most[root] = max(most[root], count)
			if possible := len(predicted[root].possible); count > possible {
				broken("breakage-overstated", "after the %s, %s rejects at most %d certificates, but the %s has %q", change, root, possible, where, warning)
			}
		}
		for root, b := range predicted {
			if most[root] < len(b.certain) {
				broken("breakage-unannounced", "after the %s, %s rejects %v, but the %s has %q", change, root, sortedNames(b.certain), where, warnings)
			}
			if len(b.certain) > 0 && len(b.certain) == len(b.possible) {
				w.done["exact-count-for-"+change] = true
			}
		}
	})
}

// rootNamed returns the caName of a root that the product refers to by that name or by its subject.
func (w *world) rootNamed(name string) string {
	for _, c := range w.caCerts {
		if c.isRoot() && c.Subject.String() == name {
			return c.key.caName()
		}
	}
	return name
}

func sortedNames(certs map[*certificate]bool) (names []string) {
	for c := range certs {
		names = append(names, c.name)
	}
	slices.Sort(names)
	return names
}
