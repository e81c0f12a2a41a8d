package pkitest

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// PKI is a cluster in memory, in the newest format: a root on the first node, and an issuer,
// corp, with an instance and a CA certificate on each node. The keys of the first node
// are in Store; those of the others are only known here.
type PKI struct {
	Ledger *ledgertest.Ledger
	Store  hsm.KeyStore
	Nodes  []lifecycle.NodeID
	Root   *CA
	Corp   []*CA // by node

	OCSPURL string // for the next certificates of Issue, IssueClient and IssueTest; may be empty

	t testing.TB
}

func (p *PKI) addOCSPURL(template *x509.Certificate) {
	if p.OCSPURL != "" {
		template.OCSPServer = []string{p.OCSPURL}
	}
}

// Names of its issuers.
const (
	RootName lifecycle.KeyID = "root"
	CorpName lifecycle.KeyID = "corp"
)

const requesterName = "web-01"

// NewPKI makes one with so many nodes.
func NewPKI(t testing.TB, nodes int) *PKI {
	t.Helper()
	return NewPKIWithFormat(t, command.MaxFormat, nodes)
}

// NewPKIWithFormat is NewPKI in a cluster of an older Format.
func NewPKIWithFormat(t testing.TB, format uint64, nodes int) *PKI {
	t.Helper()
	p := &PKI{Ledger: ledgertest.New(t), Store: hsmtest.Soft(t), t: t}
	clock := p.Ledger.Clock()
	clock.Advance(time.Since(clock.Now())) // tools that verify have no other clock
	p.Nodes = ledgertest.GenesisIn(t, p.Ledger, format, []string{"n1", "node2", "node3"}[:nodes]...)
	p.issuer(RootName, lifecycle.RootIssuer, "", p.Nodes[:1])
	p.Root = certified(t, nil, "root CA", p.key(RootName, p.Nodes[0]))
	p.Ledger.Must(t, &command.BindCACert{Issuer: RootName, Version: 1, Node: p.Nodes[0], DER: p.Root.Cert.Raw, Subject: p.Root.Cert.Subject.CommonName})
	p.use(RootName)
	p.issuer(CorpName, lifecycle.IssuingIssuer, RootName, p.Nodes)
	for _, n := range p.Nodes {
		key := p.key(CorpName, n)
		ca := certified(t, p.Root, "corp CA "+lifecycle.ShortKID(kid(t, key)), key)
		p.record(p.Root, RootName, p.Nodes[0], ca.Cert, lifecycle.ProfileCA)
		p.Ledger.Must(t, &command.BindCACert{Issuer: CorpName, Version: 1, Node: n, DER: ca.Cert.Raw, Subject: ca.Cert.Subject.CommonName})
		p.Corp = append(p.Corp, ca)
	}
	p.use(CorpName)
	p.Ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: requesterName, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: string(CorpName)}}}})
	return p
}

// Sibling adds another issuer below the root, with a key pair on the first node.
func (p *PKI) Sibling(name lifecycle.KeyID) {
	p.t.Helper()
	p.issuer(name, lifecycle.IssuingIssuer, RootName, p.Nodes[:1])
	ca := certified(p.t, p.Root, string(name)+" CA", p.key(name, p.Nodes[0]))
	p.record(p.Root, RootName, p.Nodes[0], ca.Cert, lifecycle.ProfileCA)
	p.Ledger.Must(p.t, &command.BindCACert{Issuer: name, Version: 1, Node: p.Nodes[0], DER: ca.Cert.Raw, Subject: ca.Cert.Subject.CommonName})
	p.use(name)
}

// External adds an issuer with a key pair on the first node, below an outside root that is valid for rootTTL.
func (p *PKI) External(name lifecycle.KeyID, rootTTL time.Duration) {
	p.t.Helper()
	root := Root(p.t, "outside root")
	template := *root.Cert
	template.NotAfter = p.Ledger.Clock().Now().Add(rootTTL)
	root.Cert = create(p.t, &template, &template, root.Key, root.Key)
	p.issuer(name, lifecycle.ExternalIssuer, "", p.Nodes[:1])
	ca := certified(p.t, root, string(name)+" CA", p.key(name, p.Nodes[0]))
	p.Ledger.Must(p.t, &command.BindCACert{Issuer: name, Version: 1, Node: p.Nodes[0], DER: ca.Cert.Raw, Above: [][]byte{root.Cert.Raw}, Subject: ca.Cert.Subject.CommonName})
	p.use(name)
}

