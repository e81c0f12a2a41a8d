package calimits

import (
	"bytes"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RenewalAt returns when a CA certificate that the cluster signs is due for renewal. The next one has
// the limits in the issuer's settings. It must expire later, so a lowered ca_validity can delay it.
func RenewalAt(is *lifecycle.Issuer, row *lifecycle.CACert) lifecycle.Instant {
	half := row.NotBefore + (row.NotAfter-row.NotBefore)/2
	return max(half, row.NotAfter.Add(lifecycle.Second-is.CAValidity))
}

// RootTooShort reports whether a root's ca_validity was raised after its certificate was signed. The
// cluster then re-signs it at once.
func RootTooShort(is *lifecycle.Issuer, row *lifecycle.CACert) bool {
	return is.Kind == lifecycle.RootIssuer && row.Revocation == nil && row.NotAfter < row.NotBefore.Add(is.CAValidity)
}

// ParentWidened reports whether an issuing CA's certificate repeats name constraints that the chain above
// it has lost since. The cluster then re-signs it at once, unless its settings change another limit.
func ParentWidened(v *state.View, is *lifecycle.Issuer, row *lifecycle.CACert, now lifecycle.Instant) bool {
	if is.Kind != lifecycle.IssuingIssuer || row.Revocation != nil || row.Version < v.Key(is.Name).Active {
		return false
	}
	// A later change of the issuer's own settings waits for its next certificate.
	resigned := func(above *lifecycle.CACert) bool { return above.BoundAt > row.BoundAt && above.Rev > is.Rev }
	if !slices.ContainsFunc(v.CAChain(row), resigned) {
		return false
	}
	g := Graph{View: v, Now: now}
	current, errCurrent := g.Chains(row)
	next, errNext := g.WithSettings(is.Name).Chains(row)
	if errCurrent != nil || errNext != nil {
		return false // issuance reports an unreadable chain
	}
	// Apply accepts only a certificate that expires later, which it states in seconds.
	if next[0].CAs[0].NotAfter < row.NotAfter.Add(lifecycle.Second) || next[0].Limits()[1:].CheckCA(&is.IssuerTerms) != nil {
		return false
	}
	gained, lost := next[0].WiderThan(current[0]), current[0].WiderThan(next[0])
	return len(gained) > 0 && len(lost) == 0 && !slices.ContainsFunc(gained, func(w pki.Widening) bool { return w.Kind != pki.LimitNames })
}

// WithSettings returns the graph in which the issuers have their next certificates too. It skips
// empty names, and imported roots, whose limits never change.
func (g Graph) WithSettings(issuers ...lifecycle.KeyID) Graph {
	terms := map[lifecycle.KeyID]*lifecycle.IssuerTerms{}
	for _, name := range issuers {
		is := g.View.Issuer(name)
		if is != nil && (is.Kind != lifecycle.RootIssuer || !is.IsImported(g.View.Key(name).Active)) {
			terms[name] = &is.IssuerTerms
		}
	}
	maps.Copy(terms, g.Terms)
	g.Terms = terms
	return g
}

// An Import replaces the certificate of an external issuer's key.
type Import struct {
	Row    *lifecycle.CACert // with the certificate that is replaced
	DERs   [][]byte          // the new certificate, followed by the known ones above it
	Signer *lifecycle.CACert // the CA of the cluster that signed the last of DERs, or nil
}

// ChainsAfterImport is Chains after an import.
func (g Graph) ChainsAfterImport(row *lifecycle.CACert, imported Import) ([]Chain, error) {
	direct, err := g.chainOfKey(row, nil)
	if err != nil {
		return nil, err
	}
	n := slices.IndexFunc(direct, func(ca CA) bool { return ca.Row != nil && ca.Row.KID == imported.Row.KID })
	if n < 0 {
		return g.withCrossChain(direct)
	}
	former := slices.Clone(direct[n+1:])
	direct = direct[:n]
	rows := g.View.CACerts("")
	for i, der := range imported.DERs {
		var owner *lifecycle.CACert
		if i == 0 {
			owner = imported.Row
		} else if n := slices.IndexFunc(rows, func(r *lifecycle.CACert) bool { return bytes.Equal(r.DER, der) }); n >= 0 {
			owner = rows[n]
		}
		ca, err := parse(der, owner)
		if err != nil {
			return nil, err
		}
		direct = append(direct, ca)
	}
	if imported.Signer != nil {
		above, err := g.chainOfKey(imported.Signer, nil)
		if err != nil {
			return nil, err
		}
		return g.withCrossChain(append(direct, above...))
	}
	// The CAs above an incomplete chain still limit it.
	top := direct[len(direct)-1].Cert
	if n := slices.IndexFunc(former, func(ca CA) bool { return pki.SignedBy(top, ca.Cert) }); n >= 0 && !pki.SelfIssued(top) {
		direct = append(direct, former[n:]...)
	}
	return g.withCrossChain(direct)
}
