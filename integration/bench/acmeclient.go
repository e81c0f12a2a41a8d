//go:build linux && cgo

package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/transport/wire"
)

// acmeClient is one account and its connection. What it costs is lost to the servers, so it
// does no more than the protocol asks.
type acmeClient struct {
	*caller
	address string
	key     *ecdsa.PrivateKey
	kid     string
	nonce   string
}

// acmePatience is how long certbot waits for an answer.
const acmePatience = 45 * time.Second

// publicTLS is a node's public listener over TLS.
func (c *cluster) publicTLS(node int) *target {
	return &target{address: c.configs[node-1].Advertise.Public, tls: &tls.Config{RootCAs: c.roots, ServerName: "127.0.0.1", MinVersion: tls.VersionTLS13}}
}

// newACMEClient opens an account at a node, by a binding of the principal that calls.
func (p *pkiCluster) newACMEClient(b *bench, node int) (*acmeClient, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	binding, err := p.client.BindAccount(b.ctx, wire.BindAccount{Principal: benchCaller, Issuer: issuerName})
	if err != nil {
		return nil, fmt.Errorf("bind an account: %w", err)
	}
	c := &acmeClient{key: key}
	if err := c.connect(p.publicTLS(node)); err != nil {
		return nil, err
	}
	mac, err := base64.RawURLEncoding.DecodeString(binding.HMACKey)
	if err != nil {
		return nil, err
	}
	inner, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: mac}, (&jose.SignerOptions{}).WithHeader("kid", binding.KeyID).WithHeader("url", c.url("new-account")))
	if err != nil {
		return nil, err
	}
	jwk, err := json.Marshal(jose.JSONWebKey{Key: key.Public()})
	if err != nil {
		return nil, err
	}
	eab, err := inner.Sign(jwk)
	if err != nil {
		return nil, err
	}
	if err := c.post(c.url("new-account"), map[string]any{"termsOfServiceAgreed": true, "externalAccountBinding": json.RawMessage(eab.FullSerialize())}, nil); err != nil {
		return nil, fmt.Errorf("open an account: %w", err)
	}
	c.kid = c.header("Location")
	return c, nil
}

func (c *acmeClient) connect(t *target) (err error) {
	if c.caller, err = t.dial(); err == nil {
		c.keepHead, c.patience, c.address = true, acmePatience, t.address
	}
	return err
}

func (c *acmeClient) url(what string) string {
	return "https://" + c.address + "/acme/" + issuerName + "/" + what
}

// header finds one of the last answer.
func (c *acmeClient) header(name string) string {
	for line := range bytes.Lines(c.head) {
		if k, v, ok := strings.Cut(string(line), ":"); ok && strings.EqualFold(k, name) {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// send asks until the server has time, and waits for as long as it says.
func (c *acmeClient) send(render func() ([]byte, error), into any) error {
	for {
		request, err := render()
		if err != nil {
			return err
		}
		err = c.do(request)
		if n := c.header("Replay-Nonce"); n != "" {
			c.nonce = n
		}
		if wait := c.header("Retry-After"); err != nil && wait != "" {
			seconds, parsed := strconv.Atoi(wait)
			if parsed != nil {
				return errors.Join(err, parsed)
			}
			time.Sleep(time.Duration(seconds) * time.Second)
			continue
		}
		if err != nil || into == nil {
			return err
		}
		return json.Unmarshal(c.body, into)
	}
}

func (c *acmeClient) get(url string, into any) error {
	return c.send(func() ([]byte, error) {
		return fmt.Appendf(nil, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", strings.TrimPrefix(url, "https://"+c.address), c.address), nil
	}, into)
}

// post signs and sends a payload, nil = only read.
func (c *acmeClient) post(url string, payload, into any) error {
	if c.nonce == "" {
		if err := c.get(c.url("directory"), nil); err != nil {
			return err
		}
		if err := c.do(fmt.Appendf(nil, "HEAD /acme/%s/new-nonce HTTP/1.1\r\nHost: %s\r\n\r\n", issuerName, c.address)); c.header("Replay-Nonce") == "" {
			return fmt.Errorf("get a nonce: %w", err) // without a body there is no length
		}
		c.nonce = c.header("Replay-Nonce")
	}
	return c.send(func() ([]byte, error) {
		o := (&jose.SignerOptions{EmbedJWK: c.kid == ""}).WithHeader("url", url).WithHeader("nonce", c.nonce)
		if c.kid != "" {
			o = o.WithHeader("kid", c.kid)
		}
		s, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: c.key}, o)
		if err != nil {
			return nil, err
		}
		body := []byte{}
		if payload != nil {
			if body, err = json.Marshal(payload); err != nil {
				return nil, err
			}
		}
		m, err := s.Sign(body)
		if err != nil {
			return nil, err
		}
		text := m.FullSerialize()
		return fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/jose+json\r\nContent-Length: %d\r\n\r\n%s",
			strings.TrimPrefix(url, "https://"+c.address), c.address, len(text), text), nil
	}, into)
}

// order gets a certificate with all that clients ask for on the way.
func (c *acmeClient) order(csr []byte, name string) error {
	var o struct {
		Authorizations []string `json:"authorizations"`
		Finalize       string   `json:"finalize"`
		Certificate    string   `json:"certificate"`
	}
	ask := map[string]any{"identifiers": []map[string]string{{"type": "dns", "value": name}}}
	if err := c.post(c.url("new-order"), ask, &o); err != nil {
		return fmt.Errorf("order: %w", err)
	}
	for _, a := range o.Authorizations {
		if err := c.post(a, nil, nil); err != nil {
			return fmt.Errorf("authorization: %w", err)
		}
	}
	if err := c.post(o.Finalize, map[string]string{"csr": base64.RawURLEncoding.EncodeToString(csr)}, &o); err != nil {
		return fmt.Errorf("finalize: %w", err)
	}
	if err := c.post(o.Certificate, nil, nil); err != nil {
		return fmt.Errorf("certificate: %w", err)
	}
	return nil
}