func (p *PKI) issuer(name lifecycle.KeyID, kind lifecycle.IssuerKind, parent lifecycle.KeyID, nodes []lifecycle.NodeID) {
	p.t.Helper()
	c := &command.CreateIssuer{Of: kind, Parent: parent, Terms: lifecycle.DefaultIssuerTerms(kind, string(name)+" CA"),
		Key: command.CreateKey{Name: name, Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Distributed,
			Owner: "platform", Reason: "certificates", Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256)}}
	if kind == lifecycle.RootIssuer {
		c.Key.Custody, c.Key.Node = lifecycle.Singleton, nodes[0]
	}
	for _, n := range nodes {
		c.Key.Instances = append(c.Key.Instances, command.Intent{Node: n, CKAID: ledgertest.CKAID(string(name) + string(n))})
	}
	p.Ledger.Must(p.t, c)
}

// key makes a node's key pair of an issuer and binds it.
func (p *PKI) key(name lifecycle.KeyID, node lifecycle.NodeID) crypto.Signer {
	p.t.Helper()
	id := ledgertest.CKAID(string(name) + string(node))
	var key crypto.Signer
	if node == p.Nodes[0] {
		o, err := p.Store.Generate(hsmtest.Context(p.t), hsm.Spec{ID: hsm.ObjectID(id), Alg: lifecycle.ES256})
		if err != nil {
			p.t.Fatal(err)
		}
		public, err := hsm.ParseSPKI(o.SPKI)
		if err != nil {
			p.t.Fatal(err)
		}
		key = &stored{p.Store, hsm.Ref{ID: o.ID, SPKI: o.SPKI, Alg: lifecycle.ES256}, public}
	} else {
		key = Key(p.t)
	}
	p.Ledger.Must(p.t, &command.BindInstance{Key: name, Version: 1, Node: node, CKAID: id, SPKI: spki(p.t, key), KID: kid(p.t, key), Driver: "soft"})
	return key
}

func (p *PKI) use(name lifecycle.KeyID) {
	p.t.Helper()
	p.Ledger.Must(p.t, &command.ActivateVersion{Key: name, Version: 1})
}

// stored is a key in a key store.
type stored struct {
	store  hsm.KeyStore
	ref    hsm.Ref
	public crypto.PublicKey
}

func (s *stored) Public() crypto.PublicKey { return s.public }

func (s *stored) Sign(_ io.Reader, digest []byte, _ crypto.SignerOpts) ([]byte, error) {
	return s.store.Sign(context.Background(), s.ref, digest) //nolint:wrapcheck // a test's
}

// Issue makes a certificate by corp's instance on a node, and records it.
func (p *PKI) Issue(node int, host string) *Leaf {
	p.t.Helper()
	l := p.Corp[node].Issue(p.t, host, p.addOCSPURL)
	p.record(p.Corp[node], CorpName, p.Nodes[node], l.Cert, "server")
	return l
}

// Renew is Issue for a successor with a new key, which the key of old alone has obtained.
func (p *PKI) Renew(node int, old *Leaf) *Leaf {
	p.t.Helper()
	l := p.Corp[node].Issue(p.t, old.Cert.DNSNames[0], nil)
	it := p.item("", p.Corp[node], CorpName, l.Cert, "server")
	it.Replaces, it.ByCertificate = new(serialIn(p.t, old.Cert)), true
	serial := p.announce(p.Nodes[node], it)
	p.each(p.Ledger.Must(p.t, &command.RecordIssued{Node: p.Nodes[node], Items: []command.IssuedItem{{Serial: serial, DER: l.Cert.Raw}}}).Groups)
	return l
}

// IssueClient is Issue for a certificate that cannot authenticate a server.
func (p *PKI) IssueClient(node int, host string) *Leaf {
	p.t.Helper()
	l := p.Corp[node].Issue(p.t, host, func(c *x509.Certificate) {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		p.addOCSPURL(c)
	})
	p.record(p.Corp[node], CorpName, p.Nodes[node], l.Cert, "client")
	return l
}

// IssueForCode is Issue for a certificate that signs code and expires after ttl.
func (p *PKI) IssueForCode(node int, host string, ttl time.Duration) *Leaf {
	p.t.Helper()
	l := p.Corp[node].Issue(p.t, host, func(c *x509.Certificate) {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning}
		c.NotAfter = p.Ledger.Clock().Now().Add(ttl)
	})
	p.record(p.Corp[node], CorpName, p.Nodes[node], l.Cert, "client")
	return l
}

