package limitchange

import (
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A resignedRoot is a root that gets other limits. Verifiers apply them to the chains that servers
// present already, even if the CAs in those have been moved or narrowed since.
type resignedRoot struct {
	name     lifecycle.KeyID
	limits   pki.Limits
	view     *state.View
	now      lifecycle.Instant
	validity *health.Validity
}

// resigning returns nil unless the issuer is a root.
func (r Review) resigning(is *lifecycle.Issuer, terms *lifecycle.IssuerTerms) *resignedRoot {
	if is.Kind != lifecycle.RootIssuer {
		return nil
	}
	return &resignedRoot{name: is.Name, limits: pki.LimitsOfTerms(terms), view: r.View, now: r.Now, validity: health.NewValidity(r.View, r.Now)}
}

// issuersBelow returns the issuers that may have delivered a chain to the root.
func (r *resignedRoot) issuersBelow() (names []lifecycle.KeyID) {
	for _, is := range r.view.Issuers() {
		if slices.Contains(r.view.ChainIssuers(is.Name, r.now), r.name) {
			names = append(names, is.Name)
		}
	}
	return names
}

// narrowings returns the chains to the root that came with a certificate, before and after the change.
func (r *resignedRoot) narrowings(cert *lifecycle.Certificate) (all []narrowing, err error) {
	row := r.view.CACertByKID(cert.IssuerKID)
	if row == nil {
		return nil, nil
	}
	chains, err := r.validity.DeliveredLimits(row, cert)
	for _, before := range chains {
		root := before.Root()
		if root.Issuer != r.name || r.view.Issuer(r.name).IsImported(root.Row.Version) || !r.view.CATrusted(root.Row, r.now) {
			continue
		}
		subject := root.Limits.Subject
		root.Limits = r.limits
		root.Limits.Subject = subject
		after := before
		after.CAs = append(slices.Clone(before.CAs[:len(before.CAs)-1]), root)
		n := narrowing{difference: difference{row: row, before: before, after: after}}
		if cert.CA { // only then is it needed
			n.lost = n.difference.lost()
		}
		all = append(all, n)
	}
	return all, err
}
