package api

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// addRoots adds what verifiers of the issuer load: the roots of its current chains, and then those of
// its deployed ones. If the root of an external issuer was not imported, it adds the root's name.
func (c *call) addRoots(w *wire.Issuer, is *lifecycle.Issuer) (failed error) {
	v, now := c.snap.View, c.now()
	add := func(to *string, text string) {
		if !strings.Contains(*to, text) {
			*to += text
		}
	}
	for _, ca := range v.CACerts(is.Name) {
		chain := v.CAChain(ca)
		invalid := func(ca *lifecycle.CACert) bool { return !leadsToRoot(v, v.CurrentLink(ca), now) }
		if !v.CATrusted(ca, now) || slices.ContainsFunc(chain, invalid) {
			continue
		}
		below, root := issuing.Path(chain)
		if root != nil {
			add(&w.RootsPEM, pemOf(root))
		} else if top, err := userinput.ParseCertificate(below[len(below)-1]); err == nil {
			add(&w.RootElsewhere, userinput.FormatName(top.Issuer))
		}
	}
	follow := func(ca *lifecycle.CACert) []state.CALink {
		links, err := v.CALinks(ca)
		failed = cmp.Or(failed, err)
		return slices.DeleteFunc(links, func(l state.CALink) bool { return !leadsToRoot(v, l, now) })
	}
	for _, ca := range v.CACerts(is.Name) {
		for _, link := range state.LinksAbove(ca, follow) {
			// An outside root is trusted only for as long as a key below it is.
			inUse := link.SelfSigned() || (v.CATrusted(link.CA, now) && v.Version(ca.Issuer, ca.Version).InTrustSet())
			if link.EndsAtRoot() && inUse {
				add(&w.RootsPEM, pemOf(link.Top().DER))
			}
		}
	}
	return failed
}

// leadsToRoot reports whether verifiers should load the roots above a link.
func leadsToRoot(v *state.View, link state.CALink, now lifecycle.Instant) bool {
	switch {
	case link.Revocation() != nil || now > link.Own().NotAfter || v.CAKeyDistrustedAt(link.CA) != 0:
		return false
	case link.SelfSigned():
		return v.CATrusted(link.CA, now)
	case link.Kind == state.LinkCross:
		return !v.CATrusted(link.CA, now) // until then, the root itself is enough
	case link.Kind == state.LinkFormer:
		return link.Signer != nil // the cluster cannot tell whether a former outside root was retired
	}
	return link.Kind == state.LinkCurrent
}
