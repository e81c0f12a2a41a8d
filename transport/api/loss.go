package api

import (
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(changing("node.reprovision", wire.PathReprovision, "Give up what a node's key store has lost, and have new key pairs made", (*call).reprovisionNode).answers(of[wire.Reprovisioned]()))
}

// lossOf returns what is lost with the key pairs of a node. v is the state before that. gone
// lists the lost versions by key, if the node stays with a new key store; nil = all.
func (c *call) lossOf(v *state.View, n *lifecycle.Node, gone map[lifecycle.KeyID][]uint64) *wire.Loss {
	l := &wire.Loss{Node: n.Name, Issuers: []wire.LostIssuer{}, Keys: []wire.LostKey{}}
	ends := func(key lifecycle.KeyID, version uint64) bool {
		return gone == nil || slices.Contains(gone[key], version)
	}
	stays := gone != nil
	v.EachInstance(func(i *lifecycle.Instance) bool {
		if i.Node == n.ID && i.KID != "" && !i.IsErased() && ends(i.Key, i.Version) {
			l.Instances++
			c.loseKey(l, v, i, stays)
		}
		return true
	})
	for _, ca := range v.CACerts("") {
		retiredRoot := ca.IsRoot() && v.Version(ca.Issuer, ca.Version).Distrusts()
		accepted := ca.Revocation == nil || v.NeedsRevocationData(ca, c.now())
		if !retiredRoot && dependsOn(v, ca, n.ID) && ends(ca.Issuer, ca.Version) && accepted && c.now() <= v.RevocationDataUntil(ca) {
			lost := c.lostIssuer(l, v, ca, n.ID)
			above := v.CurrentLink(ca).Parent()
			if above != nil && above.KID != ca.KID && (dependsOn(v, above, n.ID) && ends(above.Issuer, above.Version) || isGone(v, above)) {
				lost.RevokedAt = 0
				if lost.Next == "" {
					lost.Next = fmt.Sprintf("no CRL of %s can say so any more: docs/operations/disaster-recovery.md#lost-root-ca", above.Issuer)
				}
			}
			if (lost.Certificates > 0 || v.CertTally(ca.KID).HasUnstored(c.now())) && (l.Deadline == 0 || lost.CRLUntil < l.Deadline) {
				l.Deadline = lost.CRLUntil
			}
			l.Issuers = append(l.Issuers, lost)
		}
	}
	return l
}

// dependsOn reports whether a node is the only holder of a CA key.
func dependsOn(v *state.View, ca *lifecycle.CACert, node lifecycle.NodeID) bool {
	return v.InstanceByKID(ca.KID, node) != nil && !heldElsewhere(v, ca, node)
}

func heldElsewhere(v *state.View, ca *lifecycle.CACert, node lifecycle.NodeID) bool {
	return slices.ContainsFunc(issuing.RemainingHolders(v, ca), func(id lifecycle.NodeID) bool { return id != node })
}

// isGone reports whether no node signs for an instance any more.
func isGone(v *state.View, ca *lifecycle.CACert) bool {
	_, gone := issuing.VerifiableUntil(v, ca)
	return gone
}

// loseKey adds the key of an instance if no other node can sign with it.
func (c *call) loseKey(l *wire.Loss, v *state.View, i *lifecycle.Instance, stays bool) {
	k := v.Key(i.Key)
	if k == nil || k.Active != i.Version || authority.SignsElsewhere(v, i) {
		return
	}
	next := health.ReplacementHint(k, v.Issuer(k.ID), stays)
	if v.SharedByCeremony(v.Version(i.Key, i.Version)) {
		next = health.CeremonyHint
	} else if !stays {
		next = health.AdoptHint(l.Node) + "; otherwise " + next
	}
	l.Keys = append(l.Keys, wire.LostKey{Key: string(k.ID), Version: i.Version, Custody: string(k.Custody), Purpose: string(k.Purpose), Next: next})
}

// lostIssuer returns what depends on an instance of an issuer, and for how long it still
// works.
func (c *call) lostIssuer(l *wire.Loss, v *state.View, ca *lifecycle.CACert, node lifecycle.NodeID) wire.LostIssuer {
	w := wire.LostIssuer{Issuer: string(ca.Issuer), Version: ca.Version, KID: ca.KID, Subject: "CN=" + ca.Subject, Serial: hex.EncodeToString(ca.Serial),
		CRLUntil: wire.Time(issuing.LastCRL(v, ca))}
	if crl := v.CRLState(ca.KID, 0); crl != nil {
		w.CRLNumber = crl.Number
	}
	for _, r := range v.Responders(ca.KID) {
		if r.Node != node {
			w.OCSPUntil = max(w.OCSPUntil, wire.Time(r.NotAfter))
		}
	}
	w.Certificates = c.toReissue(l, v, ca)
	is := v.Issuer(ca.Issuer)
	switch {
	case is == nil:
	case is.Kind == lifecycle.IssuingIssuer:
		w.Parent, w.RevokedAt = string(is.Parent), max(w.CRLUntil, wire.Time(issuing.RestorableUntil(v, ca)))
	case is.Kind == lifecycle.ExternalIssuer:
		w.Next = fmt.Sprintf("have the CA that signed it revoke serial %s after %s", w.Serial, w.CRLUntil)
	}
	if ver := v.Version(ca.Issuer, ca.Version); v.SharedByCeremony(ver) && (w.Certificates > 0 || ver.State == lifecycle.Active) {
		w.Next = health.CeremonyHint
	} else if w.Certificates > 0 && ca.Shared() {
		w.Next = fmt.Sprintf("chancery key share %s --version %d --node NODE --request FILE", ca.Issuer, ca.Version)
	} else if w.Certificates > 0 {
		w.Next = fmt.Sprintf("chancery issuer affected %s --node %s", ca.Issuer, nodeName(v, ca.Node))
	}
	return w
}

