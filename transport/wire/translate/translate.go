// Package translate converts API requests to commands.
//
// The SDK signs the command that Command builds from the caller's own request. It never signs the
// leader's plan, because the leader may be compromised. From the plan it copies only values that the
// request left open, such as the number of the only suspended version, and each such copy is named
// where it happens. The API's handlers use the same conversions.
package translate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Request is a change as the client sends it.
type Request struct {
	Path       string
	Body       []byte // JSON
	RequestID  string
	BreakGlass string
	NewKey     string            // the value of wire.HeaderNewKey
	Now        lifecycle.Instant // the client's clock
}

// Signable is a change that is ready to be signed.
type Signable struct {
	Change    *command.Change
	Signature wire.ChangeSignature // without Armored

	Token      string    // the secret of a new bearer token
	JoinSecret *[16]byte // the secret of a new join token

	binding *compose.Binding // replaces Change.Body
}

// Statement returns the text to sign.
func (s *Signable) Statement() ([]byte, error) {
	if s.binding != nil {
		return s.binding.Statement(s.Change), nil
	}
	return s.Change.Statement()
}

// ErrPlanMismatch reports a plan that cannot be a result of the request.
var ErrPlanMismatch = errors.New("the leader planned another change than the requested one, so it was not signed")

// maxClockSkew is how far the leader's clock may be ahead of the client's. Apply allows the same
// for request ids in the other direction.
const maxClockSkew = lifecycle.Hour

// A builder builds one command. After the first error its methods return zero values.
type builder struct {
	Request
	name   string // in the path
	inputs *wire.SigningInputs
	plan   command.Body
	out    Signable
	err    error
}

// routes has the function that builds the command for each path pattern. The file of each subject
// registers its own. A request to any other path is not signed.
var routes = map[string]func(*builder) command.Body{}

func register(pattern string, build func(*builder) command.Body) {
	if routes[pattern] != nil {
		panic("translate: " + pattern + " is registered twice")
	}
	routes[pattern] = build
}

// Command builds the change that a request asks for. For a token it draws the secret.
func Command(req Request, inputs *wire.SigningInputs) (*Signable, error) {
	planned := command.New(command.Kind(inputs.Kind))
	if planned == nil {
		return nil, fmt.Errorf("cannot sign a change of kind %d: upgrade this client", inputs.Kind)
	}
	if err := command.Unmarshal(inputs.Plan, planned); err != nil {
		return nil, fmt.Errorf("read the leader's plan: %w; upgrade this client", err)
	}
	inner, err := command.Requested(planned)
	if err != nil {
		return nil, fmt.Errorf("read the leader's plan: %w", err)
	}
	b := &builder{Request: req, inputs: inputs, plan: inner}
	body := b.route()(b)
	if b.err != nil {
		return nil, b.err
	}
	if planned.Kind() == command.KindBreakGlass {
		if req.BreakGlass == "" {
			return nil, ErrPlanMismatch
		}
		body = &command.BreakGlass{Plan: command.PlanOf(body), Reason: req.BreakGlass}
	}
	return b.finish(body)
}

func (b *builder) finish(body command.Body) (*Signable, error) {
	names := map[lifecycle.NodeID]string{}
	for name, id := range b.inputs.Nodes {
		if _, taken := names[lifecycle.NodeID(id)]; taken {
			return nil, ErrPlanMismatch
		}
		names[lifecycle.NodeID(id)] = name
	}
	in := b.inputs
	b.out.Change = &command.Change{Cluster: in.Cluster, Epoch: in.Epoch, Actor: in.Actor, RequestID: strings.ToLower(b.RequestID), Body: body,
		Person: in.Person, PersonSub: in.PersonSub,
		Base: command.Base{Revision: in.BaseRevision, Content: in.Base}, NodeName: func(id lifecycle.NodeID) string { return names[id] }}
	return &b.out, nil
}

// route finds the function for the path, and sets name. A path without a name comes first, because
// a pattern can match it too.
func (b *builder) route() func(*builder) command.Body {
	if build := routes[b.Path]; build != nil {
		return build
	}
	for _, pattern := range slices.Sorted(maps.Keys(routes)) {
		prefix, suffix, named := strings.Cut(pattern, "{name}")
		rest, okPrefix := strings.CutPrefix(b.Path, prefix)
		escaped, okSuffix := strings.CutSuffix(rest, suffix)
		if name, err := url.PathUnescape(escaped); named && okPrefix && okSuffix && err == nil && !strings.Contains(escaped, "/") {
			b.name = name
			return routes[pattern]
		}
	}
	return func(b *builder) command.Body {
		b.fail(fmt.Errorf("the leader asked for a signature on %s, which needs none, so it was not signed", b.Path))
		return nil
	}
}

func (b *builder) fail(err error) { b.err = cmp.Or(b.err, err) }

// require fails unless a value from the plan is one that the request allows.
func (b *builder) require(ok bool) {
	if !ok {
		b.fail(ErrPlanMismatch)
	}
}

func (b *builder) key() lifecycle.KeyID { return lifecycle.KeyID(b.name) }

// node returns the id of a node. The statement contains both, so a false id voids it.
func (b *builder) node(name string) lifecycle.NodeID {
	if name == "" {
		return ""
	}
	id := lifecycle.NodeID(b.inputs.Nodes[name])
	for _, planned := range b.inputs.Nodes {
		if id == "" && len(name) >= minIDPrefix && strings.HasPrefix(planned, name) {
			id = lifecycle.NodeID(planned)
		}
	}
	b.require(lifecycle.CheckNodeID(id) == nil)
	return id
}

// minIDPrefix is the shortest prefix of a node ID that the API accepts instead of a name.
const minIDPrefix = 8

// expiry accepts the expiry that the leader planned for a lifetime, if the client's clock agrees.
func (b *builder) expiry(planned lifecycle.Instant, ttl lifecycle.Milliseconds) lifecycle.Instant {
	if planned > b.Now.Add(ttl+maxClockSkew) {
		b.fail(fmt.Errorf("the leader planned an expiry of %s for a lifetime of %s, and this machine's clock says %s: check both clocks", planned, ttl, b.Now))
	}
	b.out.Signature.Time = planned
	return planned
}

// request decodes the body as the server does.
func request[T any](b *builder) *T {
	in := new(T)
	b.fail(wire.Decode(bytes.NewReader(b.Body), int64(len(b.Body)), in))
	return in
}

// planned returns the leader's plan, which must be of the same kind as the request.
func planned[T any, P interface {
	*T
	command.Body
}](b *builder) P {
	plan, ok := b.plan.(P)
	if b.require(ok); !ok {
		return new(T)
	}
	return plan
}

// base decodes what the change replaces. The statement contains its hash, so false content voids it.
func base[T any](b *builder) *T {
	old := new(T)
	if len(b.inputs.Base) > 0 {
		b.fail(command.Unmarshal(b.inputs.Base, old))
	}
	return old
}

// selects fails unless the base confirms a value that the request left to the leader. A leader that
// withholds the base voids the signature.
func (b *builder) selects(confirms func(*command.Selection) bool) {
	b.require(len(b.inputs.Base) == 0 || confirms(base[command.Selection](b)))
}

// version returns the requested version, or else the planned one if the request can mean no other.
func (b *builder) version(requested, planned uint64) uint64 {
	if requested == 0 {
		b.selects(func(s *command.Selection) bool { return slices.Equal(s.Versions, []uint64{planned}) })
	}
	return cmp.Or(requested, planned)
}
