package limitchange

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxChecked limits a count, so that a CA with millions of certificates does not delay the response.
const maxChecked = 20_000

// minSearchCost is what a search counts towards maxChecked even if it finds nothing, because it reads the index.
const minSearchCost = 50

// A narrowing is a chain that rejects more after a change.
type narrowing struct {
	difference
	lost   []pki.Widening
	expiry lifecycle.Instant // 0 unless the chain expires earlier
}

// narrowings returns the chains that reject more than before, by issuer.
func narrowings(all []difference, withExpiry bool) map[lifecycle.KeyID][]narrowing {
	found := map[lifecycle.KeyID][]narrowing{}
	for _, d := range all {
		n := narrowing{difference: d, lost: d.lost()}
		if withExpiry {
			n.expiry = d.earlierExpiry()
		}
		if len(n.lost) > 0 || n.expiry != 0 {
			found[d.row.Issuer] = append(found[d.row.Issuer], n)
		}
	}
	return found
}

// largestFirst orders issuers by how many certificates they have signed. Every search reads the same
// index, so a root with few certificates could otherwise use up maxChecked.
func largestFirst(v *state.View, found map[lifecycle.KeyID][]narrowing) []lifecycle.KeyID {
	issued := map[lifecycle.KeyID]uint64{}
	for issuer := range found {
		for _, row := range v.CACerts(issuer) {
			if tally := v.CertTally(row.KID); tally != nil {
				issued[issuer] += tally.Issued
			}
		}
	}
	return slices.SortedFunc(maps.Keys(found), func(a, b lifecycle.KeyID) int {
		return cmp.Or(cmp.Compare(issued[b], issued[a]), cmp.Compare(a, b))
	})
}

// limitsLeaves reports whether the chain may reject a certificate that is neither long-lived nor a CA's.
func (n narrowing) limitsLeaves() bool {
	return n.after.Limits().PathLen() < 0 || slices.ContainsFunc(n.lost, func(w pki.Widening) bool { return w.Kind != pki.LimitPathLen })
}

// rejection returns why only the new chain rejects a certificate, or nil.
func (n narrowing) rejection(cert *lifecycle.Certificate, claims *pki.Claims) *pki.Violation {
	before := n.before.Check(claims)
	if before != nil && before.Total() {
		return nil
	}
	after := n.after.Check(claims)
	switch {
	case after != nil && after.Total():
		return after
	case n.expiry != 0 && n.expiry < cert.NotAfter:
		return &pki.Violation{Reason: fmt.Sprintf("its chain expires before it does, at %s", n.expiry)}
	case before != nil && (after == nil || after.Reason == before.Reason):
		return nil
	}
	return after
}

// A loss has the certificates that one root would reject.
type loss struct {
	count    int
	partial  int                      // those of count that stay valid for another purpose
	examples map[pki.LimitKind]string // a certificate and why it is rejected, for each kind of limit
}

// A counter counts the certificates that a change breaks.
type counter struct {
	Review
	resigned *resignedRoot    // nil unless the change concerns a root
	losses   map[string]*loss // by the name of the root
	checked  int

	omitted []string // the kinds of certificates that are not counted
	doubt   bool     // one of those may be rejected
}

func (c *counter) omit(mayBeRejected bool, format string, args ...any) {
	c.doubt = c.doubt || mayBeRejected
	if kind := fmt.Sprintf(format, args...); !slices.Contains(c.omitted, kind) {
		c.omitted = append(c.omitted, kind)
	}
}

// countIssuer counts the unexpired, unrevoked certificates of one issuer.
func (c *counter) countIssuer(ctx context.Context, issuer lifecycle.KeyID, chains []narrowing) {
	q := state.CertQuery{Issuer: issuer, From: earliestAffected(chains, c.Now), States: []lifecycle.CertState{lifecycle.CertIssued}, Limit: state.MaxCertPage}
	for more := true; more; more = q.Cursor != "" {
		if c.checked >= cmp.Or(c.MaxChecked, maxChecked) || ctx.Err() != nil {
			c.omit(true, "beyond the first ones, because there are too many to check")
			return
		}
		page, err := c.View.FindCertificates(q)
		if err != nil {
			c.omit(true, "that cannot be read (%v)", err)
			return
		}
		for _, cert := range page.Certificates {
			c.countCertificate(cert, chains)
		}
		q.Cursor = page.Next
		if q.Cursor == "" {
			c.checked += max(len(page.Certificates), minSearchCost)
		} else {
			c.checked += state.MaxCertPage // even a short page has read that much of the index
		}
	}
}

// earliestAffected returns the earliest expiry of a certificate that one of the chains may reject.
func earliestAffected(chains []narrowing, now lifecycle.Instant) lifecycle.Instant {
	earliest := chains[0].expiry
	for _, n := range chains {
		if len(n.lost) > 0 {
			return now
		}
		earliest = min(earliest, n.expiry)
	}
	return max(earliest, now)
}

