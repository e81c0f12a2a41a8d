//go:build extended && clients && linux && !clientonly

package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
)

// vaultRequests are sent in order, each with the latest login. $NAME is a variable of vault-peer.sh, or
// the latest value of that field in the same server's responses.
var vaultRequests = []struct {
	request    string // method, path and body
	status     int    // Vault's
	difference string // Vault's result, then Chancery's
	reason     string
}{
	{request: `GET sys/health`, status: 200},
	{request: `GET sys/seal-status`, status: 200},
	{request: `GET pki/ca`, status: 200},
	{request: `GET pki/ca/pem`, status: 200},
	{request: `GET pki/ca_chain`, status: 200},
	{request: `GET pki/cert/ca`, status: 200},
	{request: `GET pki/cert/ca_chain`, status: 200},
	{request: `GET pki/cert/crl`, status: 200},
	{request: `GET pki/crl`, status: 200},
	{request: `GET pki/crl/pem`, status: 200},
	{request: `GET pki/issuer/default/json`, status: 200},
	{request: `GET pki/issuer/default/der`, status: 200},
	{request: `GET pki/issuer/default/pem`, status: 200},
	{request: `GET pki/issuer/default/crl`, status: 200},
	{request: `GET pki/issuer/default/crl/der`, status: 200},
	{request: `GET pki/issuer/default/crl/pem`, status: 200},
	{request: `GET ssh/public_key`, status: 200},
	{`GET ssh/config/ca`, 403, "status: 403, 200", "It has only what public_key serves."},
	{`GET pki/crl/delta`, 200, "status: 200, 405", "There are no delta CRLs."},
	{`GET sys/mounts/pki`, 403, "invalid token: false, true", "A missing token is a failed authentication too."},

	{`POST auth/jwt/login {"role":"build","jwt":$expired_jwt}`, 400, "status: 400, 403", "Every failed authentication gets 403."},
	{`POST auth/jwt/login {"role":"unknown","jwt":$jwt}`, 400, "status: 400, 403", "Every failed authentication gets 403."},
	{request: `POST auth/jwt/login {"role":"build","jwt":$jwt}`, status: 200},
	{request: `POST transit/sign/release {"input":"aGk="}`, status: 403},
	{request: `POST auth/jwt/login {"role":"deploy","jwt":$jwt}`, status: 200},
	{request: `POST transit/sign/release {"input":"aGk="}`, status: 200},
	{request: `POST auth/token/revoke-self`, status: 204},
	{request: `GET auth/token/lookup-self`, status: 403},
	{request: `POST auth/approle/login {"role_id":"web","secret_id":$secret_id}`, status: 200},
	{request: `GET auth/token/lookup-self`, status: 200},
	{request: `POST auth/token/renew-self {"increment":3600}`, status: 200},
	{`POST auth/token/create {}`, 200, "status: 200, 405", "A child token would have to be stored."},
	{request: `GET sys/mounts/pki`, status: 200},
	{request: `GET sys/mounts/ssh`, status: 200},
	{request: `GET sys/mounts/transit`, status: 200},
	{`GET sys/mounts/unknown`, 400, "status: 400, 405", "Terraform would drop the certificates of a mount that is not mapped yet."},

	{request: `GET pki/issuer/default`, status: 200},
	{request: `POST pki/issue/web {"common_name":"a.corp.test"}`, status: 200},
	{request: `GET pki/cert/$serial_number`, status: 200},
	{request: `POST pki/revoke {"serial_number":$serial_number}`, status: 200},
	{request: `POST pki/revoke {"serial_number":$serial_number}`, status: 200},
	{request: `GET pki/cert/$serial_number`, status: 200},
	{`GET pki/cert/01:02`, 404, "status: 404, 400", "The API rejects a serial number that the cluster cannot have issued."},
	{request: `POST pki/issue/web {"common_name":"a.corp.test","alt_names":"b.corp.test","ttl":"48h"}`, status: 200},
	{request: `POST pki/issue/web {"common_name":"a.corp.test","ttl":"2160h"}`, status: 200},
	{request: `POST pki/issue/web {"common_name":"a.corp.test","format":"der"}`, status: 200},
	{request: `POST pki/issue/web {"common_name":"a.corp.test","private_key_format":"pkcs8"}`, status: 200},
	{`POST pki/issue/web {"common_name":"a.corp.test","format":"pem_bundle","private_key_format":"pkcs8"}`, 200,
		"certificate: [EC PRIVATE KEY SEC 1 CERTIFICATE leaf CERTIFICATE CA], [PRIVATE KEY other CERTIFICATE leaf]",
		"Vault ignores the key's format in a bundle. Ours omits the root, which a server need not send."},
	{request: `POST pki/issuer/default/issue/web {"common_name":"a.corp.test"}`, status: 200},
	{request: `POST pki/sign/web {"csr":$csr}`, status: 200},
	{request: `POST pki/issuer/default/sign/web {"csr":$csr}`, status: 200},
	{request: `POST pki/issue/web {"common_name":"a.other.test"}`, status: 400},
	{request: `POST pki/issue/web {"common_name":"a.corp.test","ip_sans":"127.0.0.1"}`, status: 400},
	{request: `POST pki/issue/web {"common_name":"a.corp.test","ttl":"soon"}`, status: 400},
	{request: `POST pki/issue/unknown {"common_name":"a.corp.test"}`, status: 400},
	{`POST pki/issue/web {"common_name":"WEB01.corp.test"}`, 200, "names: [WEB01.corp.test], [web01.corp.test]; subject: CN=WEB01.corp.test, CN=web01.corp.test", "Names are normalized."},
	{`POST pki/issue/web {"common_name":"bücher.corp.test"}`, 200, "subject: CN=bücher.corp.test, CN=xn--bcher-kva.corp.test", "Names are normalized."},
	{`POST pki/issue/web {"common_name":"*.corp.test"}`, 200, "status: 200, 400", "A profile must allow wildcards explicitly."},
	{request: `POST pki/issue/web {"common_name":"a.corp.test","ttl":"24h"}`, status: 200},
	{`POST pki/issue/web {"common_name":"a.corp.test","ttl":"30s"}`, 200, "status: 200, 400", "The minimum lifetime is a minute."},
	{`POST pki/sign-verbatim {"csr":$csr}`, 200, "status: 200, 405", "Every certificate needs a profile."},
	{`POST pki/root/sign-intermediate {"csr":$csr,"common_name":"sub"}`, 200, "status: 200, 405", "The route has no role to select a CA profile."},

	{request: `GET ssh/config/ca`, status: 200},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key}`, status: 200},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key,"valid_principals":"deploy","ttl":"2h"}`, status: 200},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key,"extensions":{"permit-pty":""}}`, status: 200},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key,"extensions":{}}`, status: 200},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key,"extensions":{"permit-port-forwarding":""}}`, status: 400},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key,"valid_principals":"root"}`, status: 400},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key,"ttl":"3h"}`, status: 400},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key,"key_id":"other"}`, status: 400},
	{request: `POST ssh/sign/ops {"public_key":$ssh_key,"cert_type":"host","valid_principals":"a.corp.test"}`, status: 400},
	{request: `POST ssh/sign/opps {"public_key":$ssh_key}`, status: 400},
	{`POST ssh/sign/ops {"public_key":$ssh_key,"critical_options":{"force-command":"true"}}`, 200, "status: 200, 400", "Only the profile sets critical options."},

	{request: `GET transit/keys/release`, status: 200},
	{request: `POST transit/verify/release {"input":"aGk=","signature":$signature}`, status: 200},
	{request: `POST transit/verify/release {"input":"aG8=","signature":$signature}`, status: 200},
	{request: `POST transit/sign/release {"input":"!"}`, status: 400},
	{request: `POST transit/sign/p384/sha2-384 {"input":"aGk="}`, status: 200},
	{`POST transit/sign/p384/sha2-256 {"input":"aGk="}`, 200, "status: 200, 400", "A key's algorithm determines its hash."},
	{`POST transit/sign/release {"batch_input":[{"input":"aGk="}]}`, 200, "status: 200, 400", "Batches are not translated."},
	{`POST transit/sign/release {"input":"` + strings.Repeat("A", 200_000) + `"}`, 200, "status: 200, 400", "Large input must be prehashed."},
}

