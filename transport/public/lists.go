package public

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/public/internal/blobcache"
	"github.com/chancery-project/chancery/transport/wire"
)

// pathLists serves one file with all CRLs that a server needs for an issuer.
const pathLists = "/crl/{file}" // {name}.pem

// lists serves the CRLs of all instances of an issuer and of the CAs above it, in PEM,
// because servers that read a CRL file need one for each certificate of a chain.
func (c *call) lists() error {
	base, ok := strings.CutSuffix(c.r.PathValue("file"), ".pem")
	if !ok {
		return wire.Errorf(wire.NotFound, "there is no path %.100q", c.r.URL.Path)
	}
	name := lifecycle.KeyID(base)
	addVary(c.w.Header(), "Accept")
	if accepts(c.r.Header["Accept"], wire.TypeCRLIndex) {
		return c.crlIndex(name)
	}
	p := c.Public
	if err := c.awaitChange(c.r.URL.Path, func() (string, error) { return p.bundleETag(name) }); err != nil {
		return err
	}
	if err := c.awaitCRLGates(); err != nil {
		return err
	}
	crls, err := c.openBundle(name)
	if err != nil {
		return err
	}
	defer crls.release()
	c.w.Header()["Cache-Control"] = c.crlCacheControl(crls.nextUpdate())
	if version := crls.version(); !c.respondIfUnchanged(crl.ETag(version[:])) {
		c.sendPEM(blobcache.Key{Series: base, Version: version}, crls)
	}
	return nil
}

func (p *Public) bundleETag(name lifecycle.KeyID) (string, error) {
	crls, err := p.openBundle(name)
	defer crls.release()
	version := crls.version()
	return crl.ETag(version[:]), err
}

// A crlBundle is the CRLs of an issuer's chain.
type crlBundle []*openCRL

func (b crlBundle) release() {
	for _, l := range b {
		l.Release()
	}
}

func (b crlBundle) version() [sha256.Size]byte {
	var digests []byte
	for _, l := range b {
		digests = append(digests, l.Key.Version[:]...)
	}
	return sha256.Sum256(digests)
}

// nextUpdate returns when the first of the cluster's own CRLs expires, or zero if there is none.
func (b crlBundle) nextUpdate() (soonest time.Time) {
	for _, l := range b {
		if l.stored != nil && (soonest.IsZero() || l.stored.NextUpdate.Before(soonest)) {
			soonest = l.stored.NextUpdate
		}
	}
	return soonest
}

// openBundle opens an issuer's bundle, unless the node must withhold it. The caller must release it.
func (p *Public) openBundle(name lifecycle.KeyID) (crlBundle, error) {
	v := p.Ledger.View()
	if p.CRLs == nil || v.Issuer(name) == nil {
		return nil, wire.Errorf(wire.NotFound, "there is no issuer %.63q", string(name))
	}
	now := instant(p.Clock())
	issuers, err := v.ReadChainIssuers(name, now)
	if err != nil {
		return nil, fmt.Errorf("serve CRLs: %w", err)
	}
	crls, err := p.openLists(v, issuers, now)
	if err != nil {
		crls.release()
		return nil, fmt.Errorf("serve CRLs: %w", err)
	}
	// The parent's CRL alone is worth serving, because it may revoke the issuer's only CA.
	for _, row := range parentCRLs(v, issuers, now) {
		crls = append(crls, p.crlCache.openParent(row))
	}
	if len(crls) == 0 {
		return nil, wire.Errorf(wire.NotFound, "this node has no CRL of %s yet", name)
	}
	return crls, nil
}

// openLists opens the CRLs of the issuers' instances, under former names too. Expired ones are
// included, so that a server reports an expired CRL and not a missing one.
func (p *Public) openLists(v *state.View, issuers []lifecycle.KeyID, now lifecycle.Instant) (open crlBundle, err error) {
	for _, issuer := range issuers {
		for _, ca := range activeCAsFirst(v, issuer) {
			if now > v.RevocationDataUntil(ca) || crl.Obsolete(v, ca, now) {
				continue
			}
			kids, err := crl.KIDs(v, ca)
			if err != nil {
				return open, err
			}
			for _, kid := range kids {
				if err := checkCRLCurrent(v, ca, p.CRLs.Get(kid, 0)); err != nil {
					return open, err
				}
				if err := p.CRLGate.Check(kid, 0); err != nil {
					if len(v.CASigners(ca)) == 0 {
						continue // may never be replaced, so it must not block the other CRLs
					}
					return open, withheldError(err)
				}
				l, err := p.crlCache.open(p.CRLs, kid, 0)
				if err != nil {
					return open, err
				}
				if l != nil {
					open = append(open, l)
				}
			}
		}
	}
	return open, nil
}

// activeCAsFirst returns an issuer's CAs, starting with those of its active version, because some
// servers read only the first CRL of a file.
func activeCAsFirst(v *state.View, issuer lifecycle.KeyID) []*lifecycle.CACert {
	var active, others []*lifecycle.CACert
	for _, ca := range v.CACerts(issuer) {
		if ca.Version == v.Key(issuer).Active {
			active = append(active, ca)
		} else {
			others = append(others, ca)
		}
	}
	return append(active, others...)
}
