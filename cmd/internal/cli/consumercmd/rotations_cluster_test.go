package consumercmd

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"iter"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/public"
)

// A rotatingCluster runs the services of five nodes on one log, in a synctest bubble.
type rotatingCluster struct {
	consumer.Peers // only SignCanaries is needed, because the agent asks the leader

	t      *testing.T
	log    *ledgertest.Ledger
	nodes  []*rotatingNode
	crls   *crl.Store
	public string
	roots  *x509.CertPool // of signed statements

	clockMu sync.Mutex
	awake   atomic.Pointer[chan struct{}] // open while the clock jumps
}

// A rotatingNode is one node's access to the log, and its services.
type rotatingNode struct {
	*ledgertest.Ledger
	cluster *rotatingCluster
	id      lifecycle.NodeID
	name    string
	url     string
	store   *countingStore
	signer  *signing.Signer
	issuing *issuing.Service
	maker   *crl.Maker
	admin   *client.Client
}

func newRotatingCluster(t *testing.T) *rotatingCluster {
	c := &rotatingCluster{t: t, log: ledgertest.New(t), crls: must(crl.OpenStore(t.TempDir(), saveUnsynced))}
	c.jump(time.Until(c.log.Clock().Now()))
	// The times in request IDs never decrease within a process, so start after those of earlier tests.
	c.jump(time.Until(time.UnixMilli(int64(must(command.RequestTime(client.NewRequestID()))))))
	ids := ledgertest.GenesisIn(t, c.log, command.MaxFormat, "node1", "node2", "node3", "node4", "node5")
	settings := c.log.View().Cluster().Settings
	settings.MaxTokenTTL = command.MaxTokenTTL
	c.log.Must(t, &command.SetSettings{Settings: settings})
	c.log.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "pipeline", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}, {Role: lifecycle.Signer, Keys: "*"}}}})
	c.public = c.listen(public.New(public.Config{Node: "node1", Ledger: &rotatingNode{Ledger: c.log, cluster: c, id: ids[0]},
		Clock: time.Now, Logger: quiet, CRLs: c.crls, Attestor: c.newAttestor()}))
	for _, id := range ids {
		c.startNode(id)
	}
	go rotation.New(rotation.Config{Ledger: c.nodes[0], Clock: time.Now, Log: quiet}).Run(t.Context())
	return c
}

func (c *rotatingCluster) startNode(id lifecycle.NodeID) {
	ctx, elapsed := c.t.Context(), func() time.Duration { return 0 }
	n := &rotatingNode{Ledger: c.log, cluster: c, id: id, name: c.log.View().Node(id).Name, store: &countingStore{t: c.t}}
	reconciler := must(provision.Open(provision.Config{Ledger: n, Store: n.store, Reporter: nodeReporter{n}, NotesDir: c.t.TempDir(),
		Save: saveUnsynced, Clock: time.Now, Log: quiet}))
	n.signer = signing.New(signing.Config{Ledger: n, Lease: n, Store: n.store, Audit: noJournal{}, Clock: time.Now, Elapsed: elapsed,
		Usable: reconciler.CheckUsable,
		Record: func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
			return n.report(ctx, &command.RecordSignatures{Node: id, Groups: groups})
		}})
	n.issuing = issuing.New(issuing.Config{Ledger: n, Signer: n.signer, Propose: n.report, Journal: settledJournal{}, Logger: quiet,
		Clock: time.Now, Elapsed: elapsed, Bases: func() []string { return []string{c.public} }})
	n.maker = crl.NewMaker(crl.Config{Ledger: n, Store: c.crls, Clock: time.Now, Logger: quiet, Sign: crl.SignWith(n.signer, n.name, elapsed, n.report),
		Fetch: func(context.Context, lifecycle.NodeID, string, uint64) ([]byte, error) { return nil, os.ErrNotExist }})
	service := authority.New(authority.Config{Ledger: n, Audit: noJournal{}, Clock: time.Now, Logger: quiet})
	consumers := consumer.New(consumer.Config{Ledger: n, Signer: n.signer, Peers: c, Audit: noJournal{}, Verifier: service.Verifier(), Clock: time.Now, Log: quiet})
	n.url = c.listen(api.New(api.Config{Node: n.name, Service: service, Signer: n.signer, Issuing: n.issuing, Consumers: consumers,
		CRLs: c.crls, Cluster: c.health, Clock: time.Now, Logger: quiet}).Handler())
	n.admin = n.connect("pipeline")
	c.nodes = append(c.nodes, n)
	c.check(n.issuing.Recover(ctx))
	go reconciler.Run(ctx)
	go (&sample.Recorder{Ledger: n, Sign: n.signer.SignSample, Propose: n.report, Log: quiet}).Run(ctx)
}

