//go:build extended

package integration

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ocsp"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Keys that the model never withdraws.
const (
	sharedIssuer      = "shared"
	distributedIssuer = "distributed"
	importedIssuer    = "imported"
	sshCA             = "hosts"
	controlKey        = "control"
	tokenKey          = "tokens"
)

// certificateSubjects are also created after a fork, so that the recovered state lacks them.
var certificateSubjects = []func(*recoveryModel, *trustSubject){
	x509Subject(sharedIssuer, compromise),
	x509Subject(distributedIssuer, compromise),
	x509Subject(sharedIssuer, randomHistory),
	x509Subject(distributedIssuer, randomHistory),
	x509Subject(sharedIssuer, holdAndRelease),
	sshSubject(compromise),
	sshSubject(randomHistory),
}

// released stands for the release of a hold in a revocationHistory.
const released lifecycle.Reason = ""

// A revocationHistory returns the reasons for which a certificate is revoked in turn.
type revocationHistory func(*recoveryModel) []lifecycle.Reason

func compromise(*recoveryModel) []lifecycle.Reason {
	return []lifecycle.Reason{lifecycle.KeyCompromise}
}

func holdAndRelease(*recoveryModel) []lifecycle.Reason {
	return []lifecycle.Reason{lifecycle.CertificateHold, released}
}

func randomHistory(m *recoveryModel) []lifecycle.Reason {
	const hold = lifecycle.CertificateHold
	return choose(m, [][]lifecycle.Reason{
		{hold}, {lifecycle.Superseded}, {hold, released}, {hold, released, hold}, {hold, lifecycle.Superseded},
		{hold, released, lifecycle.KeyCompromise}, {lifecycle.Superseded, lifecycle.KeyCompromise},
	}...)
}

type importedCA struct {
	*pkitest.CA
	revoked []x509.RevocationListEntry
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func (m *recoveryModel) createAuthorities() {
	create := func(args ...string) { m.cli(append(args, "--owner", "lab@example.test", "--reason", "model")...) }
	create("issuer", "create", sharedIssuer, "--custody", "shared", "--no-escrow")
	create("issuer", "create", distributedIssuer, "--parent", sharedIssuer+"-root")
	create("key", "create", sshCA, "--purpose", "ssh")
	create("key", "create", tokenKey, "--purpose", "token")
	m.createKey(controlKey, "")
	m.cli("issuer", "set", sharedIssuer, "--acme", "server")

	m.imported.CA = pkitest.Root(m.t, "Imported Root")
	key, err := x509.MarshalPKCS8PrivateKey(m.imported.Key)
	m.noError(err)
	file := m.writeFile("imported.pem", append(encodePEM("PRIVATE KEY", key), encodePEM("CERTIFICATE", m.imported.Cert.Raw)...))
	create("issuer", "create", importedIssuer, "--file", file, "--no-crl", "--no-escrow")
}

// revocationEntry is what a CRL or an OCSP response says of a certificate. Dates are Unix times.
// The zero value means that the certificate is not revoked.
type revocationEntry struct {
	Reason               int
	RevokedAt, InvalidAt int64
}

var crlReasons = map[lifecycle.Reason]int{
	lifecycle.KeyCompromise: ocsp.KeyCompromise, lifecycle.CertificateHold: ocsp.CertificateHold, lifecycle.Superseded: ocsp.Superseded,
}

type modelCertificate struct {
	m        *recoveryModel
	cert, ca *x509.Certificate
	crlPath  string
	signer   *node // the only node that can sign the CRL; nil if the CA key is shared
	issuedAt int   // by the model's clock; 0 if the cluster did not issue the certificate

	want      revocationEntry // RevokedAt is 0 until OCSP first shows the revocation
	published revocationEntry // the last value of want that a CRL has shown
}

func (m *recoveryModel) parseCertificate(text string) *x509.Certificate {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		m.t.Fatalf("no certificate in %q", text)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	m.noError(err)
	return cert
}

func (m *recoveryModel) certificateRequest(profile, host string) wire.IssueCertificate {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, pkitest.Key(m.t))
	m.noError(err)
	return wire.IssueCertificate{Profile: profile, CSR: string(encodePEM("CERTIFICATE REQUEST", der))}
}

