package camodel

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Codes of docs/reference/problems.md.
var (
	// crlProblems report that verifiers lack a valid CRL.
	crlProblems = []string{"crl_expired", "ceremony_due"}
	// pendingProblems report that verifiers cannot know of a revocation until the operator acts.
	pendingProblems = []string{"revocation_unpublished", "revocation_lost", "revoked_ca_accepted", "root_retired", "ceremony_due"}
	// limitProblems report that the limits of a root reject certificates.
	limitProblems = []string{"certificates_outside_limits"}
	// chainProblems report that certificates fail.
	chainProblems = slices.Concat(crlProblems, pendingProblems, []string{"certificates_unverifiable", "issuer_cannot_issue"})
)

// checkRules waits for the cluster, and compares everything that it reports with the validator.
func (w *world) checkRules() {
	_ = w.settle()
	w.pass(2 * time.Minute) // longer than the grace periods of status
	failing := w.settle()
	w.showIssuers()
	w.fetch()
	for _, is := range w.issuers {
		w.confirm(is)
	}
	status := must(call[wire.Status](w.leader(), wire.PathStatus, nil))
	w.problems = slices.Concat(status.Problems, status.Notices)
	w.checkBackground(failing)
	w.checkEndedKeys()
	w.checkRevokedCerts()
	w.checkProblems()
	for _, is := range w.issuers {
		checkSettings(is)
		w.checkIssuance(is)
	}
	late := w.renewals("&" + wire.QueryState + "=late")
	for _, l := range w.watchedLeaves() {
		got := w.published.verify(l.delivered.parsed())
		w.checkBystander(l, got)
		w.checkIssuerFiles(l, got)
		w.checkStatus(l, got)
		w.checkLeafDates(l, late)
		w.noteOutlastedCA(l)
		if w.isDue(l, fmt.Sprint(got, l.revoked, l.signer.ended, l.signer.compromised, l.delivered.condemned())) {
			w.checkOCSP(l, got)
			w.checkLeafReport(l)
		}
	}
	trustMap := w.trustMap()
	w.checkExpiries(status, trustMap, late)
	for _, is := range w.issuers {
		w.checkAccepting(is, trustMap)
	}
	w.checkConsumers()
}

// isDue reports whether a costly check of a subject must run: always after a change of its situation,
// a wait or a restore, and otherwise after every fourth step.
func (w *world) isDue(subject fmt.Stringer, situation string) bool {
	situation += w.clock.Now().Format(time.DateOnly) + string(w.leader().id)
	changed := w.situations[subject] != situation
	w.situations[subject] = situation
	return changed || w.oneIn(4, subject.String())
}

// reports returns whether status has one of the problems about a CA of a chain.
func (w *world) reports(codes []string, ch chain) bool {
	return slices.ContainsFunc(ch, func(c *certificate) bool { return w.reportsKey(codes, c.key) || w.reportsKey(codes, c.signer) })
}

func (w *world) reportsKey(codes []string, k *caKey) bool {
	if k == nil || k.issuer == nil {
		return false
	}
	return slices.ContainsFunc(w.problems, func(p wire.Problem) bool {
		about := p.Subject == k.issuer.Name || (p.Subject == "" && strings.Contains(p.Message, k.issuer.Name+" "))
		return about && slices.Contains(codes, p.Code)
	})
}

// awaitsOperator reports whether the cluster cannot put a certificate on a CRL, and status shows that.
func (w *world) awaitsOperator(c *certificate) bool {
	needsOperator := c.signer.issuer == nil || c.signer.disturbed || (c.key != nil && c.key.suspected)
	return needsOperator && w.reports(pendingProblems, chain{c})
}

