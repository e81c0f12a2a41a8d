package camodel

import (
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// This file has the operations that change the limits of a chain, and the rules for what they report.

var (
	saysWidens  = regexp.MustCompile(`widen`)
	saysRejects = regexp.MustCompile(`reject`)
)

// An announcement has the warnings of a change, by where they appeared.
type announcement struct{ plan, result []string }

func (a announcement) each(check func(where string, warnings []string)) {
	check("plan", a.plan)
	check("result", a.result)
}

// announce requests the plan of a change, and then commits it.
func (w *world) announce(pattern, name string, in any) (announcement, error) {
	plan, planErr := call[wire.Operation](w.leader(), wire.Path(pattern, name)+"?"+wire.QueryPlan+"=true", in)
	result, err := call[wire.Operation](w.leader(), wire.Path(pattern, name)+"?wait=committed", in)
	if (planErr == nil) != (err == nil) {
		broken("plan-differs", "the plan of %s has the error %v, but the change has %v", wire.Path(pattern, name), planErr, err)
	}
	return announcement{plan.Warnings, result.Warnings}, err
}

func (w *world) noteWarnings(warnings []string) {
	for _, warning := range warnings {
		w.note("    warning: %s", warning)
	}
}

// mentions reports whether a text has the name of a CA as a word.
func mentions(text string, k *caKey) bool {
	separates := func(r rune) bool { return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyz0123456789", r) }
	return slices.Contains(strings.FieldsFunc(text, separates), k.caName())
}

func (w *world) setLimits() bool { return w.changeLimit(pick(w, "issuer", w.issuers...)) }

func (w *world) setRootLimits() bool { return w.changeLimit(pick(w, "issuer", w.roots()...)) }

// shortenRoot lets a root permit at most one intermediate.
func (w *world) shortenRoot() bool {
	is := pick(w, "issuer", w.roots()...)
	next := is.Terms
	next.PathLen = pick(w, "path length", 0, 1)
	return w.setTerms(is, next, requestOf(next))
}

// changeLimit removes one of an issuer's limits, or gives one any value.
func (w *world) changeLimit(is *issuer) bool {
	next := is.Terms
	existing := filter(restrictions, func(r restriction) bool { return len(*r.in(&next)) > 0 })
	switch {
	case w.oneIn(5, "path length"):
		next.PathLen = max(0, next.PathLen+pick(w, "difference", -3, -2, -1, 1))
	case len(existing) > 0 && w.oneIn(3, "remove"):
		*pick(w, "restriction", existing...).in(&next) = nil
	default:
		r := pick(w, "restriction", restrictions...)
		*r.in(&next) = r.pickValue(w, "value")
	}
	return w.setTerms(is, next, requestOf(next))
}

// setTerms runs issuer set with a request that leads to the limits of next.
func (w *world) setTerms(is *issuer, next lifecycle.IssuerTerms, in *wire.IssuerTerms) bool {
	previous := is.Terms
	said, err := w.announce(wire.PathIssuerTerms, is.Name, in)
	if !w.did(err, "issuer set %s %s --ca-validity %s", is, describeLimits(next), next.CAValidity) {
		return false
	}
	w.noteWarnings(said.result)
	w.checkWidening(is, previous, next, said)
	changed := describeLimits(next) != is.limits
	if changed {
		is.limits = describeLimits(next)
		is.awaitsSigning = true
	}
	resigns := is.Kind == lifecycle.RootIssuer && next.CAValidity > previous.CAValidity
	if changed || resigns {
		w.checkBreakage("set", said, w.predictBreakage(w.afterSet(is, next)))
	}
	is.Terms = next
	return true
}

// reSign gives an issuer whose limits have changed a new CA certificate.
func (w *world) reSign() bool {
	is := pick(w, "issuer", filter(w.issuers, func(is *issuer) bool { return is.awaitsSigning })...)
	is.awaitsSigning = false
	k := pick(w, "key", w.activeKeys(is)...)
	switch {
	case is.Kind == lifecycle.RootIssuer && k.outside == nil:
		return w.extend(is, nil)
	case is.Kind == lifecycle.ExternalIssuer && k.current != nil && k.current.signer.issuer == nil:
		return w.certifyExternal(k, k.current.signer)
	}
	return w.rotateIssuer(is)
}

// extend raises the lifetime of an issuer's certificates, which makes a root sign its own again.
func (w *world) extend(is *issuer, strictIssuance *bool) bool {
	next := is.Terms
	next.CAValidity += 100 * lifecycle.Day
	return w.setTerms(is, next, &wire.IssuerTerms{CAValidity: next.CAValidity, StrictIssuance: strictIssuance})
}

// limitsWith returns the limits of a key's next certificate. An issuer that was moved from outside
// retains the purposes that it had there, unless its settings have some.
func (k *caKey) limitsWith(settings lifecycle.IssuerTerms) lifecycle.IssuerTerms {
	former := k.issuer.movedWith
	if len(former) > 0 && len(settings.ExtendedUsage) == 0 {
		i := slices.IndexFunc(former, func(c *certificate) bool { return c.key == k })
		if i < 0 {
			i = len(former) - 1
		}
		settings.ExtendedUsage = termsOf(former[i].Certificate).ExtendedUsage
	}
	return settings
}

// pathsAbove returns the paths below which the next certificate of a key may be.
func (w *world) pathsAbove(k *caKey) (paths []path) {
	if k.issuer.Kind != lifecycle.IssuingIssuer {
		return []path{k.path()[1:]}
	}
	kept := w.keptRoot(k.issuer)
	for _, parent := range w.keys {
		if parent.caName() != k.issuer.Parent {
			continue
		}
		certifies := parent == kept || (kept == nil && parent.inState(lifecycle.Active))
		if certifies && w.mustIssue(parent) {
			paths = append(paths, parent.path())
		}
	}
	return paths
}

// checkWidening requires that issuer set reports when it lets a CA issue more, and not while the
// operator has only added limits or extended the lifetime.
func (w *world) checkWidening(is *issuer, previous, next lifecycle.IssuerTerms, said announcement) {
	replaces := func(r restriction) bool {
		return len(*r.in(&previous)) > 0 && !slices.Equal(*r.in(&previous), *r.in(&next))
	}
	if next.PathLen > previous.PathLen || slices.ContainsFunc(restrictions, replaces) {
		is.mayBeWider = true
	}
	var gain string
	for _, k := range filter(w.activeKeys(is), w.mustIssue) {
		for _, above := range w.pathsAbove(k) {
			more := above.below(k.limitsWith(next)).beyond(above.below(k.limitsWith(previous)), k.path())
			if more != "" && canCertify(above, templateOf(k.limitsWith(next))) {
				gain = more
			}
		}
	}
	said.each(func(where string, warnings []string) {
		switch widens := slices.ContainsFunc(warnings, saysWidens.MatchString); {
		case gain != "" && !widens:
			broken("widening-unannounced", "%s can now get a certificate for %s, but the %s has only %q", is, gain, where, warnings)
		case !is.mayBeWider && widens:
			broken("widening-false", "%s can issue nothing new, but the %s has %q", is, where, warnings)
		case gain != "":
			w.done["widens"] = true
		}
	})
}

func (w *world) crossSign() bool {
	root := pick(w, "root", w.roots()...)
	by := pick(w, "by", filter(w.roots(), func(is *issuer) bool { return is != root })...)
	said, err := w.announce(wire.PathCrossSign, root.Name, wire.CrossSign{By: by.Name})
	if !w.did(err, "issuer cross-sign %s --by %s", root, by) {
		return false
	}
	w.noteWarnings(said.result)
	if slices.ContainsFunc(by.CrossCertificates, func(c wire.CrossCertificate) bool { return c.By == root.Name }) {
		w.done["mutual"] = true
	}
	w.checkBreakage("cross-sign", said, w.predictBreakage(w.afterCrossSigning(root, by)))
	return true
}

func (w *world) move() bool {
	is := pick(w, "issuer", filter(w.issuers, func(is *issuer) bool { return is.Kind != lifecycle.RootIssuer })...)
	parent := pick(w, "parent", filter(w.issuers, func(p *issuer) bool { return p.Name != is.Parent && p.Terms.PathLen > is.Terms.PathLen })...)
	if !w.varied {
		if next := is.Terms; len(next.Names.PermittedDNS) == 0 { // a move must not drop the constraints of a subordinate CA
			next.Names = constraints
			w.setTerms(is, next, requestOf(next))
		}
		return w.moveBelow(is, parent)
	}
	if w.moveBelow(is, parent) {
		return true
	}
	next := inheritedTerms(is.Terms, pick(w, "key", w.activeKeys(is)...).path())
	if describeLimits(next) == is.limits || !w.setTerms(is, next, requestOf(next)) || !w.moveBelow(is, parent) {
		return false
	}
	w.done["move-with-inherited-limits"] = true
	return true
}

// inheritedTerms fills each empty list from the nearest certificate that has one, as an operator does
// whose move was refused.
func inheritedTerms(terms lifecycle.IssuerTerms, from path) lifecycle.IssuerTerms {
	for _, ca := range from {
		inherited := termsOf(ca)
		for _, r := range restrictions {
			if len(*r.in(&terms)) == 0 {
				*r.in(&terms) = *r.in(&inherited)
			}
		}
	}
	return terms
}

// moveBelow requires that a move gives no key a name or purpose that it lacked. The settings of an
// issuer that the cluster certifies count too, because they would apply without the move.
func (w *world) moveBelow(is, parent *issuer) bool {
	before := map[*caKey][]path{}
	for _, k := range w.activeKeys(is) {
		if k.current == nil {
			continue
		}
		before[k] = []path{k.path()}
		if is.Kind == lifecycle.IssuingIssuer {
			before[k] = append(before[k], k.path()[1:].below(k.limitsWith(is.Terms)))
		}
	}
	said, err := w.announce(wire.PathMoveIssuer, is.Name, wire.MoveIssuer{Parent: parent.Name})
	if !w.did(err, "issuer move %s --parent %s", is, parent) {
		return false
	}
	w.noteWarnings(said.result)
	is.certifiers = w.activeKeys(parent)
	if is.Kind == lifecycle.ExternalIssuer {
		is.mayBeWider = true // its settings may replace the purposes that it retains
		for _, i := range is.Instances {
			if k := w.keyByKID(i.KID); k != nil && k.current != nil {
				is.movedWith = append(is.movedWith, k.current)
			}
		}
	}
	w.checkBreakage("move", said, w.predictBreakage(w.afterMove(is, parent)))
	if !w.varied {
		return true
	}
	known := len(w.caCerts)
	w.catchUp()
	for _, c := range w.caCerts[known:] {
		if before[c.key] == nil {
			continue
		}
		// A move may shorten a chain, or leave a root with a short path length, but must then say so.
		if more := c.key.path().beyond(before[c.key]...); more != "" && !slices.ContainsFunc(said.result, saysWidens.MatchString) {
			broken("move-widens", "%s can issue %s, but the move has only the warnings %q", is, more, said.result)
		}
		var former []path
		for _, p := range before[c.key] {
			former = append(former, p.ofAnyLength())
		}
		if more := c.key.path().ofAnyLength().beyond(former...); more != "" {
			broken("move-widens", "with the chain %v, %s can issue %s, which it could not before the move", c.key.currentChain(), is, more)
		}
	}
	return true
}

// checkSettings requires that an issuer has only the limits that the operator gave it, and none of its parent's.
func checkSettings(is *issuer) {
	if got := describeLimits(is.Terms); got != is.limits {
		broken("settings-changed", "%s was given %s, but issuer show has %s", is, is.limits, got)
	}
}

// checkRepeats requires that the first certificate of a key repeats each kind of name constraint that its
// parent's has and its settings lack. strongSwan rejects it otherwise.
func (w *world) checkRepeats(c *certificate) {
	is := c.key.issuer
	if is == nil || is.Kind != lifecycle.IssuingIssuer || c.key.outside != nil || c != c.key.certs[0] {
		return
	}
	own, parent := termsOf(c.Certificate), termsOf(c.signer.current.Certificate)
	parent.ExtendedUsage = nil
	for _, r := range restrictions {
		if len(*r.in(&parent)) == 0 || len(*r.in(&is.Terms)) > 0 {
			continue
		}
		var repeated, inherited lifecycle.IssuerTerms
		*r.in(&repeated) = *r.in(&own)
		*r.in(&inherited) = *r.in(&parent)
		if more := path(nil).below(repeated).beyond(path(nil).below(inherited)); more != "" {
			broken("constraint-not-repeated", "the parent of %s has %s %s, but that has %q", c, r, *r.in(&parent), *r.in(&own))
		}
		w.done["repeats-constraint"] = true
	}
}
