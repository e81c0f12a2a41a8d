package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TransportConfig connects a Transport to the node port.
type TransportConfig struct {
	Local   raft.ServerID      // <node id>.<incarnation>
	Address raft.ServerAddress // advertised address of this node, host:port

	// Listener returns authenticated connections. Identify returns the node at the other end,
	// as its TLS key proves.
	Listener net.Listener
	Identify func(net.Conn) lifecycle.NodeID
	// Dial connects to a node and fails if another node answers.
	Dial func(address string, node lifecycle.NodeID, timeout time.Duration) (net.Conn, error)
	// Resolve returns the present address of a server; ok is false if it is unknown.
	Resolve func(raft.ServerID) (address string, ok bool)
	// Member reports whether a server may send Raft messages to this node. These are the
	// servers in the committed configuration and, for a joining node, those that it was told
	// about.
	Member func(raft.ServerID) bool
	// Votes reports whether this node may take part in elections; nil = it may.
	Votes func() bool
	// CheckLeader returns an error unless a member may lead or stand for election, which every
	// Raft RPC implies. If it is nil, all members may.
	CheckLeader func(raft.ServerID) error
	// CheckEntries returns an error if a request must not reach Raft, or the index from which the
	// leader must resend its log first. If it is nil or returns zero values, Raft gets the request.
	CheckEntries func(*raft.AppendEntriesRequest) (resendFrom uint64, err error)
	// CheckSnapshot reads an incoming snapshot that covers the log up to index, and returns an error
	// if it must not be stored. If it is nil, all snapshots are.
	CheckSnapshot func(index uint64, r io.Reader) error

	node localNode // may be nil; replaces CheckSnapshot

	Timeout time.Duration // for one RPC; 0 = 10 s
	Logger  hclog.Logger
}

// localNode is what a Transport needs to know about its node in order to correct Raft.
type localNode interface {
	candidateWithLeader() (term uint64, ok bool)
	checkSnapshot(last entryID, r io.Reader, install bool) error
	needsSnapshot(last entryID) bool
	trimReplaced(*raft.AppendEntriesRequest)
}

// Transport is raft.NetworkTransport with these differences.
//
// The fast path for heartbeats is off: with it, heartbeats overtake the main loop, and
// committed logs have diverged (hashicorp/raft #695).
//
// A pipeline that ends also ends its sender, see pipeline.
//
// Each sender is bound to its TLS identity. A connection begins with the ids of the sending
// and the intended server. The sender must be a member and belong to the node whose key made
// the handshake, and every RPC must contain its id. The intended server must be exactly this
// incarnation, so that a node that has lost its log never answers for the voter that it was.
// To know the connection of an RPC, there is one inbound NetworkTransport for each sender;
// the embedded one only makes outgoing connections.
//
// An entry without a valid digest is refused before Raft sees it.
//
// RPCs are accepted only from servers that are eligible to lead, and snapshots only if they
// continue this node's history.
//
// A node on probation takes part in no election.
//
// The embedded field is the pointer and not the interface, because Raft finds WithPreVote and
// WithClose by type assertion, and silently disables pre-vote if they are hidden.
type Transport struct {
	*raft.NetworkTransport
	config  TransportConfig
	consume chan raft.RPC
	done    chan struct{}
	work    sync.WaitGroup
	appends appendTimes

	mu        sync.Mutex // protects the fields below
	closed    bool
	inbound   map[raft.ServerID]*inbound
	naming    map[net.Conn]struct{}     // connections whose sender is not known yet
	pipelines map[*pipeline]struct{}    // to followers
	denied    map[lifecycle.NodeID]bool // see deniedPreVote
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// ErrSender is returned to a peer whose RPC does not match its connection.
var ErrSender = errors.New("raft sender refused")

// StartTransport starts to accept connections.
func StartTransport(config TransportConfig) *Transport {
	config.Timeout = cmp.Or(config.Timeout, 10*time.Second)
	config.Logger = cmp.Or(config.Logger, hclog.NewNullLogger())
	t := &Transport{
		config:    config,
		consume:   make(chan raft.RPC),
		done:      make(chan struct{}),
		inbound:   map[raft.ServerID]*inbound{},
		naming:    map[net.Conn]struct{}{},
		pipelines: map[*pipeline]struct{}{},
		denied:    map[lifecycle.NodeID]bool{},
	}
	t.NetworkTransport = t.network(&outbound{queueListener: newQueueListener(config.Address), transport: t})
	t.work.Go(t.accept)
	return t
}

func (t *Transport) network(stream raft.StreamLayer) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider:   resolver{t},
		Logger:                  t.config.Logger,
		Stream:                  stream,
		MaxPool:                 3,
		MaxRPCsInFlight:         maxInFlight, // see window
		Timeout:                 t.config.Timeout,
		MsgpackUseNewTimeFormat: true,
	})
}