// checkEndedKeys requires that no certificate of a compromised or distrusted key verifies, with any chain.
func (w *world) checkEndedKeys() {
	pool := w.pool()
	for _, c := range w.caCerts {
		switch {
		case !c.key.ended && !c.key.suspected:
		case c.lost():
		case c.isRoot() && c.key.suspected && w.format < command.Format10 && w.reportsKey(pendingProblems, c.key):
		case slices.Contains(w.published.roots, c.Certificate):
			broken("ended-root", "%s is compromised or distrusted, but /roots.pem has it", c.key)
		case c.signer.ended: // the certificates of the signer decide
		case w.published.reaches(chain{c}.parsed(), pool) && !w.awaitsOperator(c):
			broken("ended-key", "%s is compromised or distrusted, but %s verifies, and status requests nothing", c.key, c)
		}
	}
}

// checkRevokedCerts requires that no revoked certificate verifies, with any chain.
func (w *world) checkRevokedCerts() {
	pool := w.pool()
	for _, c := range w.certificates() {
		if c.revoked == "" || c.signer.ended { // checkEndedKeys covers all that an ended key has signed
			continue
		}
		if w.published.reaches(chain{c}.parsed(), pool) && !w.awaitsOperator(c) {
			broken("revoked-cert", "%s is revoked, but it verifies, and status requests nothing", c)
		}
	}
}

// untouched reports whether nothing has happened that could make a chain fail.
func (w *world) untouched(ch chain) bool {
	root := ch[len(ch)-1].signer.current.Certificate
	narrowed := ch[0].key == nil && checkLimits(append(ch.parsed(), root)).breaksLimit() // see checkBreakage
	return w.intact(ch) && !narrowed
}

// intact is untouched, except that the root may have got narrower limits.
func (w *world) intact(ch chain) bool {
	for _, c := range ch {
		if c.revoked != "" || c.signer.disturbed || !w.published.current(c.Certificate) {
			return false
		}
		if c.signer.issuer == nil {
			if list := cmp.Or(c.signer.outside.crl, c.signer.outside.ownCRL); list == nil || w.clock.Now().After(list.NextUpdate) {
				return false
			}
		}
	}
	return w.published.current(ch[len(ch)-1].signer.current.Certificate)
}

func (w *world) checkBystander(l *leaf, got verdict) {
	if got != accepted && w.untouched(l.delivered.direct()) {
		broken("bystander-verifies", "nothing happened to %s, but %s", l.describe(), got)
	}
}

// checkIssuerFiles requires that the issuer's bundle is as good as all CRLs, for a verifier of each root.
func (w *world) checkIssuerFiles(l *leaf, got verdict) {
	is, delivered := l.signer.issuer, l.delivered.parsed()
	for _, root := range w.published.roots {
		v := w.published.alone(root)
		want := v.verify(delivered)
		v.crls = is.own.crls
		if own := v.verify(delivered); (own == accepted) != (want == accepted) {
			broken("crl-bundle", "%s under %s, with all CRLs: %s; with /crl/%s.pem: %s", l.describe(), w.known[root], want, is, own)
		}
	}
	own := is.own.verify(delivered)
	if own == accepted && got != accepted {
		broken("issuer-roots-stale", "%s verifies with the roots_pem of %s, but with /roots.pem: %s", l.describe(), is, got)
	}
	if own != accepted && w.untouched(l.delivered.direct()) && !w.belowFormerOutsideRoot(l) {
		broken("issuer-roots", "nothing happened to %s, but with the roots_pem of %s: %s", l.describe(), is, own)
	}
}

// statusOf identifies a certificate in one of the ways that chancery cert status uses.
func (w *world) statusOf(l *leaf) (s wire.CertificateStatus) {
	serial := lifecycle.NewRawSerial(l.SerialNumber.Bytes())
	if !l.unrecorded && w.step.id%2 == 0 {
		return decode[wire.CertificateStatus](w.download("/status/" + wire.CertificateSubject(string(serial))))
	}
	for _, id := range [][]byte{l.Raw, l.RawIssuer, slices.Concat(l.RawIssuer, l.AuthorityKeyId)} {
		s = decode[wire.CertificateStatus](w.download("/status/" + wire.IssuedBySubject(sha256.Sum256(id), serial)))
		if s.Issuer != "" {
			break
		}
	}
	return s
}

