package issuing_test

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// rootCRL returns the import of an offline root's CRL, which lists mid unless reason is "".
func (c *cluster) rootCRL(number int64, mid *pkitest.CA, reason lifecycle.Reason) *command.ImportParentCRL {
	list := &x509.RevocationList{Number: big.NewInt(number), ThisUpdate: c.now(), NextUpdate: c.now().Add(time.Hour)}
	if reason != "" {
		list.RevokedCertificateEntries = []x509.RevocationListEntry{{SerialNumber: mid.Cert.SerialNumber, RevocationTime: c.now(), ReasonCode: reason.Code()}}
	}
	return &command.ImportParentCRL{Issuer: "mid", CRL: must(x509.CreateRevocationList(rand.Reader, list, mid.Parent.Cert, mid.Parent.Key))}
}

func (c *cluster) renewal(cert *x509.Certificate, key crypto.Signer) issuing.Renewal {
	r := issuing.Renewal{Serial: lifecycle.Serial(cert.SerialNumber.Bytes()), At: c.Now(), RequestID: c.as("ada").RequestID,
		CSR: must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key))}
	digest := sha256.Sum256(issuing.RenewalStatement(cert.Raw, r.RequestID, r.At, r.CSR))
	r.Proof = must(key.Sign(rand.Reader, digest[:], crypto.SHA256))
	return r
}

func TestRootRevokesChainAtEveryDepth(t *testing.T) {
	c := newCluster(t)
	mid := externalCA(t, externalCA(t, nil, "Offline root", nil), "Intermediate", func(c *x509.Certificate) { c.SerialNumber, c.MaxPathLen = big.NewInt(2), 2 })
	c.importCA("mid", mid, nil)
	c.createIssuer("low", "mid", lifecycle.Shared, 1)
	c.createIssuer("lowest", "low", lifecycle.Shared, 0)
	issuers, keys, certs := []string{"mid", "low", "lowest"}, map[string]crypto.Signer{}, map[string]*x509.Certificate{}
	for _, issuer := range issuers {
		keys[issuer] = pkitest.Key(t)
		certs[issuer] = must(c.tryIssue(c.live(), issuer, "a.test", keys[issuer]))[0]
	}
	for i, step := range []struct {
		reason lifecycle.Reason
		want   state.Code
	}{{lifecycle.CertificateHold, state.KeySuspended}, {"", state.OK}, {lifecycle.CACompromise, state.KeyRevoked}} {
		c.log.Must(t, c.rootCRL(int64(i+1), mid, step.reason))
		problems := health.Cluster{View: c.View(), Now: c.Now()}.IssuerProblems(new(health.Dependents))
		for _, p := range problems {
			if strings.Contains(p.Message, "stopped verifying") {
				t.Errorf("after %q, status claims to know what verifiers do: %s", step.reason, p.Message)
			}
		}
		for _, issuer := range issuers {
			_, issueErr := c.tryIssue(c.live(), issuer, "a.test", pkitest.Key(t))
			_, renewErr := c.live().issuing.Renew(t.Context(), c.renewal(certs[issuer], keys[issuer]))
			wantRenewal := step.want
			if issuer == "mid" && step.reason.IsCompromise() { // its key is revoked too
				wantRenewal = state.NoActiveVersion
			}
			for _, got := range []struct {
				err  error
				want state.Code
			}{{issueErr, step.want}, {renewErr, wantRenewal}} {
				if authority.CodeOf(got.err) != got.want || (got.err == nil) != (got.want == state.OK) {
					t.Errorf("%s after %q: %v, want %q", issuer, step.reason, got.err, got.want)
				}
			}
			reported := slices.ContainsFunc(problems, func(p health.Problem) bool { return p.Code == health.Unverifiable && string(p.Key) == issuer })
			if reported != (step.reason != "") {
				t.Errorf("%s after %q: reported as unverifiable: %t", issuer, step.reason, reported)
			}
		}
	}
	const successor = 2
	for issuer, want := range map[string]bool{"mid": true, "low": false} { // only the key of mid has leaked
		row := must(c.View().Certificate(lifecycle.Serial(certs[issuer].SerialNumber.Bytes())))
		if why := must(c.View().RenewalNeedsCredentials(row, successor)); (why != "") != want {
			t.Errorf("renewing a certificate of %s after a rotation needs credentials: %q, want %t", issuer, why, want)
		}
	}
}

