package kit

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/transport/wire"
)

// testCluster builds requests. It has the nodes n1 and n2, the uncertified CA tls and the key firmware.
type testCluster struct {
	*Request
	keys map[string]crypto.Signer
}

func kidOf(key crypto.Signer) string { return must(publish.Thumbprint(spkiOf(key))) }

func newCluster(k *Kit) *testCluster {
	c := &testCluster{keys: map[string]crypto.Signer{}, Request: &Request{CreatedAt: start, CSRs: map[string]string{}, Escrow: map[string][]byte{},
		Ceremony: wire.Ceremony{Cluster: "prod", ClusterID: "c1", Epoch: 1, PublicURLs: []string{"http://127.0.0.1:1"}}}}
	for _, name := range []string{"n1", "n2"} {
		c.Nodes = append(c.Nodes, wire.CeremonyNode{Name: name, ID: ledgertest.KeyedNodeID(name)})
	}
	for _, name := range []string{"tls", "firmware"} {
		key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		c.keys[name], c.Escrow[kidOf(key)] = key, must(envelope.Seal(spkiOf(k.escrow), key))
		c.Keys = append(c.Keys, wire.EscrowedKey{Key: name, Version: 1, KID: kidOf(key), EscrowKeySHA256: k.escrowSHA256()})
	}
	c.CAs = []wire.ExternalCA{{Issuer: "tls", Version: 1, KID: kidOf(c.keys["tls"]), EscrowKeySHA256: k.escrowSHA256(), Validity: 1000 * lifecycle.Day}}
	c.setCSR(c.keys["tls"], func(*x509.Certificate) {})
	return c
}

// setCSR requests a certificate for the CA tls, signed by key.
func (c *testCluster) setCSR(key crypto.Signer, modify func(*x509.Certificate)) {
	t := &x509.Certificate{Subject: pkix.Name{CommonName: "tls"}, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, PermittedDNSDomains: []string{"example.com"}}
	modify(t)
	cert := must(pki.CreateCertificate(t, t, key.Public(), key))
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{RawSubject: cert.RawSubject, ExtraExtensions: cert.Extensions}, key))
	c.CSRs[c.CAs[0].KID] = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}))
}

// addTransfer requests a copy of a key for node, with a transport key that signer has signed.
func (c *testCluster) addTransfer(key, node, signer string) *wire.Transfer {
	ref := command.TransferRef{Key: lifecycle.KeyID(key), Version: 1, Node: ledgertest.KeyedNodeID(node), ID: ledgertest.CKAID(key + node)}
	var base lifecycle.StatementBase
	signature := must(nodesign.SignBase(ledgertest.NodeKey(signer), c.ClusterID, base, &command.AnnounceTransportKey{TransferRef: ref, SPKI: spkiOf(transportKey())}))
	c.Transfers = append(c.Transfers, wire.Transfer{ID: ref.ID.String(), Key: key, Version: 1, KID: kidOf(c.keys[key]), Node: node, NodeID: string(ref.Node),
		TransportKey: spkiOf(transportKey()), Announcement: &wire.NodeSignature{Cluster: c.ClusterID, Digest: base.Digest[:], Signature: string(signature)}})
	return &c.Transfers[len(c.Transfers)-1]
}

type outcome struct {
	plan     *Plan
	response *Response
	crl      *x509.RevocationList
}

// ceremony runs the cluster's request, delivers the response, and advances the time by a day.
func (c *testCluster) ceremony(t *testing.T, k *Kit, revoke ...string) (o outcome) {
	t.Helper()
	var err error
	if o.plan, err = k.Plan(c.Request, RunOptions{Now: c.CreatedAt, CRLValidity: DefaultCRLValidity, Revoke: revoke}); err != nil {
		t.Fatal(err)
	}
	o.response = must(o.plan.Execute(t.Context(), nil))
	o.crl = must(x509.ParseRevocationList(o.response.CRL))
	if err := o.crl.CheckSignatureFrom(k.root); err != nil {
		t.Fatal(err)
	}
	for _, ca := range o.response.Certificates {
		c.CAs[0].Certificate = ca.DER
	}
	c.ParentCRLs, c.CreatedAt = [][]byte{o.response.CRL}, c.CreatedAt.Add(24*time.Hour)
	return o
}