// pathOf returns the part of a delivered chain that the validator uses, without the root.
func (w *world) pathOf(l *leaf) chain {
	if path := w.published.path(l.delivered.parsed()); path != nil {
		return l.delivered[:len(path)-1]
	}
	return l.delivered
}

// checkStatus requires that a certificate is good exactly if its delivered chain verifies.
func (w *world) checkStatus(l *leaf, got verdict) {
	s := w.statusOf(l)
	if end, ok := w.endOf(l); ok && (s.Status == wire.Good || s.Status == wire.Unverifiable) {
		w.checkDeadline("cert status", l, end, s.Deadline)
	}
	text, passed := s.Status, s.Deadline != nil && s.Deadline.Passed
	if passed {
		text += ", but " + s.Deadline.Detail
	}
	switch good := s.Status == wire.Good && !passed; {
	case s.Issuer != "" && string(s.IssuerKID) != l.signer.kid:
		broken("status-issuer", "the status of %s is that of a certificate of %s", l.describe(), s.Issuer)
	case s.Status == wire.Unknown && l.unrecorded && !passed: // only a record makes a certificate good
	case s.Status == wire.Unknown && slices.ContainsFunc(l.delivered, (*certificate).lost):
	case passed && s.Deadline.Cause == "ca_withdrawn" && l.predatesReleaseOfCross():
	case good && got != accepted:
		broken("status-good", "%s is good, but %s", l.describe(), got)
	case good && w.pathOf(l).condemned():
		broken("status-condemned", "%s is good, but its chain is revoked", l.describe())
	case !good && got == accepted && !w.pathOf(l).condemned(): // status may know of a revocation that awaits the operator
		broken("status-bad", "%s verifies, but is %s", l.describe(), text)
	case good:
		w.checkStatusWarning(l, s.Warning)
	}
	if got.breaksLimit() {
		w.done["status: "+string(got)] = true
	}
}

// checkStatusWarning requires that the status of a good certificate has a warning if one root alone
// forbids it, and none if all roots permit it with both the delivered and the current chain.
func (w *world) checkStatusWarning(l *leaf, warning string) {
	direct := l.delivered.direct()
	forbidding := w.forbiddingRoots(l.delivered)
	for _, root := range forbidding {
		isOwn := root == direct[len(direct)-1].signer
		if !isOwn && !w.intact(l.delivered) {
			continue // that root rejects it anyway
		}
		if warning == "" || (!isOwn && len(forbidding) == 1 && !mentions(warning, root)) {
			broken("status-unwarned", "%s forbids %s, but its status has the warning %q", root, l.describe(), warning)
		}
		w.done["status-warning"] = true
	}
	if warning != "" && !l.forbiddenBy(direct.toRoot()) && !l.forbiddenBy(l.signer.currentChain()) && !w.forbiddenByActiveKey(l) && !w.settingsForbid(l.signer, l.Certificate) {
		broken("status-warning-false", "every root permits %s, but its status has the warning %q", l.describe(), warning)
	}
}

// forbiddenByActiveKey reports whether the chain of a key that would renew the leaf forbids it.
func (w *world) forbiddenByActiveKey(l *leaf) bool {
	return l.signer.issuer != nil && slices.ContainsFunc(w.keysOf(l.signer.issuer, 0), func(k *caKey) bool {
		return k.inState(lifecycle.Active) && k.current != nil && (l.forbiddenBy(k.currentChain()) || w.settingsForbid(k, l.Certificate))
	})
}

// forbiddenBy reports whether the CAs of a direct chain forbid the leaf, or those of a cross-signer.
func (l *leaf) forbiddenBy(cas chain) bool {
	return slices.ContainsFunc(cas.toEachRoot(), func(ch chain) bool { return path(ch.parsed()).judge(l.Certificate) != accepted })
}

