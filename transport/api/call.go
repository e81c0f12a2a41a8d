package api

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// call is one request. It belongs to one goroutine.
type call struct {
	*API
	w     http.ResponseWriter
	r     *http.Request
	route *route
	began time.Time

	receivedAt time.Duration // reading of the signer's clock, for the age limit of signatures; kind sign only

	authenticated bool
	scrape        bool // it collects metrics, and has no request, route or caller

	release func() // from route.admit; nil = the request holds no slot

	query     url.Values
	body      []byte
	caller    authority.Caller
	snap      ledger.Snapshot // reads: the state that the answer comes from
	requestID string
	signsWith keyChoice // set by handlers that another node can serve too
	recorded  uint64    // entry that the answer tells of, which this node may not have applied yet; 0 = none

	status   int             // of the answer; 0 = 200
	streamed bool            // the handler has written the answer
	level    authority.Level // changes: the level to wait for
	hold     time.Duration   // and the longest wait

	outages   health.Outages   // see liveHealth
	deadlines *health.Validity // see validity

	clients *unregisteredClients // see collectUnregistered
	scope   *readScope           // see reads
}

// raw is an answer that is already encoded.
type raw struct {
	contentType string // "" = JSON
	body, tail  []byte // shared, so never changed; tail follows body
}

// serve returns the handler of a route. It applies the limits, identifies the caller, calls
// the route's function and writes the answer.
func (a *API) serve(rt *route) http.HandlerFunc {
	pattern := rt.method + " " + rt.pattern
	return func(w http.ResponseWriter, r *http.Request) {
		c := &call{API: a, w: w, r: a.withRelayedClient(r), route: rt, began: time.Now()}
		defer c.recover()
		requesttime.From(r.Context()).SetRoute(pattern)
		defer c.releaseSlot()
		if rt.kind == sign && a.Signer != nil {
			c.receivedAt = a.Signer.Elapsed()
		}
		if a.Members != nil {
			w.Header()[wire.HeaderMembers] = a.Members.Digest()
		}
		if timeout, ok := callerTimeout(r); ok {
			c.r = c.r.WithContext(signing.WithCallerTimeout(r.Context(), timeout))
		}
		out, err := c.run()
		if errors.Is(err, ledger.ErrNotLeader) {
			err = c.forward(err)
		} else if err != nil {
			err = c.signElsewhere(err)
		}
		c.releaseSlot()
		c.reportWait()
		switch {
		case err != nil:
			c.fail(err)
		case !c.streamed:
			c.answer(out)
		}
		c.done()
	}
}

// callerTimeout returns how long the caller waits. The header is only a hint, so an invalid one is
// ignored.
func callerTimeout(r *http.Request) (time.Duration, bool) {
	v := r.Header[wire.HeaderTimeoutMS]
	if len(v) != 1 {
		return 0, false
	}
	ms, err := strconv.ParseUint(v[0], 10, 32)
	return time.Duration(ms) * time.Millisecond, err == nil && ms > 0
}

func (c *call) run() (any, error) {
	if err := transport.CheckHeader(c.r); err != nil {
		return nil, err
	}
	address := transport.AddressOf(c.r.RemoteAddr)
	if err := c.addresses.Take(address); err != nil {
		return nil, err
	}
	if c.isUpload() {
		return c.serveUpload(address)
	}
	if err := c.parseQuery(); err != nil {
		return nil, err
	}
	if err := c.readBody(); err != nil {
		return nil, err
	}
	c.redactComments()
	if err := c.checkNoSecret(); err != nil {
		return nil, err
	}
	if c.route.anonymous() {
		if c.route.kind == entry {
			if err := c.failures.Take(address); err != nil {
				return nil, err
			}
			if err := c.requireLeader(); err != nil {
				return nil, err
			}
		}
		return c.route.handle(c)
	}
	if c.route.admit != nil {
		var err error
		if c.release, err = c.route.admit(c); err != nil {
			return nil, err
		}
	}
	if err := c.identify(address); err != nil {
		return nil, err
	}
	if err := c.checkUnsignedToken(); err != nil {
		return nil, err
	}
	if c.route.right != "" {
		if err := c.may(c.route.right, ""); err != nil {
			return nil, err
		}
	}
	return c.route.handle(c)
}

// releaseSlot must precede the response, so that a caller who does not read it cannot hold a slot.
func (c *call) releaseSlot() {
	if c.release != nil {
		c.release()
		c.release = nil
	}
}

