package camodel

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/public"
)

const (
	baseURL = "http://127.0.0.1"
	day     = 24 * time.Hour
)

// A cluster is the product's services on one log. The first node leads. The nodes share one store of
// CRLs, as if copying them took no time.
type cluster struct {
	t        *testing.T
	seed     int
	format   uint64
	clock    *ledgertest.Clock
	log      *ledgertest.Ledger
	nodes    []*node
	crls     *crl.Store
	public   http.Handler
	token    string
	requests int
	private  map[string]*ecdsa.PrivateKey // every key that was generated, by SPKI
	kinds    sync.Map                     // the kinds of command that the log has accepted
}

// A node is its own view of the log, and its services.
type node struct {
	*ledgertest.Ledger
	cluster   *cluster
	id        lifecycle.NodeID
	name      string
	keys      map[string]*ecdsa.PrivateKey // its key store, by SPKI
	responder *ecdsa.PrivateKey
	service   *authority.Service
	issuing   *issuing.Service
	consumers *consumer.Service
	maker     *crl.Maker
	api       http.Handler
}

var quiet = slog.New(slog.DiscardHandler)

func newCluster(t *testing.T, seed int) *cluster {
	c := &cluster{t: t, seed: seed, clock: ledgertest.NewClock(), private: map[string]*ecdsa.PrivateKey{}}
	time.Sleep(time.Until(c.clock.Now()))
	c.log = ledgertest.New(t, ledgertest.WithClock(c.clock))
	c.format = command.MaxFormat
	if seed%4 == 0 { // an upgraded cluster that has not raised its format yet
		c.format = command.Format9
	}
	ids := ledgertest.GenesisIn(t, c.log, c.format, "node1", "node2")
	c.log.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: ledgertest.Admin, Kind: lifecycle.Person,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}, {Role: lifecycle.Signer, Keys: "*"}},
		Certs:  []string{ledgertest.KeyHash(ledgertest.PrincipalKey(ledgertest.Admin))}}})
	c.startLeader()
	c.startNode(ids[1], "node2")
	return c
}

// startLeader starts the first node of a new or restored log, without CRLs.
func (c *cluster) startLeader() {
	c.nodes = nil
	c.crls = must(crl.OpenStore(c.t.TempDir(), replaceFile))
	n := c.startNode(c.log.NodeID(), "node1")
	responder := ocsp.NewResponder(ocsp.Config{Source: must(ocsp.NewState(n, n.responder, quiet)), Clock: c.clock.Now})
	c.public = public.New(public.Config{Node: n.name, Ledger: n, Clock: c.clock.Now, Logger: quiet, CRLs: c.crls, OCSP: responder})
	c.login(ledgertest.Admin)
}

// replaceFile leaves the old content to its readers, and does not wait for the disk.
func replaceFile(path string, b []byte) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.WriteFile(path, b, 0o600)
}

func (c *cluster) startNode(id lifecycle.NodeID, name string) *node {
	n := &node{Ledger: c.log, cluster: c, id: id, name: name, keys: map[string]*ecdsa.PrivateKey{}, responder: c.generate("responder", id)}
	now := c.clock.Now
	elapsed := func() time.Duration { return 0 }
	signer := signing.New(signing.Config{Ledger: n, Lease: n, Store: keyStore{keys: n.keys}, Audit: noJournal{}, Clock: now, Elapsed: elapsed,
		Record: func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
			return n.report(ctx, &command.RecordSignatures{Node: id, Groups: groups})
		}})
	n.service = authority.New(authority.Config{Ledger: n, Members: members{}, Audit: noJournal{}, Clock: now, Logger: quiet})
	n.issuing = issuing.New(issuing.Config{Ledger: n, Signer: signer, Propose: n.report, Journal: noJournal{}, Logger: quiet, Clock: now, Elapsed: elapsed,
		Bases: func() []string { return []string{baseURL} }})
	n.consumers = consumer.New(consumer.Config{Ledger: n, Signer: signer, Audit: noJournal{}, Verifier: n.service.Verifier(), Clock: now, Log: quiet})
	n.maker = crl.NewMaker(crl.Config{Ledger: n, Store: c.crls, Clock: now, Logger: quiet, Sign: crl.SignWith(signer, name, elapsed, n.report),
		Fetch: func(context.Context, lifecycle.NodeID, string, uint64) ([]byte, error) {
			return nil, errors.New("no node has this CRL")
		}})
	n.api = api.New(api.Config{Node: name, Service: n.service, Signer: signer, Issuing: n.issuing, Consumers: n.consumers,
		CRLs: c.crls, Cluster: c.health, Clock: now, Logger: quiet}).Handler()
	c.nodes = append(c.nodes, n)
	check(n.issuing.Recover(c.t.Context()))
	check(n.propose(&command.AnnounceResponder{Node: id, SPKI: spkiOf(n.responder)}))
	return n
}

