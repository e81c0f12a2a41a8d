package publish

import (
	"sync"
	"sync/atomic"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// cacheMax bounds the number of cached sets; a set of three EC keys is about 1 KiB.
const cacheMax = 8192

// Cache caches trust sets. The zero Cache is ready, and all methods may be called from any
// goroutine. An entry is reused while the View has the same index, or while none of its
// rows has a newer revision. Rows are never deleted, and a revision is the index of the
// entry that wrote the row. So {epoch, newest revision, number of rows} shows whether
// anything has changed.
type Cache struct {
	sets  sync.Map // string -> *slot
	lists sync.Map // lifecycle.KeyID -> *cachedList; only for the few keys of purpose ssh
	count atomic.Int64

	buildList sync.Mutex // makes concurrent requests wait for one build of a revocation list

	issuers atomic.Pointer[issuersOf]

	known struct {
		now   atomic.Pointer[cachedSet]
		build sync.Mutex // one rebuild at a time, because it reads every key
	}
}

// issuersOf has the token issuers of a well-known set.
type issuersOf struct {
	set     *TrustSet
	issuers []*TokenIssuer
}

// TokenIssuers is the function TokenIssuers with a cache. It depends on the same rows as the
// well-known set.
func (c *Cache) TokenIssuers(view *state.View) ([]*TokenIssuer, error) {
	set, err := c.WellKnown(view)
	if err != nil {
		return nil, err
	}
	if known := c.issuers.Load(); known != nil && known.set == set {
		return known.issuers, nil
	}
	all, err := TokenIssuers(view)
	if err != nil {
		return nil, err
	}
	c.issuers.Store(&issuersOf{set, all})
	return all, nil
}

// slot has the newest set of one key.
type slot struct{ now atomic.Pointer[cachedSet] }

// cachedSet is a set with the newest position at which it is known to be correct.
type cachedSet struct {
	epoch, index uint64
	rows         rowStamp
	set          *TrustSet
}

// rowStamp identifies the rows that a set was made from.
type rowStamp struct {
	newest, count uint64
}

func (s *rowStamp) row(rev uint64) { s.newest, s.count = max(s.newest, rev), s.count+1 }

func (s *rowStamp) key(view *state.View, k *lifecycle.Key) {
	s.row(k.Rev)
	for _, v := range view.Versions(k.ID) {
		s.row(v.Rev)
		for _, i := range view.Instances(k.ID, v.Number) {
			s.row(i.Rev)
		}
	}
}

// at reports whether the entry is known to be correct at the position.
func (s *cachedSet) at(p state.Position) bool {
	return s != nil && s.epoch == p.Epoch && s.index == p.Index
}

// Set is the function Set with a cache.
func (c *Cache) Set(view *state.View, name lifecycle.KeyID) (*TrustSet, error) {
	p := view.Position()
	found, ok := c.sets.Load(name)
	if ok {
		if e := found.(*slot).now.Load(); e.at(p) {
			return e.set, nil
		}
	}
	k := view.Key(name)
	if k == nil {
		return Set(view, name) // the refusal; a name that is no key is never remembered
	}
	if !ok {
		if found, ok = c.sets.LoadOrStore(name, new(slot)); !ok && c.count.Add(1) > cacheMax {
			c.evict(name)
		}
	}
	var rows rowStamp
	rows.key(view, k)
	return renew(&found.(*slot).now, p, rows, func() (*TrustSet, error) { return Set(view, name) })
}

// WellKnown is the function WellKnown with a cache. At a new position it looks at every key
// once.
func (c *Cache) WellKnown(view *state.View) (*TrustSet, error) {
	p := view.Position()
	if e := c.known.now.Load(); e.at(p) {
		return e.set, nil
	}
	c.known.build.Lock()
	defer c.known.build.Unlock()
	if e := c.known.now.Load(); e.at(p) {
		return e.set, nil
	}
	var rows rowStamp
	view.EachKey("", func(k *lifecycle.Key) bool {
		// A key that is not in this set only counts with its own revision, because joining
		// the set is a change of its row.
		if wellKnown(k) {
			rows.key(view, k)
		} else {
			rows.row(k.Rev)
		}
		return true
	})
	return renew(&c.known.now, p, rows, func() (*TrustSet, error) { return WellKnown(view) })
}

// renew stamps the remembered set with the position when its rows are the same, or
// builds it. A reader of an older View gets its own answer and leaves the newer one
// in place.
func renew(place *atomic.Pointer[cachedSet], p state.Position, rows rowStamp, build func() (*TrustSet, error)) (*TrustSet, error) {
	old := place.Load()
	e := &cachedSet{epoch: p.Epoch, index: p.Index, rows: rows}
	if old != nil && old.epoch == p.Epoch && old.rows == rows {
		e.set = old.set
	} else {
		var err error
		if e.set, err = build(); err != nil {
			return nil, err
		}
	}
	if old == nil || old.epoch < p.Epoch || old.epoch == p.Epoch && old.index < p.Index {
		place.CompareAndSwap(old, e) // losing to another reader only costs a rebuild
	}
	return e.set, nil
}

// Drop removes all entries. After a fence has passed, nothing older may be served. A reader
// with an older View makes its own answer.
func (c *Cache) Drop() {
	c.sets.Clear()
	c.lists.Clear()
	c.count.Store(0)
	c.known.now.Store(nil)
	c.issuers.Store(nil)
}

// evict removes one key other than keep.
func (c *Cache) evict(keep lifecycle.KeyID) {
	c.sets.Range(func(name, _ any) bool {
		if name.(lifecycle.KeyID) == keep {
			return true
		}
		if _, loaded := c.sets.LoadAndDelete(name); loaded {
			c.count.Add(-1)
		}
		return false
	})
}