// toReissue counts the valid certificates of an instance that have no successor.
func (c *call) toReissue(l *wire.Loss, v *state.View, ca *lifecycle.CACert) (n int) {
	if t := v.CertTally(ca.KID); t.HasUnstored(c.now()) {
		l.Unknown = append(l.Unknown, fmt.Sprintf("%s: %s", ca.Issuer, health.UnstoredWarning(t.UnstoredUntil)))
	}
	q := state.CertQuery{Issuer: ca.Issuer, KID: ca.KID, From: c.now(), States: []lifecycle.CertState{lifecycle.CertIssued, lifecycle.CertHeld}, Limit: state.MaxCertPage}
	for looked := 0; ; {
		page, err := v.FindCertificates(q)
		if err != nil {
			l.Unknown = append(l.Unknown, fmt.Sprintf("certificates of %s: they could not be counted: %v", ca.Issuer, err))
			return n
		}
		for _, cert := range page.Certificates {
			if issuedAgain(cert) {
				n++
			}
		}
		looked += len(page.Certificates)
		if q.Cursor = page.Next; q.Cursor == "" {
			return n
		}
		if looked >= mostCertificates {
			l.Unknown = append(l.Unknown, fmt.Sprintf("certificates of %s: there are more than %d", ca.Issuer, n))
			return n
		}
	}
}

// issuedAgain reports whether somebody has to request a certificate again after its issuing
// instance is lost. The cluster renews its own certificates itself.
func issuedAgain(cert *lifecycle.Certificate) bool {
	return cert.ReplacedBy == nil && cert.Profile != lifecycle.ProfileOCSP && !cert.NodeTLS()
}

// reissue returns how and by when to request a certificate again; nil if that is not
// necessary.
func reissue(v *state.View, cert *lifecycle.Certificate) *wire.Reissue {
	ca := v.CACertByKID(cert.IssuerKID)
	if ca == nil || !issuedAgain(cert) || ca.Revocation == nil && v.CACompromise(ca) == nil && heldElsewhere(v, ca, cert.Node) {
		return nil
	}
	by := issuing.LastCRL(v, ca)
	if ca.Revocation != nil {
		by = min(by, ca.Revocation.At)
	}
	command := "chancery cert renew CERT --key-file KEY --out CERT"
	if cert.Profile == lifecycle.ProfileCA {
		command = "another root or parent signs the CA certificates of its issuers: docs/operations/disaster-recovery.md"
	}
	return &wire.Reissue{By: wire.Time(min(by, cert.NotAfter)), Command: command}
}

// lost adds what is lost with a node's key pairs to the plan or the answer of a change.
func lost(op *wire.Operation, l *wire.Loss) {
	op.Loss, op.BlastRadius = l, nil         // the blast radius is that of a key
	if len(l.Keys) == 0 && l.Deadline != 0 { // the hint of a lost key already starts with this
		op.Next = append(op.Next, health.AdoptHint(l.Node))
	}
	for _, k := range l.Keys {
		op.Next = append(op.Next, k.Next)
	}
	for _, i := range l.Issuers {
		if i.Next != "" {
			op.Next = append(op.Next, i.Next)
		}
	}
	op.Next = slices.Compact(op.Next) // one ceremony serves all keys
}

func (c *call) reprovisionNode(req authority.Request, in *wire.Reprovision) (any, error) {
	spec := authority.ReprovisionSpec{Node: c.name(), Reason: string(in.Reason), Comment: in.Comment, All: in.All}
	before := c.Service.View()
	keys, err := c.Service.Reprovision(c.r.Context(), req, spec)
	if err != nil {
		return nil, err
	}
	n := before.NodeByName(c.name())
	w := &wire.Reprovisioned{RequestID: req.RequestID, Node: n.Name, Plan: req.DryRun, Fenced: !req.DryRun, Keys: []wire.ReprovisionedKey{}, Next: []string{},
		Loss: c.lossOf(before, n, authority.LostInstances(before, n.ID, in.All))}
	if req.DryRun {
		w.FencedWithinMS = int64(authority.BoundsOf(before).Fenced)
	}
	v := c.Service.View()
	for _, k := range keys {
		w.Keys = append(w.Keys, wire.ReprovisionedKey{Key: string(k.Key), Gone: k.Gone, NewVersion: k.NewVersion, Why: k.Why, NeedsRotation: k.NeedsRotation})
		if k.Next != "" {
			w.Next = append(w.Next, k.Next)
		}
		if !req.DryRun {
			var fenced bool
			v, fenced = c.await(k.Outcome, authority.Fenced)
			w.Fenced = w.Fenced && fenced
		}
	}
	for _, i := range w.Loss.Issuers {
		if i.Next != "" {
			w.Next = append(w.Next, i.Next)
		}
	}
	if !w.Plan && !w.Fenced {
		c.status = accepted
		w.Next = append(w.Next, "chancery status --watch")
	}
	w.Position = transport.Position(v.Position())
	return w, nil
}