func (o outcome) warns(text string) bool {
	return strings.Contains(strings.Join(o.plan.Warnings, "\n"), text)
}

func TestCeremony(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	c.setCSR(c.keys["tls"], func(t *x509.Certificate) {
		t.DNSNames, t.KeyUsage = []string{"smuggled.example.com"}, x509.KeyUsageDigitalSignature
		t.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 3}, Value: []byte{5, 0}}}
	})
	c.addTransfer("firmware", "n2", "n2")
	o := c.ceremony(t, k)
	if !o.plan.FirstUse || !o.plan.Nodes[0].New || len(o.plan.Warnings) > 0 {
		t.Errorf("first plan: %+v", o.plan)
	}
	cert := k.signedByRoot(o.response.Certificates[0].DER)
	if cert == nil || !cert.MaxPathLenZero || !slices.Equal(cert.PermittedDNSDomains, []string{"example.com"}) || !cert.NotAfter.Equal(start.AddDate(0, 0, 1000)) ||
		!slices.Equal(cert.CRLDistributionPoints, []string{"http://127.0.0.1:1" + wire.ParentCRLPath(k.root.SubjectKeyId)}) {
		t.Fatalf("certificate: %+v", cert)
	}
	if cert.DNSNames != nil || cert.KeyUsage != caUsage || slices.ContainsFunc(cert.Extensions, func(e pkix.Extension) bool { return len(e.Id) == 3 }) {
		t.Errorf("the certificate has parts of the CSR that the plan does not show: %v", cert.Extensions)
	}
	if key, err := envelope.Open(transportKey(), o.response.Copies[0].Envelope); err != nil || !keyfile.SameKey(key.Public(), c.keys["firmware"].Public()) {
		t.Errorf("the copy is not the key: %v", err)
	}

	k, c.Transfers = reopen(k), nil
	c.Nodes[1].ID = ledgertest.KeyedNodeID("replacement")
	o = c.ceremony(t, k)
	if o.plan.FirstUse || o.plan.Nodes[0].New || !o.plan.Nodes[1].New || len(o.plan.FormerNodes) != 1 || len(o.plan.StillValid) != 1 || o.crl.Number.Int64() != 2 {
		t.Errorf("second plan: %+v", o.plan)
	}
}

func TestRevocationIsPermanent(t *testing.T) {
	for name, byOperator := range map[string]bool{"requested": false, "by the operator": true} {
		t.Run(name, func(t *testing.T) {
			k := newKit()
			c := newCluster(k)
			c.ceremony(t, k)
			c.ceremony(t, k) // a renewal
			var revoke []string
			if byOperator {
				revoke = []string{c.CAs[0].KID}
			} else {
				c.CAs[0].Revocation = &wire.ExternalCARevocation{Reason: lifecycle.CACompromise}
			}
			if entries := c.ceremony(t, k, revoke...).crl.RevokedCertificateEntries; len(entries) != 2 || entries[0].ReasonCode != 2 {
				t.Fatalf("got %+v, want both certificates of the key", entries)
			}

			// A restored or compromised cluster knows nothing of the revocation.
			c.CAs[0].Revocation, c.CAs[0].Certificate, c.ParentCRLs = nil, nil, nil
			c.addTransfer("tls", "n2", "n2")
			o := c.ceremony(t, reopen(k))
			if len(o.crl.RevokedCertificateEntries) != 2 || len(o.response.Certificates)+len(o.response.Copies) > 0 || !o.warns("has revoked that key") {
				t.Errorf("after the restore: %+v", o.plan)
			}
		})
	}
}

