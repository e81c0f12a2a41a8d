package calimits

import (
	"bytes"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RenewalAt returns when a CA certificate that the cluster signs is due for renewal. The next one has
// the limits in the issuer's settings.
func RenewalAt(row *lifecycle.CACert) lifecycle.Instant {
	return row.NotBefore + (row.NotAfter-row.NotBefore)/2
}

// RootTooShort reports whether a root's ca_validity was raised after its certificate was signed. The
// cluster then re-signs it at once.
func RootTooShort(v *state.View, is *lifecycle.Issuer, row *lifecycle.CACert) bool {
	return is.Kind == lifecycle.RootIssuer && row.Revocation == nil && row.NotAfter < row.NotBefore.Add(is.CAValidity) && v.Cluster().Format >= command.Format6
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