func (m *recoveryModel) watchCertificate(s *trustSubject, cert, ca string) *modelCertificate {
	c := &modelCertificate{m: m, cert: m.parseCertificate(cert), ca: m.parseCertificate(ca), issuedAt: m.tick()}
	u, err := url.Parse(c.cert.CRLDistributionPoints[0])
	m.noError(err)
	c.crlPath, s.checkLocal, s.checkLive = u.Path, c.checkCRL, c.checkOCSP
	return c
}

func (m *recoveryModel) issue(n *node, issuer string, req wire.IssueCertificate) (issued *wire.IssuedCertificate) {
	m.retry(issuer+" issues on "+n.name, func() (err error) {
		issued, err = m.admin.IssueCertificate(ctx(m.t), issuer, req, client.At(n.api))
		return err
	})
	return issued
}

func (m *recoveryModel) issueCertificate(s *trustSubject, issuer string) *modelCertificate {
	req := m.certificateRequest("server", s.name+".corp.test")
	issued := m.issue(choose(m, m.running()...), issuer, req)
	c := m.watchCertificate(s, issued.PEM, issued.ChainPEM)
	s.signedBy, s.revokeIfValid = issued.Node, func() {
		if c.want.Reason == 0 {
			c.revoke(lifecycle.KeyCompromise)
		}
	}
	if issuer == distributedIssuer {
		c.signer = m.nodes[slices.IndexFunc(m.nodes, func(n *node) bool { return n.name == issued.Node })]
	}
	s.checkLive = func(n *node) error {
		if c.want.Reason != ocsp.KeyCompromise {
			return c.checkOCSP(n)
		}
		_, err := m.admin.IssueCertificate(ctx(m.t), issuer, req, client.At(n.api))
		return errors.Join(c.checkOCSP(n), expectAllowed("certify the compromised key", err, true, wire.KeyCompromised))
	}
	return c
}

func x509Subject(issuer string, history revocationHistory) func(*recoveryModel, *trustSubject) {
	return func(m *recoveryModel, s *trustSubject) {
		c, reasons := m.issueCertificate(s, issuer), history(m)
		s.name += fmt.Sprintf(" %s certificate %q", issuer, reasons)
		for _, reason := range reasons {
			s.steps = append(s.steps, trustStep{do: func() { c.revoke(reason) }, lifts: reason == released})
		}
	}
}

func (c *modelCertificate) revoke(reason lifecycle.Reason) *wire.Operation {
	m, file := c.m, []string{string(encodePEM("CERTIFICATE", c.cert.Raw))}
	c.want = revocationEntry{Reason: crlReasons[reason]}
	if reason == released {
		return m.acknowledged(m.admin.ReleaseCertificates(ctx(m.t), wire.ReleaseCertificates{Certificates: file}))
	}
	req := wire.RevokeCertificates{Certificates: file, Reason: reason}
	if reason == lifecycle.KeyCompromise {
		req.InvalidityAt, c.want.InvalidAt = wire.AsTime(c.cert.NotBefore), c.cert.NotBefore.Unix()
	}
	return m.acknowledged(m.admin.RevokeCertificates(ctx(m.t), req))
}

func (c *modelCertificate) entry(reason int, at time.Time, extensions []pkix.Extension) revocationEntry {
	e := revocationEntry{Reason: reason, RevokedAt: at.Unix()}
	for _, ext := range extensions {
		if ext.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 24}) { // invalidityDate
			var invalid time.Time
			_, err := asn1.Unmarshal(ext.Value, &invalid)
			c.m.noError(err)
			e.InvalidAt = invalid.Unix()
		}
	}
	return e
}

func (c *modelCertificate) checkCRL(n *node) error {
	list, err := c.m.fetchCRL(n, c.crlPath, c.ca)
	if err != nil {
		return err
	}
	var got revocationEntry
	for _, e := range list.RevokedCertificateEntries {
		if e.SerialNumber.Cmp(c.cert.SerialNumber) == 0 {
			got = c.entry(e.ReasonCode, e.RevocationTime, e.Extensions)
		}
	}
	if got == c.want {
		c.published = got
	}
	unpublished := c.published != c.want
	if unpublished && c.signer != nil && !c.signer.Alive() {
		return nil // only OCSP can show the change until the signer returns
	}
	return undoneIf(c.want.Reason != 0 && !unpublished, expect(fmt.Sprint("entry in CRL ", list.Number), got, c.want))
}

