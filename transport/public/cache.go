package public

import (
	"net/http"
	"strconv"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// certificateMaxAge is how long caches may store CA certificates and discovery documents.
const certificateMaxAge = time.Minute

// varyFreshness is one line, because nginx before 1.23 reads only the last Vary header.
var varyFreshness = []string{wire.HeaderConsistency + ", " + wire.HeaderMinIndex + ", " + wire.HeaderMinEpoch}

// freshness parses the headers that select the state, and tells caches that the response depends on them.
func (c *call) freshness() (ledger.Freshness, error) {
	c.w.Header()["Vary"] = varyFreshness
	return transport.ParseFreshness(c.r.Header, false)
}

// cacheFor lets caches store the response, unless the request has its own limit for the age of the
// state. A cache would not enforce that limit.
func (c *call) cacheFor(maxAge time.Duration) {
	control := noStore
	if level := c.r.Header.Get(wire.HeaderConsistency); maxAge > 0 && (level == "" || level == wire.Bounded) {
		control = []string{"public, max-age=" + strconv.Itoa(int(maxAge/time.Second))}
	}
	c.w.Header()["Cache-Control"] = control
}

// cacheIfFresh writes the position of snap, and lets caches store the response only if snap is fresh.
func (c *call) cacheIfFresh(snap ledger.Snapshot, maxAge time.Duration) {
	c.stamper.Snapshot(c.w.Header(), snap)
	if !snap.Fresh {
		maxAge = 0
	}
	c.cacheFor(maxAge)
}

// respondIfUnchanged sets the ETag header, and sends 304 if the client has that version.
func (c *call) respondIfUnchanged(etag string) bool {
	c.w.Header()["Etag"] = []string{etag}
	if !matches(c.r.Header["If-None-Match"], etag) {
		return false
	}
	c.status = http.StatusNotModified
	c.w.WriteHeader(c.status)
	return true
}
