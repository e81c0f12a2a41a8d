package issuing_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// cluster runs the issuing, CRL and OCSP services of three nodes on one in-memory log, with a
// manual clock.
type cluster struct {
	*authority.Service
	t        *testing.T
	log      *ledgertest.Ledger
	nodes    []*member
	keys     keyring
	requests int
	crlsSeen map[string][]byte // by kid and number
}

type member struct {
	*ledgertest.Ledger
	id        lifecycle.NodeID
	down      bool
	brokenHSM bool // it allocates CRL numbers but cannot sign
	isolated  bool // it cannot fetch CRLs
	issuing   *issuing.Service
	turns     issuing.Takeover
	maker     *crl.Maker
	crls      *crl.Store
	responder *ocsp.Responder
	journal   *audit.Journal

	// wrapPropose, if set, intercepts the node's proposals. commit appends the entry to the log.
	wrapPropose func(commit func() (state.Outcome, error)) (state.Outcome, error)
	syncTime    time.Duration // as the node measures it
	storeTime   time.Duration // from signing a CRL until other nodes can fetch it
	signedAt    time.Time     // of its last CRL
}

func (m *member) NodeID() lifecycle.NodeID { return m.id }

// keyring is a key store that only signs.
type keyring struct {
	hsm.KeyStore
	bySPKI map[string]crypto.Signer
}

func (k keyring) Sign(_ context.Context, ref hsm.Ref, digest []byte) ([]byte, error) {
	return k.bySPKI[string(ref.SPKI)].Sign(rand.Reader, digest, crypto.SHA256)
}

// must panics on an error, so that it can wrap any call.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func spkiOf(key crypto.Signer) []byte { return must(x509.MarshalPKIXPublicKey(key.Public())) }

func newCluster(t *testing.T) *cluster { return newClusterInFormat(t, command.MaxFormat) }

func newClusterInFormat(t *testing.T, format uint64) *cluster {
	c := &cluster{t: t, log: ledgertest.New(t), keys: keyring{bySPKI: map[string]crypto.Signer{}}, crlsSeen: map[string][]byte{}}
	c.log.Clock().Advance(time.Since(c.now())) // pkitest's certificates use the real time
	ids := ledgertest.GenesisIn(t, c.log, format, "leader", "node1", "node2", "node3")
	c.log.Must(t, &command.SetNodeRoles{ID: ids[0], Voter: true}) // it holds no keys and never fails
	c.Service = authority.New(authority.Config{Ledger: c.log, Audit: c.openJournal(), Clock: c.now})
	c.addAdmin("ada", "*")
	for _, id := range ids[1:] {
		c.startMember(id)
	}
	return c
}

func (c *cluster) now() time.Time { return c.log.Clock().Now() }

func (c *cluster) addAdmin(name, keys string) {
	grants := []lifecycle.Grant{{Role: lifecycle.Admin, Keys: keys}, {Role: lifecycle.Signer, Keys: keys}}
	c.log.Must(c.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person, Grants: grants}})
}

func (c *cluster) openJournal() *audit.Journal {
	j := must(audit.Open(c.t.TempDir(), audit.Options{Node: "node1", Clock: c.now, FlushDelay: time.Millisecond, QueryWait: time.Minute}))
	c.t.Cleanup(func() { _ = j.Close() })
	return j
}

