package api

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxOldKeys limits the list in the response, but not its count.
const maxOldKeys = 1000

// oldKeys finds the current certificates that keep a key in use for longer than their profile now
// allows. Issuance refuses them, so they date from before the limit. It also returns how many rows
// it has read.
func (c *call) oldKeys() (w wire.OldKeys, rows int, err error) {
	w.Items = []wire.OldKey{}
	if !slices.ContainsFunc(c.snap.Profiles(), func(p *lifecycle.Profile) bool { return p.MaxKeyLifetime != 0 }) {
		return w, 0, nil
	}
	for cert, err := range c.snap.AllCertificates(state.CertQuery{From: c.now(), ToRenew: true, Limit: state.MaxCertPage}) {
		if err != nil {
			return w, rows, err
		}
		rows++
		p, since := c.snap.Profile(cert.Profile), cert.KeySince
		if p == nil || p.MaxKeyLifetime == 0 || !c.reads().certificate(cert) {
			continue
		}
		if since == 0 {
			if since, err = c.snap.KeySince(cert.SPKIHash); err != nil {
				return w, rows, err
			}
		}
		if since < cert.Serial.At() && p.KeyTooOld(since, cert.NotAfter) { // a key's first certificate is always allowed
			w.Items = append(w.Items, wire.OldKey{Serial: cert.Serial.String(), Name: nameOf(cert), Requester: cert.Requester, Profile: cert.Profile,
				KeySince: wire.Time(since), NotAfter: wire.Time(cert.NotAfter), MaxKeyLifetime: p.MaxKeyLifetime})
		}
	}
	slices.SortStableFunc(w.Items, func(a, b wire.OldKey) int { return cmp.Compare(a.KeySince, b.KeySince) })
	w.Count, w.Items = len(w.Items), slices.Clone(w.Items[:min(len(w.Items), maxOldKeys)])
	return w, rows, nil
}
