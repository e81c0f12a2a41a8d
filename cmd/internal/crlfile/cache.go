package crlfile

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/transport/wire"
)

// A Cache records what each server last sent, so that only changes are downloaded. Its content is
// verified like a download in every run, and losing it only costs traffic. It is safe for concurrent use.
type Cache struct {
	path string

	mu       sync.Mutex
	listings map[string]listing // by Response.Source
	crls     map[string][]byte  // by digestOf
	saved    [sha256.Size]byte  // of the file's content
}

// A listing describes one version of what a server offers.
type listing struct {
	wire.CRLIndex
	ETag string `json:"etag"`
	// Downloaded is zero if the server sent an index. Otherwise it is when the server sent the whole file.
	Downloaded time.Time `json:"downloaded,omitzero"`
}

type cacheFile struct {
	Listings map[string]listing `json:"listings"`
	// CRLs are offered by a server but not installed, such as those of a lagging node.
	CRLs [][]byte `json:"crls"`
}

func digestOf(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

func newCache() *Cache { return &Cache{listings: map[string]listing{}, crls: map[string][]byte{}} }

// OpenCache reads the cache at path, which complements the installed CRLs. It ignores a missing
// or damaged file.
func OpenCache(path string, installed [][]byte) *Cache {
	c := newCache()
	c.path = path
	c.add(installed...)
	var file cacheFile
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &file) == nil {
		maps.Copy(c.listings, file.Listings)
		c.add(file.CRLs...)
		c.saved = sha256.Sum256(text)
	}
	return c
}

// Save evicts all but the latest responses and the installed CRLs, and writes the file if it changed.
// It retains the listings of a URL that is down, and all listings if every URL is down, so that an
// outage does not erase their signers.
func (c *Cache) Save(responses []*Response, installed [][]byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	file, crls, room := cacheFile{Listings: map[string]listing{}}, map[string][]byte{}, MaxFile
	for _, der := range installed {
		crls[digestOf(der)] = der
	}
	for _, r := range responses {
		l, ok := c.listings[r.Source]
		if !ok {
			continue
		}
		file.Listings[r.Source] = l
		for _, entry := range l.CRLs {
			if der := c.crls[entry.SHA256]; len(r.CRLs) > 0 && der != nil && crls[entry.SHA256] == nil && len(der) <= room {
				crls[entry.SHA256], file.CRLs = der, append(file.CRLs, der)
				room -= len(der)
			}
		}
	}
	down := map[string]bool{} // by URL
	for _, r := range responses {
		u := urlOfSource(r.Source)
		wasDown, seen := down[u]
		down[u] = len(r.CRLs) == 0 && (wasDown || !seen)
	}
	allDown := !slices.ContainsFunc(responses, func(r *Response) bool { return len(r.CRLs) > 0 })
	for source, l := range c.listings {
		if allDown || down[urlOfSource(source)] {
			file.Listings[source] = l
		}
	}
	c.listings, c.crls = file.Listings, crls
	text, err := json.Marshal(file)
	sum := sha256.Sum256(text)
	if err != nil || sum == c.saved {
		return err
	}
	// A URL can contain a secret.
	if err := (osfile.AtomicWriter{Perm: 0o600, Sync: osfile.SyncIfSupported}).WriteFile(c.path, text); err != nil {
		return err
	}
	c.saved = sum
	return nil
}

func urlOfSource(source string) string {
	u, _, _ := strings.Cut(source, addressSeparator)
	return u
}

// Signers returns the CA certificates that the servers last listed. They have not been verified.
func (c *Cache) Signers() (signers []wire.CRLSigner) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.listings {
		signers = append(signers, l.Signers...)
	}
	return signers
}

func (c *Cache) add(ders ...[]byte) (entries []wire.IndexedCRL) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, der := range ders {
		entry := wire.IndexedCRL{SHA256: digestOf(der), SizeBytes: int64(len(der))}
		c.crls[entry.SHA256], entries = der, append(entries, entry)
	}
	return entries
}

// resolve returns the cached CRLs among entries, and the other entries.
func (c *Cache) resolve(entries []wire.IndexedCRL) (ders [][]byte, missing []wire.IndexedCRL) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := map[string]bool{} // a small index must not cause work by repeating a large CRL
	for _, entry := range entries {
		switch der := c.crls[entry.SHA256]; {
		case seen[entry.SHA256]:
		case der == nil:
			missing = append(missing, entry)
		default:
			ders = append(ders, der)
		}
		seen[entry.SHA256] = true
	}
	return ders, missing
}

func (c *Cache) listing(source string) listing {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.listings[source]
}

func (c *Cache) setListing(source string, l listing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listings[source] = l
}

// patchBase returns a cached CRL of a series, or nil. It prefers the one that source listed, which
// that server is most likely to have retained.
func (c *Cache) patchBase(source, series string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range slices.AppendSeq([]listing{c.listings[source]}, maps.Values(c.listings)) {
		for _, entry := range l.CRLs {
			if der := c.crls[entry.SHA256]; der != nil && entry.Series == series {
				return der
			}
		}
	}
	return nil
}
