package seriesmodel

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// A keyPair is the private key behind a key of the judge.
type keyPair struct {
	*ecdsa.PrivateKey
	csr []byte // DER
}

// keyPairs caches key pairs for the next history, by host name.
var keyPairs = map[string][]*keyPair{}

// keyPairFor returns another key pair for each host name and number.
func keyPairFor(host string, number int) *keyPair {
	for len(keyPairs[host]) <= number {
		private := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, private))
		keyPairs[host] = append(keyPairs[host], &keyPair{private, csr})
	}
	return keyPairs[host][number]
}

func (p *keyPair) csrPEM() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: p.csr}))
}

func (p *keyPair) authorizedKey() string {
	return string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(p.Public()))))
}

// A file is the certificate that a holder has received. Either x509 or ssh is set.
type file struct {
	serial   string // as the API writes it
	notAfter time.Time
	x509     *x509.Certificate
	ssh      *ssh.Certificate
}

func parseX509(data []byte) *file {
	cert := must(userinput.Certificates("the response", data))[0]
	return &file{serial: must(lifecycle.ParseSerial(cert.SerialNumber.Text(16))).String(), notAfter: cert.NotAfter, x509: cert}
}

func parseSSH(line, serial string) *file {
	cert := must(userinput.SSHCertificate("the response", []byte(line)))
	return &file{serial: serial, notAfter: time.Unix(int64(cert.ValidBefore), 0), ssh: cert}
}

func (f *file) text() []byte {
	if f.ssh != nil {
		return ssh.MarshalAuthorizedKey(f.ssh)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: f.x509.Raw})
}

// recorder accepts the deadline that a node sets before it writes a signature.
type recorder struct{ *httptest.ResponseRecorder }

func (recorder) SetWriteDeadline(time.Time) error { return nil }

func newPost(path, contentType string, body []byte) *http.Request {
	r := must(http.NewRequest(http.MethodPost, baseURL+path, bytes.NewReader(body)))
	r.RemoteAddr = "127.0.0.1:2"
	r.RequestURI = path
	r.TLS = new(tls.ConnectionState)
	r.Header.Set("Content-Type", contentType)
	return r
}

// serve calls a handler in process. A refusal is an error, and an internal error breaks a rule.
func serve(h http.Handler, r *http.Request) (*httptest.ResponseRecorder, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(recorder{w}, r)
	if w.Code == http.StatusInternalServerError {
		broken("no-internal-error", "%s: %s", r.URL.Path, w.Body)
	}
	if w.Code >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%d %s", w.Code, bytes.TrimSpace(w.Body.Bytes()))
	}
	return w, nil
}

func decode[T any](text []byte) (out T) {
	check(json.Unmarshal(text, &out))
	return out
}

// newRequestID returns a UUIDv7 with the cluster's time.
func (c *cluster) newRequestID() string {
	at := int64(c.clock.At())
	return fmt.Sprintf("%08x-%04x-7000-8000-%012x", at>>16, at&0xffff, c.requests.Add(1))
}

// post sends a request to the API.
func (c *cluster) post(n *node, path string, credential apiToken, in any) ([]byte, error) {
	return c.postWithID(n, path, credential, c.newRequestID(), in)
}

func (c *cluster) postWithID(n *node, path string, credential apiToken, id string, in any) ([]byte, error) {
	r := newPost(path, wire.TypeJSON, must(json.Marshal(in)))
	r.Header.Set(wire.HeaderRequestID, id)
	if credential.secret != "" {
		r.Header.Set("Authorization", wire.BearerScheme+credential.secret)
	}
	w, err := serve(n.apiHandler, r)
	if err != nil {
		return nil, err
	}
	return w.Body.Bytes(), nil
}

// An order has what any protocol needs to request a certificate.
type order struct {
	node            *node
	issuer, profile string
	host            string
	lifetime        time.Duration
	pair            *keyPair
	token           apiToken
	account         *account

	old     *file    // the certificate to renew or replace, or nil
	oldPair *keyPair // its key
	oldLost bool     // the cluster has no record of it, so a client sends it in full
}

func (o *order) ttl() lifecycle.Milliseconds {
	return lifecycle.Milliseconds(o.lifetime.Milliseconds())
}

