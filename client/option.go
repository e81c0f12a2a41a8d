package client

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/google/uuid"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// call is one request, for all its attempts.
type call struct {
	method, path string
	query        url.Values
	header       http.Header
	body         any
	upload       []byte        // a message to send as the body, instead of JSON
	raw          bool          // the answer is returned as a stream
	mutation     bool          // if the answer is lost, the change may have happened
	read         bool          // the answer must not come from an older state than the client has seen
	requestID    string        // of a mutation or a signature
	deadline     time.Duration // the longest time from the request to the answer; 0 = none
	hold         time.Duration // how long the server may hold the request
	slow         time.Duration // added to the time limit of each attempt
	backlog      time.Duration // added to the time limits of the call, of each attempt and of its handshake
	stays        bool          // see staysAtBusyNode
	brisk        bool          // an attempt without an answer ends after briskAttempt, and another node is asked
	patience     time.Duration // how long to look for a leader; 0 = the whole timeout
	pinned       string        // base URL of the only node to ask
	first        string        // base URL of the node to ask first; "" = the nearest
	target       target        // what the call signs with
	maxBytes     int           // of the response; 0 = wire.MaxAnswerBytes
	stale        bool          // an old answer is accepted
	answer       func(addr string, h http.Header)
	signer       ssh.Signer // signs the change instead of the caller's key; nil = none
	unshared     bool       // see RefuseSharedCA
	ownToken     bool       // see RefuseOtherPrincipal

	// public calls go to public listeners. They send no credentials, and use only those parts
	// of the answer that are signed.
	public   bool
	bare     bool // do not send the highest position; the answer is still compared with it
	unsigned bool // the connection authenticates the response, so its position is in the headers
	check    func(body []byte, asked anchor) error
}

// Option changes one call.
type Option func(*call)

func slowResponse(extra time.Duration) Option { return func(c *call) { c.slow = extra } }

// WithRequestID repeats an earlier change. The server returns its outcome, or carries it out
// if it never arrived.
func WithRequestID(id string) Option { return func(c *call) { c.requestID = id } }

// Plan changes nothing and returns what would happen. The request is never signed.
func Plan() Option { return func(c *call) { c.query.Set(wire.QueryPlan, "true") } }

// RefuseSharedCA keeps CreateIssuer from signing the creation of a shared CA. Use it if the request cannot
// specify its custody, because the cluster is too old for that field.
func RefuseSharedCA() Option { return func(c *call) { c.unshared = true } }

// RefuseOtherPrincipal keeps CreateToken from signing a token of any principal but the signer. Use it if
// the principal's name came from a node. It cannot be combined with BreakGlass.
func RefuseOtherPrincipal() Option { return func(c *call) { c.ownToken = true } }

// Signed makes the client sign a change even if the cluster does not require it. With Plan, it only
// checks that the caller has a registered signing key.
func Signed() Option {
	return func(c *call) { c.header.Set(wire.HeaderSignature, wire.SignatureOffer) }
}

// Wait lets the server hold the request until the operation has reached a level, but not
// longer than within. The answer says which level was reached.
func Wait(level string, within time.Duration) Option {
	return func(c *call) {
		within = min(max(within, 0), wire.MaxHold)
		c.query.Set(wire.QueryWait, level)
		c.query.Set(wire.QueryWithin, lifecycle.Milliseconds(within.Milliseconds()).String())
		c.hold = within
	}
}

// Patience limits how long a change looks for a leader. An election takes a few seconds, but
// a lost quorum may take any time. Use it if there is another way to stop a key.
func Patience(d time.Duration) Option { return func(c *call) { c.patience = d } }

// IfMatch makes a change of a policy or of the settings conditional: it fails if their
// revision has changed.
func IfMatch(revision uint64) Option {
	return func(c *call) { c.header.Set("If-Match", wire.ETag(revision)) }
}

// Consistency selects wire.Stale, wire.Bounded (the default), wire.BoundedBy(age) or
// wire.Linearizable. Public listeners have no linearizable reads.
func Consistency(level string) Option {
	return func(c *call) {
		c.header.Set(wire.HeaderConsistency, level)
		c.stale = level == wire.Stale
	}
}

// Query sets a query parameter, for instance a filter of a list. An empty value is left out.
func Query(name, value string) Option {
	return func(c *call) {
		if value != "" {
			c.query.Set(name, value)
		}
	}
}

// Page asks for one page of a list: at most limit items (0 = the server's default) after
// cursor.
func Page(limit int, cursor string) Option {
	return func(c *call) {
		if limit > 0 {
			c.query.Set(wire.QueryLimit, strconv.Itoa(limit))
		}
		Query(wire.QueryCursor, cursor)(c)
	}
}

// At sends the request to one node only, given as host:port or as a base URL.
func At(addr string) Option {
	return func(c *call) {
		c.pinned = addr
		if base, err := baseURL(addr); err == nil {
			c.pinned = base
		}
	}
}

// OnAnswer calls f with the address that answered and the headers of the answer, such as
// wire.HeaderReplayed, HeaderNode, HeaderAsOf and HeaderFreshness.
func OnAnswer(f func(addr string, h http.Header)) Option { return func(c *call) { c.answer = f } }

// NewRequestID makes a request id, a UUIDv7 (RFC 9562).
func NewRequestID() string { return uuid.Must(uuid.NewV7()).String() }

func newCall(method, path string, opts []Option) *call {
	c := &call{method: method, path: path, query: url.Values{}, header: http.Header{}}
	for _, o := range opts {
		o(c)
	}
	return c
}