// credential returns what the request presents as its identity, without authenticating it.
func (c *call) credential() (cred authority.Credential, err error) {
	cred = authority.Credential{Remote: c.r.RemoteAddr, Looks: c.route.console || c.route.signOut, Verifier: c.Service.Verifier()}
	if cred.Token, err = bearer(c.r); err != nil {
		return cred, err
	}
	if cred.Principal, err = selectedPrincipal(c.r); err != nil {
		return cred, err
	}
	cred.VaultLogin = cred.Principal != "" && c.isVaultLogin()
	if cred.Token == "" && c.route.console {
		cred.Token = c.sessionCookie()
	}
	if cred.Token == "" {
		if cred.CertSPKI = transport.PeerSPKI(c.r); cred.CertSPKI != "" {
			if err := c.checkValidity(); err != nil {
				return cred, err
			}
			if err := sameOrigin.Check(c.r); err != nil { // a browser sends its client certificate with requests of any website
				return cred, wire.Errorf(wire.Denied, "a page of another site sent this request: %v", err)
			}
		}
	}
	if cred.Token == "" && cred.CertSPKI == "" {
		return cred, fmt.Errorf("%w: send a client certificate or a bearer token", authority.ErrUnauthenticated)
	}
	return cred, nil
}

// identify finds the caller in the state that the answer will come from.
func (c *call) identify(address string) (err error) {
	cred, err := c.credential()
	if err != nil {
		return err
	}
	if err := c.openState(); err != nil {
		return err
	}
	c.caller, err = authority.Authenticate(c.snap.View, cred, c.Clock())
	learned, leaderless := c.Service.LearnKeys(c.r.Context(), err)
	if leaderless != nil {
		return leaderless
	}
	if learned {
		if err := c.openState(); err != nil {
			return err
		}
		c.caller, err = authority.Authenticate(c.snap.View, cred, c.Clock())
	}
	if err != nil {
		if errors.Is(err, authority.ErrUnauthenticated) {
			// Only failures are limited, so a caller with a valid credential is served even
			// if others at the same address fail.
			if slow := c.countFailure(address); slow != nil {
				return slow
			}
		}
		return err
	}
	c.authenticated = true
	if err := c.principals.Take(c.limitKey()); err != nil {
		return err
	}
	c.Service.RecordLogin(c.r.Context(), c.caller)
	return nil
}

// openState chooses the state for the request: as fresh as the caller asks for a read, and
// the newest one for handlers that check the state again. A change ends here with
// ledger.ErrNotLeader on a follower, and serve forwards it.
func (c *call) openState() (err error) {
	switch c.route.kind {
	case change:
		if err := c.prepareChange(); err != nil {
			return err
		}
	case read:
		f, err := transport.ParseFreshness(c.r.Header, true)
		if err != nil {
			return err
		}
		if c.cannotCatchUp(f) {
			return cannotCatchUpError()
		}
		c.snap, err = c.reader.Read(c.r.Context(), f)
		if errors.Is(err, ledger.ErrStale) && c.route.anyAge && len(c.r.Header[wire.HeaderConsistency]) == 0 {
			f.Level = ledger.Stale // the answer is marked as stale
			c.snap, err = c.reader.Read(c.r.Context(), f)
		}
		return err
	case sign:
		if err := c.takeRequestID(); err != nil {
			return err
		}
		f, err := transport.ParseFreshness(c.r.Header, true)
		if err != nil {
			return err
		}
		if c.cannotCatchUp(f) {
			return cannotCatchUpError()
		}
		if c.snap.View = c.Service.View(); f.MinIndex > c.snap.Position().Index || f.MinEpoch != 0 {
			f.Level = ledger.Stale // the signer checks the freshness itself
			c.snap, err = c.reader.Read(c.r.Context(), f)
		}
		return err
	}
	c.snap.View = c.Service.View()
	return nil
}

// prepareChange reads the parameters that every change has. It runs only on the leader.
func (c *call) prepareChange() error {
	if err := c.takeRequestID(); err != nil {
		return err
	}
	if err := c.takeWait(); err != nil {
		return err
	}
	return c.requireLeader()
}

// requireLeader checks that this node leads the history that the caller has seen.
func (c *call) requireLeader() error {
	if l := c.Service.Ledger().Leadership(); !l.Self || !l.Ready {
		return ledger.ErrNotLeader
	}
	return transport.CheckEpoch(c.r.Header, c.Service.View(), c.route.verb.Emergency)
}

