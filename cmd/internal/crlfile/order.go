package crlfile

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"slices"
)

// sort puts the CRL of the active issuing CA first, because some servers, such as etcd 3.4, read only
// one. The others are sorted by name, so that the file does not depend on which servers have responded.
func (m *merger) sort(responses []*Response) {
	slices.SortStableFunc(m.CRLs, compareCAs)
	first := m.activeCRL(responses)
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

// activeCRL returns the CRL that the servers of the first bundle list first, or nil if none has
// responded. If they disagree, it selects the newest CA, because some have missed a rotation.
func (m *merger) activeCRL(responses []*Response) *x509.RevocationList {
	var candidates []*list
	for _, r := range responses {
		sameBundle := r.url == responses[0].url || r.url.Path == responses[0].url.Path
		if r.Err != nil || !sameBundle {
			continue
		}
		if l := m.firstIssuingCRL(r); l != nil {
			candidates = append(candidates, l)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	return slices.MaxFunc(candidates, func(a, b *list) int {
		return cmp.Or(a.signer.NotBefore.Compare(b.signer.NotBefore), compareCAs(a.RevocationList, b.RevocationList))
	}).RevocationList
}

// firstIssuingCRL returns the first verified CRL of r whose CA is not the parent of another one, or nil.
func (m *merger) firstIssuingCRL(r *Response) *list {
	verified := slices.DeleteFunc(slices.Clone(m.lists), func(l *list) bool { return l.signer == nil })
	for _, der := range r.CRLs {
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
