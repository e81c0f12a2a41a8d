package limitchange

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
)

// A Refusal is why a change is refused, with the next command.
type Refusal struct{ Reason, Hint string }

// CheckMove refuses a move that would drop a name constraint or a limit on purposes that the issuer's
// settings lack. An inherited path length needs no refusal, because the settings of every CA have one.
func CheckMove(g calimits.Graph, is *lifecycle.Issuer, parent lifecycle.KeyID) (*Refusal, error) {
	if is.Kind == lifecycle.RootIssuer || g.View.MoveChangesNothing(is, parent, g.Now) {
		return nil, nil // Apply rejects the first, and ignores the second
	}
	above, err := g.IssuerChains(parent)
	if err != nil {
		return nil, err
	}
	if slices.Contains(issuersOf(above[0]), is.Name) {
		return &Refusal{Reason: fmt.Sprintf("%s is below %s, and cannot be its parent", parent, is.Name), Hint: "choose another --parent"}, nil
	}
	moved := g
	moved.Parents = map[lifecycle.KeyID]lifecycle.KeyID{is.Name: parent}
	for _, row := range keysInUse(g.View, is.Name, g.Now) {
		before, err := g.Chains(row)
		if err != nil {
			return nil, err
		}
		after, err := moved.Chains(row)
		if err != nil {
			return nil, err
		}
		inherited := before[0].Limits()
		if is.Kind != lifecycle.ExternalIssuer {
			inherited = inherited[1:] // its own limits already follow its settings
		}
		for _, ca := range slices.Backward(inherited) { // the CAs below repeat the constraints of those above
			for _, w := range after[0].Limits().WiderThan(pki.ChainLimits{ca}) {
				if w.Kind != pki.LimitPathLen {
					return &Refusal{
						Reason: fmt.Sprintf("the CA certificate %q in the chain of %s %s, and moving it would drop that constraint", ca.Subject, is.Name, w.Limit),
						Hint:   keepHint(is.Name, w.Kind, before[0].Limits()),
					}, nil
				}
			}
		}
	}
	return nil, nil
}

// keepHint returns how an issuer gets the limits of its current chain into its settings.
func keepHint(issuer lifecycle.KeyID, kind pki.LimitKind, chain pki.ChainLimits) string {
	var flags strings.Builder
	add := func(flag string, values []string) {
		for _, value := range values {
			fmt.Fprintf(&flags, " --%s %s", flag, shell.Quote(value))
		}
	}
	names := chain.Names()
	add("permit-dns", names.PermittedDNS)
	add("permit-ip", names.PermittedIPs)
	add("permit-email", names.PermittedEmails)
	add("permit-uri", names.PermittedURIs)
	purposes, _ := chain.Purposes()
	add("extended-usage", purposes)

	kept := pki.ChainLimits{pki.LimitsOfTerms(&lifecycle.IssuerTerms{ExtendedUsage: purposes, Names: lifecycle.NameConstraints{
		PermittedDNS: names.PermittedDNS, PermittedIPs: names.PermittedIPs, PermittedEmails: names.PermittedEmails, PermittedURIs: names.PermittedURIs}})}
	flagsSuffice := !slices.ContainsFunc(kept.WiderThan(chain), func(w pki.Widening) bool { return w.Kind == kind })
	if !flagsSuffice { // no flag excludes names
		return fmt.Sprintf("give it the same constraints with chancery issuer set %s or chancery apply, or create a new issuer", issuer)
	}
	return fmt.Sprintf("first run chancery issuer set %s%s", issuer, flags.String())
}

// An obstacle is a limit that keeps a parent from certifying a CA, with the CA that has the limit.
type obstacle struct {
	*pki.Violation
	ca calimits.CA
}

// obstacles returns why parent cannot certify a CA with the current certificates of its chain, and with
// their next ones. Each may be nil.
func obstacles(g calimits.Graph, parent lifecycle.KeyID, terms *lifecycle.IssuerTerms) (now, later *obstacle, err error) {
	current, err := g.IssuerChains(parent)
	if err != nil {
		return nil, nil, err
	}
	next, err := g.WithSettings(issuersOf(current[0])...).IssuerChains(parent)
	if err != nil {
		return nil, nil, err
	}
	return obstacleIn(current[0], terms), obstacleIn(next[0], terms), nil
}

func obstacleIn(chain calimits.Chain, terms *lifecycle.IssuerTerms) *obstacle {
	violation := chain.Limits().CheckCA(terms)
	if violation == nil {
		return nil
	}
	return &obstacle{violation, chain.CAs[violation.CA]}
}

// CheckCreate refuses a CA that both the certificates and the settings of the issuers above it forbid.
func CheckCreate(g calimits.Graph, name, parent lifecycle.KeyID, terms *lifecycle.IssuerTerms) (*Refusal, error) {
	now, later, err := obstacles(g, parent, terms)
	if now == nil || later == nil {
		return nil, err
	}
	if later.Kind == pki.LimitPathLen || later.ca.Issuer == "" {
		return nil, nil // Apply checks the first, and an outside CA can get another certificate
	}
	return &Refusal{
		Reason: fmt.Sprintf("%s can never certify %s: %s", parent, name, now.Reason),
		Hint:   fmt.Sprintf("choose another --parent, or stay within the limits of this one: chancery issuer show %s", parent),
	}, nil
}