// omitUnrecorded notes the certificates of an issuer that the cluster has no record of.
func (c *counter) omitUnrecorded(issuer lifecycle.KeyID, chains []narrowing) {
	leaves := slices.ContainsFunc(chains, narrowing.limitsLeaves)
	if until := c.View.UnstoredUntil(issuer, c.Now); until != 0 {
		outlast := slices.ContainsFunc(chains, func(n narrowing) bool { return n.expiry != 0 && n.expiry < until })
		c.omit(leaves || outlast, "from profiles with store = false")
	}
	if c.View.Issuer(issuer).Imported != nil {
		c.omit(leaves, "issued before the import of their CA")
	}
	if (health.Cluster{View: c.View, Now: c.Now}).MayHaveLostRecords(c.View.Key(issuer)) {
		c.omit(leaves, "whose records were lost in a restore or recovery")
	}
}

func (c *counter) countCertificate(cert *lifecycle.Certificate, chains []narrowing) {
	// Responders are exempt from the limits, and the cluster's own CAs have their own chains.
	if cert.Profile == lifecycle.ProfileOCSP || (cert.Profile == lifecycle.ProfileCA && !cert.CA) {
		return
	}
	if c.resigned != nil {
		delivered, err := c.resigned.narrowings(cert)
		if err != nil {
			c.omit(true, "whose chains cannot be read (%v)", err)
		}
		chains = slices.Concat(delivered, chains)
	}
	var claims *pki.Claims
	var counted []string // roots
	for _, n := range chains {
		if n.row.KID != cert.IssuerKID || slices.Contains(counted, n.after.Root().Name()) {
			continue
		}
		if claims == nil {
			claims = calimits.RecordClaims(c.View, cert)
		}
		if cert.CA {
			c.omit(len(n.lost) > 0, "issued by subordinate CAs outside the cluster")
		}
		switch violation := n.rejection(cert, claims); {
		case violation == nil:
		case violation.Uncertain:
			c.omit(true, "whose purposes are unknown")
		default:
			c.add(n.after.Root().Name(), cert, violation)
			counted = append(counted, n.after.Root().Name())
		}
	}
}

func (c *counter) add(root string, cert *lifecycle.Certificate, violation *pki.Violation) {
	l := c.losses[root]
	if l == nil {
		l = &loss{examples: map[pki.LimitKind]string{}}
		c.losses[root] = l
	}
	if l.examples[violation.Kind] == "" {
		l.examples[violation.Kind] = describeExample(cert, violation)
	}
	l.count++
	if violation.Partial {
		l.partial++
	}
}

// An outlook describes a change in the warnings about the certificates that it breaks.
type outlook struct {
	when       string // completes "will reject 3 certificates"
	next       string // what the caller can do
	withExpiry bool   // the change determines when the chains expire
	resigned   *resignedRoot
}

// breaks warns about the certificates that only the new chains reject. It reads none unless a chain narrows.
func (r Review) breaks(ctx context.Context, all []difference, o outlook) (warnings []string) {
	c := &counter{Review: r, resigned: o.resigned, losses: map[string]*loss{}}
	found := narrowings(all, o.withExpiry)
	var unaffected []lifecycle.KeyID // below the root, but their current chains do not narrow
	if o.resigned != nil && found[o.resigned.name] != nil {
		below := r.View.IssuersBelow(o.resigned.name)
		for _, issuer := range o.resigned.issuersBelow() {
			if found[issuer] != nil {
				continue
			}
			found[issuer] = found[o.resigned.name] // an earlier chain loses at most what the root does
			if slices.Contains(below, issuer) {
				unaffected = append(unaffected, issuer)
			}
		}
	}
	var roots []string
	for _, issuer := range largestFirst(r.View, found) {
		if !slices.Contains(unaffected, issuer) {
			c.omitUnrecorded(issuer, found[issuer])
		}
		c.countIssuer(ctx, issuer, found[issuer])
		for _, n := range found[issuer] {
			roots = append(roots, n.after.Root().Name())
		}
	}
	for _, root := range slices.Sorted(maps.Keys(c.losses)) {
		warnings = append(warnings, c.losses[root].describe(root, c.doubt, o))
	}
	omitted := strings.Join(c.omitted, "; ")
	switch {
	case len(warnings) > 0 && omitted != "":
		warnings = append(warnings, "that count omits certificates "+omitted)
	case c.doubt:
		slices.Sort(roots)
		warnings = append(warnings, fmt.Sprintf("verifiers that trust root %s may reject certificates %s. Those that were not checked are certificates %s. %s",
			strings.Join(slices.Compact(roots), " or "), o.when, omitted, o.next))
	}
	return warnings
}

func (l *loss) describe(root string, orMore bool, o outlook) string {
	number := fmt.Sprintf("%d unexpired certificates", l.count)
	if l.count == 1 {
		number = "1 unexpired certificate"
	}
	if orMore {
		number = "at least " + number
	}
	if l.partial > 0 {
		number += fmt.Sprintf(" (%d only for some purposes)", l.partial)
	}
	var examples []string
	for _, kind := range slices.Sorted(maps.Keys(l.examples)) {
		examples = append(examples, l.examples[kind])
	}
	return fmt.Sprintf("verifiers that trust root %s will reject %s %s, such as %s. %s", root, number, o.when, strings.Join(examples, "; and "), o.next)
}

func describeExample(cert *lifecycle.Certificate, violation *pki.Violation) string {
	name := cert.Subject
	if names := cert.Names(); name == "" && len(names) > 0 {
		name = names[0]
	}
	return fmt.Sprintf("%s of %s: %s", cmp.Or(name, cert.Serial.String()), cert.Issuer, violation.Reason)
}