func (t *Transport) votes() bool { return t.config.Votes == nil || t.config.Votes() }

// RequestVote asks for no vote while this node may not take part in elections.
func (t *Transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !t.votes() {
		return errNoVote
	}
	return t.NetworkTransport.RequestVote(id, target, args, resp)
}

// RequestPreVote is like RequestVote. It also records the response for deniedPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !t.votes() {
		return errNoVote
	}
	err := t.NetworkTransport.RequestPreVote(id, target, args, resp)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.denied[nodeOf(id)] = err == nil && !resp.Granted
	return err
}

// deniedPreVote reports whether a node responded to the last request for its pre-vote, and denied it.
func (t *Transport) deniedPreVote(id lifecycle.NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.denied[id]
}

// forgetPreVotes discards the responses of an election that is over.
func (t *Transport) forgetPreVotes() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.denied)
}

// SetHeartbeatHandler does nothing, because heartbeats go through Consumer like every RPC.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// Consumer returns the RPCs of all senders.
func (t *Transport) Consumer() <-chan raft.RPC { return t.consume }

// EncodePeer returns the plain address, without the server id that resolver adds.
func (t *Transport) EncodePeer(id raft.ServerID, fallback raft.ServerAddress) []byte {
	if address, ok := t.config.Resolve(id); ok {
		return []byte(address)
	}
	return []byte(fallback)
}

// Close stops accepting, ends all connections and waits for the goroutines.
func (t *Transport) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return nil
	}
	t.closed = true
	close(t.done)
	t.NetworkTransport.CloseStreams() // Close alone does not close the pool
	errs := []error{t.config.Listener.Close(), t.NetworkTransport.Close()}
	for _, in := range t.inbound {
		errs = append(errs, in.network.Close())
		in.closeConns()
	}
	for p := range t.pipelines {
		errs = append(errs, p.Close()) // its connection is in no pool, which would close it
	}
	for c := range t.naming {
		_ = c.Close() // it has not been used
	}
	t.mu.Unlock()
	t.work.Wait()
	return errors.Join(errs...)
}

// SplitServerID splits <node id>.<incarnation>; ok is false for anything else.
func SplitServerID(id raft.ServerID) (node lifecycle.NodeID, incarnation string, ok bool) {
	n, incarnation, ok := strings.Cut(string(id), ".")
	node = lifecycle.NodeID(n)
	return node, incarnation, ok && incarnation != "" && lifecycle.CheckNodeID(node) == nil
}

// resolver returns addresses in the form <server id>@<host:port> to Raft, because
// StreamLayer.Dial gets nothing else and must know which server to expect.
type resolver struct{ t *Transport }

func (r resolver) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	address, ok := r.t.config.Resolve(id)
	if !ok {
		return "", fmt.Errorf("no address is known for server %s", id)
	}
	return raft.ServerAddress(string(id) + "@" + address), nil
}

// outbound is the stream layer of the embedded transport. It only makes outgoing connections.
type outbound struct {
	*queueListener
	transport *Transport
}

func (o *outbound) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, address, ok := strings.Cut(string(target), "@")
	node, _, valid := SplitServerID(raft.ServerID(id))
	if !ok || !valid {
		return nil, fmt.Errorf("dial %q: the server id is unknown, so its identity could not be checked", target)
	}
	c, err := o.transport.config.Dial(address, node, timeout)
	if err != nil {
		return nil, fmt.Errorf("dial server %s: %w", id, err)
	}
	if err := writePreamble(c, o.transport.config.Local, raft.ServerID(id), timeout); err != nil {
		_ = c.Close() // there is a better error already
		return nil, err
	}
	return c, nil
}
