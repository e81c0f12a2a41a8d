//go:build linux && cgo

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-project/chancery/client"
)

// followerSpec describes the verifiers of one child process.
type followerSpec struct {
	API, Public   []string
	CAFile, Token string
	CacheDir      string // of the member list, as the CLI has one
	Poll          time.Duration
	First, Count  int
}

// followerCommand is what the parent sends to that process.
type followerCommand int

const (
	startFollowers     followerCommand = iota // confirm the trust set, a few at a time, and follow it
	reconnectFollowers                        // close all connections, and fetch the trust set at once
	closeAPI                                  // as the idle timeout does between two confirmations
	reportOnly
)

// followerReport is the response to every command.
type followerReport struct {
	Distrusted  []time.Time   // when each verifier last removed all keys that it had trusted
	Dropped     int64         // connections that failed or were closed by a client since the last report
	CPU         time.Duration // since the process started
	Reconnected int64
	Confirmed   int64 // different trust sets per verifier, since the last report
}

// verifier is one machine of the fleet.
type verifier struct {
	follower   client.Follower
	stop       func() // ends Follower.Run and waits for it
	dropped    atomic.Int64
	confirmed  confirmationCounter
	onResponse atomic.Pointer[context.CancelFunc]

	mu         sync.Mutex // guards what follows
	conns      map[*verifierConn]bool
	kids       []string
	distrusted time.Time
}

// runFollowers is a child that runs verifiers.
func runFollowers([]string) error {
	// A collection stalls all verifiers of this process for many seconds, which separate machines would not
	// experience. It runs before each measurement instead.
	const memoryLimit = 1 << 30
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(memoryLimit)
	var spec followerSpec
	var all []*verifier
	return answerJSON(&spec, func(command followerCommand) (r followerReport, err error) {
		var group errgroup.Group
		var reconnected atomic.Int64
		if command == startFollowers {
			group.SetLimit(32)
			for n := range spec.Count {
				v := &verifier{conns: map[*verifierConn]bool{}}
				all = append(all, v)
				group.Go(func() error { return v.start(spec, spec.First+n) })
			}
			if err := group.Wait(); err != nil {
				return r, err
			}
		}
		for _, v := range all {
			switch command {
			case startFollowers:
				group.Go(func() error { return v.settle(spec) })
			case reconnectFollowers:
				group.Go(func() error {
					if v.reconnect(spec) {
						reconnected.Add(1)
					}
					return nil
				})
			case closeAPI:
				v.disconnect(spec.API)
			}
		}
		err = group.Wait()
		if command == closeAPI {
			runtime.GC()
		}
		r.CPU, r.Reconnected = selfCPU(), reconnected.Load()
		for _, v := range all {
			v.mu.Lock()
			r.Distrusted = append(r.Distrusted, v.distrusted)
			v.mu.Unlock()
			r.Dropped += v.dropped.Swap(0)
			r.Confirmed += v.confirmed.trustSets.Swap(0)
		}
		return r, err
	})
}

func (v *verifier) start(spec followerSpec, n int) error {
	rotated := func(addrs []string) []string { return slices.Concat(addrs[n%nodes:], addrs[:n%nodes]) }
	c, err := client.New(client.Config{Addrs: rotated(spec.API), Public: rotated(spec.Public), CAFile: spec.CAFile, CacheDir: spec.CacheDir, Token: spec.Token, Dial: v.dial, OnAnswer: v.responded})
	if err != nil {
		return err
	}
	v.follower = client.Follower{Client: c, Consumer: fleetConsumer, Key: fleetKey, Instance: fmt.Sprint("host-", n), Install: v.install, Every: spec.Poll}
	v.follower.Log = slog.New(&v.confirmed)
	ctx := context.Background()
	err = eventually(ctx, func() error { _, err := v.follower.Step(ctx); return err })
	if err == nil && len(c.Members()) == 0 {
		err = eventually(ctx, func() error { return c.RefreshMembers(ctx) })
	}
	v.disconnect(spec.API)
	return err
}

// settle lets the client select its nearest node, as it does in its first minute, and closes the
// connections that the idle timeout would.
func (v *verifier) settle(spec followerSpec) error {
	v.follower.Client.Addrs()
	time.Sleep(100 * time.Millisecond)
	v.disconnect(spec.Public)
	ctx := context.Background()
	err := eventually(ctx, func() error { _, err := v.follower.Step(ctx); return err })
	v.follow()
	return err
}

func (v *verifier) follow() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- v.follower.Run(ctx) }()
	v.stop = func() { cancel(); <-done }
}

// reconnect restarts the Follower, which bypasses its jitter, so that all connections arrive together.
// It reports whether a node has responded.
func (v *verifier) reconnect(spec followerSpec) bool {
	v.stop()
	v.disconnect(slices.Concat(spec.API, spec.Public))
	v.dropped.Store(0)
	ctx, cancel := context.WithTimeout(context.Background(), fleetTimeout)
	defer cancel()
	v.onResponse.Store(&cancel)
	v.follow()
	<-ctx.Done()
	return errors.Is(ctx.Err(), context.Canceled)
}

func (v *verifier) responded(string, http.Header) {
	if notify := v.onResponse.Load(); notify != nil {
		(*notify)()
	}
}

func (v *verifier) install(_ context.Context, set *client.KeySet, _ []byte) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	kids := set.KIDs()
	if len(v.kids) > 0 && !slices.ContainsFunc(kids, func(kid string) bool { return slices.Contains(v.kids, kid) }) {
		v.distrusted = time.Now()
	}
	v.kids = kids
	return nil
}

func (v *verifier) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Control: limitConnectTime}).DialContext(ctx, network, addr)
	if err != nil {
		v.dropped.Add(1)
		return nil, err
	}
	c := &verifierConn{Conn: conn, owner: v, addr: addr}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.conns[c] = true
	return c, nil
}

// limitConnectTime lets the kernel enforce the SDK's timeout of 3 s. Go's own would expire on established
// connections, because this process makes each verifier wait for thousands of others.
func limitConnectTime(_, _ string, c syscall.RawConn) error {
	const retransmissions = 1 // after 1 s; the kernel then waits for 2 s more
	var err error
	controlErr := c.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_SYNCNT, retransmissions)
	})
	return errors.Join(controlErr, err)
}

// disconnect closes the connections to some addresses, without counting them as dropped.
func (v *verifier) disconnect(addrs []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.conns, func(c *verifierConn, _ bool) bool {
		if !slices.Contains(addrs, c.addr) {
			return false
		}
		_ = c.Conn.Close() // the client connects again
		return true
	})
}

// verifierConn counts as dropped if the client uses and then closes it, which it does after an error,
// a timeout or a report. Unused connections only measure the distance to a node.
type verifierConn struct {
	net.Conn
	owner *verifier
	addr  string
	used  atomic.Bool
}

func (c *verifierConn) Write(p []byte) (int, error) {
	c.used.Store(true)
	return c.Conn.Write(p)
}

func (c *verifierConn) Close() error {
	c.owner.mu.Lock()
	if c.owner.conns[c] && c.used.Load() {
		c.owner.dropped.Add(1)
	}
	delete(c.owner.conns, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}
