package public

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"sync"

	"github.com/chancery-project/chancery/transport/public/internal/blobcache"
)

// sendPEM sends a bundle, which is encoded once per version unless the cache or the disk is full.
func (c *call) sendPEM(key blobcache.Key, crls crlBundle) {
	var size int64
	for _, l := range crls {
		size += pemSize(l.Size)
	}
	p, cache, build := c.Public, c.crlCache.smallPEM, (*Public).encodeInMemory
	if size > maxInMemory {
		cache, build = c.crlCache.largePEM, (*Public).encodeToFile
	}
	text, err := cache.Build(c.r.Context(), key, size, func() (blobcache.Content, error) {
		content, err := build(p, crls, size)
		if err != nil {
			p.Logger.Warn("cannot cache a CRL bundle, so its downloads are slower", "key", key.Series, "err", err)
		}
		return content, err
	})
	if err == nil {
		defer text.Release()
		c.sendContent(pemType, text.Content)
		return
	}
	c.sendStream(pemType, size, func() error {
		c.crlCache.streaming.Lock()
		defer c.crlCache.streaming.Unlock()
		return c.crlCache.writeBundle(unlockingWriter{c.w, &c.crlCache.streaming}, crls)
	})
}

// unlockingWriter releases a lock during each write, so that a slow reader does not hold it.
type unlockingWriter struct {
	w    io.Writer
	held *sync.Mutex
}

func (u unlockingWriter) Write(p []byte) (int, error) {
	u.held.Unlock()
	defer u.held.Lock()
	return u.w.Write(p)
}

func (p *Public) encodeInMemory(crls crlBundle, size int64) (blobcache.Content, error) {
	text := bytes.NewBuffer(make([]byte, 0, size))
	err := p.crlCache.writeBundle(text, crls)
	return inMemory(text.Bytes()), err
}

func (p *Public) encodeToFile(crls crlBundle, size int64) (blobcache.Content, error) {
	if !p.crlCache.diskHasRoom(size) {
		return blobcache.Content{}, errors.New("the disk is almost full")
	}
	f, err := p.CRLs.CreateTemp()
	if err != nil {
		return blobcache.Content{}, err
	}
	if err := p.crlCache.writeBundle(f, crls); err != nil {
		_ = f.Close() // the file is discarded
		return blobcache.Content{}, err
	}
	return blobcache.Content{Data: f, Size: size}, nil
}

// writeBundle looks each CRL up again, because a build can outlive the request that opened them.
func (c *crlCache) writeBundle(w io.Writer, crls crlBundle) error {
	for _, l := range crls {
		der := c.lookup(l.Key)
		if der == nil {
			return errEvicted
		}
		err := writePEM(w, der.Reader())
		der.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

const (
	listBegins = "-----BEGIN X509 CRL-----\n"
	listEnds   = "-----END X509 CRL-----\n"
	pemLine    = 64 // characters of base64
)

// pemSize returns the size in PEM of so many bytes of DER.
func pemSize(der int64) int64 {
	text := (der + 2) / 3 * 4
	return int64(len(listBegins)+len(listEnds)) + text + (text+pemLine-1)/pemLine
}

// writePEM writes a CRL in the format of encoding/pem without holding it in memory, because a
// CRL can have 40 MB.
func writePEM(w io.Writer, der io.Reader) error {
	out := bufio.NewWriterSize(w, 32<<10)
	lines := &lineWriter{w: out}
	text := base64.NewEncoder(base64.StdEncoding, lines)
	_, _ = out.WriteString(listBegins) // Flush returns the error
	if _, err := io.Copy(text, der); err != nil {
		return err
	}
	if err := text.Close(); err != nil {
		return err
	}
	if lines.in > 0 {
		_ = out.WriteByte('\n') // Flush returns the error
	}
	_, _ = out.WriteString(listEnds) // Flush returns the error
	return out.Flush()
}

// lineWriter breaks base64 into lines of pemLine characters.
type lineWriter struct {
	w  *bufio.Writer
	in int // characters in the current line
}

func (l *lineWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(len(p), n+pemLine-l.in)]
		if _, err := l.w.Write(part); err != nil {
			return n, err
		}
		n, l.in = n+len(part), l.in+len(part)
		if l.in == pemLine {
			if err := l.w.WriteByte('\n'); err != nil {
				return n, err
			}
			l.in = 0
		}
	}
	return n, nil
}
