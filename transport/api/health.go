package api

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// localHealth describes the cluster without contacting other nodes.
func (c *call) localHealth(v *state.View) health.Cluster {
	h := health.Cluster{View: v, Now: c.now(), Lists: &c.revokedLists, Archive: &c.archive}
	if c.CRLs != nil {
		h.Served = c.CRLs.Served
	}
	return h
}

// stillAccepting returns who still accepts what is revoked in the state of the request.
func (c *call) stillAccepting() *health.Acceptance {
	a := c.localHealth(c.snap.View).StillAccepting()
	a.WhyUntestable = sample.WhyUntestable
	a.Hidden = func(key lifecycle.KeyID) bool { return !c.readsKey(key) }
	return a
}

// liveHealth adds the current outages to localHealth. It polls the nodes once per request.
func (c *call) liveHealth(v *state.View) health.Cluster {
	if c.outages == nil {
		c.outages = ClusterStatus{Nodes: c.health()}.Outages(v)
	}
	h := c.localHealth(v)
	h.Outages = c.outages
	return h
}

// describeCAs lists the unexpired CA certificates of an issuer, newest version first.
func (c *call) describeCAs(issuer lifecycle.KeyID) []wire.CAHealth {
	h, cas := c.liveHealth(c.snap.View), []wire.CAHealth{}
	for _, ca := range slices.Backward(c.snap.CACerts(issuer)) {
		if h.Now > h.View.RevocationDataUntil(ca) {
			continue
		}
		l := h.CRL(ca)
		w := wire.CAHealth{KID: ca.KID, Version: ca.Version, Holders: []wire.Holder{}, Revoked: h.DistrustedAt(ca) != 0, InUse: c.caDependents.InUse(h, ca),
			CRL: wire.CRLHealth{SignedAt: wire.Time(l.SignedAt), NextUpdate: wire.Time(l.NextUpdate), Blocked: l.Blocked(), Overdue: l.Overdue, Expired: l.Expired, Outdated: l.Outdated, Missing: l.Missing}}
		for _, link := range health.Chain(h.View, ca) {
			cert, _ := userinput.ParseCertificate(link.DER) // nil if it is invalid
			w.Chain = append(w.Chain, wire.ChainLink{Issuer: string(link.Issuer), KID: link.KID, Subject: link.Subject, NotAfter: wire.Time(link.NotAfter),
				Constraints: nameConstraints(cert)})
			if h.View.CurrentLink(link).Parent() == nil {
				w.External = externalLinks(h.View, link)
				break
			}
		}
		for _, holder := range l.Holders {
			w.Holders = append(w.Holders, wire.Holder{Node: holder.Node.Name, State: string(holder.State)})
		}
		w.Deadline = transport.ChainDeadline(c.validity().ChainDeadline(ca.KID), h.Now)
		if at := ca.FirstExpiry(h.Now); at < ca.NotAfter {
			w.EarlierExpiry = wire.Time(at)
		}
		cas = append(cas, w)
	}
	return cas
}

// externalLinks describes the certificates above a CA whose parent is outside the cluster.
func externalLinks(v *state.View, ca *lifecycle.CACert) (above []wire.ExternalLink) {
	crls := v.CurrentLink(ca).ParentCRLs
	for _, der := range state.ChainCertificates(v.CAChain(ca))[1:] {
		cert, err := userinput.ParseCertificate(der)
		if err != nil {
			break
		}
		w := wire.ExternalLink{Subject: cmp.Or(cert.Subject.CommonName, userinput.FormatName(cert.Subject)), NotAfter: wire.AsTime(cert.NotAfter), Constraints: nameConstraints(cert)}
		for _, row := range crls {
			if signer, _ := lifecycle.ReadCertificate(row.Parent); bytes.Equal(signer.SPKI, cert.RawSubjectPublicKeyInfo) && bytes.Equal(signer.Subject, cert.RawSubject) {
				w.CRLNextUpdate = wire.Time(row.NextUpdate)
			}
		}
		above = append(above, w)
	}
	return above
}

// nameConstraints returns nil if cert is nil or has no name constraints.
func nameConstraints(cert *x509.Certificate) *lifecycle.NameConstraints {
	if cert == nil {
		return nil
	}
	if names := compose.NameConstraints(cert); !names.Empty() {
		return &names
	}
	return nil
}
