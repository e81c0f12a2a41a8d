package calimits

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A Graph is the CA graph of a view, with optional changes that have not happened. An issuer in Terms
// or Parents is taken to have its next certificate. All others keep the ones that they have.
type Graph struct {
	View *state.View
	Now  lifecycle.Instant

	Terms        map[lifecycle.KeyID]*lifecycle.IssuerTerms // the issuer need not exist
	Parents      map[lifecycle.KeyID]lifecycle.KeyID
	CrossSigners map[lifecycle.KeyID]lifecycle.KeyID // by the root that is cross-signed
}

// Chains returns the direct chain of a CA key, followed by the one through its root's
// cross-certificate, if that has a valid one.
func (g Graph) Chains(row *lifecycle.CACert) ([]Chain, error) {
	direct, err := g.chainOfKey(row, nil)
	if err != nil {
		return nil, err
	}
	return g.withCrossChain(direct)
}

// IssuerChains is Chains for a key of an issuer's active version. For an issuer without a certificate,
// it returns the chains that it will get.
func (g Graph) IssuerChains(name lifecycle.KeyID) ([]Chain, error) {
	direct, err := g.chainOfIssuer(name, nil)
	if err != nil {
		return nil, err
	}
	return g.withCrossChain(direct)
}

// chainOfKey returns the direct chain of a CA key. changed has the issuers below it whose next
// certificates are being computed.
func (g Graph) chainOfKey(row *lifecycle.CACert, changed []lifecycle.KeyID) ([]CA, error) {
	rows := g.View.CAChain(row)
	var chain []CA
	for _, der := range state.ChainCertificates(rows) {
		var owner *lifecycle.CACert
		if n := slices.IndexFunc(rows, func(r *lifecycle.CACert) bool { return bytes.Equal(r.DER, der) }); n >= 0 {
			owner = rows[n]
		}
		ca, err := parse(der, owner)
		if err != nil {
			return nil, fmt.Errorf("read the chain of %s: %w", row.Issuer, err)
		}
		chain = append(chain, ca)
	}
	for i, ca := range chain {
		if (g.Terms[ca.Issuer] != nil || g.Parents[ca.Issuer] != "") && !g.isImportedRoot(ca.Row) {
			next, err := g.nextChain(ca.Issuer, chain[i:], changed)
			return slices.Concat(chain[:i], next), err
		}
	}
	return chain, nil
}

// isImportedRoot reports whether a key retains its certificate, while later keys of its issuer follow the settings.
func (g Graph) isImportedRoot(row *lifecycle.CACert) bool {
	is := g.View.Issuer(row.Issuer)
	return is.Kind == lifecycle.RootIssuer && is.IsImported(row.Version)
}

func parse(der []byte, row *lifecycle.CACert) (CA, error) {
	cert, err := pki.ParseCA(der)
	if err != nil {
		return CA{}, err
	}
	ca := CA{Row: row, Cert: cert, NotAfter: lifecycle.Instant(cert.NotAfter.UnixMilli())}
	if row != nil {
		ca.Issuer = row.Issuer
	}
	ca.Limits, err = pki.LimitsOf(cert)
	return ca, err
}

func (g Graph) chainOfIssuer(name lifecycle.KeyID, changed []lifecycle.KeyID) ([]CA, error) {
	if row := g.activeRow(name); row != nil {
		return g.chainOfKey(row, changed)
	}
	return g.nextChain(name, nil, changed)
}

// activeRow returns a CA certificate of an issuer's active version, a trusted one if possible, or nil.
func (g Graph) activeRow(name lifecycle.KeyID) *lifecycle.CACert {
	k := g.View.Key(name)
	if k == nil {
		return nil
	}
	return g.rowOfVersion(name, k.Active)
}

// rowOfVersion is activeRow for any version.
func (g Graph) rowOfVersion(name lifecycle.KeyID, version uint64) (found *lifecycle.CACert) {
	for _, row := range g.View.CACerts(name) {
		if row.Version != version {
			continue
		}
		if g.View.CATrusted(row, g.Now) && g.View.RevokedInChain(row) == nil {
			return row
		}
		found = row
	}
	return found
}