func (c *cluster) orderX509(o *order) (*file, error) {
	id := c.newRequestID()
	path := wire.Path(wire.PathIssueCertificate, o.issuer)
	var in any = wire.IssueCertificate{Profile: o.profile, CSR: o.pair.csrPEM(), TTL: o.ttl()}
	if o.old != nil {
		at := c.clock.At()
		digest := sha256.Sum256(issuing.RenewalStatement(o.old.x509.Raw, id, at, []byte(o.pair.csrPEM())))
		renewal := wire.RenewCertificate{CSR: o.pair.csrPEM(), At: wire.Time(at), TTL: o.ttl(),
			Proof: must(ecdsa.SignASN1(rand.Reader, o.oldPair.PrivateKey, digest[:]))}
		if o.oldLost {
			renewal.Certificate = string(o.old.text())
			renewal.Profile = o.profile
		}
		path = wire.Path(wire.PathRenewCertificate, o.old.serial)
		in = renewal
	}
	body, err := c.postWithID(o.node, path, o.token, id, in)
	if err != nil {
		return nil, err
	}
	return parseX509([]byte(decode[wire.IssuedCertificate](body).PEM)), nil
}

func (c *cluster) orderSSH(o *order) (*file, error) {
	id := c.newRequestID()
	path := wire.Path(wire.PathSSH, o.issuer)
	var in any = wire.SignSSH{PublicKey: o.pair.authorizedKey(), Hosts: []string{o.host}, Profile: o.profile, TTL: o.ttl()}
	if o.old != nil {
		at := c.clock.At()
		signer := must(ssh.NewSignerFromKey(o.oldPair.PrivateKey))
		proof := must(signer.Sign(rand.Reader, issuing.SSHRenewalStatement(o.old.ssh.Marshal(), id, at)))
		path = wire.Path(wire.PathRenewSSH, o.old.serial)
		in = wire.RenewSSH{At: wire.Time(at), Proof: ssh.Marshal(proof), TTL: o.ttl()}
	}
	body, err := c.postWithID(o.node, path, o.token, id, in)
	if err != nil {
		return nil, err
	}
	issued := decode[wire.SSHCertificate](body)
	return parseSSH(issued.Certificate, issued.Serial), nil
}

func (c *cluster) orderEST(o *order) (*file, error) {
	path := "/.well-known/est/" + o.issuer + "." + o.profile
	r := newPost(path+"/simpleenroll", "application/pkcs10", o.pair.csr)
	if o.old == nil {
		r.SetBasicAuth("", o.token.secret)
	} else {
		r = newPost(path+"/simplereenroll", "application/pkcs10", o.pair.csr)
		r.TLS.PeerCertificates = []*x509.Certificate{o.old.x509}
	}
	w, err := serve(o.node.estHandler, r)
	if err != nil {
		return nil, err
	}
	return parseX509(must(base64.StdEncoding.DecodeString(w.Body.String()))), nil
}

type object = map[string]any

type vaultData struct {
	Certificate  string `json:"certificate"`
	SignedKey    string `json:"signed_key"`
	SerialNumber string `json:"serial_number"`
}

func postVault(n *node, path string, credential apiToken, in object) (vaultData, error) {
	r := newPost("/v1/"+path, wire.TypeJSON, must(json.Marshal(in)))
	r.Header.Set("X-Vault-Token", credential.secret)
	w, err := serve(n.vaultHandler, r)
	if err != nil {
		return vaultData{}, err
	}
	return decode[struct{ Data vaultData }](w.Body.Bytes()).Data, nil
}

func (c *cluster) orderVault(o *order) (*file, error) {
	ttl := fmt.Sprintf("%.0fs", o.lifetime.Seconds())
	if o.issuer == sshCA {
		data, err := postVault(o.node, "ssh/sign/"+o.profile, o.token,
			object{"cert_type": "host", "valid_principals": o.host, "public_key": o.pair.authorizedKey(), "ttl": ttl})
		if err != nil {
			return nil, err
		}
		return parseSSH(data.SignedKey, data.SerialNumber), nil
	}
	data, err := postVault(o.node, "pki/sign/"+o.profile, o.token, object{"common_name": o.host, "csr": o.pair.csrPEM(), "ttl": ttl})
	if err != nil {
		return nil, err
	}
	return parseX509([]byte(data.Certificate)), nil
}

