package public

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"math/bits"
	"net/http"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-project/chancery/transport/public/internal/blobcache"
	"github.com/chancery-project/chancery/transport/wire"
)

// minPatched is the size below which a patch saves too little to be worth computing.
const minPatched = 4 << 10

// patchTo returns a patch from the caller's version of a CRL to target, or nil if the caller must
// get the whole CRL. It builds patches only from a cached version to the current one. Otherwise, a
// caller could use up the build rate by requesting every pair of versions.
func (c *call) patchTo(target *blobcache.Blob, current bool) *blobcache.Blob {
	digest, ok := availableDictionary(c.r.Header)
	if !ok || target.Size < minPatched {
		return nil
	}
	cache := c.crlCache
	base := cache.lookup(blobcache.Key{Series: target.Key.Series, Version: digest})
	if base == nil {
		return nil
	}
	defer base.Release()
	if target.Size > wire.MaxPatchedSize(base.Size) {
		return nil
	}
	key := target.Key
	key.Base = digest
	if !current {
		return cache.patches.Lookup(key)
	}
	patch, err := cache.patches.Build(c.r.Context(), key, target.Size, func() (blobcache.Content, error) {
		return cache.buildPatch(base.Key, target.Key)
	})
	if err != nil {
		c.Logger.Debug("sending a whole CRL instead of a patch", "err", err)
	}
	return patch
}

func (c *crlCache) buildPatch(base, target blobcache.Key) (blobcache.Content, error) {
	from, err := c.read(base)
	if err != nil {
		return blobcache.Content{}, err
	}
	to, err := c.read(target)
	if err != nil {
		return blobcache.Content{}, err
	}
	// Each level indexes a dictionary only up to some size. Beyond it, a patch has megabytes.
	level := zstd.SpeedBetterCompression
	if len(from) > 8<<20 {
		level = zstd.SpeedBestCompression
	}
	// The window must reach from an entry back to the same entry in the base.
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderDictRaw(0, from), zstd.WithEncoderLevel(level),
		zstd.WithWindowSize(1<<bits.Len(uint(max(len(from), len(to))))), zstd.WithSingleSegment(true),
		zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return blobcache.Content{}, err
	}
	patch := encoder.EncodeAll(to, append([]byte(wire.PatchMagic), base.Version[:]...))
	if len(patch) >= len(to) {
		return blobcache.Content{}, errors.New("the patch is no smaller than the CRL")
	}
	return inMemory(patch), nil
}

func (c *crlCache) read(key blobcache.Key) ([]byte, error) {
	b := c.lookup(key)
	if b == nil {
		return nil, errEvicted
	}
	defer b.Release()
	return b.Bytes()
}

// availableDictionary returns the digest of the caller's CRL, if the caller accepts a patch.
func availableDictionary(h http.Header) (digest [sha256.Size]byte, ok bool) {
	text, opened := strings.CutPrefix(h.Get("Available-Dictionary"), ":")
	text, closed := strings.CutSuffix(text, ":")
	raw, err := base64.StdEncoding.DecodeString(text)
	if !opened || !closed || err != nil || len(raw) != sha256.Size {
		return digest, false
	}
	return [sha256.Size]byte(raw), accepts(h["Accept-Encoding"], wire.PatchEncoding)
}

// accepts reports whether an Accept or Accept-Encoding header lists value with a weight above zero.
func accepts(header []string, value string) bool {
	for _, line := range header {
		for item := range strings.SplitSeq(strings.ToLower(line), ",") {
			name, parameter, _ := strings.Cut(item, ";")
			if strings.TrimSpace(name) != value {
				continue
			}
			text, weighted := strings.CutPrefix(strings.TrimSpace(parameter), "q=")
			weight, err := strconv.ParseFloat(text, 64)
			return !weighted || err == nil && weight > 0
		}
	}
	return false
}
