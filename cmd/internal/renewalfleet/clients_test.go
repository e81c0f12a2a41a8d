package renewalfleet

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/google/uuid"
	"golang.org/x/crypto/acme"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	acmeProfile    = "acme"
	vaultProfile   = "agent"
	estProfile     = "devices"
	daemonProfile  = "daemon"
	signingProfile = "signing"
)

// A requestFunc gets a machine's first certificate if old is nil, and otherwise its next one.
type requestFunc func(old *x509.Certificate) *x509.Certificate

func (c *cluster) newCSR(name string) (*ecdsa.PrivateKey, []byte) {
	key := pkitest.Key(c.t)
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key)
	c.check(err)
	return key, der
}

func (c *cluster) parseCertificate(data []byte) *x509.Certificate {
	certs, err := userinput.Certificates("the response", data)
	c.check(err)
	return certs[0]
}

func newRequestID() string { return uuid.Must(uuid.NewV7()).String() }

// handlerTransport serves an HTTP client's requests in process.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(out *http.Request) (*http.Response, error) {
	in := httptest.NewRequest(out.Method, out.URL.String(), out.Body)
	in.Header = out.Header
	w := httptest.NewRecorder()
	h.ServeHTTP(w, in)
	return w.Result(), nil
}

// newCertbot has an account of its own. Like certbot before 4.1, it orders each certificate with a new
// key, and does not say which one it replaces.
func (c *cluster) newCertbot() requestFunc {
	return c.orderWith(c.newACMEAccount(), "www.corp.test", c.newECDSAKey)
}

// newDualCertbot serves one name with an RSA and an ECDSA certificate, which one account orders.
func (c *cluster) newDualCertbot() (withRSA, withECDSA requestFunc) {
	const name = "dual.corp.test"
	account := c.newACMEAccount()
	return c.orderWith(account, name, c.newRSAKey), c.orderWith(account, name, c.newECDSAKey)
}

func (c *cluster) newECDSAKey() crypto.Signer { return pkitest.Key(c.t) }

func (c *cluster) newRSAKey() crypto.Signer {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	c.check(err)
	return key
}

func (c *cluster) newACMEAccount() *acme.Client {
	ctx := c.t.Context()
	request := authority.Request{Caller: authority.Caller{Principal: ledgertest.Admin}, RequestID: newRequestID()}
	binding, err := c.service.Bind(ctx, request, principal, issuer, lifecycle.Hour, 1)
	c.check(err)
	credential, err := c.acme.Write(ctx, binding)
	c.check(err)
	macKey, err := base64.RawURLEncoding.DecodeString(credential.MACKey)
	c.check(err)
	client := &acme.Client{Key: pkitest.Key(c.t), DirectoryURL: baseURL + "/acme/" + issuer + "/directory",
		HTTPClient: &http.Client{Transport: handlerTransport{c.acmeHandler}}}
	_, err = client.Register(ctx, &acme.Account{ExternalAccountBinding: &acme.ExternalAccountBinding{KID: credential.KeyID, Key: macKey}}, acme.AcceptTOS)
	c.check(err)
	return client
}

func (c *cluster) orderWith(client *acme.Client, name string, newKey func() crypto.Signer) requestFunc {
	ctx := c.t.Context()
	return func(*x509.Certificate) *x509.Certificate {
		// Each run is a new process, which has no nonces yet.
		run := &acme.Client{Key: client.Key, KID: client.KID, DirectoryURL: client.DirectoryURL, HTTPClient: client.HTTPClient, RetryBackoff: noRetry}
		order, err := run.AuthorizeOrder(ctx, acme.DomainIDs(name))
		c.check(err)
		csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, newKey())
		c.check(err)
		chain, _, err := run.CreateOrderCert(ctx, order.FinalizeURL, csr, false)
		c.check(err)
		return c.parseCertificate(chain[0])
	}
}