// takeRequestID takes the caller's request id or makes one. It stays the same on every node
// that handles the request. For a signature it is only in the records: a repeated request signs
// again, which does no harm.
func (c *call) takeRequestID() error {
	v := c.r.Header[wire.HeaderRequestID]
	switch {
	case len(v) > 1:
		return wire.Errorf(wire.Invalid, "%s is given twice", wire.HeaderRequestID)
	case len(v) == 1:
		id := strings.ToLower(v[0]) // some libraries write UUIDs in upper case, which RFC 9562 section 4 allows
		if _, err := command.RequestTime(id); err != nil {
			return wire.Errorf(wire.Invalid, "%s: %v", wire.HeaderRequestID, err)
		}
		c.requestID = id
		requesttime.From(c.r.Context()).SetID(id)
		c.r.Header[wire.HeaderRequestID] = []string{id}
		return nil
	}
	id, err := uuid.NewV7()
	if err != nil {
		return fmt.Errorf("draw a request id: %w", err)
	}
	c.requestID = id.String()
	requesttime.From(c.r.Context()).SetID(c.requestID)
	c.r.Header[wire.HeaderRequestID] = []string{c.requestID}
	return nil
}

// takeWait reads ?wait= and ?within= before anything is done. Without a level it uses that of
// the route, and a wait that is short enough for clients that do not expect to be held.
func (c *call) takeWait() (err error) {
	c.level = authority.Level(c.query.Get(wire.QueryWait))
	hold := wire.DefaultHold
	if c.level == "" {
		c.level, hold = c.route.level, wire.ImplicitHold
	}
	if c.hold, err = c.duration(wire.QueryWithin, hold); err != nil {
		return err
	}
	c.hold = min(c.hold, wire.MaxHold)
	if c.level == "" || slices.Contains(c.route.levels, c.level) {
		return nil
	}
	return wire.Errorf(wire.Invalid, "wait: %.40q is not a level of this request, which are %v: nothing was done", c.level, c.route.levels)
}

// request returns what the service needs to know about a change. body is the decoded value,
// so that two spellings of the same JSON are the same request.
func (c *call) request(body any) (authority.Request, error) {
	canonical, err := json.Marshal(body)
	if err != nil {
		return authority.Request{}, fmt.Errorf("encode the request: %w", err)
	}
	h := sha256.New()
	for _, part := range [][]byte{[]byte(c.r.Method), []byte(c.r.URL.Path), canonical} {
		_, _ = h.Write(append(part, 0)) // a hash never fails
	}
	why := c.query.Get(wire.QueryBreak)
	if why != "" {
		_, _ = h.Write([]byte(wire.QueryBreak + "=" + why)) // a hash never fails
	}
	plan, err := c.flag(wire.QueryPlan)
	req := authority.Request{Caller: c.caller, RequestID: c.requestID, Digest: [32]byte(h.Sum(nil)), DryRun: plan, BreakGlass: why,
		Read: c.r.Header.Get(wire.HeaderRead)}
	if err == nil {
		req.Part, err = c.flag(wire.QueryPart)
	}
	if err == nil {
		err = cmp.Or(c.takeSignature(&req), c.takeClientFormat(&req))
	}
	return req, err
}

// takeClientFormat reads wire.HeaderFormat.
func (c *call) takeClientFormat(req *authority.Request) (err error) {
	header := c.r.Header.Get(wire.HeaderFormat)
	if header == "" {
		req.GoClientWithoutFormat = c.goClientWithoutFormat()
		return nil
	}
	if req.ClientFormat, err = strconv.ParseUint(header, 10, 64); err != nil || req.ClientFormat == 0 {
		return wire.Errorf(wire.Invalid, "%s must be a state format, such as %d", wire.HeaderFormat, command.MaxFormat)
	}
	return nil
}

// goClientWithoutFormat reports whether the request has Go's default User-Agent and no wire.HeaderFormat.
// That is true of every request from an SDK up to 0.4.0, and of the reads from an SDK up to 0.7.0.
func (c *call) goClientWithoutFormat() bool {
	return c.r.Header.Get(wire.HeaderFormat) == "" && strings.HasPrefix(c.r.UserAgent(), "Go-http-client/")
}

// may checks whether the caller's roles allow a read.
func (c *call) may(verb permission.Verb, key lifecycle.KeyID) error {
	return c.Service.Check(c.r.Context(), c.snap.View, c.caller, verb, key)
}

// bearer returns the token in the Authorization header.
func bearer(r *http.Request) (string, error) {
	v := r.Header["Authorization"]
	switch {
	case len(v) == 0:
		return "", nil
	case len(v) > 1:
		return "", fmt.Errorf("%w: two Authorization headers", authority.ErrUnauthenticated)
	case len(v[0]) <= len(wire.BearerScheme) || !strings.EqualFold(v[0][:len(wire.BearerScheme)], wire.BearerScheme): // RFC 9110 section 11.1: ignore case
		return "", fmt.Errorf("%w: the Authorization header must be \"Bearer %s...\", or have the token of an identity provider", authority.ErrUnauthenticated, wire.TokenPrefix)
	}
	return strings.TrimLeft(v[0][len(wire.BearerScheme):], " "), nil
}