func (c *rotatingCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%s: %v", time.Now().Format(time.DateOnly), err)
	}
}

func (c *rotatingCluster) listen(h http.Handler) string {
	server := &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: h}}
	server.Start()
	c.t.Cleanup(server.Close)
	return server.URL
}

// newAttestor certifies a status key for the first node, and sets c.roots.
func (c *rotatingCluster) newAttestor() *publish.Attestor {
	cluster, end := c.log.View().Cluster().ID, time.Now().AddDate(20, 0, 0)
	caKey, key := pkitest.Key(c.t), pkitest.Key(c.t)
	ca := &x509.Certificate{Subject: pkix.Name{Organization: []string{"chancery " + cluster}}, NotAfter: end,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	ca = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey))))
	leaf := &x509.Certificate{NotAfter: end, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		UnknownExtKeyUsage: []asn1.ObjectIdentifier{lifecycle.StatusUsage()},
		URIs:               []*url.URL{{Scheme: "chancery", Host: cluster, Path: "/status/" + string(c.log.NodeID())}}}
	c.roots = x509.NewCertPool()
	c.roots.AddCert(ca)
	a := publish.NewAttestor()
	c.check(a.Use(publish.StatusKey{Node: c.log.NodeID(), Private: key, NotAfter: end,
		Leaf: must(x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey))}))
	return a
}

func (c *rotatingCluster) health(context.Context) api.ClusterStatus {
	status := api.ClusterStatus{Nodes: map[lifecycle.NodeID]api.NodeHealth{}}
	for _, n := range c.nodes {
		status.Nodes[n.id] = api.NodeHealth{LeaseUsable: true, Keystore: n.store.Health()}
	}
	return status
}

func (c *rotatingCluster) SignCanaries(ctx context.Context, id lifecycle.NodeID, canary signing.Canary, items []int) ([][]byte, error) {
	for _, n := range c.nodes {
		if n.id == id {
			return n.signer.SignCanaries(ctx, canary, items)
		}
	}
	return nil, errors.New("no such node")
}

// jump advances the clock. The loops are suspended meanwhile, or they would wake every minute.
func (c *rotatingCluster) jump(d time.Duration) {
	awake := make(chan struct{})
	c.awake.Store(&awake)
	time.Sleep(d)
	c.syncClock()
	close(awake)
}

// syncClock moves the log's clock to that of the bubble.
func (c *rotatingCluster) syncClock() {
	c.clockMu.Lock()
	defer c.clockMu.Unlock()
	c.log.Clock().Advance(time.Since(c.log.Clock().Now()))
}

// runLoops lets the rotation loop, the reconcilers and the recorders finish what is due.
func (c *rotatingCluster) runLoops() {
	time.Sleep(5 * time.Second) // many times their pauses
	synctest.Wait()
	c.syncClock()
}

// settle also does the work for CAs that is due: revocations, CA certificates and CRLs.
func (c *rotatingCluster) settle() {
	c.runLoops()
	ctx, now := c.t.Context(), c.log.Clock().At()
	for _, body := range must(issuing.Due(c.log.View(), now, true)) {
		c.check(must(c.log.Propose(ctx, &command.Command{Header: command.Header{At: now, Actor: "system", Node: c.log.NodeID()}, Body: body})).Err())
	}
	for _, n := range c.nodes { // the first has the root, so the others then have their certificates
		for _, task := range issuing.Plan(c.log.View(), n.id, now) {
			c.check(n.issuing.Do(ctx, c.log.View(), task))
		}
		n.maker.RunDue(ctx)
	}
}

