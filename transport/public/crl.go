package public

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/public/internal/blobcache"
	"github.com/chancery-project/chancery/transport/wire"
)

var crlType = []string{wire.TypeCRL}

// list serves a CRL from this node's disk: all of it, a range, or "not modified". A CRL
// contains its own dates, so the age of the state does not matter.
func (c *call) list() error {
	name, file := lifecycle.KeyID(c.r.PathValue("name")), c.r.PathValue("file")
	if digest, ok := strings.CutSuffix(file, ".der"); ok {
		return c.indexedCRL(name, digest)
	}
	kid, shard, ok := crl.ParseFile(file)
	if !ok {
		return wire.Errorf(wire.NotFound, "there is no path %.100q", c.r.URL.Path)
	}
	p := c.Public
	if err := c.awaitChange(crl.Path(name, kid, shard), func() (string, error) { return p.listETag(name, kid, shard) }); err != nil {
		return err
	}
	if err := c.CRLGate.CheckNode(); err != nil {
		return withheldError(err)
	}
	if err := c.StartGate.AwaitList(c.r.Context(), kid, shard); err != nil {
		return withheldError(err)
	}
	l, err := c.openList(name, kid, shard)
	if err != nil {
		return err
	}
	defer l.Release()
	h := c.w.Header()
	h["Content-Type"], h["X-Content-Type-Options"] = crlType, nosniff
	h["Cache-Control"], h["Expires"] = c.crlCacheControl(l.stored.NextUpdate), []string{l.stored.NextUpdate.UTC().Format(http.TimeFormat)}
	if !c.respondIfUnchanged(l.stored.ETag) {
		// No Last-Modified is safe. curl and caches compare it with the time of the last download,
		// which may have come from a lagging node or cache, or in the same second as the next CRL.
		http.ServeContent(c.w, c.r, "", time.Time{}, l.Reader())
	}
	return nil
}

func (p *Public) listETag(name lifecycle.KeyID, kid string, shard uint64) (string, error) {
	l, err := p.openList(name, kid, shard)
	if err != nil {
		return "", err
	}
	defer l.Release()
	return l.stored.ETag, nil
}

// openList opens one CRL of an issuer, unless the node must withhold it.
func (p *Public) openList(name lifecycle.KeyID, kid string, shard uint64) (*openCRL, error) {
	v := p.Ledger.View()
	ca := v.CACertByKID(crl.InstanceKID(kid))
	if p.CRLs == nil || ca == nil || ca.Issuer != name {
		return nil, wire.Errorf(wire.NotFound, "there is no path %.100q", crl.Path(name, kid, shard))
	}
	if err := checkCRLCurrent(v, ca, p.CRLs.Get(kid, shard)); err != nil {
		return nil, err
	}
	if err := p.CRLGate.Check(kid, shard); err != nil {
		return nil, withheldError(err)
	}
	l, err := p.crlCache.open(p.CRLs, kid, shard)
	if err != nil {
		return nil, fmt.Errorf("serve a CRL: %w", err)
	}
	if l == nil {
		return nil, wire.Errorf(wire.NotFound, "this node has no CRL of %s yet", kid)
	}
	return l, nil
}

// awaitCRLGates fails while the node withholds CRLs after a rollback or a restart.
func (c *call) awaitCRLGates() error {
	if err := c.CRLGate.CheckNode(); err != nil {
		return withheldError(err)
	}
	if err := c.StartGate.Await(c.r.Context()); err != nil {
		return withheldError(err)
	}
	return nil
}

func (p *Public) crlCacheControl(nextUpdate time.Time) []string {
	if left := int(nextUpdate.Sub(p.Clock()) / time.Second); left > 0 {
		return []string{"public, max-age=" + strconv.Itoa(min(left, 60)) + ", must-revalidate"}
	}
	return noStore
}

// addVary extends Vary within one line, because older versions of nginx read only the last line.
func addVary(h http.Header, names string) {
	h["Vary"] = []string{strings.Join(append([]string{names}, h["Vary"]...), ", ")}
}

func (c *call) sendContent(contentType []string, content blobcache.Content) {
	c.sendStream(contentType, content.Size, func() error {
		_, err := io.CopyN(c.w, content.Reader(), content.Size)
		return err
	})
}

// sendStream sends the header of a successful response, and calls write unless the method is HEAD.
func (c *call) sendStream(contentType []string, size int64, write func() error) {
	h := c.w.Header()
	h["Content-Type"], h["X-Content-Type-Options"], h["Content-Length"] = contentType, nosniff, []string{strconv.FormatInt(size, 10)}
	c.w.WriteHeader(http.StatusOK)
	if c.r.Method != http.MethodHead && write() != nil {
		panic(http.ErrAbortHandler) // a partial file must not look complete
	}
}
