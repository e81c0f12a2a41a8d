package public

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/transport/wire"
)

var crlType = []string{wire.TypeCRL}

// list serves a CRL from this node's disk: all of it, a range, or "not modified". A CRL
// contains its own dates, so the age of the state does not matter.
func (c *call) list() error {
	if err := c.CRLGate.CheckNode(); err != nil {
		return withheldError(err)
	}
	kid, shard, ok := crl.ParseFile(c.r.PathValue("file"))
	if err := c.StartGate.AwaitList(c.r.Context(), kid, shard); err != nil {
		return withheldError(err)
	}
	ca := c.Ledger.View().CACertByKID(crl.InstanceKID(kid))
	if c.CRLs == nil || !ok || ca == nil || string(ca.Issuer) != c.r.PathValue("name") {
		return wire.Errorf(wire.NotFound, "there is no path %.100q", c.r.URL.Path)
	}
	if err := checkCRLCurrent(c.Ledger.View(), ca, c.CRLs.Get(kid, shard)); err != nil {
		return err
	}
	if err := c.CRLGate.Check(kid, shard); err != nil {
		return withheldError(err)
	}
	p, f, err := c.CRLs.Open(kid, shard)
	if err != nil {
		return fmt.Errorf("serve a CRL: %w", err)
	}
	if p == nil {
		return wire.Errorf(wire.NotFound, "this node has no CRL of %s yet", kid)
	}
	defer func() { _ = f.Close() }() // it was only read
	h := c.w.Header()
	h["Content-Type"], h["X-Content-Type-Options"], h["Etag"] = crlType, nosniff, []string{p.ETag}
	h["Cache-Control"], h["Expires"] = noStore, []string{p.NextUpdate.UTC().Format(http.TimeFormat)}
	if left := int(p.NextUpdate.Sub(c.Clock()) / time.Second); left > 0 {
		h["Cache-Control"] = []string{"public, max-age=" + strconv.Itoa(min(left, 60)) + ", must-revalidate"}
	}
	if matches(c.r.Header["If-None-Match"], p.ETag) {
		c.status = http.StatusNotModified
		c.w.WriteHeader(c.status)
		return nil
	}
	c.status = http.StatusOK
	http.ServeContent(c.w, c.r, "", p.ThisUpdate, f)
	return nil
}
