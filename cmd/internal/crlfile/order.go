package crlfile

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"slices"
)

// sort puts the CRL of the active issuing CA first, because some servers, such as etcd 3.4, read only
// one. The others are sorted by name, so that the file does not depend on which servers have responded.
func (m *merger) sort(installed [][]byte, responses []*Response) {
	slices.SortStableFunc(m.CRLs, compareCAs)
	first := m.activeCRL(installed, responses)
	if first == nil && m.lists[0].installed {
		first = m.lists[0].RevocationList
	}
	if first == nil {
		return
	}
	if i := slices.IndexFunc(m.CRLs, func(l *x509.RevocationList) bool { return compareCAs(l, first) == 0 }); i > 0 {
		m.CRLs = slices.Concat(m.CRLs[i:i+1], m.CRLs[:i], m.CRLs[i+1:])
	}
}

func compareCAs(a, b *x509.RevocationList) int {
	return cmp.Or(bytes.Compare(a.RawIssuer, b.RawIssuer), bytes.Compare(a.AuthorityKeyId, b.AuthorityKeyId))
}

// activeCRL returns the CRL that most servers of the first bundle list first, or nil if none has
// responded. In a tie, the newest CA wins, because a server may have missed a rotation.
func (m *merger) activeCRL(installed [][]byte, responses []*Response) *x509.RevocationList {
	var candidates []*list
	votes := map[*x509.Certificate]int{}
	vote := func(ders [][]byte) {
		if l := m.firstIssuingCRL(ders); l != nil {
			candidates = append(candidates, l)
			votes[l.signer]++
		}
	}
	incomplete := false
	for _, r := range responses {
		switch sameBundle := r.url == responses[0].url || r.url.Path == responses[0].url.Path; {
		case !sameBundle:
		case r.Err != nil:
			incomplete = true
		default:
			vote(r.CRLs)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	if incomplete {
		vote(installed) // for the servers that have not responded
	}
	return slices.MaxFunc(candidates, func(a, b *list) int {
		return cmp.Or(votes[a.signer]-votes[b.signer], a.signer.NotBefore.Compare(b.signer.NotBefore), compareCAs(a.RevocationList, b.RevocationList))
	}).RevocationList
}

// firstIssuingCRL returns the first verified CRL whose CA is not the parent of another one, or nil.
func (m *merger) firstIssuingCRL(ders [][]byte) *list {
	verified := slices.DeleteFunc(slices.Clone(m.lists), func(l *list) bool { return l.signer == nil })
	for _, der := range ders {
		i := slices.IndexFunc(verified, func(l *list) bool { return bytes.Equal(l.Raw, der) })
		if i >= 0 && !slices.ContainsFunc(verified, verified[i].isAbove) {
			return verified[i]
		}
	}
	return nil
}

// isAbove reports whether the CA of l has certified the CA of other.
func (l *list) isAbove(other *list) bool {
	return bytes.Equal(l.RawIssuer, other.signer.RawIssuer) && !bytes.Equal(l.RawIssuer, other.RawIssuer)
}