func TestExpiredRootCRLIsADeadline(t *testing.T) {
	c, mid := newRevocableCluster(t)
	c.createIssuer("low", "mid", lifecycle.Shared, 0)
	c.log.Must(t, c.rootCRL(1, mid, ""))
	expiry := c.View().ParentCRLs()[0].NextUpdate
	for _, issuer := range []string{"mid", "low"} {
		cert := must(c.tryIssue(c.live(), issuer, "a.test", pkitest.Key(t)))[0]
		row := must(c.View().Certificate(lifecycle.Serial(cert.SerialNumber.Bytes())))
		if d := health.NewValidity(c.View(), expiry).Deadline(row); d != nil {
			t.Errorf("%s has a deadline while the root's CRL is valid: %s", issuer, d)
		}
		later := health.NewValidity(c.View(), expiry+1)
		if d := later.Deadline(row); d == nil || d.At != expiry || d.String() != `the imported CRL of CA "Offline root" has expired` {
			t.Errorf("the deadline of %s = %v, want the expiry of the root's CRL", issuer, d)
		}
		if _, early := later.EarlyRenewal(row); early {
			t.Errorf("%s asks for a renewal, which would not help", issuer)
		}
		if d := health.NewPermanentValidity(c.View(), expiry+1).Deadline(row); d != nil {
			t.Errorf("%s has a permanent deadline: %s", issuer, d)
		}
	}
}

// setTLSIssuer also adds two nodes that have identity keys, and hold no CA.
func (c *cluster) setTLSIssuer(issuer string) {
	for _, name := range []string{"tls1", "tls2"} {
		id := ledgertest.KeyedNodeID(name)
		node := ledgertest.Record(id, name)
		c.log.Must(c.t, &command.AddJoinToken{ID: "join-" + name, MACKey: make([]byte, 32), ExpiresAt: c.Now().Add(lifecycle.Hour)})
		c.log.Must(c.t, &command.JoinNode{TokenID: "join-" + name, Node: node})
		c.log.Must(c.t, &command.UpdateNode{ID: id, Addrs: node.Addrs, MaxFormat: node.MaxFormat, IdentityKey: spkiOf(ledgertest.NodeKey(name))})
	}
	settings := c.View().Cluster().Settings
	settings.TLSIssuer, settings.TLSNames = issuer, []string{"pki.corp.test"}
	c.log.Must(c.t, &command.SetSettings{Settings: settings})
}

func (c *cluster) nodeTLSTasks() (tasks []issuing.Task) {
	for _, m := range c.nodes {
		tasks = append(tasks, issuing.NodeTLSTasks(c.View(), m.id, c.Now())...)
	}
	return tasks
}

// newRevocableCluster has the shared CA "mid" below an offline root.
func newRevocableCluster(t *testing.T) (*cluster, *pkitest.CA) {
	c := newCluster(t)
	mid := externalCA(t, externalCA(t, nil, "Offline root", nil), "Intermediate", func(c *x509.Certificate) { c.SerialNumber, c.MaxPathLen = big.NewInt(2), 2 })
	c.importCA("mid", mid, nil)
	return c, mid
}