// nextChain returns the direct chain of an issuer's next certificate. current is the chain that it
// replaces, or nil.
func (g Graph) nextChain(name lifecycle.KeyID, current []CA, changed []lifecycle.KeyID) ([]CA, error) {
	if slices.Contains(changed, name) {
		return nil, fmt.Errorf("%s would be below itself", name)
	}
	is, terms, parent := g.View.Issuer(name), g.Terms[name], g.Parents[name]
	if is != nil {
		terms, parent = cmp.Or(terms, &is.IssuerTerms), cmp.Or(parent, is.Parent)
	}
	if terms == nil {
		return nil, fmt.Errorf("issuer %s does not exist", name)
	}
	next := CA{Issuer: name, NotAfter: g.Now.Add(terms.CAValidity), Limits: pki.LimitsOfTerms(terms)}
	var above []CA
	if current != nil {
		next.Row, next.Limits.Subject, above = current[0].Row, current[0].Limits.Subject, current[1:]
	}
	if parent == "" {
		return slices.Concat([]CA{next}, above), nil
	}
	if current != nil {
		// A key that had an external parent retains its purposes; see pki.CAOrder.
		external := is.CertificateBeforeMove(next.Row.KID)
		if is.Kind == lifecycle.ExternalIssuer {
			external = next.Row.DER
		}
		if external != nil {
			former, err := parse(external, nil)
			if err != nil {
				return nil, err
			}
			next.Limits = next.Limits.WithPurposesOf(former.Limits)
		}
	}
	above, err := g.chainOfCertifier(is, next.Row, parent, append(slices.Clip(changed), name))
	if err != nil {
		return nil, err
	}
	next.NotAfter = min(next.NotAfter, above[0].NotAfter)
	return slices.Concat([]CA{next}, above), nil
}

// chainOfCertifier returns the chain of the key that signs an issuer's next certificate. is and have may be nil.
func (g Graph) chainOfCertifier(is *lifecycle.Issuer, have *lifecycle.CACert, parent lifecycle.KeyID, changed []lifecycle.KeyID) ([]CA, error) {
	if is != nil && g.Parents[is.Name] == "" {
		if row := g.rowOfVersion(parent, CertifyingVersion(g.View, is, have, g.Now)); row != nil {
			return g.chainOfKey(row, changed)
		}
	}
	return g.chainOfIssuer(parent, changed)
}

func (g Graph) withCrossChain(direct []CA) ([]Chain, error) {
	chains := []Chain{{CAs: direct}}
	cross, err := g.crossChain(chains[0].Root())
	if err != nil || cross == nil {
		return chains, err
	}
	return append(chains, Chain{CAs: slices.Concat(direct[:len(direct)-1], cross), Cross: true}), nil
}

// crossChain returns the cross-certificate of a root and the root that signs it, or nil.
func (g Graph) crossChain(root CA) ([]CA, error) {
	if signer := g.CrossSigners[root.Issuer]; signer != "" {
		above, err := g.chainOfIssuer(signer, nil)
		if err != nil {
			return nil, err
		}
		cross := root // see pki.CA.DraftCross
		cross.Cert, cross.NotAfter = nil, min(root.NotAfter, above[0].NotAfter)
		cross.Limits.PathLen = max(0, min(pki.ChainLimits{root.Limits}.PathLen(), pki.ChainLimits{above[0].Limits}.PathLen()-1))
		return slices.Concat([]CA{cross}, above), nil
	}
	if root.Row == nil {
		return nil, nil
	}
	signed := g.View.CrossCertificateToDeliver(root.Row, g.Now)
	if signed == nil {
		return nil, nil
	}
	cross, err := parse(signed.DER, root.Row)
	if err != nil {
		return nil, fmt.Errorf("read the cross-certificate of %s: %w", root.Issuer, err)
	}
	above, err := g.chainOfKey(g.View.CACertByKID(signed.IssuerKID), nil)
	return slices.Concat([]CA{cross}, above), err
}
