package est

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/inproc"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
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

// clientCertificate returns the certificate of the TLS handshake, or nil.
func clientCertificate(r *http.Request) *x509.Certificate {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		return nil
	}
	return r.TLS.PeerCertificates[0]
}

var errNoToken = wire.Errorf(wire.Unauthenticated, "send an API token as the password")

// enroll issues a certificate to the owner of a token. Without a valid token it renews the client
// certificate, because some clients never call simplereenroll (RFC 7030, section 3.3.2).
func (c *call) enroll() error {
	if clientCertificate(c.r) == nil {
		return c.enrollWithToken(c.r.Context())
	}
	// A device may repeat its expired password in every renewal, which must not count as a failed login.
	var failure api.DeferredFailure
	ctx := api.WithDeferredFailure(c.r.Context(), &failure)
	tokenErr := c.enrollWithToken(ctx)
	if wire.CodeOf(tokenErr) != wire.Unauthenticated {
		return tokenErr
	}
	renewalErr := c.renew(ctx, true)
	if renewalErr == nil || !isRefusal(renewalErr) {
		return renewalErr
	}
	if tokenOf(c.r) != "" { // otherwise the device needs the challenge to send its password
		if err := failure.Count(); err != nil {
			return err
		}
	}
	return wire.Errorf(wire.Unauthenticated, "%s; the client certificate was not renewed: %s", messageOf(tokenErr), messageOf(renewalErr))
}

// isRefusal reports whether a retry with the same credential would fail again.
func isRefusal(err error) bool {
	status := statusOf(transport.Failure(err))
	return status < http.StatusInternalServerError && status != http.StatusTooManyRequests
}

func (c *call) enrollWithToken(ctx context.Context) error {
	token := tokenOf(c.r)
	if token == "" {
		return errNoToken
	}
	csr, err := c.csr()
	if err != nil {
		return err
	}
	r := inproc.NewRequest(c.r, http.MethodPost, wire.Path(wire.PathIssueCertificate, string(c.label.issuer)), token)
	return c.certify(r.WithContext(ctx), wire.IssueCertificate{Profile: c.label.profile, CSR: csr})
}

var errNoRecord = wire.Errorf(wire.Denied, "the cluster has no record of this certificate: it is from another CA, from a profile with store = false, or newer than a restored backup")

func (c *call) reenroll() error {
	if clientCertificate(c.r) == nil {
		return wire.Errorf(wire.Unauthenticated, "present the certificate to renew in the TLS handshake")
	}
	c.renewing = true
	return c.renew(c.r.Context(), false)
}

// renew issues the successor of the client certificate. implicit is as in issuing.HandshakeProof.
func (c *call) renew(ctx context.Context, implicit bool) error {
	csr, err := c.csr()
	if err != nil {
		return err
	}
	old := clientCertificate(c.r)
	serial, err := lifecycle.ParseSerial(old.SerialNumber.Text(16))
	if err != nil {
		return errNoRecord
	}
	proof := &issuing.HandshakeProof{Certificate: old.Raw, Issuer: c.label.issuer, Profile: c.label.profile, Implicit: implicit}
	r := inproc.NewRequest(c.r, http.MethodPost, wire.Path(wire.PathRenewCertificate, serial.String()), "")
	err = c.certify(r.WithContext(api.WithHandshakeProof(ctx, proof)), wire.RenewCertificate{CSR: csr})
	if errors.Is(err, &wire.Error{Code: wire.CertificateNotFound}) {
		if _, err := c.freshView(); err != nil { // the record may be missing only on this node
			return err
		}
		return errNoRecord
	}
	return err
}

// readCSR converts the body to PEM. It accepts what --csr does, and the API verifies the CSR.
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
	der, err := pki.DecodeCSR("the body", body) // RFC 8951, section 3: ignore Content-Transfer-Encoding
	if err != nil {
		return "", wire.Errorf(wire.Invalid, "%v: %v", pki.ErrRequest, err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), nil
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
