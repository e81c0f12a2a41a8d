package authority

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// findOtherValid sets OtherValid. Each of those certificates can get a new one with its key alone, so
// revoking only the current file does not shut its holder out.
func (w *RevokedCertificate) findOtherValid(v *state.View, byName nameSearches) error {
	if w.Revocation == nil || isCACertificate(w.Certificate) || w.Instance != "" || w.Test || w.NodeTLS() || w.Profile == lifecycle.ProfileOCSP {
		return nil // none of these renews with its own key
	}
	related, err := followRenewals(v, w.Certificate, func(c *lifecycle.Certificate) *lifecycle.Serial { return c.Replaces })
	if err != nil {
		return err
	}
	// The successors of a superseded certificate are meant to stay valid.
	if w.Revocation.Reason != lifecycle.Superseded {
		successors, err := followRenewals(v, w.Certificate, func(c *lifecycle.Certificate) *lifecycle.Serial { return c.ReplacedBy })
		if err != nil {
			return err
		}
		related = append(related, successors...)
		sameName, err := byName.find(v, w.Certificate)
		if err != nil {
			return fmt.Errorf("look for other renewals: %w", err)
		}
		related = append(related, findSiblings(w.Certificate, related, sameName)...)
	}
	for _, c := range related {
		listed := slices.Contains(w.StillValid, c.Serial) || slices.Contains(w.Successors, c.Serial) || slices.Contains(w.OtherValid, c.Serial)
		if !listed && c.IsLive(v.Clock()) {
			w.OtherValid = append(w.OtherValid, c.Serial)
		}
	}
	return nil
}

// followRenewals returns the certificates that are reached from c by repeating next. It passes revoked
// and expired ones, and stops at one that is archived.
func followRenewals(v *state.View, c *lifecycle.Certificate, next func(*lifecycle.Certificate) *lifecycle.Serial) (found []*lifecycle.Certificate, err error) {
	for next(c) != nil && len(found) < maxSameKey {
		if c, err = v.Certificate(*next(c)); err != nil {
			return nil, fmt.Errorf("look for renewals: %w", err)
		}
		if c == nil {
			break
		}
		found = append(found, c)
	}
	return found, nil
}

// nameSearches caches the results of find for one view, because a fleet's certificates can share a name.
type nameSearches map[nameSearch][]*lifecycle.Certificate

type nameSearch struct {
	name, requester string
	issuer          lifecycle.KeyID
}

// find returns the valid certificates with the first name, the requester and the issuer of c.
func (s nameSearches) find(v *state.View, c *lifecycle.Certificate) ([]*lifecycle.Certificate, error) {
	names := c.Names()
	if len(names) == 0 {
		return nil, nil
	}
	search := nameSearch{name: names[0], requester: c.Requester, issuer: c.Issuer}
	if found, ok := s[search]; ok {
		return found, nil
	}
	page, err := v.FindCertificates(state.CertQuery{Name: names[0], Requester: c.Requester, Issuer: c.Issuer, From: v.Clock(),
		States: []lifecycle.CertState{lifecycle.CertIssued}, Limit: maxSameKey})
	if err != nil {
		return nil, err
	}
	s[search] = page.Certificates
	return page.Certificates, nil
}

// findSiblings returns the certificates in sameName with the owner of c that the links
// between renewals miss: those with the same key, and other renewals of c or of a certificate in linked.
// A name alone is not enough, because the machines of a fleet can share it.
func findSiblings(c *lifecycle.Certificate, linked, sameName []*lifecycle.Certificate) (found []*lifecycle.Certificate) {
	family := map[lifecycle.Serial]bool{c.Serial: true}
	for _, member := range linked {
		family[member.Serial] = true
	}
	// Serials begin with their time, so a certificate follows the one that it renews.
	oldestFirst := slices.SortedFunc(slices.Values(sameName), func(a, b *lifecycle.Certificate) int { return bytes.Compare(a.Serial[:], b.Serial[:]) })
	for _, other := range oldestFirst {
		renewsFamily := other.Replaces != nil && family[*other.Replaces]
		sameKey := len(c.SPKIHash) > 0 && bytes.Equal(other.SPKIHash, c.SPKIHash)
		if other.Owner().Same(c.Owner()) && (renewsFamily || sameKey || hasFirstKeyOf(other, c)) {
			family[other.Serial] = true
			found = append(found, other)
		}
	}
	return found
}

// hasFirstKeyOf reports whether renewals with other keys have led to c from the key of origin, or from
// the key that origin itself descends from.
func hasFirstKeyOf(c, origin *lifecycle.Certificate) bool {
	return slices.ContainsFunc(c.Sources, func(s lifecycle.Source) bool {
		return s == lifecycle.FirstKeySource(origin.SPKIHash) || (s.Kind() == lifecycle.FromFirstKey && slices.Contains(origin.Sources, s))
	})
}