// forbiddingRoots returns the roots that, each alone, reject a chain because of a limit, for some purpose.
func (w *world) forbiddingRoots(ch chain) (roots []*caKey) {
	for _, root := range w.published.roots {
		if got := w.published.alone(root).limits(ch.parsed()); got != accepted && got != noRoot {
			roots = append(roots, w.known[root].key)
		}
	}
	return roots
}

// checkOCSP compares the response about one certificate. OCSP does not cover the rest of its chain.
func (w *world) checkOCSP(l *leaf, got verdict) {
	if !w.published.current(l.Certificate) {
		return
	}
	answer := w.published.askOCSP(l.Certificate, l.signer.current.Certificate, func(request []byte) []byte {
		return must(w.serve(w.public, http.MethodPost, wire.PathOCSP, http.Header{"Content-Type": {wire.TypeOCSPRequest}}, request))
	})
	switch {
	case answer == "good" && (l.revoked != "" || l.signer.compromised):
		broken("ocsp-good", "OCSP reports good for %s, but it is revoked, or its CA is compromised", l.describe())
	case answer == "good" || got != accepted || w.pathOf(l).condemned():
	case answer == "unknown" && l.unrecorded:
	case answer == "revoked" || !l.signer.disturbed: // a lost or suspended key cannot renew its OCSP responders
		broken("ocsp-bad", "%s verifies, but OCSP reports: %s", l.describe(), answer)
	}
}

// isReissued reports whether a later certificate for the same names verifies, as when one predecessor
// was renewed twice.
func (w *world) isReissued(l *leaf) bool {
	return slices.ContainsFunc(w.leaves[slices.Index(w.leaves, l)+1:], func(later *leaf) bool {
		return slices.Equal(later.DNSNames, l.DNSNames) && w.published.verify(later.delivered.parsed()) == accepted
	})
}

// checkProblems requires that status reports the issuers of failing certificates, and no others.
func (w *world) checkProblems() {
	failing := map[*issuer]bool{}
	for _, l := range w.leaves {
		got := w.published.verify(l.delivered.parsed())
		uncertain := l.predatesReleaseOfCross() || w.mayHaveAnyChain(l)
		if got != accepted || w.pathOf(l).condemned() || uncertain {
			failing[l.signer.issuer] = true
		}
		inUse := l.revoked == "" && !l.renewed && w.published.current(l.Certificate)
		if got == accepted || !inUse || l.unrecorded {
			continue
		}
		outsideLimits := got.breaksLimit() && w.reportsKey(limitProblems, l.signer)
		if !w.reports(chainProblems, l.delivered) && !outsideLimits && !w.isReissued(l) {
			broken("problem-missing", "status reports nothing about %s, but %s", l.describe(), got)
		}
	}
	for _, c := range w.caCerts {
		if c.key.outside != nil && !w.untouched(append(chain{c}, c.signer.currentChain()...)) {
			failing[c.signer.issuer] = true
		}
	}
	for _, k := range w.keys {
		if w.reportsKey(limitProblems, k) && !w.exceedsLimits(k.issuer) {
			broken("problem-false", "status reports certificates_outside_limits, but every root permits all certificates of %s", k.issuer)
		}
		if !failing[k.issuer] && w.reportsKey([]string{"certificates_unverifiable"}, k) {
			broken("problem-false", "status reports certificates_unverifiable, but all certificates of %s verify", k.issuer)
		}
	}
}

// exceedsLimits reports whether a root forbids a certificate that an issuer has signed.
func (w *world) exceedsLimits(is *issuer) bool {
	if slices.ContainsFunc(w.leaves, func(l *leaf) bool { return l.signer.issuer == is && l.forbiddenBy(l.delivered.direct().toRoot()) }) {
		return true
	}
	return slices.ContainsFunc(w.caCerts, func(c *certificate) bool {
		return c.signer.issuer == is && !c.isRoot() && !canCertify(c.signer.path(), c.Certificate)
	})
}
