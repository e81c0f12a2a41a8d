package public

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// wellKnown serves the public keys of all token keys whose policy allows it.
func (c *call) wellKnown() error { return c.serveSet(wire.PathWellKnownJWKS, c.Sets.WellKnown) }

// keySet serves the trust set of one key.
func (c *call) keySet() error {
	key := lifecycle.KeyID(c.r.PathValue("name"))
	return c.serveSet(c.r.URL.Path, func(v *state.View) (*publish.TrustSet, error) {
		if err := transport.CheckConfirmed(v, key); err != nil {
			return nil, err
		}
		return c.Sets.Set(v, key)
	})
}

// serveSet serves a trust set. resource and load are for awaitChange.
func (c *call) serveSet(resource string, load func(*state.View) (*publish.TrustSet, error)) error {
	if err := c.awaitChange(resource, func() (string, error) {
		set, err := load(c.Ledger.View())
		if err != nil {
			return "", err
		}
		return set.ETag, nil
	}); err != nil {
		return err
	}
	snap, err := c.readSets()
	if err != nil {
		return err
	}
	set, err := load(snap.View)
	if err != nil {
		return err
	}
	return c.sendSet(snap, set)
}

// setSnapshot is a state to read trust sets from.
type setSnapshot struct {
	ledger.Snapshot
	stale error // it is old: only sets that caches could still have are served
}

// readSets reads the state for trust sets.
func (c *call) readSets() (snap setSnapshot, err error) {
	snap.Snapshot, err = c.read()
	if errors.Is(err, ledger.ErrStale) && len(c.r.Header[wire.HeaderConsistency]) == 0 {
		snap.stale = err
		snap.Snapshot, _, err = c.readAny((*state.View).AwaitsConfirmation)
	}
	if err != nil {
		return snap, err
	}
	return snap, c.anchorsAllowed(snap.Snapshot)
}

// lasting returns for how long caches may keep a trust set, 0 = not at all. A node that hears no
// leader goes on with it for as long as a cache could that fetched it at the last moment when
// it was current. Every plan for a key waits for such caches, so verifiers learn of no change
// later than it says.
func (c *call) lasting(snap setSnapshot, set *publish.TrustSet) (maxAge time.Duration, err error) {
	if err := checkSetConfirmed(snap.View, set); err != nil {
		return 0, err
	}
	switch {
	case snap.Fresh:
		maxAge = set.MaxAge(instant(c.Clock()))
	case snap.stale != nil && !snap.AsOf.IsZero():
		maxAge = set.MaxAge(instant(snap.AsOf)) - snap.Staleness
	}
	if snap.stale != nil && (maxAge < time.Second || snap.AwaitsConfirmation()) {
		return 0, snap.stale
	}
	return maxAge, nil
}

func (c *call) sendSet(snap setSnapshot, set *publish.TrustSet) error {
	maxAge, err := c.lasting(snap, set)
	if err != nil {
		return err
	}
	c.set(snap.Snapshot, set, maxAge)
	return nil
}

var (
	jwksType = []string{wire.TypeJWKS}
	nosniff  = []string{"nosniff"}
	anyone   = []string{"*"} // public keys may be read by scripts of any website
	noStore  = []string{"no-store"}
)

// set sends a trust set that caches may keep for maxAge, 0 = not at all.
func (c *call) set(snap ledger.Snapshot, set *publish.TrustSet, maxAge time.Duration) {
	h := c.w.Header()
	h["Etag"] = []string{set.ETag}
	h["Access-Control-Allow-Origin"] = anyone
	c.stamper.Snapshot(h, snap)
	c.cacheFor(maxAge)
	unchanged := matches(c.r.Header["If-None-Match"], set.ETag)
	c.fetched(snap, set, unchanged)
	if unchanged {
		c.status = http.StatusNotModified
		c.w.WriteHeader(c.status)
		return
	}
	c.body(jwksType, set.JWKS)
}

