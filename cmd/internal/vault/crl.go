package vault

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/cmd/internal/inproc"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
)

func (c *call) crlDER() error       { return c.serveCRL(cmp.Or(c.importedCA(), c.currentCA())) }
func (c *call) issuerCRLDER() error { return c.serveCRL(c.currentCA()) }

func (c *call) serveCRL(ca *lifecycle.CACert) error {
	if ca == nil {
		return errNoCA(c.target)
	}
	if err := c.checkMountable(); err != nil {
		return err
	}
	return c.servePublic(crl.Path(ca.Issuer, ca.KID, 0))
}

// currentCA returns the CA certificate of the active version, or else the newest, because a CRL stays
// valid while its issuer is suspended.
func (c *call) currentCA() (current *lifecycle.CACert) {
	issuer := lifecycle.KeyID(c.target)
	for _, ca := range c.view.CACerts(issuer) {
		if active := c.view.Key(issuer).Active; active == 0 || ca.Version <= active {
			current = ca
		}
	}
	return current
}

// bundlePath is where the public listener serves the CRLs of all versions, and those of the CAs above.
func (c *call) bundlePath() string { return "/crl/" + c.target + ".pem" }

func (c *call) crlPEM() error           { return c.servePublic(c.bundlePath()) }
func (c *call) crlAsCertificate() error { return c.serveBundleAs("certificate") }
func (c *call) issuerCRLJSON() error    { return c.serveBundleAs("crl") }

// serveBundleAs responds with the CRL bundle in a JSON field. It streams, because the caller is
// anonymous and a CRL can have a million entries.
func (c *call) serveBundleAs(field string) error {
	// The caller's headers could select a range, a compression or an empty response.
	r := http.Request{Method: http.MethodGet, URL: &url.URL{Path: c.bundlePath()}, Header: http.Header{}, RemoteAddr: c.r.RemoteAddr, TLS: c.r.TLS}
	if c.r.Method == http.MethodHead { // otherwise, the node would encode a bundle that the caller need not download
		r.Method = http.MethodHead
	}
	out := &fieldWriter{ResponseWriter: c.w, field: field}
	w := inproc.NewStream(out, http.Header{})
	c.Public.ServeHTTP(w, r.WithContext(c.r.Context()))
	if w.Status() != http.StatusOK {
		return w.Failure()
	}
	out.finish()
	return nil
}

// A fieldWriter sends ASCII text as the only field of a response's data. WriteHeader and finish
// ignore write errors, which mean that the caller has gone.
type fieldWriter struct {
	http.ResponseWriter
	field string
}

func (w *fieldWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *fieldWriter) WriteHeader(status int) {
	transport.JSON(w.Header())
	w.Header().Set("Transfer-Encoding", "chunked") // subjects the response to the limits on anonymous downloads
	w.ResponseWriter.WriteHeader(status)
	_, _ = fmt.Fprintf(w.ResponseWriter, `{"lease_id":"","renewable":false,"lease_duration":0,"data":{%q:"`, w.field)
}

func (w *fieldWriter) Write(text []byte) (n int, err error) {
	for chunk := range slices.Chunk(text, 32<<10) {
		quoted, err := json.Marshal(string(chunk))
		if err != nil {
			return n, err
		}
		if _, err := w.ResponseWriter.Write(quoted[1 : len(quoted)-1]); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}

func (w *fieldWriter) finish() { _, _ = io.WriteString(w.ResponseWriter, `"}}`) }