// newVaultAgent logs in with a secret ID of its own before each certificate, which has a new key.
func (c *cluster) newVaultAgent() requestFunc {
	secretID := c.newToken(principal)
	post := func(path, token, body string) (response struct {
		Auth struct {
			Token string `json:"client_token"`
		}
		Data struct{ Certificate string }
	}) {
		r := httptest.NewRequest(http.MethodPost, baseURL+"/v1/"+path, strings.NewReader(body))
		r.Header.Set("X-Vault-Token", token)
		c.check(json.Unmarshal(c.serve(c.vaultHandler, r), &response))
		return response
	}
	return func(*x509.Certificate) *x509.Certificate {
		login := post("auth/approle/login", "", `{"role_id":"`+principal+`","secret_id":"`+secretID+`"}`)
		issued := post("pki/issue/"+vaultProfile, login.Auth.Token, `{"common_name":"api.corp.test"}`)
		return c.parseCertificate([]byte(issued.Data.Certificate))
	}
}

// newESTDevice enrolls with a token, and re-enrolls with its certificate.
func (c *cluster) newESTDevice() requestFunc {
	token := c.newToken(principal)
	return func(old *x509.Certificate) *x509.Certificate {
		operation := "simpleenroll"
		if old != nil {
			operation = "simplereenroll"
		}
		_, csr := c.newCSR("router.corp.test")
		r := httptest.NewRequest(http.MethodPost, baseURL+"/.well-known/est/"+issuer+"."+estProfile+"/"+operation, bytes.NewReader(csr))
		r.Header.Set("Content-Type", "application/pkcs10")
		if old == nil {
			r.SetBasicAuth(principal, token)
		} else {
			r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{old}}
		}
		der, err := base64.StdEncoding.DecodeString(string(c.serve(c.estHandler, r)))
		c.check(err)
		return c.parseCertificate(der)
	}
}

// newRenewalDaemon sends the requests of cert issue, and then those of cert renew --daemon.
func (c *cluster) newRenewalDaemon() requestFunc {
	token := c.newToken(principal)
	var key *ecdsa.PrivateKey
	return func(old *x509.Certificate) *x509.Certificate {
		next, der := c.newCSR("db.corp.test")
		csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
		id := newRequestID()
		var r *http.Request
		if old == nil {
			r = newPost(c, wire.Path(wire.PathIssueCertificate, issuer), wire.IssueCertificate{Profile: daemonProfile, CSR: string(csr)})
			r.Header.Set("Authorization", wire.BearerScheme+token)
		} else {
			at := c.log.Clock().At()
			digest := sha256.Sum256(issuing.RenewalStatement(old.Raw, id, at, csr))
			proof, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
			c.check(err)
			r = newPost(c, wire.Path(wire.PathRenewCertificate, serialOf(old)), wire.RenewCertificate{CSR: string(csr), At: wire.Time(at), Proof: proof})
		}
		r.Header.Set(wire.HeaderRequestID, id)
		var issued wire.IssuedCertificate
		c.check(json.Unmarshal(c.serve(c.apiHandler, r), &issued))
		key = next
		return c.parseCertificate([]byte(issued.PEM))
	}
}

// newSigningJob requests a short certificate for a new key each time that it signs code.
func (c *cluster) newSigningJob() requestFunc {
	token := c.newToken(principal)
	return func(*x509.Certificate) *x509.Certificate {
		_, der := c.newCSR("build.corp.test")
		csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
		r := newPost(c, wire.Path(wire.PathIssueCertificate, issuer), wire.IssueCertificate{Profile: signingProfile, CSR: string(csr)})
		r.Header.Set("Authorization", wire.BearerScheme+token)
		r.Header.Set(wire.HeaderRequestID, newRequestID())
		var issued wire.IssuedCertificate
		c.check(json.Unmarshal(c.serve(c.apiHandler, r), &issued))
		return c.parseCertificate([]byte(issued.PEM))
	}
}

func newPost[T any](c *cluster, path string, in T) *http.Request {
	body, err := json.Marshal(in)
	c.check(err)
	r := httptest.NewRequest(http.MethodPost, baseURL+path, bytes.NewReader(body))
	r.Header.Set("Content-Type", wire.TypeJSON)
	return r
}

// noRetry makes an ACME client return its first error.
func noRetry(int, *http.Request, *http.Response) time.Duration { return -1 }