func (c *cluster) startMember(id lifecycle.NodeID) {
	m, journal, logger := &member{Ledger: c.log, id: id}, c.openJournal(), slog.New(slog.DiscardHandler)
	m.journal = journal
	elapsed := func() time.Duration { return 0 }
	propose := func(ctx context.Context, body command.Body) (state.Outcome, error) {
		switch b := body.(type) { // the leader checks who signed these
		case *command.BindCACert:
			return c.Peer(id, "").BindCACert(ctx, b)
		case *command.BindResponder:
			return c.Peer(id, "").BindResponder(ctx, b)
		}
		if m.wrapPropose != nil {
			return m.wrapPropose(func() (state.Outcome, error) { return c.log.Propose(c.t.Context(), c.log.Command(body)) })
		}
		return c.log.Propose(ctx, c.log.Command(pkitest.WithoutSalts(c.View(), body)))
	}
	signer := signing.New(signing.Config{Ledger: m, Lease: c.log, Store: c.keys, Audit: journal, Clock: c.now, Elapsed: elapsed, MaxAge: time.Minute,
		Record: func(context.Context, []command.SignatureGroup) (state.Outcome, error) {
			return state.Outcome{}, errors.New("certificates and CRLs have their own records")
		}})
	m.issuing = issuing.New(issuing.Config{Ledger: m, Signer: signer, Propose: propose, Journal: journal, Logger: logger,
		Clock: c.now, Elapsed: elapsed, Bases: func() []string { return nil }})
	if err := m.issuing.Recover(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	sign := crl.SignWith(signer, "test", elapsed, propose)
	m.crls = must(crl.OpenStore(c.t.TempDir(), func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) }))
	m.maker = crl.NewMaker(crl.Config{Ledger: m, Store: m.crls, Clock: c.now, Logger: logger,
		SyncTime: func() time.Duration { return m.syncTime },
		Sign: func(ctx context.Context, ca *lifecycle.CACert, announce *command.AllocateCRL, tbs []byte) ([]byte, error) {
			signature, err := sign(ctx, ca, announce, tbs)
			if m.brokenHSM {
				return nil, errors.New("device error")
			}
			if err == nil {
				m.signedAt = c.now()
			}
			return signature, err
		},
		Fetch: func(_ context.Context, node lifecycle.NodeID, kid string, shard uint64) ([]byte, error) {
			if from := c.member(node); !from.down && !m.isolated && c.now().Sub(from.signedAt) >= from.storeTime {
				return from.crl(kid, shard), nil
			}
			return nil, errors.New("unreachable")
		}})
	key := pkitest.Key(c.t)
	c.log.Must(c.t, &command.AnnounceResponder{Node: id, SPKI: spkiOf(key)})
	m.responder = ocsp.NewResponder(ocsp.Config{Source: must(ocsp.NewState(m, key, logger)), Clock: c.now})
	c.nodes = append(c.nodes, m)
}

func (c *cluster) member(id lifecycle.NodeID) *member {
	return c.nodes[slices.IndexFunc(c.nodes, func(m *member) bool { return m.id == id })]
}

// live returns a running node.
func (c *cluster) live() *member {
	return c.nodes[slices.IndexFunc(c.nodes, func(m *member) bool { return !m.down })]
}

// crl returns the CRL that the node serves, or nil.
func (m *member) crl(kid string, shard uint64) []byte {
	_, f, err := m.crls.Open(kid, shard)
	if must(f, err) == nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	return must(io.ReadAll(f))
}

// run runs all background work once per second. It fails if two CRLs share a number.
func (c *cluster) run(seconds int) {
	c.t.Helper()
	for range seconds {
		c.log.Pass(c.t, time.Second)
		v := c.View() // the nodes plan concurrently
		for _, m := range c.nodes {
			if m.down {
				continue
			}
			for _, task := range m.turns.Ready(issuing.Plan(v, m.id, c.Now()), time.Duration(c.now().UnixNano())) {
				if err := m.issuing.Do(c.t.Context(), v, task); err != nil {
					c.t.Fatalf("%s certificate of %s: %v", task.Kind, task.Issuer.Name, err)
				}
			}
			m.maker.RunDue(c.t.Context())
			c.checkCRLNumbers(m)
		}
		for _, body := range must(issuing.Due(c.View(), c.Now(), true)) {
			cmd := c.log.Command(body)
			cmd.Header.Actor = "system"
			if o := must(c.log.Propose(c.t.Context(), cmd)); !o.OK() {
				c.t.Fatal(o.Err())
			}
		}
	}
}

func (c *cluster) checkCRLNumbers(m *member) {
	for _, ca := range c.View().CACerts("") {
		if der := m.crl(ca.KID, 0); der != nil {
			id := fmt.Sprint(ca.KID, "/", m.crls.Get(ca.KID, 0).Number)
			if seen := c.crlsSeen[id]; seen != nil && !bytes.Equal(seen, der) {
				c.t.Fatalf("two different CRLs %s", id)
			}
			c.crlsSeen[id] = der
		}
	}
}

