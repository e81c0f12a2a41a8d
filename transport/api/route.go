package api

import (
	"reflect"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// kind says how a route handles identity, state and the leader.
type kind uint8

const (
	open   kind = iota + 1 // no identity: the description of the API
	probe                  // no identity, and any query: whether the node works
	entry                  // no identity yet: a login, on the leader
	read                   // on any node, from a state that is as fresh as requested
	sign                   // an act of one node alone, such as a signature; on any node; has a request id, and the state is checked again before the act
	change                 // on the leader; has a request id and returns an operation
)

// route is one method and path of the API.
type route struct {
	name    string // operationId, and label of the metrics
	verb    *access.Row
	kind    kind
	method  string
	pattern string
	summary string
	limit   int64    // longest body in bytes; 0 = no body
	query   []string // parameters, all optional
	in, out reflect.Type
	ifMatch bool              // needs If-Match
	anybody bool              // a read without identity, on the public listener
	levels  []authority.Level // levels that ?wait= accepts
	level   authority.Level   // level to wait for without ?wait=, "" = none
	expired bool              // accepts a client certificate that expired less than renewWithin ago
	right   permission.Verb   // the right that a read needs, "" = the handler decides
	anyAge  bool              // also answered from an old state, marked as stale, unless the caller asks for a fresh one
	local   bool              // each node has its own response, so no other can stand in
	media   string            // of the answer, "" = JSON
	more    []string          // media types that the caller can request instead
	other   reflect.Type      // type of the answer to another form of the request; nil = none
	handle  func(*call) (any, error)
	upload  *upload // handles a body of wire.TypeBinary; nil = only JSON is accepted

	upgrades bool // a success is 101 Switching Protocols
	console  bool // accepts a session of the console
	signOut  bool // accepts a session of the console as a bearer token, so that it can revoke itself

	admit admitFunc // nil = requests with a credential do not queue

	roleFilter *roleFilter // nil = every caller gets the same rows

	metrics *transport.RouteMetrics
}

func of[T any]() reflect.Type { return reflect.TypeFor[T]() }

// Parameters of many routes.
var (
	paged    = []string{wire.QueryLimit, wire.QueryCursor}
	planWait = []string{wire.QueryPlan, wire.QueryWait, wire.QueryWithin}
)

func with(list []string, more ...string) []string { return append(list[:len(list):len(list)], more...) }

// reading returns a GET route for callers that have the right of its verb.
func reading[Out any](name, pattern, summary string, handle func(*call) (any, error), query ...string) *route {
	r := &route{name: name, verb: access.OfRoute(name), kind: read, method: "GET", pattern: pattern, summary: summary, query: query, out: of[Out](), handle: handle}
	if r.verb != nil { // routes of the public listener have none
		r.right = r.verb.Right
	}
	return r
}

// changing returns a POST route whose answer is an operation. Its verb determines the levels
// to wait for, and whether a rule can require approvals. commands describes what it enters.
func changing[In any](name, pattern, summary string, handle func(*call, authority.Request, *In) (any, error), commands ...description) *route {
	for _, d := range commands {
		d.register()
	}
	return posting(name, pattern, summary, func(c *call, in *In) (any, error) {
		req, err := c.request(in)
		if err != nil {
			return nil, err
		}
		return handle(c, req, in)
	})
}

// posting returns a POST route whose handler makes no authority.Request, or makes it itself.
// `ofKind` sets its kind, if it is not a change.
func posting[In any](name, pattern, summary string, handle func(*call, *In) (any, error)) *route {
	r := &route{name: name, verb: access.OfRoute(name), kind: change, method: "POST", pattern: pattern, summary: summary, limit: wire.MaxAdminBytes,
		query: planWait, in: of[In](), out: of[wire.Operation](), handle: decoded(handle)}
	if r.verb == nil {
		return r // declare reports it
	}
	r.levels = waitLevels(r.verb.Kind)
	if l := authority.DefaultLevel(r.verb.Kind); l != authority.Committed {
		r.level = l
	}
	if r.verb.Governed {
		r.levels, r.query = append(r.levels, authority.Approved), with(r.query, wire.QueryBreak, wire.QueryPart)
	}
	return r
}

// decoded reads the body and passes it to the handler.
func decoded[In any](handle func(*call, *In) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		in := new(In)
		if err := c.decode(in); err != nil {
			return nil, err
		}
		return handle(c, in)
	}
}

func (r *route) put() *route                     { r.method, r.ifMatch = "PUT", true; return r }
func (r *route) withMethod(method string) *route { r.method = method; return r }
func (r *route) answers(t reflect.Type) *route   { r.out = t; return r }
func (r *route) ofKind(k kind, limit int64) *route {
	r.kind, r.limit, r.query = k, limit, nil
	return r
}
func (r *route) waitsFor(levels []authority.Level) *route { r.levels = levels; return r }
func (r *route) acceptsExpired() *route                   { r.expired = true; return r }
func (r *route) aboutThisNode() *route                    { r.local = true; return r }
func (r *route) servesStale() *route                      { r.anyAge = true; return r }
func (r *route) sends(media string) *route                { r.media, r.out = media, nil; return r }
func (r *route) upTo(limit int64) *route                  { r.limit = limit; return r }
func (r *route) switchesProtocol() *route                 { r.upgrades = true; return r }

// An admitFunc waits for a slot, which the request holds until it has been handled or relayed.
type admitFunc func(*call) (release func(), err error)

func (r *route) admittedBy(admit admitFunc) *route { r.admit = admit; return r }

// ofKindOpen removes the authentication of a GET route and keeps its parameters.
func (r *route) ofKindOpen() *route { r.kind = open; return r }

// anonymous reports whether the handler runs without a credential.
func (r *route) anonymous() bool { return r.kind == open || r.kind == entry || r.kind == probe }

// forConsole lets the console's sessions use a route. It has no effect on a route that does more than read.
func (r *route) forConsole() *route { r.console = r.kind == read && r.method == "GET"; return r }

// forSignOut marks the only other route that sessions can use. The service lets a session revoke only itself.
func (r *route) forSignOut() *route { r.signOut = true; return r }

// scoped leaves the check of the caller's rights to the handler, because the right is for one
// key or for the caller's own objects.
func (r *route) scoped() *route { r.right = ""; return r }

func (r *route) alsoSends(media ...string) *route { r.more = media; return r }
func (r *route) orUpload(u upload) *route         { r.upload = &u; return r }
func (r *route) orAnswers(t reflect.Type) *route  { r.other = t; return r }

// nothing is the body of a request without parameters.
type nothing struct{}

// declared has every route of the listener by name. Each is declared beside its handler.
var declared = map[string]*route{}

func declare(r *route) {
	if r.verb == nil || declared[r.name] != nil {
		panic("api: route " + r.name + " must have a row in access.Table, and be declared once")
	}
	declared[r.name] = r
}

// routes returns a copy of every route, in the order of access.Table.
func routes() (all []*route) {
	for _, row := range access.Table {
		if r := declared[row.Route]; r != nil {
			all = append(all, new(*r))
		}
	}
	return all
}

// Endpoint describes a route of the API.
type Endpoint struct {
	Method, Pattern string
	Query           []string // accepted parameters
}

// Endpoints returns every route of the API by its operation id.
func Endpoints() map[string]Endpoint {
	all := map[string]Endpoint{}
	for _, r := range routes() {
		all[r.name] = Endpoint{Method: r.method, Pattern: r.pattern, Query: slices.Clone(r.query)}
	}
	return all
}

// queryFormat selects an encoding: pem, der, jwks or ssh for keys, json or csv for reports.
const queryFormat = "format"
