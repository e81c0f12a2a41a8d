// Package certfile replaces a certificate, its chain and optionally its key in a PEM or PKCS#12 file, and keeps
// everything else in that file. It also edits trust files, and writes the aliases that Java needs.
package certfile

import (
	"bytes"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
)

// A Renewal is the change to a file.
type Renewal struct {
	Old   *x509.Certificate
	New   *x509.Certificate
	Chain []*x509.Certificate // the intermediates of New, nearest first
	Root  *x509.Certificate   // nil if it is unknown
	Now   time.Time
	Key   *KeyChange // nil if New has the key of Old
}

var errNotFound = errors.New("the certificate is stored in a form that cannot be edited")

// substitutes returns, for each certificate of a file, those that take its place. An unrelated
// certificate stands for itself.
//
// The intermediates of the old certificate are replaced in order. Those that also certify the new
// chain stay, because the cluster may not know the CAs above an external issuer. Roots always stay,
// because they may be trust anchors. A file that has the old root also gets the new one.
func (r Renewal) substitutes(certs []*x509.Certificate) ([][]*x509.Certificate, error) {
	leaf := slices.IndexFunc(certs, r.Old.Equal)
	if leaf < 0 {
		return nil, errNotFound
	}
	out := make([][]*x509.Certificate, len(certs))
	for i, c := range certs {
		if c.Equal(r.Old) {
			c = r.New
		}
		out[i] = []*x509.Certificate{c}
	}

	usable := slices.DeleteFunc(slices.Clone(certs), func(c *x509.Certificate) bool {
		return r.Now.After(c.NotAfter) || slices.ContainsFunc(r.Chain, func(next *x509.Certificate) bool { return sameCA(c, next) })
	})
	needed := ancestors(r.New, slices.Concat(r.Chain, usable))
	pending, last := r.Chain, leaf
	for _, c := range ancestors(r.Old, certs) {
		i := slices.Index(certs, c)
		switch {
		case pki.SelfIssued(c):
			if r.Root != nil && !slices.ContainsFunc(certs, r.Root.Equal) {
				out[i], r.Root = []*x509.Certificate{r.Root, c}, nil
			}
		case slices.Contains(usable, c) && slices.Contains(needed, c):
		case len(pending) > 0:
			out[i], pending, last = []*x509.Certificate{pending[0]}, pending[1:], i
		default:
			out[i] = nil
		}
	}
	out[last] = append(out[last], pending...)
	return out, nil
}

func sameCA(a, b *x509.Certificate) bool {
	return bytes.Equal(a.RawSubject, b.RawSubject) && bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo)
}

// ancestors returns the CA certificates in pool that certify leaf directly or indirectly, nearest first.
func ancestors(leaf *x509.Certificate, pool []*x509.Certificate) []*x509.Certificate {
	found := []*x509.Certificate{leaf}
	for i := 0; i < len(found); i++ {
		for _, c := range pool {
			if !c.Equal(leaf) && !slices.Contains(found, c) && pki.SignedBy(found[i], c) {
				found = append(found, c)
			}
		}
	}
	return found[1:]
}