func (c *cluster) health(context.Context) api.ClusterStatus {
	status := api.ClusterStatus{Nodes: map[lifecycle.NodeID]api.NodeHealth{}}
	for _, n := range c.nodes {
		status.Nodes[n.id] = api.NodeHealth{LeaseUsable: true, Keystore: hsm.Health{OK: true}}
	}
	return status
}

func (c *cluster) leader() *node { return c.nodes[0] }

// login selects the caller of further requests, for a day.
func (c *cluster) login(principal string) {
	id := fmt.Sprintf("token-%08d", c.log.View().Position().Index)
	c.token = "chy_" + id
	hash := authority.HashToken(c.token)
	c.log.Must(c.t, &command.AddToken{ID: id, Principal: principal, Hash: hash[:], ExpiresAt: c.clock.At().Add(lifecycle.Day)})
}

// pass advances the cluster's clock, and that of the synctest bubble.
func (c *cluster) pass(d time.Duration) {
	time.Sleep(d)
	c.log.Pass(c.t, d)
	if d > time.Hour {
		c.login(ledgertest.Admin)
	}
}

// generate derives a key from the seed and a label, so that kids sort alike in every replay.
func (c *cluster) generate(label ...any) *ecdsa.PrivateKey {
	scalar := sha256.Sum256(fmt.Appendln(nil, c.seed, label))
	scalar[0] >>= 1 // below the order of the curve
	key := must(ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar[:]))
	c.private[string(spkiOf(key))] = key
	return key
}

func spkiOf(key *ecdsa.PrivateKey) []byte { return must(x509.MarshalPKIXPublicKey(key.Public())) }

func (n *node) NodeID() lifecycle.NodeID { return n.id }

func (n *node) Propose(ctx context.Context, cmd *command.Command) (state.Outcome, error) {
	o, err := n.Ledger.Propose(ctx, cmd)
	if err == nil && o.OK() {
		n.cluster.kinds.Store(cmd.Body.Kind(), true)
	}
	return o, err
}

// propose commits a command of the cluster's own.
func (n *node) propose(body command.Body, reads ...command.RowRef) error {
	head := command.Header{At: n.cluster.clock.At(), Actor: "system", Node: n.id, Reads: reads}
	o, err := n.Propose(n.cluster.t.Context(), &command.Command{Header: head, Body: body})
	if err := errors.Join(err, o.Err()); err != nil {
		return fmt.Errorf("%s: %w", body.Kind(), err)
	}
	return nil
}

// report sends a command about the node through the leader's checks.
func (n *node) report(ctx context.Context, body command.Body) (state.Outcome, error) {
	peer := n.cluster.leader().service.Peer(n.id, n.name)
	switch body := body.(type) {
	case *command.IssueIntents:
		return peer.IssueIntents(ctx, body)
	case *command.RecordIssued:
		return peer.RecordIssued(ctx, body)
	case *command.IssueCertificates:
		return peer.IssueCertificates(ctx, body)
	case *command.ReserveUnstored:
		return peer.ReserveUnstored(ctx, body)
	case *command.RecordSignatures:
		return peer.RecordSignatures(ctx, body)
	case *command.BindCACert:
		return peer.BindCACert(ctx, body)
	case *command.BindResponder:
		return peer.BindResponder(ctx, body)
	case *command.AllocateCRL:
		return peer.AllocateCRL(ctx, body)
	}
	return state.Outcome{}, fmt.Errorf("the model's nodes cannot report %s", body.Kind())
}

// keyStore only signs. The model puts the keys into it.
type keyStore struct {
	hsm.KeyStore
	keys map[string]*ecdsa.PrivateKey
}

func (keyStore) Driver() string     { return hsm.DriverSoft }
func (keyStore) Health() hsm.Health { return hsm.Health{OK: true} }

func (s keyStore) Sign(_ context.Context, ref hsm.Ref, digest []byte) ([]byte, error) {
	key := s.keys[string(ref.SPKI)]
	if key == nil {
		return nil, hsm.ErrNotFound
	}
	return ecdsa.SignASN1(rand.Reader, key, digest)
}

// noJournal discards audit records.
type noJournal struct{}

func (noJournal) Append(context.Context, audit.Record) (uint64, error)        { return 0, nil }
func (noJournal) AppendBatch(context.Context, []audit.Record) (uint64, error) { return 0, nil }
func (noJournal) AppendAsync(audit.Record) error                              { return nil }
func (noJournal) Head() audit.Head                                            { return audit.Head{} }

func (noJournal) Begin(context.Context, ...audit.Record) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}

func (noJournal) Unsettled() iter.Seq2[audit.Entry, error] {
	return func(func(audit.Entry, error) bool) {}
}

// members stands in for Raft's configuration.
type members struct{ ledger.Membership }

func (members) RemoveServer(context.Context, string) error { return nil }
func (members) Servers() (map[string]bool, error)          { return nil, nil }
func (members) Heard(lifecycle.NodeID) ledger.Heard        { return ledger.Heard{} }