func (c *modelCertificate) checkOCSP(n *node) error {
	req, err := ocsp.CreateRequest(c.cert, c.ca, nil)
	c.m.noError(err)
	der, err := c.m.fetchPublic(n, wire.PathOCSP+"/"+url.QueryEscape(base64.StdEncoding.EncodeToString(req)))
	if err != nil {
		return err
	}
	resp, err := ocsp.ParseResponseForCert(der, c.cert, c.ca)
	if err != nil {
		return err
	}
	var got revocationEntry
	recorded := c.issuedAt != 0 && !slices.ContainsFunc(c.m.lost, func(r [2]int) bool { return r[0] < c.issuedAt && c.issuedAt < r[1] })
	switch {
	case resp.Status == ocsp.Revoked:
		got = revocationEntry{resp.RevocationReason, resp.RevokedAt.Unix(), c.want.InvalidAt} // only CRLs have the invalidity date
	case resp.Status == ocsp.Unknown && recorded:
		return errors.New("the OCSP status is unknown")
	}
	if got.Reason == c.want.Reason {
		c.want.RevokedAt = cmp.Or(c.want.RevokedAt, got.RevokedAt)
	}
	return undoneIf(c.want.Reason != 0, expect("OCSP response", got, c.want))
}

// importedCRLSubject is revoked by the CA's previous software, whose CRL numbers are far ahead.
func importedCRLSubject(m *recoveryModel, s *trustSubject) {
	ca := &m.imported
	c := &modelCertificate{m: m, cert: ca.Issue(m.t, s.name+".corp.test", nil).Cert, ca: ca.Cert, crlPath: "/crl/" + importedIssuer + "/" + ca.KID + ".crl"}
	s.checkLocal, s.checkLive = c.checkCRL, c.checkOCSP
	s.steps = []trustStep{{do: func() {
		now, history := time.Now(), m.crlHistory(ca.Cert)
		history.highest += 1 << 44
		c.want = revocationEntry{Reason: ocsp.Superseded, RevokedAt: c.cert.NotBefore.Unix()}
		ca.revoked = append(ca.revoked, x509.RevocationListEntry{SerialNumber: c.cert.SerialNumber, RevocationTime: c.cert.NotBefore, ReasonCode: ocsp.Superseded})
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: new(big.Int).SetUint64(history.highest),
			ThisUpdate: now, NextUpdate: now.Add(time.Hour), RevokedCertificateEntries: ca.revoked}, ca.Cert, ca.Key)
		m.noError(err)
		m.cli("issuer", "import-crl", importedIssuer, "--crl", m.writeFile("imported.crl", der), "--no-wait")
	}}}
}

// parentCRLSubject is a compromised CA that its offline root revokes. The key is revoked first, so
// that the issuer needs no further certificate when nodes are replaced.
func parentCRLSubject(m *recoveryModel, s *trustSubject) {
	root := pkitest.Root(m.t, s.name+" root")
	m.acknowledged(m.admin.CreateIssuer(ctx(m.t), wire.CreateIssuer{Name: s.name, Kind: lifecycle.ExternalIssuer, Owner: "lab@example.test", Reason: "model"},
		client.Wait(wire.Activated, patience)))
	var request *wire.CACertRequest
	m.retry("a certificate request", func() (err error) {
		request, err = m.admin.RequestCACert(ctx(m.t), s.name, wire.RequestCACert{})
		return err
	})
	block, _ := pem.Decode([]byte(request.PEM))
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	m.noError(err)
	template := &x509.Certificate{SerialNumber: big.NewInt(2), RawSubject: csr.RawSubject, NotBefore: root.Cert.NotBefore, NotAfter: root.Cert.NotAfter,
		IsCA: true, ExtraExtensions: csr.Extensions}
	der, err := x509.CreateCertificate(rand.Reader, template, root.Cert, csr.PublicKey, root.Key)
	m.noError(err)
	m.cli("issuer", "import", s.name, "--file", pkitest.WritePEM(m.t, m.dir, s.name+".pem", "CERTIFICATE", der, root.Cert.Raw))
	m.acknowledged(m.admin.Revoke(ctx(m.t), s.name, wire.Revoke{Reason: lifecycle.CACompromise}))

	list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().AddDate(1, 0, 0),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: template.SerialNumber, RevocationTime: time.Now()}}}, root.Cert, root.Key)
	m.noError(err)
	s.steps = []trustStep{{do: func() {
		m.acknowledged(m.admin.ImportParentCRL(ctx(m.t), s.name, wire.ImportParentCRL{CRL: list}))
	}}}
	s.checkLocal = func(n *node) error {
		served, err := m.fetchPublic(n, wire.ParentCRLPath(root.Cert.SubjectKeyId))
		if err != nil && !bytes.Contains(served, []byte(wire.NotFound)) { // not found before the import
			return err
		}
		return expectTrusted("the CA, according to the root's CRL", !bytes.Equal(served, list), s.withdrawn())
	}
}

