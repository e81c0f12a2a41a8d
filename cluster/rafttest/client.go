// Package rafttest sends single Raft RPCs to a node, for tests outside package cluster.
package rafttest

import (
	"bytes"
	"errors"
	"net"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// RPCs returns the names of the transport's methods that send a Raft message.
func RPCs() (names []string) {
	isMessage := func(t reflect.Type) bool { return t.Implements(reflect.TypeFor[raft.WithRPCHeader]()) }
	for method := range reflect.TypeFor[*cluster.Transport]().Methods() {
		if slices.ContainsFunc(slices.Collect(method.Type.Ins()), isMessage) {
			names = append(names, method.Name)
		}
	}
	return names
}

// Client sends RPCs to one node. Its methods return an error if the node rejects the RPC.
type Client struct {
	Sender *lifecycle.Node // named in each message; initially the node that connects
	Term   uint64

	transport *cluster.Transport
	to        raft.ServerID
}

// NewClient returns a client that connects through streams. It is closed when the test ends.
func NewClient(t testing.TB, streams cluster.Streams, from, to *lifecycle.Node) *Client {
	transport := cluster.StartTransport(cluster.TransportConfig{
		Local:    raft.ServerID(from.ServerID()),
		Listener: streams.Listener,
		Timeout:  2 * time.Minute, // only a guard against hangs
		Resolve:  func(raft.ServerID) (string, bool) { return to.Addrs.Node, true },
		Dial: func(address string, id lifecycle.NodeID, timeout time.Duration) (net.Conn, error) {
			conn, err := streams.Dial(address, id, timeout)
			return writeTolerantConn{conn}, err
		},
	})
	t.Cleanup(func() {
		if err := transport.Close(); err != nil {
			t.Errorf("close the Raft transport: %v", err)
		}
	})
	return &Client{Sender: from, transport: transport, to: raft.ServerID(to.ServerID())}
}

// writeTolerantConn lets the client read why a node closed the connection during a request.
type writeTolerantConn struct{ net.Conn }

func (c writeTolerantConn) Write(p []byte) (int, error) {
	_, _ = c.Conn.Write(p) // the next read reports the failure
	return len(p), nil
}

func (c *Client) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(c.Sender.ServerID()), Addr: []byte(c.Sender.Addrs.Node)}
}

// AppendEntries sends a heartbeat.
func (c *Client) AppendEntries() error {
	return c.transport.AppendEntries(c.to, "", &raft.AppendEntriesRequest{RPCHeader: c.header(), Term: c.Term}, new(raft.AppendEntriesResponse))
}

// RequestVote requests a vote. It is not an error if the vote is withheld.
func (c *Client) RequestVote() error {
	return c.transport.RequestVote(c.to, "", &raft.RequestVoteRequest{RPCHeader: c.header(), Term: c.Term}, new(raft.RequestVoteResponse))
}

// RequestPreVote is like RequestVote.
func (c *Client) RequestPreVote() error {
	return c.transport.RequestPreVote(c.to, "", &raft.RequestPreVoteRequest{RPCHeader: c.header(), Term: c.Term}, new(raft.RequestPreVoteResponse))
}

// TimeoutNow tells the node to start an election.
func (c *Client) TimeoutNow() error {
	return c.transport.TimeoutNow(c.to, "", &raft.TimeoutNowRequest{RPCHeader: c.header()}, new(raft.TimeoutNowResponse))
}

// InstallSnapshot sends data as the snapshot at index of a cluster of the given nodes.
func (c *Client) InstallSnapshot(index uint64, nodes []*lifecycle.Node, data []byte) error {
	var members raft.Configuration
	for _, n := range nodes {
		server := raft.Server{ID: raft.ServerID(n.ServerID()), Address: raft.ServerAddress(n.Addrs.Node), Suffrage: raft.Nonvoter}
		if n.Voter {
			server.Suffrage = raft.Voter
		}
		if n.Status != lifecycle.Removed {
			members.Servers = append(members.Servers, server)
		}
	}
	request := &raft.InstallSnapshotRequest{RPCHeader: c.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: c.Term, Size: int64(len(data)),
		LastLogIndex: index, LastLogTerm: c.Term, Configuration: raft.EncodeConfiguration(members), ConfigurationIndex: index}
	var response raft.InstallSnapshotResponse
	err := c.transport.InstallSnapshot(c.to, "", request, &response, bytes.NewReader(data))
	if err == nil && !response.Success {
		return errors.New("the snapshot was ignored")
	}
	return err
}
