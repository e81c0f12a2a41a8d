package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ChainLimits are the limits of each certificate in one chain, from a CA's own up to the root. OpenSSL
// and crypto/x509 enforce those of the root too.
type ChainLimits []Limits

func chainLimits(chain []*x509.Certificate) (all ChainLimits, err error) {
	for _, c := range chain {
		l, err := LimitsOf(c)
		if err != nil {
			return nil, err
		}
		all = append(all, l)
	}
	return all, nil
}

// LimitKind is one of the things that a CA certificate can limit.
type LimitKind string

// Kinds of limits.
const (
	LimitNames    LimitKind = "names"
	LimitPurposes LimitKind = "purposes"
	LimitPathLen  LimitKind = "path length"
)

// PathLen returns how many CA certificates may follow the first one, at most lifecycle.MaxPathLen. It
// is negative if the chain is already too long.
func (chain ChainLimits) PathLen() int {
	n := lifecycle.MaxPathLen
	for i, l := range chain {
		if l.PathLen >= 0 {
			n = min(n, l.PathLen-i)
		}
	}
	return n
}

// Restricts reports whether Check can reject an end-entity certificate.
func (chain ChainLimits) Restricts() bool {
	return chain.PathLen() < 0 || slices.ContainsFunc(chain, func(l Limits) bool { return l.limitsNames() || l.limitsPurposes() })
}

// Purposes returns the purposes that every certificate of the chain allows. If none of them limits
// purposes, limited is false.
func (chain ChainLimits) Purposes() (purposes []string, limited bool) {
	for _, l := range chain {
		switch {
		case !l.limitsPurposes():
		case limited:
			purposes = slices.DeleteFunc(purposes, func(oid string) bool { return !slices.Contains(l.purposes, oid) })
		default:
			purposes = slices.Clone(l.purposes)
			limited = true
		}
	}
	return purposeNames(purposes), limited
}

// A Violation is a limit that a certificate exceeds.
type Violation struct {
	CA     int // the position in the chain of the CA that has the limit
	Kind   LimitKind
	Reason string // specifies the CA, the limit, and what exceeds it
	Limit  string // is like Reason, but reveals nothing of the certificate

	Partial   bool // verifiers still accept the certificate for some of its purposes
	Uncertain bool // the CA limits purposes, and those of the certificate are unknown
}

// Total reports whether verifiers are known to reject the certificate for every purpose.
func (v *Violation) Total() bool { return !v.Partial && !v.Uncertain }

// Check returns why verifiers reject a certificate that the first CA has signed, or nil. It prefers a
// total violation to others, and then the highest CA, because those below repeat its constraints.
func (chain ChainLimits) Check(c *Claims) (found *Violation) {
	for i := range slices.Backward(chain) {
		switch v := chain.CheckAt(i, c); {
		case v == nil:
		case v.Total():
			return v
		case found == nil:
			found = v
		}
	}
	if found != nil && found.Partial { // each CA may allow another one of its purposes
		allowed, _ := chain.Purposes()
		found.Partial = c.hasPurposeOf(purposeOIDs(allowed))
	}
	return found
}

// CheckAt is Check for the limits of only the CA at position i.
func (chain ChainLimits) CheckAt(i int, c *Claims) *Violation {
	l := &chain[i]
	below := i
	if c.isCA {
		below++ // a CA certificate is useless unless it may be followed by another certificate
	}
	if l.PathLen >= 0 && below > l.PathLen {
		return &Violation{CA: i, Kind: LimitPathLen, Reason: l.describePathLen(below), Limit: l.describePathLen(below)}
	}
	for _, check := range []func(*Claims) error{l.checkHosts, l.checkNames} {
		err := check(c)
		if err == nil {
			err = chain.checkBetween(i, check)
		}
		if err != nil {
			return &Violation{CA: i, Kind: LimitNames, Reason: err.Error(), Limit: l.describeNames()}
		}
	}
	if !l.limitsPurposes() {
		return nil
	}
	allows := fmt.Sprintf("the extended key usage of CA %q allows only %s", l.Subject, strings.Join(purposeNames(l.purposes), ", "))
	violation := &Violation{CA: i, Kind: LimitPurposes, Reason: allows, Limit: allows}
	switch {
	case c.purposesUnknown:
		violation.Uncertain = true
		violation.Reason += ", and that of the certificate is unknown"
		return violation
	case l.excessPurposes(c) == "":
		return nil
	case len(c.purposes) > 0:
		violation.Reason += ", not " + strings.Join(purposeNames(without(c.purposes, l.purposes)), ", ")
	}
	violation.Partial = c.hasPurposeOf(l.purposes)
	return violation
}

