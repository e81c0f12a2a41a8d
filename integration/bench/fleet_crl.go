//go:build linux && cgo

package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	largeIssuer = "corp"
	largeBundle = "/crl/" + largeIssuer + ".pem"
)

// importLargeCRL imports a CA with f.revoked random serial numbers on its CRL. It returns the path of
// that CRL in DER, once all nodes serve it.
func (f *fleet) importLargeCRL() (path string, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	since := time.Now().Add(-time.Minute)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: largeIssuer}, NotBefore: since, NotAfter: since.AddDate(3, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	if err != nil {
		return "", err
	}
	if ca, err = x509.ParseCertificate(der); err != nil {
		return "", err
	}
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: since, NextUpdate: since.AddDate(0, 0, 7)}
	for range f.revoked {
		const superseded = 4
		serial := [20]byte{0x70}
		rand.Read(serial[1:])
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: new(big.Int).SetBytes(serial[:]), RevocationTime: since, ReasonCode: superseded})
	}
	crl, crlErr := x509.CreateRevocationList(rand.Reader, list, ca, key)
	pkcs8, keyErr := x509.MarshalPKCS8PrivateKey(key)
	kid, kidErr := publish.Thumbprint(ca.RawSubjectPublicKeyInfo)
	encode := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	if err := errors.Join(crlErr, keyErr, kidErr,
		os.WriteFile(f.file("corp.pem"), encode("CERTIFICATE", der), 0o600),
		os.WriteFile(f.file("corp.key"), slices.Concat(encode("CERTIFICATE", der), encode("PRIVATE KEY", pkcs8)), 0o600),
		os.WriteFile(f.file("corp.crl"), encode("X509 CRL", crl), 0o600)); err != nil {
		return "", err
	}
	if err := f.runCLI("issuer", "create", largeIssuer, "--file", f.file("corp.key"), "--crl", f.file("corp.crl"), "--no-escrow",
		"--timeout", "5m", "--owner", "bench@example.com", "--reason", "measure"); err != nil {
		return "", err
	}
	_, err = f.awaitBundle(f.revoked)
	return "/crl/" + largeIssuer + "/" + kid + ".crl", err
}

// awaitBundle waits until all nodes serve the same bundle, with so many entries.
func (f *fleet) awaitBundle(entries int) (bundle []byte, err error) {
	err = eventually(f.ctx, func() error {
		for node := 1; node <= nodes; node++ {
			t := f.public(node)
			got, err := t.once(t.request("GET", largeBundle, ""))
			if err != nil {
				return err
			}
			if node > 1 && !bytes.Equal(got, bundle) {
				return errors.New("the nodes serve different CRLs")
			}
			bundle = got
		}
		return checkEntries(bundle, entries)
	})
	return bundle, err
}

func checkEntries(bundle []byte, want int) error {
	got := 0
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return err
		}
		got += len(list.RevokedCertificateEntries)
	}
	if got != want {
		return fmt.Errorf("the CRLs have %d entries, not %d", got, want)
	}
	return nil
}

// fetchCRLs measures the traffic of chancery crl fetch, and the rate of whole downloads.
func (f *fleet) fetchCRLs() error {
	if _, err := f.importLargeCRL(); err != nil {
		return err
	}
	var traffic byteCounter
	args := []string{"crl", "fetch", "--roots", f.file("corp.pem"), "--out", f.file("fetched.pem")}
	for node := 1; node <= nodes; node++ {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		defer l.Close()
		go traffic.proxy(l, f.public(node).address)
		args = append(args, "--url", "http://"+l.Addr().String()+largeBundle)
	}
	var bundle []byte
	var kilobytes [3]float64
	for n, entries := range []int{f.revoked, f.revoked, f.revoked + 1} {
		if entries > f.revoked {
			if err := f.revokeOneMore(); err != nil {
				return err
			}
		}
		var err error
		if bundle, err = f.awaitBundle(entries); err != nil {
			return err
		}
		if err := f.runCLI(args...); err != nil {
			return err
		}
		installed, err := os.ReadFile(f.file("fetched.pem"))
		if err := errors.Join(err, checkEntries(installed, entries)); err != nil {
			return err
		}
		kilobytes[n] = float64(traffic.Swap(0)) / 1000
	}
	f.table.atMost(fmt.Sprintf("crl fetch, %d entries: no change", f.revoked), kilobytes[1], 10, "KB", fmt.Sprintf("the first download took %.0f KB", kilobytes[0]))
	f.table.atMost(fmt.Sprintf("crl fetch, %d entries: one more revocation", f.revoked), kilobytes[2], 50, "KB", "")
	return f.besideNginx(bundle)
}