// An account signs ACME requests. Without a URL, it is a key that signs for itself.
type account struct {
	key *ecdsa.PrivateKey
	url string
}

func (a *account) id() string { return a.url[strings.LastIndex(a.url, "/")+1:] }

func signJWS(key jose.SigningKey, options *jose.SignerOptions, payload []byte) []byte {
	signed := must(must(jose.NewSigner(key, options)).Sign(payload))
	parts := strings.Split(must(signed.CompactSerialize()), ".")
	return must(json.Marshal(object{"protected": parts[0], "payload": parts[1], "signature": parts[2]}))
}

// postACME sends a signed request. Without a payload, it is a POST-as-GET.
func postACME(n *node, a *account, url string, in object) (*httptest.ResponseRecorder, error) {
	payload := []byte{}
	if in != nil {
		payload = must(json.Marshal(in))
	}
	options := (&jose.SignerOptions{EmbedJWK: a.url == ""}).WithHeader("url", url).WithHeader("nonce", must(n.acme.Nonce()))
	if a.url != "" {
		options.WithHeader("kid", a.url)
	}
	body := signJWS(jose.SigningKey{Algorithm: jose.ES256, Key: a.key}, options, payload)
	return serve(n.acmeHandler, newPost(strings.TrimPrefix(url, baseURL), "application/jose+json", body))
}

func acmeURL(issuer, resource string) string { return baseURL + "/acme/" + issuer + "/" + resource }

func (c *cluster) newAccount(principal, issuer string) *account {
	ctx, n := c.t.Context(), c.leader()
	request := authority.Request{Caller: authority.Caller{Principal: ledgertest.Admin}, RequestID: c.newRequestID()}
	credential := must(n.acme.Write(ctx, must(n.service.Bind(ctx, request, principal, issuer, lifecycle.Hour, 1))))

	a := &account{key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	url := acmeURL(issuer, "new-account")
	binding := signJWS(jose.SigningKey{Algorithm: jose.HS256, Key: must(base64.RawURLEncoding.DecodeString(credential.MACKey))},
		new(jose.SignerOptions).WithHeader("kid", credential.KeyID).WithHeader("url", url),
		must(jose.JSONWebKey{Key: a.key.Public()}.MarshalJSON()))
	a.url = must(postACME(n, a, url, object{"externalAccountBinding": json.RawMessage(binding)})).Header().Get("Location")
	return a
}

func (c *cluster) orderACME(o *order) (*file, error) {
	encode := base64.RawURLEncoding.EncodeToString
	in := object{"identifiers": []object{{"type": "dns", "value": o.host}}, "profile": o.profile}
	if o.old != nil {
		in["replaces"] = encode(o.old.x509.AuthorityKeyId) + "." + encode(o.old.x509.SerialNumber.Bytes())
	}
	type acmeOrder struct{ Finalize, Certificate string }
	w, err := postACME(o.node, o.account, acmeURL(o.issuer, "new-order"), in)
	if err == nil {
		w, err = postACME(o.node, o.account, decode[acmeOrder](w.Body.Bytes()).Finalize, object{"csr": encode(o.pair.csr)})
	}
	if err == nil {
		w, err = postACME(o.node, o.account, decode[acmeOrder](w.Body.Bytes()).Certificate, nil)
	}
	if err != nil {
		return nil, err
	}
	return parseX509(w.Body.Bytes()), nil
}

// runCLI runs a command as the admin, and returns its JSON output.
func (w *world) runCLI(args ...string) ([]byte, error) {
	args = append([]string{"chancery"}, args...)
	args = append(args, "--addr", w.server.URL, "--token-file", w.tokenFile, "--request-id", w.newRequestID(), "--wait", "committed", "-o", "json")
	var stdout, stderr bytes.Buffer
	if code := root.RunContext(w.t.Context(), args, strings.NewReader(""), &stdout, &stderr); code != 0 {
		return nil, fmt.Errorf("exit %d: %s", code, strings.Join(strings.Fields(stderr.String()), " "))
	}
	return stdout.Bytes(), nil
}