// hasPurposeOf reports whether the certificate is good for one of the purposes, which are OIDs.
func (c *Claims) hasPurposeOf(oids []string) bool {
	if len(c.purposes) == 0 || slices.Contains(c.purposes, oidAnyPurpose) {
		return len(oids) > 0
	}
	return len(without(c.purposes, oids)) < len(c.purposes)
}

// checkBetween applies a check of the CA at position i to the CA certificates below it.
func (chain ChainLimits) checkBetween(i int, check func(*Claims) error) error {
	if !chain[i].limitsNames() {
		return nil
	}
	for _, between := range chain[:i] {
		if between.cert == nil || SelfIssued(between.cert) {
			continue
		}
		if err := check(ClaimsOf(between.cert)); err != nil {
			return fmt.Errorf("the certificate of CA %q is invalid: %w", between.Subject, err)
		}
	}
	return nil
}

// CheckCA returns why the first CA cannot certify a CA with these settings, or nil.
func (chain ChainLimits) CheckCA(t *lifecycle.IssuerTerms) *Violation {
	if have := chain[0].PathLen; have >= 0 && t.PathLen >= have {
		reason := fmt.Sprintf("CA %q has path length %d, but a CA with path length %d needs %d", chain[0].Subject, have, t.PathLen, t.PathLen+1)
		return &Violation{Kind: LimitPathLen, Reason: reason, Limit: reason}
	}
	return chain.Check(&Claims{isCA: true, purposes: purposeOIDs(t.ExtendedUsage), rdns: caSubject(t, t.CommonName).rdnSequence()})
}

// A LimitError is the refusal of a draft that exceeds a limit of its CA's chain.
type LimitError struct {
	error
	Claims *Claims
}

func (e *LimitError) Unwrap() error { return e.error }

// explainRefusal returns a LimitError if the chain forbids a trial certificate, and otherwise err. It
// adds the CA to an error of crypto/x509, which specifies none.
func (ca *CA) explainRefusal(trial *x509.Certificate, err error) error {
	claims := ClaimsOf(trial)
	violation := ca.limits.Check(claims)
	if violation == nil {
		return err
	}
	if _, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		err = fmt.Errorf("%w (%s)", err, violation.Limit)
	}
	return &LimitError{err, claims}
}

// A Widening is something that one chain allows, and another one forbids.
type Widening struct {
	Kind  LimitKind
	What  string // completes "it allows", as in "any DNS names, not only example.com"
	Limit string // completes "the other one", as in "permits only the DNS names example.com"
}

// WiderThan lists what the chain allows and before forbids.
func (chain ChainLimits) WiderThan(before ChainLimits) (wider []Widening) {
	add := func(kind LimitKind, limit, format string, args ...any) {
		wider = append(wider, Widening{kind, fmt.Sprintf(format, args...), limit})
	}
	former := before.names()
	for i, now := range chain.names() {
		old := former[i]
		gained := slices.DeleteFunc(slices.Clone(now.permitted), func(name string) bool { return now.excludes(name) || old.includes(name) })
		permits := fmt.Sprintf("permits only the %s %s", old.name, listOrNone(old.permitted))
		switch {
		case old.limited && !now.limited:
			add(LimitNames, permits, "any %s, not only %s", now.name, listOrNone(old.permitted))
		case len(gained) > 0:
			add(LimitNames, permits, "the %s %s, not only %s", now.name, strings.Join(gained, ", "), listOrNone(old.permitted))
		}
		freed := slices.DeleteFunc(slices.Clone(old.excluded), func(name string) bool { return now.excludes(name) || !now.overlaps(name) })
		if len(freed) > 0 {
			names := now.name + " " + strings.Join(freed, ", ")
			add(LimitNames, "excludes the "+names, "the excluded %s", names)
		}
	}
	for _, old := range before {
		if old.limitsOtherNames() && !slices.ContainsFunc(chain, old.hasConstraintsOf) {
			const constraints = "name constraints of a kind that Chancery cannot write"
			add(LimitNames, "has "+constraints, "what CA %q forbids with %s", old.Subject, constraints)
		}
	}
	purposes, limited := chain.Purposes()
	old, wasLimited := before.Purposes()
	permits := "permits only the purposes " + listOrNone(old)
	if wasLimited && !limited {
		add(LimitPurposes, permits, "any purpose, not only %s", listOrNone(old))
	} else if gained := without(purposes, old); wasLimited && len(gained) > 0 {
		add(LimitPurposes, permits, "the purposes %s, not only %s", strings.Join(gained, ", "), listOrNone(old))
	}
	if now, old := chain.PathLen(), before.PathLen(); now > old {
		add(LimitPathLen, fmt.Sprintf("has path length %d", max(old, 0)), "path length %d, not only %d", now, max(old, 0))
	}
	return wider
}