func (f *fleet) revokeOneMore() error {
	serial, err := f.issueOne(largeIssuer)
	if err == nil {
		_, err = f.client.RevokeCertificates(f.ctx, wire.RevokeCertificates{Issuer: largeIssuer, Serials: []string{serial}, Reason: lifecycle.KeyCompromise})
	}
	return err
}

func (f *fleet) issueOne(issuer string) (serial string, err error) {
	csr, err := newCSR(0)
	if err != nil {
		return "", err
	}
	issued, err := f.client.IssueCertificate(f.ctx, issuer, wire.IssueCertificate{Profile: "server", CSR: csr})
	if err != nil {
		return "", fmt.Errorf("issue a certificate: %w", err)
	}
	return issued.Serial, nil
}

// byteCounter counts TCP payload in both directions.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// proxy forwards connections to address until l is closed.
func (c *byteCounter) proxy(l net.Listener, address string) {
	forward := func(to, from net.Conn) {
		defer to.Close()
		_, _ = io.Copy(to, io.TeeReader(from, c)) // the client reports a broken connection
	}
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", address)
		if err != nil {
			_ = in.Close() // likewise
			continue
		}
		go forward(in, out)
		go forward(out, in)
	}
}

const nginxConfig = `daemon off; worker_processes auto; pid nginx.pid; events {}
http {
	access_log off; sendfile on; keepalive_requests 1000000;
	client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	server { listen %s reuseport; root www; }
}`

// besideNginx compares one node with nginx serving the same bundle.
func (f *fleet) besideNginx(bundle []byte) error {
	address, err := freeAddress()
	if err != nil {
		return err
	}
	ours, theirs := f.public(2), &target{address: address}
	ours.discard, theirs.discard = true, true
	config := fmt.Sprintf(nginxConfig, theirs.address)
	if os.Geteuid() == 0 {
		config = "user root; " + config // its default user cannot read our directory
	}
	if err := errors.Join(os.MkdirAll(f.file("www/crl"), 0o700), os.WriteFile(f.file("www"+largeBundle), bundle, 0o600),
		os.WriteFile(f.file("nginx.conf"), []byte(config), 0o600)); err != nil {
		return err
	}
	var running servers
	defer running.stop()
	if err := running.start(exec.Command(sbin("nginx"), "-p", f.file(""), "-c", "nginx.conf", "-e", "stderr")); err != nil {
		return err
	}
	request := ours.request("GET", largeBundle, "")
	if err := eventually(f.ctx, func() error { _, err := theirs.once(request); return err }); err != nil {
		return fmt.Errorf("download from nginx: %w", err)
	}
	sides := []*side{{name: "pem", target: ours, callers: 32, request: always(request)}, {name: "nginx", target: theirs, callers: 32, request: always(request)}}
	if err := f.alternate(sides, func(l *load, d time.Duration, _ int) (float64, error) { return l.rate(d) }, nil); err != nil {
		return err
	}
	rate, baseline := median(sides[0].results), median(sides[1].results)
	f.table.atLeast("PEM bundle: downloads a second / nginx", rate/baseline, 0.8, "x", fmt.Sprintf("%.0f against %.0f, of %.1f MB", rate, baseline, float64(len(bundle))/1e6))
	return nil
}