// TestVaultAndListenerAgree fails on a difference that vaultRequests does not list, or that no longer exists.
func TestVaultAndListenerAgree(t *testing.T) {
	p := followVaultGuide(t, `. "$TESTDATA/vault-peer.sh"`)
	vault := newVaultSession(t, filepath.Join(p.dir, "vault.json"))
	listener := newVaultSession(t, filepath.Join(p.dir, "chancery.json"))
	for _, row := range vaultRequests {
		theirs, theirBody := vault.send(t, row.request)
		ours, ourBody := listener.send(t, row.request)
		if got := theirs.diff(ours); got != row.difference || theirs["status"] != row.status {
			t.Errorf("%.200s: got the difference %q, want %q and Vault's status %d\nVault: %v %.300q\nChancery: %v %.300q",
				row.request, got, row.difference, row.status, theirs, theirBody, ours, ourBody)
		}
		if row.difference != "" && row.reason == "" {
			t.Errorf("%.200s: the difference has no reason", row.request)
		}
	}
}

// A vaultSession sends requests to one server.
type vaultSession struct {
	client    *http.Client
	variables map[string]string
}

func newVaultSession(t *testing.T, file string) *vaultSession {
	s := new(vaultSession)
	if err := json.Unmarshal([]byte(readPage(t, file)), &s.variables); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.variables["ca"]))
	s.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(s.client.CloseIdleConnections)
	return s
}

