package limitchange

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A Review returns the warnings about a change. They may name any issuer or certificate,
// because the caller administers a CA in their chain.
type Review struct {
	View *state.View // before the change
	Now  lifecycle.Instant

	MaxChecked int // how many certificates a count reads; 0 = the default
}

func (r Review) graph() calimits.Graph { return calimits.Graph{View: r.View, Now: r.Now} }

// maxListed is how many CAs a warning names.
const maxListed = 5

// list names the first of the issuers.
func list(issuers []lifecycle.KeyID) string {
	var names []string
	for _, name := range issuers {
		names = append(names, string(name))
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return strings.Join(names, ", ")
}

func unchecked(issuer lifecycle.KeyID, err error) []string {
	return []string{fmt.Sprintf("cannot compare the limits of %s before and after the change (%v): check them with chancery issuer show %[1]s", issuer, err)}
}

// Create reviews a new CA that CheckCreate has accepted.
func (r Review) Create(c *command.CreateIssuer) []string {
	if c.Of != lifecycle.IssuingIssuer {
		return nil
	}
	return r.fit(c.Key.Name, c.Parent, &c.Terms)
}

// Set reviews new settings of an issuer.
func (r Review) Set(ctx context.Context, name lifecycle.KeyID, terms *lifecycle.IssuerTerms) (warnings []string) {
	is := r.View.Issuer(name)
	changed := len(pki.ScopeOfTerms(&is.IssuerTerms).Changes(pki.ScopeOfTerms(terms))) > 0
	if changed && is.Kind == lifecycle.IssuingIssuer {
		warnings = r.fit(is.Name, is.Parent, terms)
	}
	next := *is
	next.IssuerTerms = *terms
	s := scheduleOf(r.View, &next, changed, r.Now)
	if s.warning != "" {
		warnings = append(warnings, s.warning)
	}
	if s.when == "" {
		if gains := gainsOfSettings(is, terms); len(gains) > 0 && is.Kind == lifecycle.RootIssuer && is.Imported != nil {
			warnings = append(warnings, fmt.Sprintf("this change widens %s from its next key rotation: it will permit %s", is.Name, describe(gains)))
		}
		return warnings
	}
	before, after := r.graph(), r.graph()
	after.Terms = map[lifecycle.KeyID]*lifecycle.IssuerTerms{is.Name: terms}
	all, err := compare(before, is.Name, before.Chains, after.Chains)
	if err != nil {
		return append(warnings, unchecked(is.Name, err)...)
	}
	mayWiden := len(gainsOfSettings(is, terms)) > 0 || replacesRetainedPurposes(is, terms)
	broken := r.breaks(ctx, all, outlook{when: s.when, resigned: r.resigning(is, terms),
		next: fmt.Sprintf("Replace them, or restore the limits with chancery issuer set %s", is.Name)})
	if s.delay != "" {
		warnings = append(warnings, r.timing(is.Name, s.delay, mayWiden && len(gainedBy(all)[is.Name]) > 0, len(broken) > 0)...)
	}
	if s.atOnce || mayWiden {
		warnings = slices.Concat(warnings, r.widens(is.Name, all), r.widensLater(is.Name, all, after))
	}
	return slices.Concat(warnings, r.stranded(is.Name, all), broken)
}

// timing reports when new limits take effect, if they widen the issuer or break certificates. delay is
// that of its schedule.
func (r Review) timing(issuer lifecycle.KeyID, delay string, widens, breaks bool) (warnings []string) {
	if !r.View.EnforcesLimitSettings() {
		return []string{fmt.Sprintf("the new limits of %s take effect %s", issuer, delay)}
	}
	if widens {
		warnings = append(warnings, fmt.Sprintf("the wider limits of %s take effect %s", issuer, delay))
	}
	if breaks {
		warnings = append(warnings, fmt.Sprintf("%s and the CAs below it stop issuing and renewing outside the new limits at once. Verifiers enforce them %s", issuer, delay))
	}
	return warnings
}

// gainsOfSettings lists what terms allow and an issuer's settings do not. An external CA may have
// signed a narrower certificate than those, which alone makes no later change a widening.
func gainsOfSettings(is *lifecycle.Issuer, terms *lifecycle.IssuerTerms) []pki.Widening {
	return pki.ChainLimits{pki.LimitsOfTerms(terms)}.WiderThan(pki.ChainLimits{pki.LimitsOfTerms(&is.IssuerTerms)})
}

// replacesRetainedPurposes reports whether terms give a moved issuer its first purposes. Those replace
// the ones that it has retained from its external certificate, and so may widen it.
func replacesRetainedPurposes(is *lifecycle.Issuer, terms *lifecycle.IssuerTerms) bool {
	wasMoved := is.CertificateBeforeMove("") != nil
	return wasMoved && len(is.ExtendedUsage) == 0 && len(terms.ExtendedUsage) > 0
}

// Move reviews a move that CheckMove has accepted.
func (r Review) Move(ctx context.Context, name, parent lifecycle.KeyID) []string {
	is := r.View.Issuer(name)
	if r.View.MoveChangesNothing(is, parent, r.Now) {
		return nil // Apply ignores it
	}
	before, after := r.graph(), r.graph()
	after.Parents = map[lifecycle.KeyID]lifecycle.KeyID{is.Name: parent}
	all, err := compare(before, is.Name, before.Chains, after.Chains)
	if err != nil {
		return unchecked(is.Name, err)
	}
	terms := is.IssuerTerms
	if len(all) > 0 && all[0].row.Issuer == is.Name { // it may retain the purposes of an external certificate
		terms.ExtendedUsage, _ = all[0].after.Limits()[:1].Purposes()
	}
	o := outlook{when: "with the new chain", withExpiry: true, next: "Keep their current chain until you have replaced them, or choose another parent"}
	return slices.Concat(r.fit(is.Name, parent, &terms), r.widens(is.Name, all), r.stranded(is.Name, all),
		r.breaks(ctx, all, o), r.pending(ctx, is.Name, parent, after))
}

// CrossSign reviews the cross-signing of a root.
func (r Review) CrossSign(ctx context.Context, root, signer lifecycle.KeyID) []string {
	before, after := r.graph(), r.graph()
	after.CrossSigners = map[lifecycle.KeyID]lifecycle.KeyID{root: signer}
	direct := func(row *lifecycle.CACert) ([]calimits.Chain, error) { // a repeated request warns again
		chains, err := before.Chains(row)
		return chains[:min(len(chains), 1)], err
	}
	all, err := compare(before, root, direct, after.Chains)
	if err != nil {
		return unchecked(root, err)
	}
	all = slices.DeleteFunc(all, func(d difference) bool { return !d.after.Cross || d.before.Root().Issuer != root })
	o := outlook{when: "even after a renewal", withExpiry: true,
		next: fmt.Sprintf("Keep %s in their trust stores until you have replaced those certificates", root)}
	return slices.Concat(stricterSigner(root, signer, all), r.breaks(ctx, all, o), r.pending(ctx, root, signer, after))
}

// expirySlack keeps two roots that were created on the same day from counting as stricter than each other.
const expirySlack = lifecycle.Day

// stricterSigner warns about what a root allows, and the root that cross-signs it does not.
func stricterSigner(root, signer lifecycle.KeyID, all []difference) (warnings []string) {
	n := slices.IndexFunc(all, func(d difference) bool { return d.row.Issuer == root })
	if n < 0 {
		return nil
	}
	d := all[n]
	if violation := d.after.Limits()[1:].Check(pki.ClaimsOf(d.before.Root().Cert)); violation != nil {
		warnings = append(warnings, fmt.Sprintf("%s cannot sign the cross-certificate of %s: %s. Choose another root, or change its limits with chancery issuer set %[1]s",
			signer, root, violation.Reason))
	}
	if lost := d.lost(); len(lost) > 0 {
		warnings = append(warnings, fmt.Sprintf("root %s is stricter than %s, which permits %s. Verifiers that trust only %[1]s reject certificates outside its limits: "+
			"to change those, run chancery issuer set %[1]s", signer, root, describe(lost)))
	}
	if at := d.earlierExpiry(); at != 0 && at.Add(expirySlack) < d.before.Root().NotAfter {
		warnings = append(warnings, fmt.Sprintf("root %s expires before %s, and so does the cross-certificate: verifiers that trust only %[1]s reject its chains after %[3]s. "+
			"Before that, move the CAs below it with chancery issuer move, or have those verifiers trust %[2]s", signer, root, at))
	}
	return warnings
}

// Import reviews a new certificate for a key of an external issuer. imported is nil for the key's first one.
func (r Review) Import(ctx context.Context, imported *calimits.Import) []string {
	if imported == nil {
		return nil
	}
	g, issuer := r.graph(), imported.Row.Issuer
	all, err := compare(g, issuer, g.Chains, func(row *lifecycle.CACert) ([]calimits.Chain, error) { return g.ChainsAfterImport(row, *imported) })
	if err != nil {
		return unchecked(issuer, err)
	}
	o := outlook{when: "with the imported chain", withExpiry: true, next: "Keep their current chain until you have replaced them"}
	return slices.Concat(r.widens(issuer, all), r.stranded(issuer, all), r.breaks(ctx, all, o))
}

// pending warns about the certificates below issuer that break once signer, and the CAs above it, have
// the limits that are already in their settings.
func (r Review) pending(ctx context.Context, issuer, signer lifecycle.KeyID, after calimits.Graph) []string {
	chains, err := after.IssuerChains(signer)
	if err != nil {
		return unchecked(issuer, err)
	}
	all, err := compare(after, issuer, after.Chains, after.WithSettings(issuersOf(chains[0])...).Chains)
	if err != nil {
		return unchecked(issuer, err)
	}
	return r.breaks(ctx, all, outlook{
		when: fmt.Sprintf("once the chain of %s has the limits in its issuers' settings", signer),
		next: fmt.Sprintf("Review those with chancery issuer show %s", signer),
	})
}

// fit warns about a CA that its parent cannot certify, or whose own names the CAs above it forbid.
func (r Review) fit(name, parent lifecycle.KeyID, terms *lifecycle.IssuerTerms) []string {
	g := r.graph()
	now, later, err := obstacles(g, parent, terms)
	if err != nil {
		return unchecked(name, err)
	}
	switch {
	case now != nil && later == nil:
		return []string{fmt.Sprintf("%s cannot certify %s until %s has its next CA certificate: %s. %s",
			parent, name, now.ca.Name(), now.Reason, r.recertifyHint(now.ca))}
	case now != nil:
		return []string{fmt.Sprintf("%s cannot certify %s: %s. Change the limits with chancery issuer set %[2]s, or choose another parent", parent, name, now.Reason)}
	case later != nil:
		return []string{fmt.Sprintf("%s cannot certify %s once %s has its next CA certificate: %s. Change the limits with chancery issuer set %[2]s",
			parent, name, later.ca.Name(), later.Reason)}
	}
	chains, err := g.IssuerChains(parent)
	if err != nil {
		return unchecked(name, err)
	}
	if kinds := append(pki.ChainLimits{pki.LimitsOfTerms(terms)}, chains[0].Limits()...).Contradictions(); len(kinds) > 0 {
		return []string{fmt.Sprintf("%s can issue no certificate with %s, because the constraints above it permit none of its own: change those with chancery issuer set %[1]s",
			name, strings.Join(kinds, " or "))}
	}
	if unmet := chains[0].Limits().Unmet(terms.Names); len(unmet) > 0 {
		return []string{fmt.Sprintf("the settings of %s permit %s. It can issue only for names that both permit: compare them with chancery issuer show %s",
			name, strings.Join(unmet, "; and "), parent)}
	}
	return nil
}

func (r Review) recertifyHint(ca calimits.CA) string {
	if ca.Row == nil {
		return "Import a new chain with chancery issuer import"
	}
	is := r.View.Issuer(ca.Issuer)
	if is.Kind == lifecycle.RootIssuer {
		return "To re-sign it now: " + resignHint(r.View, is, ca.Row)
	}
	return "To get that now: " + hint.Recertify(r.View, is)
}

// stranded warns about the CAs below issuer that the change leaves without a use.
func (r Review) stranded(issuer lifecycle.KeyID, all []difference) (warnings []string) {
	var uncertifiable, empty []lifecycle.KeyID
	for _, d := range all {
		is := r.View.Issuer(d.row.Issuer)
		if d.after.Cross || is.Name == issuer || is.Kind != lifecycle.IssuingIssuer || len(d.before.CAs) < 2 || len(d.after.CAs) < 2 {
			continue
		}
		before, after := d.before.Limits(), d.after.Limits()
		if before[1:].CheckCA(&is.IssuerTerms) == nil && after[1:].CheckCA(&is.IssuerTerms) != nil {
			uncertifiable = append(uncertifiable, is.Name)
		} else if len(after.Contradictions()) > len(before.Contradictions()) {
			empty = append(empty, is.Name)
		}
	}
	if names := list(uncertifiable); names != "" {
		warnings = append(warnings, fmt.Sprintf("the settings of %s exceed the new limits of %s, so they can get no further CA certificate: change them with chancery issuer set", names, issuer))
	}
	if names := list(empty); names != "" {
		warnings = append(warnings, fmt.Sprintf("the new limits of %s permit none of the names or purposes of %s: change those with chancery issuer set", issuer, names))
	}
	return warnings
}

// widens reports what an issuer allows only after the change, and the CAs below it that gain too.
func (r Review) widens(issuer lifecycle.KeyID, all []difference) []string {
	gains := gainedBy(all)
	own := gains[issuer]
	if len(own) == 0 {
		return nil
	}
	delete(gains, issuer)
	warning := fmt.Sprintf("this change widens %s: it will permit %s", issuer, describe(own))
	if names := list(slices.Collect(maps.Keys(gains))); names != "" {
		warning += ". It also widens these CAs below it: " + names
	}
	return []string{warning}
}

// widensLater lists the CAs below issuer whose certificates repeat a name constraint that the change removes.
func (r Review) widensLater(issuer lifecycle.KeyID, all []difference, after calimits.Graph) []string {
	gainsNames := func(w pki.Widening) bool { return w.Kind == pki.LimitNames }
	if !slices.ContainsFunc(gainedBy(all)[issuer], gainsNames) {
		return nil
	}
	below := slices.DeleteFunc(r.View.IssuersBelow(issuer), func(name lifecycle.KeyID) bool { return r.View.Issuer(name).Kind != lifecycle.IssuingIssuer })
	later, err := compare(after, issuer, after.Chains, after.WithSettings(below...).Chains)
	if err != nil {
		return unchecked(issuer, err)
	}
	gains := gainedBy(later)
	maps.DeleteFunc(gains, func(_ lifecycle.KeyID, gained []pki.Widening) bool { return !slices.ContainsFunc(gained, gainsNames) })
	names := list(slices.Collect(maps.Keys(gains)))
	if names == "" {
		return nil
	}
	return []string{fmt.Sprintf("these CAs below %s keep the former name constraints until their own next certificate, and are widened then: %s. "+
		"The cluster re-signs them once %[1]s is re-signed. If you rotate %[1]s instead, run chancery key rotate NAME for each", issuer, names)}
}

func describe(all []pki.Widening) string {
	parts := make([]string, len(all))
	for i, w := range all {
		parts[i] = w.What
	}
	return strings.Join(parts, "; and ")
}
