//go:build extended

package integration

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// callEST sends k's CSR with a token or a client certificate, and returns the new certificate.
func (h *heldCredential) callEST(n *node, operation string, k keyedCertificate, token string, old *x509.Certificate) (*x509.Certificate, error) {
	config := h.https.Transport.(*http.Transport).TLSClientConfig.Clone()
	config.NextProtos = nil
	if old != nil {
		config.Certificates = []tls.Certificate{{Certificate: [][]byte{old.Raw}, PrivateKey: k.key}}
	}
	req, err := http.NewRequestWithContext(ctx(h.t), http.MethodPost, "https://"+n.est+"/.well-known/est/"+derivedLabel+"/"+operation, strings.NewReader(k.csr))
	h.noError(err)
	req.Header.Set("Content-Type", "application/pkcs10")
	req.SetBasicAuth("", token)
	resp, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		refused := resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden
		return nil, refusedIf(refused, fmt.Errorf("%s: %s", resp.Status, body))
	}
	der, err := base64.StdEncoding.DecodeString(string(body))
	h.noError(err)
	return userinput.Leaf("the response", der)
}

var estPassword = &derivedKind{name: "an EST password", sources: vaultLogin.sources, derive: func(h *heldCredential) useFunc {
	token := h.token
	return func(n *node) error {
		_, err := h.callEST(n, "simpleenroll", h.newRequest(), token, nil)
		return err
	}
}}

var estCertificate = &derivedKind{name: "a certificate that was renewed over EST", sources: credentials, derive: func(h *heldCredential) useFunc {
	k := h.newRequest()
	var first, successor *x509.Certificate
	if h.cert != nil { // a client certificate cannot enroll
		k = h.issueWith(h.client(h.survivor), sharedIssuer)
		first = h.parseCertificate(k.PEM)
	} else {
		h.retry("enroll over EST", func() (err error) {
			first, err = h.callEST(h.survivor, "simpleenroll", k, h.token, nil)
			return err
		})
	}
	h.retry("renew over EST", func() (err error) {
		successor, err = h.callEST(h.survivor, "simplereenroll", k, "", first)
		return err
	})
	return func(n *node) error {
		_, err := h.callEST(n, "simplereenroll", k, "", successor)
		return err
	}
}}