// CurrentCRL returns the number of a CA's newest CRL. It first allocates another if that lacks a
// revocation, unless the CA is revoked. Nothing is signed.
func (p *PKI) CurrentCRL(ca *CA) uint64 {
	p.t.Helper()
	v, now := p.Ledger.View(), p.Ledger.Clock().At()
	row, next := v.CACertByKID(ca.KID), uint64(1)
	if last := v.CRLState(ca.KID, 0); last != nil {
		if last.AtIndex >= v.CertTally(ca.KID).RevokedIndex || !v.CATrusted(row, now) {
			return last.Number
		}
		next += last.Number
	}
	p.Ledger.Must(p.t, &command.AllocateCRL{Node: row.Node, KID: ca.KID, Number: next, TBSHash: make([]byte, sha256.Size),
		ThisUpdate: now, NextUpdate: now.Add(lifecycle.Hour), Entries: v.CertTally(ca.KID).OnCRL, AtIndex: v.Position().Index})
	return next
}

// Announce makes a certificate as Issue does, and records no more than the intent.
func (p *PKI) Announce(node int, host string) *Leaf {
	p.t.Helper()
	l := p.Corp[node].Issue(p.t, host, nil)
	p.intent(p.Corp[node], CorpName, p.Nodes[node], l.Cert, "server")
	return l
}

// Responder gives a node a responder certificate by corp's instance on another, for key.
func (p *PKI) Responder(by, node int, key *ecdsa.PrivateKey, ttl time.Duration) {
	p.t.Helper()
	p.Ledger.Must(p.t, &command.AnnounceResponder{Node: p.Nodes[node], SPKI: spki(p.t, key)})
	cert, err := x509.ParseCertificate(p.Corp[by].Responder(p.t, key, ttl))
	if err != nil {
		p.t.Fatal(err)
	}
	p.Ledger.Must(p.t, &command.BindResponder{Node: p.Nodes[node], Serial: p.record(p.Corp[by], CorpName, p.Nodes[by], cert, lifecycle.ProfileOCSP)})
}

// Rename certifies the key of corp's instance on a node again, under another name, as release
// 4ffc078 did. Format 4 refuses it.
func (p *PKI) Rename(node int, name string) {
	p.t.Helper()
	old, template := p.Corp[node], Template(name, 25*time.Hour)
	template.IsCA, template.BasicConstraintsValid, template.MaxPathLenZero, template.KeyUsage = true, true, true, old.Cert.KeyUsage
	ca := &CA{KID: old.KID, Key: old.Key, Parent: p.Root, Cert: create(p.t, template, p.Root.Cert, old.Key, p.Root.Key)}
	p.record(p.Root, RootName, p.Nodes[0], ca.Cert, lifecycle.ProfileCA)
	p.Ledger.Must(p.t, &command.BindCACert{Issuer: CorpName, Version: 1, Node: p.Nodes[node], DER: ca.Cert.Raw, Subject: name})
	p.Corp[node] = ca
}

// TSAName is the key that TimestampKey makes.
const TSAName lifecycle.KeyID = "tsa"

// TimestampKey makes a timestamp key on the first node, certified by corp.
func (p *PKI) TimestampKey(alg lifecycle.Algorithm, policy func(*lifecycle.Policy)) {
	p.t.Helper()
	id, c := ledgertest.CKAID(string(TSAName)), &command.CreateKey{Name: TSAName, Purpose: lifecycle.ForTimestamp, Alg: alg, Custody: lifecycle.Distributed,
		Owner: "platform", Reason: "timestamps", Policy: lifecycle.DefaultPolicy(lifecycle.ForTimestamp, alg), Issuer: CorpName}
	c.Instances = []command.Intent{{Node: p.Nodes[0], CKAID: id}}
	if alg.IsRSA() {
		c.Bits = lifecycle.MinRSABits
	}
	if policy != nil {
		policy(&c.Policy)
	}
	p.Ledger.Must(p.t, c)
	o, err := p.Store.Generate(hsmtest.Context(p.t), hsm.Spec{ID: hsm.ObjectID(id), Alg: alg, Bits: c.Bits})
	if err != nil {
		p.t.Fatal(err)
	}
	public, err := hsm.ParseSPKI(o.SPKI)
	if err != nil {
		p.t.Fatal(err)
	}
	key := &stored{p.Store, hsm.Ref{ID: o.ID, SPKI: o.SPKI, Alg: alg}, public}
	p.Ledger.Must(p.t, &command.BindInstance{Key: TSAName, Version: 1, Node: p.Nodes[0], CKAID: id, SPKI: o.SPKI, KID: kid(p.t, key), Driver: "soft"})
	p.Ledger.Must(p.t, &command.PublishVersion{Key: TSAName, Version: 1})
	template := Template(string(TSAName), 12*time.Hour)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtraExtensions = []pkix.Extension{{Id: []int{2, 5, 29, 37}, Critical: true, Value: []byte{0x30, 10, 6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 8}}}
	cert := create(p.t, template, p.Corp[0].Cert, key, p.Corp[0].Key)
	s := p.intentFor(kid(p.t, key), p.Corp[0], CorpName, p.Nodes[0], cert, "timestamp")
	p.each(p.Ledger.Must(p.t, &command.RecordIssued{Node: p.Nodes[0], Items: []command.IssuedItem{{Serial: s, DER: cert.Raw}}}).Groups)
	p.Ledger.Must(p.t, &command.ActivateVersion{Key: TSAName, Version: 1})
}