func TestOldCopyCatchesUp(t *testing.T) {
	k := newKit()
	old, c := reopen(k), newCluster(k)
	c.ceremony(t, k)
	c.CAs[0].Revocation = &wire.ExternalCARevocation{Reason: lifecycle.KeyCompromise}
	c.ceremony(t, k)
	c.CAs[0].Revocation = nil
	other := newKit()
	c.ParentCRLs = append(c.ParentCRLs, must((&record{CRLNumber: 99}).signCRL(other.root, must(parsePrivateKey(other.RootKey)), start, start.Add(year))))
	o := c.ceremony(t, old)
	if !o.warns("old copy") || o.crl.Number.Int64() != 3 || len(o.crl.RevokedCertificateEntries) != 1 || len(o.response.Certificates) > 0 {
		t.Errorf("CRL %d with %d entries: %+v", o.crl.Number, len(o.crl.RevokedCertificateEntries), o.plan)
	}
}

func TestExtendExpiredRoot(t *testing.T) {
	k := newKit()
	first, old, c := k.root, reopen(k), newCluster(k)
	c.CreatedAt = first.NotAfter.Add(year)
	o := RunOptions{Now: c.CreatedAt, CRLValidity: DefaultCRLValidity}
	_, err := k.Plan(c.Request, o)
	wantError(t, err, "add --extend-root")

	o.ExtendRoot = 10 * year
	response := must(must(k.Plan(c.Request, o)).Execute(t.Context(), nil))
	root, ca := reopen(k).root, k.signedByRoot(response.Certificates[0].DER)
	if !bytes.Equal(root.Raw, response.Root) || !root.NotAfter.Equal(c.CreatedAt.Add(10*year)) || root.SerialNumber.Cmp(first.SerialNumber) == 0 ||
		!reflect.DeepEqual(root.Extensions, first.Extensions) || root.CheckSignatureFrom(first) != nil {
		t.Errorf("root: %+v", root)
	}
	if want := c.CreatedAt.AddDate(0, 0, 1000); !ca.NotAfter.Equal(want) {
		t.Errorf("the CA expires at %s, want %s", ca.NotAfter, want)
	}

	// An old copy of the kit takes the extended root from the request, but no other root.
	c.CAs[0].Root = must(GenerateRoot("Test Root", []string{"example.com"}, start, 90*year)).Certificate.Raw
	_, err = old.Plan(c.Request, RunOptions{Now: c.CreatedAt})
	wantError(t, err, "the root expired")
	c.CAs[0].Root = root.Raw
	if got := c.ceremony(t, old); !got.warns("old copy") || !bytes.Equal(got.response.Root, root.Raw) {
		t.Errorf("the old copy kept its root: %+v", got.plan)
	}
}

type badRequest struct {
	name, want string
	modify     func(*testCluster)
}

// plan modifies the request of a second ceremony, in which the cluster also revokes another CA.
func (test badRequest) plan(t *testing.T) (*Plan, error) {
	k := newKit()
	c := newCluster(k)
	c.ceremony(t, k)
	other := newCluster(k)
	other.CAs[0].Issuer, other.CreatedAt = "other", c.CreatedAt
	other.ceremony(t, k)
	other.CAs[0].Revocation = &wire.ExternalCARevocation{Reason: lifecycle.CACompromise}
	c.CAs = append(c.CAs, other.CAs[0])
	now := c.CreatedAt
	test.modify(c)
	return reopen(k).Plan(c.Request, RunOptions{Now: now, CRLValidity: year})
}

func TestPlanRefuses(t *testing.T) {
	for _, test := range []badRequest{
		{"another cluster", "this kit belongs to", func(c *testCluster) { c.ClusterID = "c2" }},
		{"expired", "valid for seven days", func(c *testCluster) { c.CreatedAt = start.Add(-RequestLifetime) }},
		{"from the future", "correct the clock", func(c *testCluster) { c.CreatedAt = start.Add(year) }},
		{"two nodes with one name", "twice", func(c *testCluster) { c.Nodes[1].Name = "n1" }},
		{"a name that imitates a line", "name", func(c *testCluster) { c.CAs[0].Issuer = "tls\nnode: n4" }},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := test.plan(t)
			wantError(t, err, test.want)
		})
	}
}