// connect returns a client with a token that outlasts the test.
func (n *rotatingNode) connect(principal string) *client.Client {
	c, id := n.cluster, "token-"+principal+"-"+n.name
	hash := authority.HashToken("chy_" + id)
	n.Must(c.t, &command.AddToken{ID: id, Principal: principal, Hash: hash[:], ExpiresAt: n.Clock().At().Add(command.MaxTokenTTL)})
	sdk := must(client.New(client.Config{Addrs: []string{n.url}, Public: []string{c.public}, CA: c.roots, Token: "chy_" + id, Dial: memnet.Dial}))
	c.t.Cleanup(sdk.Close)
	return sdk
}

func (n *rotatingNode) NodeID() lifecycle.NodeID { return n.id }

// LeadershipChanged is where the loops are suspended, because they call it before each pass.
func (n *rotatingNode) LeadershipChanged() <-chan struct{} {
	<-*n.cluster.awake.Load()
	return n.Ledger.LeadershipChanged()
}

func (n *rotatingNode) Read(ctx context.Context, f ledger.Freshness) (ledger.Snapshot, error) {
	n.cluster.syncClock()
	return n.Ledger.Read(ctx, f)
}

func (n *rotatingNode) report(ctx context.Context, body command.Body) (state.Outcome, error) {
	n.cluster.syncClock()
	o, err := n.Propose(ctx, &command.Command{Header: command.Header{At: n.Clock().At(), Actor: "node:" + n.name, Node: n.id}, Body: body})
	return o, errors.Join(err, o.Err())
}

type nodeReporter struct{ node *rotatingNode }

func (r nodeReporter) Propose(ctx context.Context, body command.Body) (state.Outcome, error) {
	return r.node.report(ctx, body)
}

func (r nodeReporter) Bind(ctx context.Context, list []provision.Binding) []error {
	errs := make([]error, len(list))
	for i := range list {
		_, errs[i] = r.node.report(ctx, &list[i].Bind)
	}
	return errs
}

type settledJournal struct{ noJournal }

func (settledJournal) Unsettled() iter.Seq2[audit.Entry, error] {
	return func(func(audit.Entry, error) bool) {}
}

func saveUnsynced(path string, b []byte) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.WriteFile(path, b, 0o600)
}

// A countingStore holds P-256 key pairs in memory.
type countingStore struct {
	t     *testing.T
	pairs sync.Map // hsm.ObjectID to storedPair
	count atomic.Int64
}

type storedPair struct {
	hsm.Object
	private *ecdsa.PrivateKey
}

func (*countingStore) Driver() string                       { return hsm.DriverSoft }
func (*countingStore) Health() hsm.Health                   { return hsm.Health{OK: true} }
func (*countingStore) Check(lifecycle.Algorithm, int) error { return nil }
func (*countingStore) Close() error                         { return nil }

func (s *countingStore) Generate(_ context.Context, spec hsm.Spec) (hsm.Object, error) {
	key := pkitest.Key(s.t)
	o := hsm.Object{ID: spec.ID, Label: spec.Label, SPKI: must(x509.MarshalPKIXPublicKey(key.Public()))}
	s.pairs.Store(spec.ID, storedPair{o, key})
	s.count.Add(1)
	return o, nil
}

func (s *countingStore) Find(_ context.Context, id hsm.ObjectID) (hsm.Object, error) {
	if pair, ok := s.pairs.Load(id); ok {
		return pair.(storedPair).Object, nil
	}
	return hsm.Object{}, hsm.ErrNotFound
}

func (s *countingStore) Inventory(context.Context) (objects []hsm.Object, _ error) {
	for _, pair := range s.pairs.Range {
		objects = append(objects, pair.(storedPair).Object)
	}
	return objects, nil
}

func (s *countingStore) Sign(_ context.Context, ref hsm.Ref, digest []byte) ([]byte, error) {
	if pair, ok := s.pairs.Load(ref.ID); ok {
		return ecdsa.SignASN1(rand.Reader, pair.(storedPair).private, digest)
	}
	return nil, hsm.ErrNotFound
}

func (s *countingStore) Destroy(_ context.Context, id hsm.ObjectID, _ []byte) error {
	if _, ok := s.pairs.LoadAndDelete(id); !ok {
		return hsm.ErrNotFound
	}
	s.count.Add(-1)
	return nil
}
