package cluster

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A connection begins with one line of two server ids, "<sender> <target>\n".
const (
	maxPreambleBytes = 256
	preambleTimeout  = 5 * time.Second
)

func writePreamble(c net.Conn, from, to raft.ServerID, timeout time.Duration) error {
	if err := c.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return fmt.Errorf("set deadline: %w", err)
	}
	if _, err := io.WriteString(c, string(from)+" "+string(to)+"\n"); err != nil {
		return fmt.Errorf("write preamble: %w", err)
	}
	return c.SetWriteDeadline(time.Time{})
}

// readPreamble reads byte by byte, because the rest belongs to Raft.
func readPreamble(c net.Conn) (from, to raft.ServerID, err error) {
	if err := c.SetReadDeadline(time.Now().Add(preambleTimeout)); err != nil {
		return "", "", fmt.Errorf("set deadline: %w", err)
	}
	var line []byte
	for b := make([]byte, 1); ; line = append(line, b[0]) {
		if _, err := io.ReadFull(c, b); err != nil {
			return "", "", fmt.Errorf("read preamble: %w", err)
		}
		if b[0] == '\n' {
			break
		}
		if len(line) == maxPreambleBytes {
			return "", "", fmt.Errorf("%w: preamble is too long", ErrSender)
		}
	}
	f, t, ok := strings.Cut(string(line), " ")
	if !ok {
		return "", "", fmt.Errorf("%w: preamble names no target", ErrSender)
	}
	return raft.ServerID(f), raft.ServerID(t), c.SetReadDeadline(time.Time{})
}

func (t *Transport) accept() {
	for {
		c, err := t.config.Listener.Accept()
		if err != nil {
			select {
			case <-t.done:
				return
			default:
			}
			if errors.Is(err, net.ErrClosed) {
				return
			}
			t.config.Logger.Error("accept failed", "error", err)
			continue
		}
		t.mu.Lock()
		if t.closed {
			t.mu.Unlock()
			_ = c.Close() // it has not been used
			return
		}
		t.naming[c] = struct{}{}
		t.work.Go(func() { t.admit(c) })
		t.mu.Unlock()
	}
}

// admit finds out who sends, and passes the connection to the inbound transport for this
// sender.
func (t *Transport) admit(c net.Conn) {
	from, err := t.sender(c)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.naming, c)
	if err == nil && !t.closed && t.inboundFrom(from).push(c) {
		return
	}
	_ = c.Close() // the refused peer notices the closed connection, and its log names this node
	if err != nil {
		t.config.Logger.Warn("raft connection refused", "remote", c.RemoteAddr().String(), "error", err)
	}
}

func (t *Transport) sender(c net.Conn) (raft.ServerID, error) {
	from, to, err := readPreamble(c)
	if err != nil {
		return "", err
	}
	node, _, ok := SplitServerID(from)
	switch proven := t.config.Identify(c); {
	case !ok || node != proven:
		return "", fmt.Errorf("%w: node %s calls itself server %q", ErrSender, proven.Short(), from)
	case to != t.config.Local:
		return "", fmt.Errorf("%w: server %s wants server %q and this is %s: remove the old incarnation from the cluster", ErrSender, from, to, t.config.Local)
	case !t.config.Member(from):
		return "", fmt.Errorf("%w: server %s is not a member", ErrSender, from)
	}
	return from, nil
}

// inboundFrom must be called with t.mu held. There is one for each member, including former
// incarnations.
func (t *Transport) inboundFrom(from raft.ServerID) *inbound {
	in := t.inbound[from]
	if in == nil {
		in = &inbound{from: from, transport: t, queueListener: newQueueListener(t.config.Address)}
		in.network = t.network(in)
		t.inbound[from] = in
		t.work.Go(in.forward)
	}
	return in
}

// inbound receives the messages of one server.
type inbound struct {
	*queueListener
	from      raft.ServerID
	transport *Transport
	network   *raft.NetworkTransport
}

func (in *inbound) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, errors.New("an inbound transport does not dial")
}

func (in *inbound) forward() {
	t := in.transport
	for {
		select {
		case rpc := <-in.network.Consumer():
			if err := in.check(rpc); err != nil {
				t.config.Logger.Error("raft RPC refused", "server", string(in.from), "error", err)
				rpc.Respond(nil, err)
				continue
			}
			if isWarming(rpc.Command) {
				rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, nil)
				continue
			}
			if isElection(rpc.Command) && !t.votes() {
				rpc.Respond(nil, errNoVote)
				continue
			}
			if isElection(rpc.Command) {
				t.forgetLeader()
			}
			if t.rejectEntries(rpc) || t.skipSnapshot(rpc) {
				continue
			}
			limitCommitIndex(rpc)
			if request, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && t.config.node != nil {
				t.config.node.trimReplaced(request)
			}
			select {
			case t.consume <- t.checkedSnapshot(rpc, true):
			case <-t.done:
				return
			}
		case <-t.done:
			return
		}
	}
}

// rejectEntries responds to a request that CheckEntries keeps from Raft, and reports whether it did.
func (t *Transport) rejectEntries(rpc raft.RPC) bool {
	request, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || t.config.CheckEntries == nil {
		return false
	}
	switch resendFrom, err := t.config.CheckEntries(request); {
	case err != nil:
		rpc.Respond(nil, err)
	case resendFrom != 0:
		rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
			Term: request.Term, LastLog: resendFrom - 1, NoRetryBackoff: true}, nil)
	default:
		return false
	}
	return true
}