// Pass advances the node's clock and the state's by d, which is at most a day.
func (p *PKI) Pass(d time.Duration) {
	p.t.Helper()
	clock := p.Ledger.Clock()
	clock.Advance(d)
	p.Ledger.Must(p.t, &command.AdvanceClock{Readings: []command.ClockReading{{Node: p.Nodes[0], At: clock.At()}}})
}

// Revoke puts a certificate on its CRL.
func (p *PKI) Revoke(s lifecycle.Serial, reason lifecycle.Reason) {
	p.t.Helper()
	p.each(p.Ledger.Must(p.t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: s, Reason: reason}}}).Groups)
}

func (p *PKI) record(ca *CA, issuer lifecycle.KeyID, node lifecycle.NodeID, cert *x509.Certificate, profile string) lifecycle.Serial {
	p.t.Helper()
	s := p.intent(ca, issuer, node, cert, profile)
	p.each(p.Ledger.Must(p.t, &command.RecordIssued{Node: node, Items: []command.IssuedItem{{Serial: s, DER: cert.Raw}}}).Groups)
	return s
}

func (p *PKI) intent(ca *CA, issuer lifecycle.KeyID, node lifecycle.NodeID, cert *x509.Certificate, profile string) lifecycle.Serial {
	p.t.Helper()
	return p.intentFor("", ca, issuer, node, cert, profile)
}

// intentFor announces a certificate for an instance of the cluster, by its kid; "" = for
// somebody else.
func (p *PKI) intentFor(instance string, ca *CA, issuer lifecycle.KeyID, node lifecycle.NodeID, cert *x509.Certificate, profile string) lifecycle.Serial {
	p.t.Helper()
	return p.announce(node, p.item(instance, ca, issuer, cert, profile))
}

func (p *PKI) item(instance string, ca *CA, issuer lifecycle.KeyID, cert *x509.Certificate, profile string) command.IssueItem {
	p.t.Helper()
	s := serialIn(p.t, cert)
	hash := func(b []byte) []byte {
		sum := sha256.Sum256(b)
		return sum[:]
	}
	instant := func(t time.Time) lifecycle.Instant { return lifecycle.Instant(t.UnixMilli()) }
	requester := "node:n1"
	if profile == "server" || profile == "client" {
		requester = requesterName
	}
	return command.IssueItem{Serial: s, Issuer: issuer, Version: 1, KID: ca.KID, Profile: profile, ProfileHash: hash([]byte(profile)),
		TBSHash: hash(cert.RawTBSCertificate), SPKIHash: hash(cert.RawSubjectPublicKeyInfo), Subject: cert.Subject.CommonName, DNS: cert.DNSNames,
		NotBefore: instant(cert.NotBefore), NotAfter: instant(cert.NotAfter), DeadlineAt: p.Ledger.Clock().At().Add(lifecycle.Minute), Requester: requester, Instance: instance}
}

func (p *PKI) announce(node lifecycle.NodeID, it command.IssueItem) lifecycle.Serial {
	p.t.Helper()
	p.each(p.Ledger.Must(p.t, &command.IssueIntents{Node: node, Items: []command.IssueItem{it}}).Groups)
	return it.Serial
}

func serialIn(t testing.TB, cert *x509.Certificate) lifecycle.Serial {
	t.Helper()
	s, ok := lifecycle.SerialOf(cert.SerialNumber.Bytes())
	if !ok {
		t.Fatalf("serial %x is of another form", cert.SerialNumber)
	}
	return s
}

// each fails the test for an item that was refused.
func (p *PKI) each(groups []state.GroupOutcome) {
	p.t.Helper()
	for _, g := range groups {
		if g.Code != "" {
			p.t.Fatalf("%s: %s", g.Code, g.Detail)
		}
	}
}
