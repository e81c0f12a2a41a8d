package client

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	refreshTimeout  = 10 * time.Second
	refreshInterval = time.Second      // least time between automatic refreshes
	refreshBackoff  = 10 * time.Second // after a failed one, for the same digest
	closeTimeout    = 2 * time.Second  // how long Close waits for a refresh
	followInterval  = 15 * time.Second
	verifyInterval  = 5 * time.Minute // FollowMembers fetches the list even if no node reports a change
	maxMemberBytes  = 8 << 20
)

// refresh is one attempt to fetch the member list.
type refresh struct {
	digest string // the wire.HeaderMembers that caused it, if any
	cancel context.CancelFunc
	done   chan struct{} // closed after err and ended are set
	err    error
	ended  time.Time
}

func (r *refresh) running() bool {
	select {
	case <-r.done:
		return false
	default:
		return true
	}
}

// Members returns the nodes that the client has learned or found in its cache. It sends no request.
func (c *Client) Members() []wire.Member { return slices.Clone(c.view.Load().members) }

// NodeCAs returns the node CAs that the client trusts now. With Config.CA, it returns nil until
// the client has verified a member list.
func (c *Client) NodeCAs() []*x509.Certificate { return slices.Clone(c.view.Load().nodeCAs) }

// RefreshMembers fetches and verifies the addresses and CAs of the current members. Calls do that
// by themselves when they notice a change. It does nothing unless the client trusts the node CAs
// of one cluster; see Config.CA.
func (c *Client) RefreshMembers(ctx context.Context) error {
	if !c.view.Load().learns() {
		return nil
	}
	c.mu.Lock()
	earlier := c.refresh
	c.mu.Unlock()
	if earlier != nil { // it may return a list from before this call
		if err := awaitClosed(ctx, earlier.done); err != nil {
			return err
		}
	}
	r := c.startRefresh("", "", 0)
	if err := awaitClosed(ctx, r.done); err != nil {
		return err
	}
	return r.err
}

// FollowMembers checks for membership changes and a new Config.CAFile every 15 seconds until ctx ends, and
// turns on Config.AllNodes. Run it in a goroutine if the client can be idle while all nodes get new addresses.
func (c *Client) FollowMembers(ctx context.Context) {
	c.allNodes.Store(true)
	for began := time.Now(); (c.view.Load().learns() || c.cfg.CAFile != "") && ctx.Err() == nil; {
		c.reloadCAFile() // a node that the old file trusts may still respond
		learns := c.view.Load().learns()
		responds := learns && slices.ContainsFunc(c.Addrs(), func(base string) bool { return c.probe(ctx, base) })
		switch {
		case ctx.Err() != nil, !learns:
		case !responds:
			c.startRefresh("", "", refreshInterval)
		case time.Since(began) >= verifyInterval: // a compromised node does not report its own removal
			c.startRefresh("", "", verifyInterval)
		}
		_ = wait(ctx, followInterval) // the loop checks ctx
	}
}

// probe reports whether a node responds, and compares its member list with the client's.
func (c *Client) probe(ctx context.Context, base string) bool {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+wire.PathReady+"?for=fresh", nil)
	if err != nil {
		return false
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 4<<10)) // lets the connection be reused
	c.noteResponse(base, resp.Header)
	return resp.StatusCode == http.StatusOK
}

// noteResponse starts a refresh if the responding node has another member list.
func (c *Client) noteResponse(base string, h http.Header) {
	digest := h.Get(wire.HeaderMembers)
	if digest == "" {
		return
	}
	v := c.view.Load()
	if gateway := c.gateway.Load(); (gateway == nil || *gateway != base) && slices.Contains(c.configured, base) && !v.isMember(hostOf(base)) {
		c.gateway.Store(&base)
	}
	if v.rootOnly {
		c.statusTrust.announced.Store(&digest)
	}
	if digest != v.digest && v.learns() {
		c.startRefresh(base, digest, refreshInterval)
	}
}

