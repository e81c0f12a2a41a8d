package public

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/public/internal/blobcache"
	"github.com/chancery-project/chancery/transport/wire"
)

var crlIndexType = []string{wire.TypeCRLIndex}

// crlIndex serves the index of an issuer's bundle.
func (c *call) crlIndex(name lifecycle.KeyID) error {
	p := c.Public
	if err := c.awaitChange("index of "+c.r.URL.Path, func() (string, error) { return p.crlIndexETag(name) }); err != nil {
		return err
	}
	if err := c.awaitCRLGates(); err != nil {
		return err
	}
	body, err := c.encodeCRLIndex(name)
	if err != nil {
		return err
	}
	// A cached index would hide a new CRL, and a cache that ignores Vary would serve it as the bundle.
	c.w.Header()["Cache-Control"] = noStore
	if !c.respondIfUnchanged(wire.CRLIndexETag(body)) {
		c.body(crlIndexType, body)
	}
	return nil
}

func (p *Public) crlIndexETag(name lifecycle.KeyID) (string, error) {
	body, err := p.encodeCRLIndex(name)
	return wire.CRLIndexETag(body), err
}

// encodeCRLIndex also caches the CRLs that it lists, so that they can be the bases of later patches.
func (p *Public) encodeCRLIndex(name lifecycle.KeyID) ([]byte, error) {
	crls, err := p.openBundle(name)
	if err != nil {
		return nil, err
	}
	defer crls.release()
	var index wire.CRLIndex
	for _, l := range crls {
		index.CRLs = append(index.CRLs, wire.IndexedCRL{Series: l.Key.Series, SHA256: hex.EncodeToString(l.Key.Version[:]), SizeBytes: l.Size})
	}
	if index.Signers, err = listCRLSigners(p.Ledger.View(), name, instant(p.Clock())); err != nil {
		return nil, err
	}
	body, err := json.Marshal(index)
	if err != nil {
		return nil, fmt.Errorf("list CRLs: %w", err)
	}
	return body, nil
}

// indexedCRL serves a CRL of an issuer's index by its digest, as a patch if possible. It also serves
// a version that was replaced after the caller read the index.
func (c *call) indexedCRL(name lifecycle.KeyID, hexDigest string) error {
	digest, err := hex.DecodeString(hexDigest)
	if err != nil || len(digest) != sha256.Size {
		return wire.Errorf(wire.NotFound, "there is no path %.100q", c.r.URL.Path)
	}
	if err := c.awaitCRLGates(); err != nil {
		return err
	}
	crls, err := c.openBundle(name)
	if err != nil {
		return err
	}
	defer crls.release()
	for _, l := range crls {
		if der := c.crlCache.lookup(blobcache.Key{Series: l.Key.Series, Version: [sha256.Size]byte(digest)}); der != nil {
			defer der.Release()
			c.sendCRLOrPatch(der, der.Key == l.Key)
			return nil
		}
	}
	return wire.Errorf(wire.NotFound, "this node has no CRL of %s with that digest", name)
}

func (c *call) sendCRLOrPatch(der *blobcache.Blob, current bool) {
	h, content := c.w.Header(), der.Content
	h["Cache-Control"], h["Use-As-Dictionary"] = briefly, []string{`match="*.der"`}
	addVary(h, "Accept-Encoding, Available-Dictionary")
	if patch := c.patchTo(der, current); patch != nil {
		defer patch.Release()
		h["Content-Encoding"], content = []string{wire.PatchEncoding}, patch.Content
	}
	c.sendContent(crlType, content)
}
