package est

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/cmd/internal/inproc"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	typePKCS10   = "application/pkcs10"
	maxBodyBytes = 64 << 10
)

// csrAttrs responds that no attributes are required (RFC 7030, section 4.5.2).
func (c *call) csrAttrs() error {
	c.w.WriteHeader(http.StatusNoContent)
	return nil
}

// tokenOf returns the password of HTTP Basic authentication, and ignores the user name.
func tokenOf(r *http.Request) string {
	_, password, _ := r.BasicAuth()
	return strings.TrimSpace(password)
}

func (c *call) enroll() error {
	token := tokenOf(c.r)
	if token == "" {
		return wire.Errorf(wire.Unauthenticated, "send an API token as the password")
	}
	csr, err := c.readCSR()
	if err != nil {
		return err
	}
	r := inproc.NewRequest(c.r, http.MethodPost, wire.Path(wire.PathIssueCertificate, string(c.label.issuer)), token)
	return c.certify(r, wire.IssueCertificate{Profile: c.label.profile, CSR: csr})
}

var errNoRecord = wire.Errorf(wire.Denied, "the cluster has no record of this certificate: it is from another CA, from a profile with store = false, or newer than a restored backup")

func (c *call) reenroll() error {
	if c.r.TLS == nil || len(c.r.TLS.PeerCertificates) == 0 {
		return wire.Errorf(wire.Unauthenticated, "present the certificate to renew in the TLS handshake")
	}
	csr, err := c.readCSR()
	if err != nil {
		return err
	}
	c.renewing = true
	old := c.r.TLS.PeerCertificates[0]
	serial, err := lifecycle.ParseSerial(old.SerialNumber.Text(16))
	if err != nil {
		return errNoRecord
	}
	proof := &issuing.HandshakeProof{Certificate: old.Raw, Issuer: c.label.issuer, Profile: c.label.profile}
	r := inproc.NewRequest(c.r, http.MethodPost, wire.Path(wire.PathRenewCertificate, serial.String()), "")
	err = c.certify(r.WithContext(api.WithHandshakeProof(r.Context(), proof)), wire.RenewCertificate{CSR: csr})
	if errors.Is(err, &wire.Error{Code: wire.CertificateNotFound}) {
		if _, err := c.freshView(); err != nil { // the record may be missing only on this node
			return err
		}
		return errNoRecord
	}
	return err
}

// readCSR converts a body in base64, PEM or DER to PEM. The API rejects an invalid CSR.
func (c *call) readCSR() (string, error) {
	// A browser adds its client certificate or cached password to the requests of any web page.
	if len(c.r.Header["Origin"]) > 0 {
		return "", wire.Errorf(wire.Denied, "requests from web pages are refused")
	}
	if mediaType, _, err := mime.ParseMediaType(c.r.Header.Get("Content-Type")); err != nil || mediaType != typePKCS10 {
		return "", wire.Errorf(wire.UnsupportedMedia, "Content-Type must be %s", typePKCS10)
	}
	body, err := io.ReadAll(io.LimitReader(c.r.Body, maxBodyBytes+1))
	if err != nil {
		return "", wire.Errorf(wire.Invalid, "the body is incomplete, or did not arrive in time")
	}
	if len(body) > maxBodyBytes {
		return "", wire.Errorf(wire.TooLarge, "the body exceeds %d bytes", maxBodyBytes)
	}
	if bytes.Contains(body, []byte("-----BEGIN ")) {
		return string(body), nil
	}
	// RFC 8951, section 3: ignore Content-Transfer-Encoding, and tolerate white space.
	if der, err := base64.StdEncoding.AppendDecode(nil, bytes.Join(bytes.Fields(body), nil)); err == nil {
		body = der
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: body})), nil
}

// certify sends r to the API, and responds with only the new certificate (RFC 7030, section 4.2.3).
func (c *call) certify(r *http.Request, body any) error {
	if err := inproc.SetJSON(r, body); err != nil {
		return err
	}
	c.reachedAPI = true
	var issued wire.IssuedCertificate
	if _, err := inproc.Call(c.API, c.w, r, &issued); err != nil {
		return err
	}
	block, _ := pem.Decode([]byte(issued.PEM))
	if block == nil {
		return fmt.Errorf("certificate %s is not in PEM", issued.Serial)
	}
	return c.respond(typePKCS7+"; smime-type=certs-only", block.Bytes)
}