func TestNodeTLSStopsBelowRevokedCA(t *testing.T) {
	c, mid := newRevocableCluster(t)
	c.createIssuer("low", "mid", lifecycle.Shared, 0)
	c.setTLSIssuer("low")
	before, tasks := c.View(), issuing.NodeTLSTasks(c.View(), c.live().id, c.Now())
	if len(tasks) < 2 {
		t.Fatalf("got %d tasks, want one for each node", len(tasks))
	}
	if err := c.live().issuing.Do(t.Context(), before, tasks[0]); err != nil {
		t.Fatal(err)
	}
	c.log.Must(t, c.rootCRL(1, mid, lifecycle.CACompromise))
	if planned := c.nodeTLSTasks(); len(planned) > 0 {
		t.Errorf("%d certificates are planned below the revoked CA", len(planned))
	}
	if err := c.live().issuing.Do(t.Context(), before, tasks[1]); err == nil {
		t.Error("a certificate that was planned before the revocation was issued after it")
	}
	if chain := must(issuing.NodeTLSChain(c.View(), tasks[0].Node.ID, c.Now())); len(chain) == 0 {
		t.Error("the node no longer presents its certificate, so the admin cannot connect")
	}
}

func TestNewNodeAwaitsItsTLSCertificate(t *testing.T) {
	c, mid := newRevocableCluster(t)
	c.createIssuer("low", "mid", lifecycle.Shared, 0)
	awaits := func(n *lifecycle.Node, sinceJoin lifecycle.Milliseconds) bool {
		return issuing.AwaitsFirstNodeTLS(c.View(), n, n.Joined.At.Add(sinceJoin))
	}
	if awaits(c.View().Node(c.live().id), 0) {
		t.Error("a node waits without tls_issuer")
	}
	c.setTLSIssuer("low")
	tasks := issuing.NodeTLSTasks(c.View(), c.live().id, c.Now())
	certified, waiting := tasks[0].Node, tasks[1].Node
	if err := c.live().issuing.Do(t.Context(), c.View(), tasks[0]); err != nil {
		t.Fatal(err)
	}
	if awaits(certified, lifecycle.Second) {
		t.Error("a node waits although it has its certificate")
	}
	if !awaits(waiting, lifecycle.Second) {
		t.Error("a new node does not wait for its certificate")
	}
	if awaits(waiting, lifecycle.Minute) {
		t.Error("a node still waits a minute after joining")
	}
	c.log.Must(t, c.rootCRL(1, mid, lifecycle.CACompromise))
	if awaits(waiting, lifecycle.Second) {
		t.Error("a node waits for a CA that cannot issue")
	}
}

func TestOwnCertificatesUseTheValidChain(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Shared, 3)
	c.createIssuer("top", "root", lifecycle.Distributed, 2)
	c.createIssuer("mid", "top", lifecycle.Distributed, 1)
	c.createIssuer("low", "mid", lifecycle.Distributed, 0)
	c.setTLSIssuer("mid")
	first := c.View().Instances("mid", 1)[0].Node
	must(c.revoke("ada", lifecycle.Superseded, must(x509.ParseCertificate(c.View().CACert("top", 1, first).DER))))

	tasks := c.nodeTLSTasks()
	if len(tasks) != 2 {
		t.Errorf("%d TLS certificates are planned, want 2", len(tasks))
	}
	for _, m := range c.nodes {
		tasks = append(tasks, issuing.Plan(c.View(), m.id, c.Now())...)
	}
	if !slices.ContainsFunc(tasks, func(task issuing.Task) bool {
		return task.Kind == lifecycle.ProfileCA && task.Issuer.Name == "low" && task.Instance.Node == first
	}) {
		t.Error("no node plans a valid chain for the lowest CA")
	}
	for _, task := range tasks {
		if task.Kind != lifecycle.ProfileOCSP && c.View().RevokedInChain(task.Parent) != nil {
			t.Errorf("a %s certificate of %s is planned below the revoked CA", task.Kind, task.Issuer.Name)
		}
	}
	c.run(2)
	c.verify(c.issue(c.member(first), "low"), "root", accepted)
}