func (l Limits) hasConstraintsOf(other Limits) bool {
	return other.cert != nil && slices.Equal(extensionValue(l.cert, oidNameConstraints), extensionValue(other.cert, oidNameConstraints))
}

func listOrNone(list []string) string {
	if len(list) == 0 {
		return "none"
	}
	return strings.Join(list, ", ")
}

// Contradictions lists the kinds of names, and "purposes", of which the chain allows none, because its
// CAs permit different ones.
func (chain ChainLimits) Contradictions() (kinds []string) {
	for _, set := range chain.names() {
		if set.limited && len(set.permitted) == 0 {
			kinds = append(kinds, set.name)
		}
	}
	if purposes, limited := chain.Purposes(); limited && len(purposes) == 0 {
		kinds = append(kinds, "purposes")
	}
	return kinds
}

// Unmet describes the permitted names of a CA that the chain above it forbids, in whole or in part.
func (chain ChainLimits) Unmet(below lifecycle.NameConstraints) (unmet []string) {
	sets := chain.names()
	for i, kind := range constraintKinds(below) {
		var outside, excluded []string
		for _, name := range kind.permitted {
			if !sets[i].includes(name) {
				outside = append(outside, name)
			} else if sets[i].excludes(name) {
				excluded = append(excluded, name)
			}
		}
		if len(outside) > 0 {
			unmet = append(unmet, fmt.Sprintf("the %s %s, but the CAs above it permit only %s", kind.name, strings.Join(outside, ", "), listOrNone(sets[i].permitted)))
		}
		if len(excluded) > 0 {
			unmet = append(unmet, fmt.Sprintf("the %s %s, but the CAs above it exclude those", kind.name, strings.Join(excluded, ", ")))
		}
	}
	return unmet
}

// Names returns name constraints that allow what the whole chain does. A certificate cannot have an
// empty list of permitted names, so for a kind in Contradictions it returns those of the lowest CA.
func (chain ChainLimits) Names() lifecycle.NameConstraints {
	sets := chain.names()
	for _, l := range chain {
		for i, kind := range constraintKinds(l.Names) {
			if sets[i].limited && len(sets[i].permitted) == 0 {
				sets[i].permitted = kind.permitted
			}
		}
	}
	return lifecycle.NameConstraints{
		PermittedDNS: sets[0].permitted, ExcludedDNS: sets[0].excluded,
		PermittedIPs: sets[1].permitted, ExcludedIPs: sets[1].excluded,
		PermittedEmails: sets[2].permitted, ExcludedEmails: sets[2].excluded,
		PermittedURIs: sets[3].permitted, ExcludedURIs: sets[3].excluded,
	}
}

// nameSet has the names of one kind that a whole chain allows.
type nameSet struct {
	constraintKind
	limited bool // only the permitted names are allowed, which may be none
}

// names returns a set for each of constraintKinds.
func (chain ChainLimits) names() (sets []nameSet) {
	for _, kind := range constraintKinds(lifecycle.NameConstraints{}) {
		sets = append(sets, nameSet{constraintKind: kind})
	}
	for _, l := range chain {
		for i, kind := range constraintKinds(l.Names) {
			sets[i].restrict(kind)
		}
	}
	return sets
}

// restrict removes what the constraints of another CA forbid. Two constraints overlap only if one
// contains the other, so their intersection is the narrower one.
func (s *nameSet) restrict(by constraintKind) {
	s.excluded = appendNew(s.excluded, by.excluded...)
	if len(by.permitted) == 0 || slices.Contains(by.permitted, "") { // verifiers disagree on an empty constraint
		return
	}
	other := nameSet{constraintKind: by, limited: true}
	kept := slices.DeleteFunc(slices.Clone(s.permitted), func(name string) bool { return !other.includes(name) })
	for _, name := range by.permitted {
		if s.includes(name) {
			kept = appendNew(kept, name)
		}
	}
	s.permitted, s.limited = kept, true
}

// includes reports whether all names of a constraint are permitted. It ignores the excluded ones.
func (s *nameSet) includes(name string) bool {
	return !s.limited || each([]string{name}, s.permitted, s.covers)
}

// overlaps reports whether any name of a constraint is permitted. It ignores the excluded ones.
func (s *nameSet) overlaps(name string) bool {
	return s.includes(name) || slices.ContainsFunc(s.permitted, func(permitted string) bool { return name == "" || s.covers(name, permitted) })
}

func (s *nameSet) excludes(name string) bool {
	return slices.Contains(s.excluded, "") || each([]string{name}, s.excluded, s.covers)
}
