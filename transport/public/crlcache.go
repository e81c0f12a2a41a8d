package public

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/public/internal/blobcache"
)

const (
	// maxInMemory is the size up to which a CRL or bundle is cached in memory instead of a file.
	maxInMemory = 64 << 10
	// retainReplaced is how long a replaced CRL remains a base for patches.
	retainReplaced = 15 * time.Minute
	// minDiskFree is the space that cached files leave to the Raft log and to new CRLs.
	minDiskFree = 256 << 20
)

var errEvicted = errors.New("the CRL is no longer cached")

// crlCache holds what CRL responses share. A replaced CRL survives as an open file without a name,
// so a restart leaves nothing behind.
type crlCache struct {
	smallDER, largeDER *blobcache.Cache
	smallPEM, largePEM *blobcache.Cache
	patches            *blobcache.Cache
	diskFree           func() uint64 // may be nil
	// streaming is held while encoding an uncached bundle, which limits that work to one processor.
	streaming sync.Mutex
}

func newCRLCache(clock func() time.Time, diskFree func() uint64) *crlCache {
	const mib = 1 << 20
	cache := func(maxBytes, maxBlobs int, retain time.Duration) *blobcache.Cache {
		return &blobcache.Cache{MaxBytes: int64(maxBytes), MaxBlobs: maxBlobs, Retain: retain, Clock: clock, BuildRate: rate.NewLimiter(16*mib, maxBytes)}
	}
	return &crlCache{
		diskFree: diskFree,
		smallDER: cache(16*mib, 2048, retainReplaced),
		largeDER: cache(256*mib, 64, retainReplaced),
		smallPEM: cache(16*mib, 1024, 0),
		largePEM: cache(256*mib, 32, 0),
		patches:  cache(64*mib, 1024, time.Minute),
	}
}

func (c *crlCache) diskHasRoom(size int64) bool {
	return c.diskFree == nil || c.diskFree() >= minDiskFree+uint64(size)
}

// An openCRL is one version of a CRL, in DER. The caller must release it.
type openCRL struct {
	*blobcache.Blob
	stored *crl.Published // nil for the CRL of an external parent
}

// lookup returns a current or recently replaced CRL, or nil.
func (c *crlCache) lookup(key blobcache.Key) *blobcache.Blob {
	if b := c.smallDER.Lookup(key); b != nil {
		return b
	}
	return c.largeDER.Lookup(key)
}

// open returns the current version of a stored CRL, or nil if the node has none.
func (c *crlCache) open(store *crl.Store, kid string, shard uint64) (*openCRL, error) {
	if !c.diskHasRoom(0) {
		c.largeDER.EvictUnused()
		c.largePEM.EvictUnused()
	}
	p := store.Get(kid, shard)
	if p == nil {
		return nil, nil
	}
	key := blobcache.Key{Series: kid + "." + strconv.FormatUint(shard, 10), Version: p.SHA256}
	if b := c.lookup(key); b != nil {
		return &openCRL{b, p}, nil
	}
	p, f, err := store.Open(kid, shard)
	if err != nil {
		return nil, err
	}
	key.Version = p.SHA256 // it may have been replaced since Get
	content := blobcache.Content{Data: f, Size: p.SizeBytes}
	if content.Size > maxInMemory {
		return &openCRL{c.largeDER.Add(key, content), p}, nil
	}
	defer f.Close()
	der, err := content.Bytes()
	if err != nil {
		return nil, fmt.Errorf("read a CRL: %w", err)
	}
	return &openCRL{c.smallDER.Add(key, inMemory(der)), p}, nil
}

func (c *crlCache) openParent(row *lifecycle.ParentCRL) *openCRL {
	key := blobcache.Key{Series: "parent." + strconv.FormatUint(row.First, 10), Version: sha256.Sum256(row.DER)}
	return &openCRL{Blob: c.smallDER.Add(key, inMemory(row.DER))}
}

func inMemory(b []byte) blobcache.Content {
	return blobcache.Content{Data: bytes.NewReader(b), Size: int64(len(b))}
}