// limitCommitIndex keeps a request from committing entries beyond its own. hashicorp/raft commits up
// to the end of the follower's log, which after a resend may still hold a deposed leader's entries.
func limitCommitIndex(rpc raft.RPC) {
	if r, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries))) //nolint:forbidigo // a request field, not Raft.CommitIndex
	}
}

// forgetLeader clears a candidate's leader, with a heartbeat that names none. hashicorp/raft records a
// leader without becoming its follower during a leadership transfer or an install. If that leader then
// fails, the candidate would refuse every vote forever, because only followers notice a silent leader.
func (t *Transport) forgetLeader() {
	if t.config.node == nil {
		return
	}
	if term, ok := t.config.node.candidateWithLeader(); ok {
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term}
		select {
		case t.consume <- raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)}:
		case <-t.done:
		}
	}
}

func isElection(command any) bool {
	switch command.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		return true
	}
	return false
}

// check is called for every RPC, because a membership may end while its connections are open.
func (in *inbound) check(rpc raft.RPC) error {
	command, ok := rpc.Command.(raft.WithRPCHeader)
	if !ok {
		return fmt.Errorf("%w: %T has no header", ErrSender, rpc.Command)
	}
	if id := raft.ServerID(command.GetRPCHeader().ID); id != in.from {
		return fmt.Errorf("%w: server %s speaks as %q", ErrSender, in.from, id)
	}
	if !in.transport.config.Member(in.from) {
		return fmt.Errorf("%w: server %s is not a member", ErrSender, in.from)
	}
	if check := in.transport.config.CheckLeader; check != nil && !isWarming(rpc.Command) {
		if err := check(in.from); err != nil {
			return err
		}
	}
	if request, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		for _, entry := range request.Entries {
			if err := checkEntry(entry); err != nil {
				return fmt.Errorf("entry from server %s: %w", in.from, err)
			}
		}
	}
	if in.transport.config.node != nil {
		return checkWellFormed(rpc.Command)
	}
	return nil
}

// checkWellFormed rejects what no correct leader sends, and Raft would store unchecked. Raft panics
// over an unknown type of entry or a malformed configuration, and does so again at each start. Terms
// that fall would make it start from an older snapshot than the log needs.
func checkWellFormed(request any) error {
	switch r := request.(type) {
	case *raft.InstallSnapshotRequest:
		if r.LastLogTerm > r.Term || !isConfiguration(r.Configuration) {
			return fmt.Errorf("%w: the snapshot at entry %d has an invalid term or configuration", ErrSender, r.LastLogIndex)
		}
	case *raft.AppendEntriesRequest:
		term := r.PrevLogTerm
		for _, e := range r.Entries {
			known := e.Type == raft.LogCommand || e.Type == raft.LogNoop || e.Type == raft.LogBarrier || e.Type == raft.LogConfiguration && isConfiguration(e.Data)
			if !known || e.Term < term || e.Term > r.Term {
				return fmt.Errorf("%w: entry %d has an invalid type, term or configuration", ErrSender, e.Index)
			}
			term = e.Term
		}
	}
	return nil
}

// isConfiguration reports whether Raft can decode data. Its decoder has no other way to fail than a panic.
func isConfiguration(data []byte) (ok bool) {
	defer func() { ok = recover() == nil }()
	raft.DecodeConfiguration(data)
	return true
}

// queueListener is a net.Listener for connections that were accepted elsewhere. It remembers
// them, because raft.NetworkTransport does not close the connections that it serves.
type queueListener struct {
	address raft.ServerAddress
	queue   chan net.Conn
	done    chan struct{}

	mu     sync.Mutex
	closed bool
	live   map[*trackedConn]struct{}
}

func newQueueListener(address raft.ServerAddress) *queueListener {
	return &queueListener{address: address, queue: make(chan net.Conn, 16), done: make(chan struct{}), live: map[*trackedConn]struct{}{}}
}

type trackedConn struct {
	net.Conn
	l *queueListener
}

func (c *trackedConn) Close() error {
	c.l.mu.Lock()
	delete(c.l.live, c)
	c.l.mu.Unlock()
	return c.Conn.Close()
}

// push adds a connection. If it returns false, the caller must close the connection.
func (l *queueListener) push(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	tracked := &trackedConn{c, l}
	select {
	case l.queue <- tracked:
		l.live[tracked] = struct{}{}
		return true
	default:
		return false
	}
}

func (l *queueListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close ends Accept. closeConns closes the connections.
func (l *queueListener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.closed = true
		close(l.done)
	}
	return nil
}

func (l *queueListener) closeConns() {
	l.mu.Lock()
	conns := make([]*trackedConn, 0, len(l.live))
	for c := range l.live {
		conns = append(conns, c)
	}
	l.mu.Unlock()
	for _, c := range conns {
		_ = c.Close() // the other end connects again or gives up
	}
}

func (l *queueListener) Addr() net.Addr { return plainAddr(l.address) }

// plainAddr is an advertised address, which may be a name.
type plainAddr string

func (a plainAddr) Network() string { return "tcp" }
func (a plainAddr) String() string  { return string(a) }
