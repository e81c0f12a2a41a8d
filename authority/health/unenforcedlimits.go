package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// unenforcedLimits reports the issuers whose settings will stop requests that succeed today, once the
// cluster enforces them.
func (p *problems) unenforcedLimits() {
	if p.View.EnforcesLimitSettings() {
		return
	}
	for _, is := range p.View.Issuers() {
		if excess := p.beyondSettings(is); len(excess) > 0 {
			p.record(Problem{Code: codeLimitsNotEnforced, Key: is.Name,
				Message: fmt.Sprintf("once the format is raised, %s refuses to issue or renew outside the limits in its chain's settings; today it permits %s", is.Name, strings.Join(excess, "; and ")),
				Hint:    fmt.Sprintf("compare the settings with the certified limits, for it and its parents: chancery issuer show %s; to keep issuing, widen them with chancery issuer set", is.Name)}, string(is.Name), "")
		}
	}
}

// beyondSettings describes what the certificates of an issuer's active keys allow, and the settings of
// their chains forbid.
func (p *problems) beyondSettings(is *lifecycle.Issuer) (excess []string) {
	for _, ca := range p.View.CACerts(is.Name) {
		if ca.Version != p.View.Key(is.Name).Active || !p.View.CATrusted(ca, p.Now) {
			continue
		}
		chains, err := calimits.Graph{View: p.View, Now: p.Now}.Chains(ca)
		if err != nil {
			continue // such a key issues nothing today either
		}
		for _, w := range chains[0].Limits().WiderThan(chains[0].Settings(p.View).Limits) {
			if !slices.Contains(excess, w.What) {
				excess = append(excess, w.What)
			}
		}
	}
	return excess
}