// fetched reports the fetch of a trust set, so that the cluster knows which consumers are up
// to date. Callers need no token. One who sends it is recognized and gets no other advantage.
func (c *call) fetched(snap ledger.Snapshot, set *publish.TrustSet, unchanged bool) {
	if c.Fetched == nil {
		return
	}
	v := consumer.FetchRequest{Set: set, Unchanged: unchanged, Remote: c.r.RemoteAddr, Agent: c.r.UserAgent()}
	if a := c.r.Header["Authorization"]; len(a) == 1 {
		if token, ok := strings.CutPrefix(a[0], wire.BearerScheme); ok {
			v.Token = token
		}
	}
	c.Fetched(snap.View, v)
}

// matches compares entity tags for If-None-Match (RFC 9110 section 13.1.2): weakly, with a
// list, or with "*".
func matches(header []string, etag string) bool {
	for _, line := range header {
		for tag := range strings.SplitSeq(line, ",") {
			tag = strings.TrimSpace(tag)
			if tag == "*" || strings.TrimPrefix(tag, "W/") == etag {
				return true
			}
		}
	}
	return false
}

// body sends a successful answer that consists of these parts.
func (c *call) body(contentType []string, parts ...[]byte) {
	n := 0
	for _, b := range parts {
		n += len(b)
	}
	h := c.w.Header()
	h["Content-Type"] = contentType
	h["X-Content-Type-Options"] = nosniff
	h["Content-Length"] = []string{strconv.Itoa(n)}
	c.status = http.StatusOK
	c.w.WriteHeader(c.status)
	if c.r.Method == http.MethodHead {
		return
	}
	for _, b := range parts {
		_, _ = c.w.Write(b) // the caller has gone, so nobody can be told
	}
}

var pemType = []string{wire.TypePEM}

// revocationList serves the RevokedKeys file for SSH servers. OpenSSH verifies no signature
// of it, so it needs the same protection as public keys.
func (c *call) revocationList() error {
	key := lifecycle.KeyID(c.r.PathValue("name"))
	if err := c.awaitChange(c.r.URL.Path, func() (string, error) {
		_, etag, err := c.Sets.TaggedRevocationList(c.Ledger.View(), key)
		return etag, err
	}); err != nil {
		return err
	}
	snap, err := c.read()
	if err != nil {
		return err
	}
	if err := c.anchorsAllowed(snap); err != nil {
		return err
	}
	if err := transport.CheckConfirmed(snap.View, key); err != nil {
		return err
	}
	list, etag, err := c.Sets.TaggedRevocationList(snap.View, key)
	if errors.Is(err, publish.ErrNoList) {
		return wire.Errorf(wire.NotFound, "%v", err)
	}
	if err != nil {
		return err
	}
	c.stamper.Snapshot(c.w.Header(), snap)
	c.w.Header()["Cache-Control"] = noStore
	if !c.respondIfUnchanged(etag) {
		c.body(binaryType, list)
	}
	return nil
}

// keyFile serves one public key of the trust set, {kid}.pem.
func (c *call) keyFile() error {
	snap, err := c.read()
	if err != nil {
		return err
	}
	if err := c.anchorsAllowed(snap); err != nil {
		return err
	}
	key := lifecycle.KeyID(c.r.PathValue("name"))
	kid, ok := strings.CutSuffix(c.r.PathValue("file"), ".pem")
	if !ok || len(snap.ResolveKID(key, kid)) < publish.MinKIDPrefix {
		return wire.Errorf(wire.NotFound, "there is no path %.100q", c.r.URL.Path)
	}
	if err := transport.CheckConfirmed(snap.View, key); err != nil {
		return err
	}
	found, err := publish.Select(snap.View, key, publish.Selection{KID: kid})
	if err != nil {
		return err
	}
	if len(found) > 1 {
		return publish.ErrSeveral
	}
	set, err := c.Sets.Set(snap.View, key)
	if err != nil {
		return err
	}
	c.cacheIfFresh(snap, set.MaxAge(instant(c.Clock())))
	c.body(pemType, publish.EncodePEM(found[0].SPKI))
	return nil
}