func TestPlanRejectsOnlyTheInvalidItem(t *testing.T) {
	csr := func(modify func(*x509.Certificate)) func(*testCluster) {
		return func(c *testCluster) { c.setCSR(c.keys["tls"], modify) }
	}
	for _, test := range []badRequest{
		{"a URL that imitates a line", "invalid", func(c *testCluster) { c.PublicURLs[0] += "/ x" }},
		{"unconstrained CA", "not limited to example.com", csr(func(t *x509.Certificate) { t.PermittedDNSDomains = nil })},
		{"wider CA", "not limited to", csr(func(t *x509.Certificate) { t.PermittedDNSDomains = []string{"example.com", "notexample.com"} })},
		{"no path length", "lacks a path length", csr(func(t *x509.Certificate) { t.MaxPathLenZero = false })},
		{"no subject", "a subject,", csr(func(t *x509.Certificate) { t.Subject = pkix.Name{} })},
		{"long path", "at most 1", csr(func(t *x509.Certificate) { t.MaxPathLen = 2 })},
		{"the root's name", "root's own subject", csr(func(t *x509.Certificate) { t.Subject.CommonName = "Test Root" })},
		{"OCSP responder", "OCSPSigning", csr(func(t *x509.Certificate) { t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageOCSPSigning} })},
		{"CSR of another key", "its CSR is for the key", func(c *testCluster) { c.setCSR(ledgertest.NodeKey("n1"), func(*x509.Certificate) {}) }},
		{"unlisted receiver", "does not list as a member", func(c *testCluster) { c.addTransfer("tls", "n9", "n9") }},
		{"receiver under another's name", "does not list as a member", func(c *testCluster) { c.addTransfer("tls", "n1", "n1").Node = "n2" }},
		{"another node's transport key", "has not signed its transport key", func(c *testCluster) { c.addTransfer("tls", "n2", "n1") }},
		{"transport key of another cluster", "for another cluster", func(c *testCluster) {
			c.ClusterID = "c2"
			c.addTransfer("tls", "n2", "n2")
			c.ClusterID = "c1"
		}},
		{"swapped escrow copy", "it contains key", func(c *testCluster) {
			c.Escrow[c.addTransfer("firmware", "n2", "n2").KID] = c.Escrow[c.CAs[0].KID]
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			p, err := test.plan(t)
			if err != nil || len(p.Rejected) != 1 || !strings.Contains(p.Rejected[0], test.want) {
				t.Fatalf("got %+v, %v; want one rejection with %q", p, err, test.want)
			}
			wantCertificates := min(len(p.request.Transfers), 1) // tls is valid in the cases with a transfer
			r := must(p.Execute(t.Context(), nil))
			if revoked := must(x509.ParseRevocationList(r.CRL)).RevokedCertificateEntries; len(revoked) != 1 || len(r.Copies) > 0 || len(r.Certificates) != wantCertificates {
				t.Errorf("got %d revocations, %d copies and %d certificates; want 1, 0 and %d", len(revoked), len(r.Copies), len(r.Certificates), wantCertificates)
			}
		})
	}
}

func TestPlanRefusesAnOlderRequest(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	c.ceremony(t, k)
	c.CreatedAt = start.Add(-time.Hour)
	for _, lag := range []time.Duration{0, 8 * time.Hour} { // the offline clock may show local time
		_, err := k.Plan(c.Request, RunOptions{Now: start.Add(-lag)})
		wantError(t, err, "older than that of the last ceremony")
	}
}

// A false report or a wrong clock must be visible, but must not block the kit's later ceremonies.
func TestPlanWarns(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	c.CreatedAt = start.Add(year)
	c.ceremony(t, k)
	c.CreatedAt, c.Keys[0].Key = start, "firmware"
	c.addTransfer("firmware", "n2", "n2").KID = c.CAs[0].KID
	if o := c.ceremony(t, k); !o.warns("older than that of the last ceremony") || !o.warns(`knows it as "tls"`) {
		t.Errorf("warnings: %q", o.plan.Warnings)
	}
}