// startRefresh returns the running refresh, or one that ended less than interval ago, or else a new
// one that asks first before the other addresses.
func (c *Client) startRefresh(first, digest string, interval time.Duration) *refresh {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.refresh; r != nil {
		if r.running() {
			return r
		}
		if r.err != nil && digest != "" && digest == r.digest {
			interval = refreshBackoff
		}
		if time.Since(r.ended) < interval {
			return r
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), refreshTimeout)
	r := &refresh{digest: digest, cancel: cancel, done: make(chan struct{})}
	c.refresh = r
	go func() {
		defer close(r.done)
		defer cancel()
		if r.err = c.fetchMembers(ctx, first); r.err != nil {
			c.log.Debug("cannot refresh the member list", "err", r.err)
		}
		r.ended = time.Now()
	}()
	return r
}

// stopRefresh ends a running refresh. If there is a cache, the refresh gets a moment to fill it.
func (c *Client) stopRefresh() {
	c.mu.Lock()
	r := c.refresh
	c.mu.Unlock()
	if r == nil {
		return
	}
	c.trustMu.Lock()
	cached := c.cache.path != ""
	c.trustMu.Unlock()
	if cached {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		_ = awaitClosed(ctx, r.done) // the next client tries again
	}
	r.cancel()
	<-r.done
}

func awaitClosed(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// fetchMembers installs the first list that it can verify. It starts with first, and adds another
// address whenever a request fails or is slow.
func (c *Client) fetchMembers(ctx context.Context, first string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	v := c.view.Load()
	bases := appendNew(nil, slices.Concat([]string{first}, c.Addrs(), v.apiURLs())...)
	type outcome struct {
		list *wire.MemberList
		err  error
	}
	results := make(chan outcome, len(bases))
	var last error
	for started, ended := 0, 0; ended < len(bases); {
		var slow <-chan time.Time
		if started < len(bases) {
			go func(base string) {
				list, err := c.fetchMembersFrom(ctx, base, v)
				results <- outcome{list, err}
			}(bases[started])
			started, slow = started+1, time.After(directTimeout)
		}
		select {
		case <-slow:
		case r := <-results:
			if r.err == nil {
				return c.install(v, r.list)
			}
			if ended++; !errors.Is(last, errUnconfirmed) {
				last = r.err
			}
		}
	}
	return last
}

// fetchMembersFrom does not verify the server, whose CA may be new. It sends no credentials, and
// uses only what verifyMembers accepts.
func (c *Client) fetchMembersFrom(ctx context.Context, base string, v *memberView) (*wire.MemberList, error) {
	anonymous := &http.Transport{
		DialContext: c.cfg.Dial, DisableKeepAlives: true, DisableCompression: true, TLSHandshakeTimeout: dialTimeout,
		TLSClientConfig:        &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true}, //nolint:gosec // see above
		ResponseHeaderTimeout:  dialTimeout,
		MaxResponseHeaderBytes: wire.MaxRequestHeaderBytes,
	}
	defer anonymous.CloseIdleConnections() // cancels a pending dial
	nonce := rand.Text()
	statements, _, err := getMembers(ctx, anonymous, base, nonce)
	if err != nil {
		return nil, err
	}
	return v.verify(statements, nonce)
}

// getMembers returns the unverified statements of the members, and the digest of the responding
// node's own list.
func getMembers(ctx context.Context, transport http.RoundTripper, base, nonce string) (statements []wire.MemberStatement, digest string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+wire.PathMembers+"?"+wire.QueryNonce+"="+nonce, nil)
	if err != nil {
		return nil, "", err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, "", fmt.Errorf("%s responded with status %d", hostOf(base), resp.StatusCode)
	}
	var got wire.MemberStatements
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxMemberBytes)).Decode(&got); err != nil {
		return nil, "", fmt.Errorf("decode the member list of %s: %w", hostOf(base), err)
	}
	return got.Statements, resp.Header.Get(wire.HeaderMembers), nil
}

// install replaces the view old with one for a verified list.
func (c *Client) install(old *memberView, list *wire.MemberList) error {
	c.trustMu.Lock()
	defer c.trustMu.Unlock()
	if list.Digest() == old.digest || c.view.Load() != old { // the latter after reloadCAFile
		return nil
	}
	v, err := old.with(list)
	if err != nil {
		return err
	}
	if c.cfg.CAFile == "" {
		v.retired = nil // a client with Config.CA stays with its addresses
	}
	c.view.Store(v)
	if v.narrows(old) {
		c.pool.reset() // open connections may lead to a node that is no longer trusted
	}
	c.updateAddrs(false)
	if err := c.cache.save(list, v.retired); err != nil {
		c.log.Debug("cannot cache the member list", "err", err)
	}
	return nil
}