// checkValidity refuses a client certificate outside its validity period. Its issuer does not
// matter, because its key is registered with the principal.
func (c *call) checkValidity() error {
	cert, now := c.r.TLS.PeerCertificates[0], c.Clock()
	switch {
	case now.After(cert.NotAfter) && c.route.expired && now.Before(cert.NotAfter.Add(renewWithin)):
		return nil
	case now.After(cert.NotAfter):
		return &authority.Expired{At: lifecycle.Instant(cert.NotAfter.UnixMilli())}
	case now.Before(cert.NotBefore):
		return fmt.Errorf("%w: the client certificate is valid from %s", authority.ErrUnauthenticated, wire.AsTime(cert.NotBefore))
	}
	return nil
}

// answer writes a successful answer.
func (c *call) answer(out any) {
	h := c.w.Header()
	body, ok := out.(raw)
	if !ok && !c.handOver(out) {
		b, err := json.Marshal(out)
		if err != nil {
			c.fail(fmt.Errorf("encode the answer: %w", err))
			return
		}
		body.body = append(b, '\n')
	}
	transport.JSON(h)
	if body.contentType != "" {
		h["Content-Type"] = []string{body.contentType}
	}
	if c.snap.View != nil {
		if c.route.kind == read {
			c.stamper.Snapshot(h, c.snap)
		} else {
			c.stamper.View(h, c.snap.View)
		}
		if c.recorded > c.snap.Position().Index { // the caller's next question may go to a node that is behind
			h[wire.HeaderIndex] = []string{strconv.FormatUint(c.recorded, 10)}
		}
	}
	if c.requestID != "" {
		h[wire.HeaderRequestID] = []string{c.requestID}
	}
	c.status = cmp.Or(c.status, http.StatusOK)
	h["Content-Length"] = []string{strconv.Itoa(len(body.body) + len(body.tail))}
	c.w.WriteHeader(c.status)
	_, _ = c.w.Write(body.body) // the caller has gone, so nobody can be told
	if body.tail != nil {
		_, _ = c.w.Write(body.tail) // as above
	}
}

// fail writes an error. Internal details go only to the log.
func (c *call) fail(err error) {
	e := transport.Failure(withSigningInputs(err))
	e.RequestID = c.requestID
	if e.Code == wire.Internal {
		c.Logger.Error("answer a request", "route", c.route.name, "request_id", c.requestID, "err", userinput.Redact(err.Error()))
	}
	if connected := c.connectedNodes(e.Code); connected != "" {
		c.w.Header().Set(wire.HeaderConnected, connected)
		e.Hint = "use a node that reaches the leader: --addr " + connected
	} else if e.Code == wire.NotLeader && c.route.level == authority.Fenced && c.leader() == nil {
		c.withoutLeader(e)
	}
	p := c.Service.View().Position()
	e.Index = cmp.Or(e.Index, p.Index)
	if e.Code == wire.EpochChanged {
		e.Position = new(transport.Position(p))
	}
	c.status = e.HTTPStatus()
	if c.streamed {
		return // the status line was sent, so the stream just ends
	}
	c.stamper.Refusal(c.r.Context(), c.w.Header(), c.Service.Ledger())
	transport.WriteError(c.w, e)
}

// recover turns a panic into a 500 without details, and keeps the server running.
func (c *call) recover() {
	p := recover()
	switch {
	case p == nil:
		return
	case p == http.ErrAbortHandler: //nolint:errorlint // net/http compares it like this
		panic(p)
	}
	c.Logger.Error("a request panicked", "route", c.route.name, "request_id", c.requestID, "err", fmt.Sprint(p), "stack", string(debug.Stack()))
	c.fail(errors.New("panic"))
	c.done()
}

// done counts the request and logs it at debug level.
func (c *call) done() {
	took := time.Since(c.began)
	c.status = cmp.Or(c.status, http.StatusOK)
	if !c.route.anonymous() { // a relayed request has no caller here
		transport.NoteAuthentication(c.r, c.authenticated || c.status < http.StatusMultipleChoices)
	}
	c.labelTimer()
	c.route.metrics.Observe(c.status, took)
	if ctx := context.Background(); c.Logger.Enabled(ctx, slog.LevelDebug) {
		c.Logger.LogAttrs(ctx, slog.LevelDebug, "request", slog.String("route", c.route.name), slog.Int("status", c.status),
			slog.String("principal", c.caller.Principal), slog.String("remote", c.r.RemoteAddr),
			slog.String("request_id", c.requestID), slog.Duration("took", took))
	}
}