func (c *cluster) as(principal string) authority.Request {
	c.requests++
	ms := fmt.Sprintf("%012x", int64(c.Now()))
	return authority.Request{Caller: authority.Caller{Principal: principal}, RequestID: fmt.Sprintf("%s-%s-7000-8000-%012x", ms[:8], ms[8:], c.requests)}
}

func keySpec(name string, sharing *authority.SharingSpec) authority.KeySpec {
	return authority.KeySpec{Name: name, Owner: "pki", Reason: "test", Sharing: sharing}
}

// createIssuer creates a root if parent is empty, and otherwise an intermediate.
func (c *cluster) createIssuer(name, parent string, custody lifecycle.Custody, pathLen int) authority.Result {
	c.t.Helper()
	spec := authority.IssuerSpec{Key: keySpec(name, nil), Kind: "issuing", Parent: parent}
	if parent == "" {
		spec.Kind = "root"
	}
	switch custody {
	case lifecycle.Shared:
		spec.Key.Sharing = &authority.SharingSpec{NoEscrow: true}
	case lifecycle.Singleton:
		spec.Key.Node = "node1"
	}
	spec.Terms = new(spec.DefaultTerms(c.Now()))
	spec.Terms.PathLen = pathLen
	r := must(c.CreateIssuer(c.t.Context(), c.as("ada"), spec))
	c.activate(lifecycle.KeyID(name), pkitest.Key(c.t))
	return r
}

// activate stands in for provisioning and rotation. key is used if the version is shared.
func (c *cluster) activate(name lifecycle.KeyID, key crypto.Signer) {
	c.t.Helper()
	c.provision(name, 1, key)
	c.log.Must(c.t, &command.ActivateVersion{Key: name, Version: 1})
}

// provision binds, publishes and certifies the instances of a version.
func (c *cluster) provision(name lifecycle.KeyID, version uint64, key crypto.Signer) {
	c.t.Helper()
	ver := c.View().Version(name, version)
	if ver.Shared != nil {
		deal := &command.DealKey{Key: name, Version: version, SPKI: spkiOf(key), KID: must(publish.Thumbprint(spkiOf(key)))}
		for _, t := range c.View().OpenTransfers(name, version) {
			c.log.Must(c.t, &command.AnnounceTransportKey{TransferRef: command.RefOf(t), SPKI: spkiOf(pkitest.Key(c.t))})
			deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: t.Node, Transfer: t.ID, Data: []byte("envelope")})
		}
		if ver.Provenance() == lifecycle.Dealt {
			deal.Dealer = c.nodes[0].id
		}
		if ver.Shared.EscrowKey != nil {
			deal.Escrow = []byte("escrow envelope")
		}
		c.log.Must(c.t, deal)
	}
	for _, i := range c.View().Instances(name, version) {
		if ver.Shared == nil {
			key = pkitest.Key(c.t)
		}
		spki := spkiOf(key)
		c.keys.bySPKI[string(spki)] = key
		c.log.Must(c.t, &command.BindInstance{Key: name, Version: version, Node: i.Node, CKAID: i.CKAID, SPKI: spki, KID: must(publish.Thumbprint(spki)), Driver: "soft"})
	}
	if c.View().Version(name, version).PublishedAt == 0 {
		c.log.Must(c.t, &command.PublishVersion{Key: name, Version: version})
	}
	c.run(3)
}

func (c *cluster) ca(issuer lifecycle.KeyID) *lifecycle.CACert { return c.View().CACerts(issuer)[0] }

func (c *cluster) destroy(m *member) {
	m.down = true
	c.log.Must(c.t, &command.SetNodeStatus{ID: m.id, Status: lifecycle.Quarantined, Reason: "destroyed"})
	c.log.Must(c.t, &command.SetNodeStatus{ID: m.id, Status: lifecycle.Removed, Lost: true, Reason: "destroyed"})
}

// chain is what a server sends: its certificate and the CA certificates above it.
type chain []*x509.Certificate

func (c *cluster) tryIssue(m *member, issuer, host string, key crypto.Signer) (chain, error) {
	req := c.as("ada")
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, key))
	issued, err := m.issuing.Issue(c.t.Context(), issuing.Order{Caller: req.Caller, RequestID: req.RequestID, Issuer: issuer, Profile: "server", CSR: csr})
	if err != nil {
		return nil, err
	}
	below, _ := issuing.Path(issued.Chain)
	return x509.ParseCertificates(slices.Concat(issued.DER, slices.Concat(below...)))
}