// reloadCAFile resets what the client trusts if Config.CAFile has been replaced, as after a restore.
// It ignores the file of another cluster, to which the client's position does not apply.
func (c *Client) reloadCAFile() {
	if info, err := os.Stat(c.cfg.CAFile); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return
	}
	c.trustMu.Lock()
	defer c.trustMu.Unlock()
	old := c.view.Load()
	file, err := c.cfg.trust(true)
	if err != nil || file.cluster != old.cluster && file.cluster != "" && old.cluster != "" {
		return
	}
	if file.roots.Equal(c.caFile.roots) && slices.EqualFunc(file.voters, c.caFile.voters, (*x509.Certificate).Equal) {
		return
	}
	c.caFile, c.cache = file, newMemberCache(c.cfg.CacheDir, c.cfg.CAFile, file)
	v := *file
	v.members, v.retired = old.members, old.retired
	c.view.Store(&v)
	c.pool.reset()
}

// updateAddrs brings the addresses in line with the view. The members' addresses are used from the
// time that widen is set or a configured node is removed. It reports whether it added any.
func (c *Client) updateAddrs(widen bool) (added bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, before := c.view.Load(), c.nodes
	c.widened = c.widened || widen || slices.ContainsFunc(c.configured, v.isRetired)
	c.nodes = slices.DeleteFunc(slices.Clone(before), v.isRetired)
	if c.widened {
		c.nodes = appendNew(c.nodes, v.apiURLs()...)
	}
	c.nodes = appendNew(c.nodes, c.configured...) // the retired ones go last
	if v.isRetired(c.leader) {
		c.leader = ""
	}
	if i := slices.IndexFunc(c.public, v.isRetired); i >= 0 {
		scheme, _, _ := strings.Cut(c.public[i], "://")
		c.public = appendNew(slices.DeleteFunc(slices.Clone(c.public), v.isRetired), v.publicURLs(scheme)...)
	}
	return slices.ContainsFunc(c.nodes, func(base string) bool { return !slices.Contains(before, base) })
}

// findNodes runs after a round in which every node failed. It reports whether the client has new
// addresses or CAs to try.
func (t *attempts) findNodes(ctx context.Context, round []result) bool {
	c := t.client
	if c.reloadCAFile(); !c.view.Load().learns() {
		return false
	}
	untrusted := slices.ContainsFunc(round, func(r result) bool { return isUnknownCA(r.err) })
	unreachable := !slices.ContainsFunc(round, func(r result) bool { return r.answered && !errors.Is(r.err, ErrLate) })
	movable := t.call.pinned == "" && len(c.view.Load().members) > 0
	if movable && c.allNodes.Load() && c.updateAddrs(true) {
		return true
	}
	if (untrusted || unreachable && movable) && time.Since(t.refreshed) > refreshBackoff {
		// A refresh that ended before the call began may have missed the change.
		r := c.startRefresh("", "", min(refreshInterval, time.Since(t.began)))
		ctx, cancel := context.WithDeadline(ctx, t.giveUp)
		defer cancel()
		if awaitClosed(ctx, r.done) == nil && r.err != nil && untrusted {
			t.tried = append(t.tried, "member list: "+reason(r.err))
		}
		t.refreshed = time.Now()
	}
	seen := t.view
	t.view = c.view.Load()
	return t.view != seen && (untrusted || unreachable)
}

// isUnknownCA reports whether a newer member list may let the client accept a certificate.
func isUnknownCA(err error) bool {
	_, ok := errors.AsType[x509.UnknownAuthorityError](err)
	return ok || errors.Is(err, nodetrust.ErrNotMember)
}

// appendNew appends the non-empty values that list does not have yet.
func appendNew(list []string, values ...string) []string {
	for _, v := range values {
		if v != "" && !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}

// hostOf returns the host:port of a base URL.
func hostOf(base string) string {
	_, host, _ := strings.Cut(base, "://")
	return host
}