func TestRootCannotBeRevoked(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	c.CAs = append(c.CAs, wire.ExternalCA{Issuer: "tls", KID: must(publish.Thumbprint(k.root.RawSubjectPublicKeyInfo)), Certificate: k.Root,
		Revocation: &wire.ExternalCARevocation{Reason: lifecycle.CACompromise}})
	if entries := c.ceremony(t, k).crl.RevokedCertificateEntries; len(entries) > 0 {
		t.Errorf("the CRL lists %+v", entries)
	}
}

func TestSkipDoesNotDelayRevocation(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	c.ceremony(t, k)
	c.setCSR(c.keys["tls"], func(t *x509.Certificate) { t.PermittedDNSDomains = nil })
	c.addTransfer("firmware", "n2", "n1") // signed by the wrong node
	c.CAs[0].Revocation = &wire.ExternalCARevocation{Reason: lifecycle.CACompromise}
	p, err := k.Plan(c.Request, RunOptions{Now: c.CreatedAt, Skip: []string{"tls", "firmware"}})
	if err != nil || len(p.Revocations) != 1 || len(p.Certificates)+len(p.Copies) > 0 {
		t.Errorf("got %+v, %v", p, err)
	}
}

func TestSkipFailsClosed(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	c.ceremony(t, k)
	_, err := k.Plan(c.Request, RunOptions{Now: c.CreatedAt, Skip: []string{"tsl"}})
	wantError(t, err, `cannot skip "tsl"`)

	// The request asks for the key firmware under the name tls.
	c.addTransfer("tls", "n2", "n2").KID = c.Keys[1].KID
	p, err := k.Plan(c.Request, RunOptions{Now: c.CreatedAt, Skip: []string{"firmware"}})
	if err != nil || len(p.Copies) > 0 {
		t.Errorf("got %+v, %v; want no copy", p, err)
	}
}

func TestKitServesOnlyItsOwnKeys(t *testing.T) {
	k, other := newKit(), must(New(Options{EscrowKey: transportKey()}))
	_, err := k.Plan(newCluster(other).Request, RunOptions{Now: start})
	wantError(t, err, "uses this kit's escrow key")

	c := newCluster(k)
	c.CAs[0].EscrowKeySHA256, c.Keys[0].EscrowKeySHA256 = other.escrowSHA256(), other.escrowSHA256()
	c.addTransfer("tls", "n2", "n2")
	if o := c.ceremony(t, k); len(o.response.Certificates)+len(o.response.Copies) > 0 || !o.warns("not under this kit's root") || !o.warns("another escrow key") {
		t.Errorf("a partner's CA: %+v", o.plan)
	}

	c = newCluster(k)
	c.ClusterID, c.CreatedAt = "c2", start.Add(time.Hour)
	if p, err := k.Plan(c.Request, RunOptions{Now: c.CreatedAt, NewCluster: true}); err != nil || !p.FirstUse || len(p.Certificates) != 1 {
		t.Errorf("a new cluster: %+v, %v", p, err)
	}

	c = newCluster(other)
	c.addTransfer("tls", "n2", "n2")
	if r := must(must(other.Plan(c.Request, RunOptions{Now: start})).Execute(t.Context(), nil)); r.CRL != nil || r.Certificates != nil || len(r.Copies) != 1 {
		t.Errorf("a kit without a root: %+v", r)
	}
}

func TestKitSkipsAnIssuerThatMoved(t *testing.T) {
	k, other := newKit(), newKit()
	c := newCluster(k)
	c.ceremony(t, k)
	c.CAs[0].Certificate = other.Root
	if o := c.ceremony(t, k); !o.warns("not under this kit's root") || len(o.response.Certificates) > 0 {
		t.Errorf("plan: %+v", o.plan)
	}
	c.CAs = append(c.CAs, wire.ExternalCA{Issuer: "tls", Certificate: other.Root, Revocation: &wire.ExternalCARevocation{Reason: lifecycle.Superseded}})
	c.CAs[0].Certificate = nil
	if o := c.ceremony(t, k); len(o.response.Certificates) != 1 {
		t.Errorf("after the other root's version was revoked: %+v", o.plan)
	}
}