// intermediateSubject is a CA whose key is revoked, which its parent's CRL must show.
func intermediateSubject(m *recoveryModel, s *trustSubject) {
	m.createIssuer(s.name, nil)
	issued := m.issue(m.survivor, s.name, m.certificateRequest("server", "leaf.corp.test"))
	c := m.watchCertificate(s, issued.ChainPEM, issued.RootPEM)
	s.steps = []trustStep{{do: func() {
		c.want = revocationEntry{Reason: ocsp.CACompromise}
		m.acknowledged(m.admin.Revoke(ctx(m.t), s.name, wire.Revoke{Reason: lifecycle.CACompromise}))
	}}}
}

func (m *recoveryModel) createIssuer(name string, terms *wire.IssuerTerms) {
	m.acknowledged(m.admin.CreateIssuer(ctx(m.t), wire.CreateIssuer{Name: name, Kind: "issuing", Parent: sharedIssuer + "-root",
		Owner: "lab@example.test", Reason: "model", Terms: terms}, client.Wait(wire.Activated, patience)))
}

func (m *recoveryModel) newSSHKey() []byte {
	key, err := ssh.NewPublicKey(pkitest.Key(m.t).Public())
	m.noError(err)
	return ssh.MarshalAuthorizedKey(key)
}

func sshSubject(history revocationHistory) func(*recoveryModel, *trustSubject) {
	return func(m *recoveryModel, s *trustSubject) {
		key, signer := m.newSSHKey(), choose(m, m.running()...)
		req := wire.SignSSH{PublicKey: string(key), Hosts: []string{s.name + ".corp.test"}}
		var cert *wire.SSHCertificate
		m.retry("an SSH certificate", func() (err error) {
			cert, err = m.admin.SignSSH(ctx(m.t), sshCA, req, client.At(signer.api))
			return err
		})
		keyFile, certFile := m.writeFile(s.name+".pub", key), m.writeFile(s.name+"-cert.pub", []byte(cert.Certificate))
		current, reasons := released, history(m)
		s.name += fmt.Sprintf(" SSH certificate %q", reasons)
		for _, reason := range reasons {
			s.steps = append(s.steps, trustStep{lifts: reason == released, do: func() {
				if current = reason; reason == released {
					m.cli("cert", "release", certFile, "--wait", "committed")
				} else {
					m.cli("ssh", "revoke", certFile, "--reason", string(reason))
				}
			}})
		}
		s.signedBy, s.revokeIfValid = cert.Node, func() {
			if current == released {
				current = lifecycle.KeyCompromise
				m.cli("ssh", "revoke", certFile, "--reason", string(current))
			}
		}
		s.checkLocal = func(n *node) error {
			krl, err := m.fetchPublic(n, wire.Path(wire.PathKRL, sshCA))
			if err != nil {
				return err
			}
			out, err := exec.Command("ssh-keygen", "-Q", "-f", m.writeFile("krl", krl), certFile, keyFile).Output()
			lines := strings.Split(strings.TrimSpace(string(out)), "\n")
			if len(lines) != 2 { // the exit status is also 1 for a revoked key
				m.t.Fatalf("ssh-keygen -Q: %v\n%s", err, out)
			}
			return errors.Join(expectTrusted("the KRL accepts the certificate", !strings.HasSuffix(lines[0], "REVOKED"), current != released),
				expectTrusted("the KRL accepts the key", !strings.HasSuffix(lines[1], "REVOKED"), current == lifecycle.KeyCompromise))
		}
		s.checkLive = func(n *node) error {
			if current != lifecycle.KeyCompromise {
				return nil
			}
			_, err := m.admin.SignSSH(ctx(m.t), sshCA, req, client.At(n.api))
			return expectAllowed("certify the compromised key", err, true, wire.KeyCompromised)
		}
	}
}
