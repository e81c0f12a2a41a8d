package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// pipeline is Raft's pipeline with a reliable end.
//
// When a follower refuses a request, Raft stops reading answers, and its sender then waits
// for ever to send the next request (hashicorp/raft #612). The follower gets heartbeats but
// no further entries, and the leader cannot shut down. Here every answer passes a relay,
// which closes the connection after the answer that ends a pipeline. A waiting AppendEntries
// then returns an error, and Raft continues without a pipeline until the two agree again.
//
// If a connection breaks, the failed answers are not passed on, because Raft would take them
// for a sign of life and extend its leader's lease. Answers to notices are not passed on
// either, because Raft did not send them.
type pipeline struct {
	raft.AppendPipeline
	transport *Transport
	follower  raft.ServerID
	answers   chan raft.AppendFuture
	closed    chan struct{}
	once      sync.Once
	window    *window
	confirmed atomic.Pointer[time.Time] // when Raft sent the last request that got a response

	sending   chan struct{} // a lock, held by Raft's sender or a notice; a mutex would stop the fake clock of tests
	told      progress      // by the last request, if it had no entries; guarded by sending
	toldAt    time.Time     // guarded by sending
	skippedAt time.Time     // guarded by sending
	noticed   sync.Map      // *raft.AppendEntriesRequest: notices without an answer
	room      chan struct{} // tokens that limit the number of waiting notices
}

// AppendEntriesPipeline connects to a follower.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{AppendPipeline: inner, transport: t, follower: id, sending: make(chan struct{}, 1), room: make(chan struct{}, inFlight), answers: make(chan raft.AppendFuture), closed: make(chan struct{}), window: newWindow()}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		_ = inner.Close() // it has not been used
		return nil, raft.ErrTransportShutdown
	}
	t.pipelines[p] = struct{}{}
	t.work.Go(p.relay)
	return p, nil
}

func (p *pipeline) relay() {
	defer func() {
		_ = p.Close() // its sender gets an error
		p.transport.mu.Lock()
		defer p.transport.mu.Unlock()
		delete(p.transport.pipelines, p)
	}()
	for {
		select {
		case f := <-p.AppendPipeline.Consumer():
			p.window.leave(f.Start())
			p.transport.appends.record(p.follower, f.Request(), f.Start(), f.Error() == nil && f.Response().Success)
			if f.Error() != nil {
				return
			}
			if _, ours := p.noticed.LoadAndDelete(f.Request()); ours {
				continue
			}
			p.confirmed.Store(new(f.Start()))
			select {
			case p.answers <- f:
			case <-p.closed:
				return
			}
			if r := f.Response(); !r.Success || r.Term > f.Request().Term {
				return
			}
		case <-p.closed:
			return
		}
	}
}

// replicatedSince reports whether a follower has responded to a request that Raft sent after since.
func (t *Transport) replicatedSince(follower raft.ServerID, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for p := range t.pipelines {
		if sent := p.confirmed.Load(); p.follower == follower && sent != nil && sent.After(since) {
			return true
		}
	}
	return false
}

// progress is all that an AppendEntries request without entries tells a follower.
type progress struct{ term, lastIndex, lastTerm, commitIndex uint64 }

// repeatEvery is how often an idle pipeline repeats its last request, which finds a broken connection.
const repeatEvery = 500 * time.Millisecond

// spinLimit slows down a leadership transfer's loop, which repeats its request without a pause until the
// follower has stored all entries.
const spinLimit = 200 * time.Microsecond

// AppendEntries sends a request of Raft, unless it only repeats the previous one. An idle leader
// repeats it after every CommitTimeout. Heartbeats use another connection and are not affected.
// A distant follower gets every request, because they stand in for heartbeats that a lossy link delays.
//
// There is no future for a skipped request. Raft takes futures only from Consumer.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.sending <- struct{}{}
	defer func() { <-p.sending }()
	select {
	case <-p.closed:
		return nil, raft.ErrPipelineShutdown
	default:
	}
	var tells progress
	if len(args.Entries) == 0 {
		tells = progress{args.Term, args.PrevLogEntry, args.PrevLogTerm, args.LeaderCommitIndex} //nolint:forbidigo // a request field, not Raft.CommitIndex
		if tells == p.told && time.Since(p.toldAt) < repeatEvery && p.window.isNear() {
			if time.Since(p.skippedAt) < spinLimit {
				time.Sleep(spinLimit)
			}
			p.skippedAt = time.Now()
			return nil, nil
		}
	}
	p.told, p.toldAt = tells, time.Now()
	return p.send(args, resp)
}

// send needs the lock sending.
func (p *pipeline) send(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.window.enter(); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

// notify sends a notice, whose answer is dropped.
func (p *pipeline) notify(args *raft.AppendEntriesRequest) {
	defer func() { <-p.room }()
	p.noticed.Store(args, true)
	p.sending <- struct{}{}
	_, err := p.send(args, new(raft.AppendEntriesResponse))
	<-p.sending
	if err != nil {
		p.noticed.Delete(args)
		_ = p.Close() // Raft's sender gets the same error
	}
}

// Committed tells the followers at once that an entry is committed, in the name of the leader
// of the term. Raft tells them with the next entry, or after one to two CommitTimeouts.
//
// It sends an AppendEntries request without entries, as Raft itself would send it next. It
// says which entry is at the index, and that everything up to it is committed. Both always
// remain true, so a late or lost notice does no harm: a follower that has another entry
// there, or none, or is in a later term refuses it. The notice follows the entries on the
// same connection. Followers without a pipeline are only told by Raft.
func (t *Transport) Committed(term uint64, entry *raft.Log) {
	self := t.EncodePeer(t.config.Local, t.config.Address)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	for p := range t.pipelines {
		select {
		case p.room <- struct{}{}:
		default:
			continue // it has not answered so many notices already
		}
		notice := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.config.Local), Addr: self},
			Term:      term, Leader: self,
			PrevLogEntry: entry.Index, PrevLogTerm: entry.Term, LeaderCommitIndex: entry.Index,
		}
		t.work.Go(func() { p.notify(notice) })
	}
}

// Consumer returns the answers in the order of the requests.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close closes the connection and ends everything that waits for it.
func (p *pipeline) Close() (err error) {
	p.once.Do(func() {
		close(p.closed)
		p.window.close()
		err = p.AppendPipeline.Close()
	})
	return err
}
