package public

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// pathLists serves one file with all CRLs that a server needs for an issuer.
const pathLists = "/crl/{file}" // {name}.pem

// lists serves the CRLs of all instances of an issuer and of the CAs above it, in PEM,
// because servers that read a CRL file need one for each certificate of a chain.
func (c *call) lists() error {
	if err := c.CRLGate.CheckNode(); err != nil {
		return withheldError(err)
	}
	if err := c.StartGate.Await(c.r.Context()); err != nil {
		return withheldError(err)
	}
	name, ok := strings.CutSuffix(c.r.PathValue("file"), ".pem")
	v := c.Ledger.View()
	if c.CRLs == nil || !ok || v.Issuer(lifecycle.KeyID(name)) == nil {
		return wire.Errorf(wire.NotFound, "there is no path %.100q", c.r.URL.Path)
	}
	open, err := c.openLists(v, lifecycle.KeyID(name))
	defer func() {
		for _, l := range open {
			_ = l.file.Close() // it was only read
		}
	}()
	if err != nil {
		return fmt.Errorf("serve CRLs: %w", err)
	}
	// The parent's CRL alone is worth serving, because it may revoke the issuer's only CA.
	parents := parentCRLs(v, lifecycle.KeyID(name), instant(c.Clock()))
	if len(open)+len(parents) == 0 {
		return wire.Errorf(wire.NotFound, "this node has no CRL of %s yet", name)
	}
	hash, size := sha256.New(), int64(0)
	var soonest time.Time // zero if only the parent has a CRL, which then is not cached
	for _, l := range open {
		_, _ = io.WriteString(hash, l.ETag) // a hash never fails
		size += pemSize(l.SizeBytes)
		if soonest.IsZero() || l.NextUpdate.Before(soonest) {
			soonest = l.NextUpdate
		}
	}
	for _, p := range parents {
		_, _ = hash.Write(p.DER)
		size += pemSize(int64(len(p.DER)))
	}
	h := c.w.Header()
	etag := `"` + hex.EncodeToString(hash.Sum(nil)[:16]) + `"`
	h["Content-Type"], h["X-Content-Type-Options"], h["Etag"], h["Cache-Control"] = pemType, nosniff, []string{etag}, noStore
	if left := int(soonest.Sub(c.Clock()) / time.Second); left > 0 {
		h["Cache-Control"] = []string{"public, max-age=" + strconv.Itoa(min(left, 60)) + ", must-revalidate"}
	}
	if matches(c.r.Header["If-None-Match"], etag) {
		c.status = http.StatusNotModified
		c.w.WriteHeader(c.status)
		return nil
	}
	h["Content-Length"] = []string{strconv.FormatInt(size, 10)}
	c.status = http.StatusOK
	c.w.WriteHeader(c.status)
	if c.r.Method == http.MethodHead {
		return nil
	}
	for _, l := range open {
		if err := writePEM(c.w, l.file); err != nil {
			panic(http.ErrAbortHandler) // a partial file must not look complete
		}
	}
	for _, p := range parents {
		if err := writePEM(c.w, bytes.NewReader(p.DER)); err != nil {
			panic(http.ErrAbortHandler)
		}
	}
	return nil
}

type openList struct {
	*crl.Published
	file *os.File
}

// openLists opens the CRLs of an issuer's instances, under former names too, and of the CAs above it. Expired ones are
// included, so that a server reports an expired CRL and not a missing one.
func (c *call) openLists(v *state.View, name lifecycle.KeyID) (open []openList, err error) {
	now := instant(c.Clock())
	for _, issuer := range v.ChainIssuers(name, now) {
		for _, ca := range v.CACerts(issuer) {
			if now > ca.NotAfter {
				continue
			}
			kids, err := crl.KIDs(v, ca)
			if err != nil {
				return open, err
			}
			for _, kid := range kids {
				if err := checkCRLCurrent(v, ca, c.CRLs.Get(kid, 0)); err != nil {
					return open, err
				}
				if err := c.CRLGate.Check(kid, 0); err != nil {
					if len(v.CASigners(ca)) == 0 {
						continue // may never be replaced, so it must not block the other CRLs
					}
					return open, withheldError(err)
				}
				p, f, err := c.CRLs.Open(kid, 0)
				if err != nil {
					return open, err
				}
				if p != nil {
					open = append(open, openList{p, f})
				}
			}
		}
	}
	return open, nil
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