func (c *cluster) issue(m *member, issuer string) chain {
	return must(c.tryIssue(m, issuer, "web.corp.test", pkitest.Key(c.t)))
}

func (c *cluster) selection(certs ...*x509.Certificate) (sel authority.CertificateSelection) {
	for _, cert := range certs {
		p := must(authority.IdentifyCertificate(c.View(), cert))
		sel.Issuer, sel.Presented = string(p.Issuer), append(sel.Presented, p)
	}
	return sel
}

func (c *cluster) revoke(principal string, reason lifecycle.Reason, certs ...*x509.Certificate) (authority.Result, error) {
	return c.RevokeSelection(c.t.Context(), c.as(principal), c.selection(certs...), authority.CertRevocationSpec{Reason: reason, CA: true})
}

// Results of openssl verify.
const (
	accepted  = ": OK"
	revoked   = "certificate revoked"
	untrusted = "unable to get local issuer certificate"
)

// verify checks a chain with openssl and crypto/x509. Both trust one root and check every
// certificate against the issuer's CRL bundle.
func (c *cluster) verify(certs chain, root lifecycle.KeyID, want string) {
	c.t.Helper()
	var ders, lists [][]byte
	for _, issuer := range c.View().ChainIssuers(lifecycle.KeyID(c.selection(certs[0]).Issuer), c.Now()) {
		for _, ca := range c.View().CACerts(issuer) {
			lists = append(lists, c.live().crl(ca.KID, 0))
		}
	}
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: c.now(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	opts.Roots.AddCert(must(x509.ParseCertificate(c.ca(root).DER)))
	for _, cert := range certs {
		ders = append(ders, cert.Raw)
		opts.Intermediates.AddCert(cert)
	}
	got := untrusted
	paths, err := certs[0].Verify(opts)
	if err == nil {
		got = c.checkCRLs(paths[0], lists)
	}
	if got != want {
		c.t.Errorf("Go, trusting %s: got %q (%v), want %q", root, got, err, want)
	}
	dir := c.t.TempDir()
	file := pkitest.WritePEM(c.t, dir, "chain.pem", "CERTIFICATE", ders...)
	out, err := pkitest.Run(c.t, "openssl", "verify", "-attime", fmt.Sprint(c.now().Unix()), "-crl_check_all",
		"-CAfile", pkitest.WritePEM(c.t, dir, "root.pem", "CERTIFICATE", c.ca(root).DER),
		"-CRLfile", pkitest.WritePEM(c.t, dir, "crls.pem", "X509 CRL", lists...), "-untrusted", file, file)
	if !strings.Contains(out, want) || (err == nil) != (want == accepted) {
		c.t.Errorf("openssl, trusting %s: got %q, want %q", root, out, want)
	}
}

func (c *cluster) checkCRLs(path []*x509.Certificate, lists [][]byte) string {
	for i, cert := range path[:len(path)-1] {
		covered := false
		for _, der := range lists {
			list := must(x509.ParseRevocationList(der))
			if list.CheckSignatureFrom(path[i+1]) != nil || c.now().After(list.NextUpdate) {
				continue
			}
			covered = true
			if slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(cert.SerialNumber) == 0 }) {
				return revoked
			}
		}
		if !covered {
			return "no current CRL of " + cert.Issuer.String()
		}
	}
	return accepted
}

// checkOCSP checks the response of every running node.
func (c *cluster) checkOCSP(cert *x509.Certificate, want int) {
	c.t.Helper()
	issuer := must(x509.ParseCertificate(c.View().CACertByKID(c.selection(cert).Presented[0].ID.KID).DER))
	for n, m := range c.nodes {
		if m.down {
			continue
		}
		answer := m.responder.Respond(c.t.Context(), must(xocsp.CreateRequest(cert, issuer, nil)))
		if r, err := xocsp.ParseResponseForCert(answer.Body, cert, issuer); err != nil {
			c.t.Errorf("OCSP on node %d: %v", n, err)
		} else if r.Status != want {
			c.t.Errorf("OCSP on node %d: got status %d, want %d", n, r.Status, want)
		}
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %q", err, text)
	}
}
