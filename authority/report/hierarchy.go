package report

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// DependentIssuer is the kind of a CA whose certificates chain to the key.
const DependentIssuer = "issuer"

// maxCountedPages keeps a cluster with millions of certificates from delaying a report or a plan.
const maxCountedPages = 100

// Hierarchy describes the CAs below a key.
type Hierarchy struct {
	Issuers      []Dependent
	Certificates uint64   // the sum of the issuers' counts
	Warnings     []string // why the counts may be too low
}

// Below returns the issuers with a chain to a CA certificate of key that selected accepts. It counts
// their valid certificates, except those that the cluster has issued to itself.
func Below(v *state.View, key lifecycle.KeyID, selected func(*lifecycle.CACert) bool, now lifecycle.Instant) (h Hierarchy) {
	cas, linkErr := casBelow(v, key, selected, now)
	var counts map[string]uint64
	var countErr error
	if len(cas) > 0 {
		counts, countErr = countValid(v, now)
	}
	if err := cmp.Or(linkErr, countErr); err != nil {
		h.Warnings = append(h.Warnings, fmt.Sprintf("the CAs below %s may have more certificates: %v", key, err))
	}
	for _, ca := range cas {
		if len(h.Issuers) == 0 || h.Issuers[len(h.Issuers)-1].Name != string(ca.Issuer) {
			h.Issuers = append(h.Issuers, Dependent{Kind: DependentIssuer, Name: string(ca.Issuer), Class: string(v.Issuer(ca.Issuer).Kind), Owner: v.Key(ca.Issuer).Owner})
			if until := v.UnstoredUntil(ca.Issuer, now); until != 0 {
				h.Warnings = append(h.Warnings, fmt.Sprintf("the unstored certificates of %s are not counted, and may be valid until %s", ca.Issuer, until))
			}
		}
		d := &h.Issuers[len(h.Issuers)-1]
		d.Count += counts[ca.KID]
		d.Effect = fmt.Sprintf("its %d valid certificates would lose their chain to %s", d.Count, key)
		h.Certificates += counts[ca.KID]
	}
	return h
}

// casBelow returns its result grouped by issuer.
func casBelow(v *state.View, key lifecycle.KeyID, selected func(*lifecycle.CACert) bool, now lifecycle.Instant) (cas []*lifecycle.CACert, err error) {
	usable := func(ca *lifecycle.CACert) []state.CALink {
		links, readErr := v.CALinks(ca)
		err = cmp.Or(err, readErr)
		return slices.DeleteFunc(links, func(l state.CALink) bool { return l.Revoked() || now > l.Own().NotAfter })
	}
	signedByKey := func(l state.CALink) bool { return l.Signer != nil && l.Signer.Issuer == key && selected(l.Signer) }
	for _, issuer := range v.IssuersBelow(key) {
		for _, ca := range v.CACerts(issuer) {
			if slices.ContainsFunc(state.LinksAbove(ca, usable), signedByKey) {
				cas = append(cas, ca)
			}
		}
	}
	return cas, err
}

// countValid counts certificates by their issuer's kid. With an error, the counts are lower bounds.
func countValid(v *state.View, now lifecycle.Instant) (map[string]uint64, error) {
	counts, err := countImported(v, now)
	if err != nil {
		return counts, err
	}
	err = eachValid(v, "", now, func(cert *lifecycle.Certificate) {
		if cert.Profile != lifecycle.ProfileCA && cert.Profile != lifecycle.ProfileOCSP && !cert.NodeTLS() {
			counts[cert.IssuerKID]++
		}
	})
	return counts, err
}

// countSigned is countValid for the kids of one key. It includes the certificates of CAs and responders.
func countSigned(v *state.View, k *lifecycle.Key, now lifecycle.Instant) (map[string]uint64, error) {
	if v.Issuer(k.ID) == nil && k.Purpose != lifecycle.ForSSH {
		return map[string]uint64{}, nil
	}
	counts, err := countImported(v, now)
	if err != nil {
		return counts, err
	}
	return counts, eachValid(v, k.ID, now, func(cert *lifecycle.Certificate) { counts[cert.IssuerKID]++ })
}

func countImported(v *state.View, now lifecycle.Instant) (map[string]uint64, error) {
	counts := map[string]uint64{}
	_, err := v.ImportedToRenew(now, math.MaxInt64, func(id lifecycle.UntrackedID, _, _ lifecycle.Instant) { counts[id.KID]++ })
	return counts, err
}

// eachValid visits the unexpired, unrevoked certificates of an issuer, or of all if issuer is empty.
func eachValid(v *state.View, issuer lifecycle.KeyID, now lifecycle.Instant, visit func(*lifecycle.Certificate)) error {
	cursor := ""
	for range maxCountedPages {
		page, err := v.Affected(issuer, "", now, cursor, state.MaxCertPage)
		if err != nil {
			return err
		}
		for _, cert := range page.Certificates {
			visit(cert)
		}
		if cursor = page.Next; cursor == "" {
			return nil
		}
	}
	return errors.New("there are too many to count; see chancery cert list --issuer NAME --status unrevoked")
}