func (s *vaultSession) send(t *testing.T, request string) (vaultResult, []byte) {
	method, rest, _ := strings.Cut(request, " ")
	path, fields, _ := strings.Cut(rest, " ")
	url := os.Expand("$address/v1/"+path, func(name string) string { return s.variables[name] })
	fields = os.Expand(fields, func(name string) string { return strconv.Quote(s.variables[name]) })
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(fields))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-Vault-Token", s.variables["client_token"])
	resp, err := s.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}

	result := vaultResult{"status": resp.StatusCode}
	var envelope struct {
		Data, Auth map[string]any
		Sealed     any
	}
	if json.Unmarshal(body, &envelope) != nil {
		result["body"] = result.describe(string(body))
		return result, body
	}
	result["sealed"] = envelope.Sealed
	for _, words := range []string{"permission denied", "invalid token"} {
		result[words] = strings.Contains(string(body), words)
	}
	for _, object := range []map[string]any{envelope.Data, envelope.Auth} {
		for name, value := range object {
			result.addField(name, value)
			if text, ok := value.(string); ok {
				s.variables[name] = text
			}
		}
	}
	return result, body
}

// A vaultResult has the properties of a response that clients rely on, except random values.
type vaultResult map[string]any

func (r vaultResult) addField(name string, value any) {
	switch name {
	case "type", "renewable", "valid", "state", "private_key_type", "latest_version", "key_version":
		r[name] = value
	case "client_token", "lease_duration", "serial_number", "expiration", "revocation_time", "signature":
		if value != "" && value != 0.0 {
			r[name] = "set"
		}
	case "certificate", "issuing_ca", "ca_chain", "private_key", "crl", "signed_key", "public_key":
		r[name] = r.describe(value)
	}
}

// describe returns the encoding and the kind of a value, and adds the properties of a leaf certificate to r.
func (r vaultResult) describe(value any) (kinds []string) {
	if list, ok := value.([]any); ok {
		for _, item := range list {
			kinds = append(kinds, fmt.Sprint(r.describe(item)))
		}
		return kinds
	}
	text := []byte(fmt.Sprint(value))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		kinds = append(kinds, block.Type, r.describeDER(block.Bytes))
	}
	if len(kinds) > 0 {
		return kinds
	}
	if key, _, _, _, err := ssh.ParseAuthorizedKey(text); err == nil {
		if cert, ok := key.(*ssh.Certificate); ok {
			r["logins"] = cert.ValidPrincipals
			r["permissions"] = cert.Permissions
			r["lifetime"] = (time.Duration(cert.ValidBefore-cert.ValidAfter) * time.Second).Round(time.Hour)
		}
		return []string{"SSH key"}
	}
	if der, err := base64.StdEncoding.DecodeString(string(text)); err == nil {
		return []string{"base64", r.describeDER(der)}
	}
	return []string{r.describeDER(text)}
}

func (r vaultResult) describeDER(der []byte) string {
	if _, err := x509.ParseRevocationList(der); err == nil {
		return "CRL"
	}
	if _, err := x509.ParseECPrivateKey(der); err == nil {
		return "SEC 1"
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return "other"
	}
	if cert.IsCA {
		return "CA"
	}
	r["subject"] = cert.Subject
	r["names"] = slices.Sorted(slices.Values(cert.DNSNames))
	r["extended usage"] = cert.ExtKeyUsage
	r["lifetime"] = cert.NotAfter.Sub(cert.NotBefore).Round(time.Hour)
	r["has CRL URL"] = len(cert.CRLDistributionPoints) > 0
	return "leaf"
}

// diff lists the properties that differ, or only the status if that does.
func (r vaultResult) diff(other vaultResult) string {
	all := maps.Clone(r)
	maps.Copy(all, other)
	differences := map[string]string{}
	for name := range all {
		if a, b := fmt.Sprint(r[name]), fmt.Sprint(other[name]); a != b {
			differences[name] = name + ": " + a + ", " + b
		}
	}
	return cmp.Or(differences["status"], strings.Join(slices.Sorted(maps.Values(differences)), "; "))
}
