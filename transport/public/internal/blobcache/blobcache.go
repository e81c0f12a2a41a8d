// Package blobcache shares immutable response bodies, in files or in memory, among requests.
//
// A blob that is in use is never evicted and counts toward the limits. Slow readers therefore
// cannot make a node hold two copies of anything.
package blobcache

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// retryAfter is how long the error of a failed build is cached.
const retryAfter = time.Minute

// ErrLimit is returned when a build would exceed the cache's size or build rate.
var ErrLimit = errors.New("the cache is at its limit")

// A Key identifies a blob.
type Key struct {
	Series  string // a new Version supersedes the others of its series
	Version [sha256.Size]byte
	Base    [sha256.Size]byte // of a patch; otherwise zero
}

// Content is the data of a blob. If Data is an io.Closer, eviction closes it.
type Content struct {
	Data io.ReaderAt
	Size int64
}

// Reader returns a reader with its own offset.
func (c Content) Reader() *io.SectionReader { return io.NewSectionReader(c.Data, 0, c.Size) }

// Bytes returns a copy of the data.
func (c Content) Bytes() ([]byte, error) {
	b := make([]byte, c.Size)
	_, err := io.ReadFull(c.Reader(), b)
	return b, err
}

func (c Content) close() {
	if closer, ok := c.Data.(io.Closer); ok {
		_ = closer.Close() // the data is discarded
	}
}

// A Blob is cached content. Each caller that obtains one must call Release once.
type Blob struct {
	Content
	Key Key

	cache      *Cache
	ready      chan struct{} // closed when Content and err are final
	err        error
	users      int
	lastUse    uint64
	evictAfter time.Time // zero unless it is superseded or has failed
}

// Release allows the blob to be evicted.
func (b *Blob) Release() {
	b.cache.mu.Lock()
	defer b.cache.mu.Unlock()
	b.users--
}

// A Cache holds the most recently used blobs. It is safe for concurrent use.
type Cache struct {
	MaxBytes int64
	MaxBlobs int
	// Retain is how long a superseded blob stays if there is room. The next insertion after that evicts it.
	Retain time.Duration
	// BuildRate limits the bytes that builds process, even if callers cycle through more blobs than fit.
	BuildRate *rate.Limiter
	Clock     func() time.Time

	building sync.Mutex // held by the one build that runs

	mu    sync.Mutex // protects the fields below, and all changes to blobs
	blobs map[Key]*Blob
	bytes int64
	uses  uint64
}

// Lookup returns a finished blob, or nil.
func (c *Cache) Lookup(key Key) *Blob {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.blobs[key]; b != nil && b.Data != nil {
		return c.use(b)
	}
	return nil
}

// Add takes ownership of content that already exists. It exceeds the limits if all other blobs are
// in use. A key must not be passed to both Add and Build.
func (c *Cache) Add(key Key, content Content) *Blob {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.blobs[key]; b != nil {
		content.close()
		return c.use(b)
	}
	c.makeRoom(key, content.Size)
	return c.insert(key, content)
}

// Build returns the blob of key, and calls build if it is missing. size is what build processes,
// and at least what it returns. The build continues for other callers if ctx ends.
func (c *Cache) Build(ctx context.Context, key Key, size int64, build func() (Content, error)) (*Blob, error) {
	b := c.start(key, size, build)
	if b == nil {
		return nil, ErrLimit
	}
	select {
	case <-b.ready: // without ctx.Done, with which a request gives up its admission slot
	default:
		select {
		case <-b.ready:
		case <-ctx.Done():
			b.Release()
			return nil, ctx.Err()
		}
	}
	if b.err != nil {
		b.Release()
		return nil, b.err
	}
	return b, nil
}

func (c *Cache) start(key Key, size int64, build func() (Content, error)) *Blob {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.Clock()
	if b := c.blobs[key]; b != nil {
		if b.err == nil || now.Before(b.evictAfter) {
			return c.use(b)
		}
		c.evict(b)
	}
	if size > c.MaxBytes || c.BuildRate.TokensAt(now) < float64(size) || !c.makeRoom(key, size) {
		return nil
	}
	c.BuildRate.ReserveN(now, int(size))
	b := c.insert(key, Content{Size: size}) // this use is the build's
	go c.run(b, build)
	return c.use(b)
}

func (c *Cache) run(b *Blob, build func() (Content, error)) {
	c.building.Lock()
	content, err := build()
	c.building.Unlock()

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		content, b.evictAfter = Content{}, c.Clock().Add(retryAfter)
	}
	c.bytes += content.Size - b.Size
	b.Content, b.err = content, err
	b.users--
	close(b.ready)
}

func (c *Cache) use(b *Blob) *Blob {
	c.uses++
	b.users, b.lastUse = b.users+1, c.uses
	return b
}

func (c *Cache) insert(key Key, content Content) *Blob {
	if c.blobs == nil {
		c.blobs = map[Key]*Blob{}
	}
	b := &Blob{Content: content, Key: key, cache: c, ready: make(chan struct{})}
	c.blobs[key] = b
	c.bytes += content.Size
	return c.use(b)
}

// makeRoom evicts outdated and then least recently used blobs, and reports whether a new one fits.
func (c *Cache) makeRoom(key Key, size int64) bool {
	now := c.Clock()
	for _, b := range c.blobs {
		if b.Key.Series == key.Series && b.Key.Version != key.Version && b.evictAfter.IsZero() {
			b.evictAfter = now.Add(c.Retain)
		}
		if b.users == 0 && !b.evictAfter.IsZero() && !now.Before(b.evictAfter) {
			c.evict(b)
		}
	}
	for c.bytes+size > c.MaxBytes || len(c.blobs) >= c.MaxBlobs {
		var oldest *Blob
		for _, b := range c.blobs {
			if b.users == 0 && (oldest == nil || b.lastUse < oldest.lastUse) {
				oldest = b
			}
		}
		if oldest == nil {
			return false
		}
		c.evict(oldest)
	}
	return true
}

// EvictUnused frees all content that is not in use.
func (c *Cache) EvictUnused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.blobs {
		if b.users == 0 && b.err == nil {
			c.evict(b)
		}
	}
}

func (c *Cache) evict(b *Blob) {
	delete(c.blobs, b.Key)
	c.bytes -= b.Size
	b.close()
}
