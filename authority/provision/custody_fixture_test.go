package provision

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newP256() crypto.Signer          { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }
func spkiOf(key crypto.Signer) []byte { return must(hsm.MarshalSPKI(key.Public())) }

// rsaKeys are the escrow key and the transport keys of up to four nodes.
var rsaKeys = sync.OnceValue(func() (keys [5]*rsa.PrivateKey) {
	for i := range keys {
		keys[i] = must(rsa.GenerateKey(rand.Reader, envelope.MinRecipientBits))
	}
	return keys
})

func withEscrow() *authority.SharingSpec {
	return &authority.SharingSpec{EscrowKey: spkiOf(rsaKeys()[0])}
}

// memoryToken is a Custodian for P-256 keys that reuses one RSA key, because generating a transport
// key for each case would take minutes. The drivers have their own conformance suite.
type memoryToken struct {
	hsm.KeyStore
	rsa *rsa.PrivateKey

	mu        sync.Mutex // a reconciler receives emergency keys during an inventory
	transport map[hsm.ObjectID]bool
	keys      map[hsm.ObjectID]crypto.Signer
}

func (*memoryToken) Driver() string                       { return "pkcs11" }
func (*memoryToken) Check(lifecycle.Algorithm, int) error { return nil }
func (*memoryToken) Health() hsm.Health                   { return hsm.Health{OK: true} }

func (m *memoryToken) Find(_ context.Context, id hsm.ObjectID) (hsm.Object, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.findLocked(id)
}

func (m *memoryToken) findLocked(id hsm.ObjectID) (hsm.Object, error) {
	if m.keys[id] == nil {
		return hsm.Object{}, hsm.ErrNotFound
	}
	return hsm.Object{ID: id, SPKI: spkiOf(m.keys[id]), Attributes: hsm.Attributes{Sensitive: true, Sign: true}}, nil
}

func (m *memoryToken) Inventory(context.Context) (all []hsm.Object, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := range m.keys {
		all = append(all, must(m.findLocked(id)))
	}
	return all, nil
}

func (m *memoryToken) Sign(_ context.Context, ref hsm.Ref, digest []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.keys[ref.ID].Sign(rand.Reader, digest, crypto.SHA256)
}

func (m *memoryToken) Destroy(_ context.Context, id hsm.ObjectID, _ []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.keys, id)
	return nil
}

func (m *memoryToken) TransportKey(_ context.Context, id hsm.ObjectID) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.keys[id] != nil {
		return nil, hsm.ErrExists
	}
	m.transport[id] = true
	return spkiOf(m.rsa), nil
}

func (m *memoryToken) TransportKeys(context.Context) ([]hsm.ObjectID, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.transport)), nil
}

func (m *memoryToken) DestroyTransportKey(_ context.Context, id hsm.ObjectID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.transport, id)
	return nil
}

func (*memoryToken) Deal(_ context.Context, _ hsm.Spec, recipients [][]byte) (hsm.Dealt, error) {
	key := newP256()
	d := hsm.Dealt{SPKI: spkiOf(key)}
	for _, r := range recipients {
		d.Envelopes = append(d.Envelopes, must(envelope.Seal(r, key)))
	}
	return d, nil
}

func (m *memoryToken) Receive(_ context.Context, d hsm.Delivery) (hsm.Object, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.transport[d.TransportID()] {
		key, err := envelope.Open(m.rsa, d.Envelope)
		if err != nil {
			return hsm.Object{}, err
		}
		if !bytes.Equal(spkiOf(key), d.SPKI) {
			return hsm.Object{}, hsm.ErrMismatch
		}
		m.keys[d.Spec.ID] = key
		delete(m.transport, d.Spec.ID)
	}
	return m.findLocked(d.Spec.ID)
}

func (*memoryToken) Locate(context.Context, hsm.Ref) (hsm.Object, error) {
	return hsm.Object{}, hsm.ErrNotFound
}

type discardAudit struct{}

func (discardAudit) Append(context.Context, audit.Record) (uint64, error) { return 0, nil }
func (discardAudit) AppendAsync(audit.Record) error                       { return nil }
func (discardAudit) Begin(context.Context, ...audit.Record) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}

// holderNode is one node of a custodyCluster, and its view of the common ledger.
type holderNode struct {
	*ledgertest.Ledger
	id       lifecycle.NodeID
	name     string
	token    *memoryToken
	store    *hsmtest.Fault
	reporter *direct
	r        *Reconciler // nil while the node is down
}

func (n *holderNode) NodeID() lifecycle.NodeID { return n.id }

// custodyCluster runs the service, the leader's plan and every node's reconciler in one goroutine.
type custodyCluster struct {
	*ledgertest.Ledger
	*authority.Service
	t     *testing.T
	nodes []*holderNode // the first three in the order in which they deal
}

const sharedKey = "rel"

var asAdmin = authority.Request{Caller: authority.Caller{Principal: ledgertest.Admin}}

func newCustodyCluster(t *testing.T) *custodyCluster {
	l := ledgertest.New(t)
	c := &custodyCluster{Ledger: l, t: t, Service: authority.New(authority.Config{Ledger: l, Audit: discardAudit{}, Clock: l.Clock().Now})}
	ledgertest.Genesis(t, l, "leader", "node1", "node2", "node3")
	c.Must(t, &command.SetNodeRoles{ID: l.NodeID(), Voter: true})
	for _, n := range c.View().Nodes() {
		if n.Signer {
			c.add(n.ID)
		}
	}
	return c
}

func (c *custodyCluster) View() *state.View { return c.Ledger.View() }

func (c *custodyCluster) add(id lifecycle.NodeID) *holderNode {
	n := &holderNode{Ledger: c.Ledger, id: id, name: c.View().Node(id).Name, reporter: &direct{f: &fixture{Ledger: c.Ledger}},
		token: &memoryToken{rsa: rsaKeys()[1+len(c.nodes)%4], transport: map[hsm.ObjectID]bool{}, keys: map[hsm.ObjectID]crypto.Signer{}}}
	n.store = hsmtest.NewFault(n.token)
	c.nodes = append(c.nodes, n)
	c.start(n)
	return n
}

func (c *custodyCluster) join(name string) *holderNode {
	return c.add(ledgertest.Join(c.t, c.Ledger, name))
}

// takeOver replaces a node by a new one with the same token.
func (c *custodyCluster) takeOver(old *holderNode) *holderNode {
	c.remove(old)
	id := ledgertest.NodeID("successor")
	c.Must(c.t, &command.AddJoinToken{ID: "take-over", MACKey: make([]byte, 32), ExpiresAt: c.Now().Add(lifecycle.Hour),
		Place: lifecycle.Place{Replaces: old.id, Adopts: true, Signer: true}})
	c.Must(c.t, &command.JoinNode{TokenID: "take-over", Node: ledgertest.Record(id, "successor")})
	n := c.add(id)
	n.token, n.store = old.token, old.store
	c.start(n)
	return n
}

func (c *custodyCluster) start(n *holderNode) {
	running := func(id lifecycle.NodeID) bool {
		return slices.ContainsFunc(c.nodes, func(o *holderNode) bool { return o.id == id && o.r != nil })
	}
	n.r = must(Open(Config{Ledger: n, Store: n.store, Reporter: n.reporter, NotesDir: c.t.TempDir(), Save: writeFile,
		Clock: c.Clock().Now, Reachable: running, Log: slog.New(slog.DiscardHandler)}))
}

func (c *custodyCluster) remove(n *holderNode) {
	n.r = nil
	for _, status := range []lifecycle.NodeStatus{lifecycle.Quarantined, lifecycle.Removed} {
		c.Must(c.t, &command.SetNodeStatus{ID: n.id, Status: status})
	}
}

// tick lets each running node and the leader take one step.
func (c *custodyCluster) tick() {
	for _, n := range c.nodes {
		if n.r != nil {
			n.r.pass(c.t.Context())
		}
	}
	for _, s := range rotation.Plan(c.View(), c.Now(), func() lifecycle.CKAID { return ledgertest.CKAID(rand.Text()) }) {
		cmd := c.Command(s.Body)
		cmd.Header.Actor, cmd.Header.Reads = "system", s.Reads
		if o := must(c.Propose(c.t.Context(), cmd)); !o.OK() && o.Code != state.Conflict {
			c.t.Fatalf("%s: %v", s.Body.Kind(), o.Err())
		}
	}
	c.Pass(c.t, 2*time.Second)
}

// settle runs the cluster for two minutes.
func (c *custodyCluster) settle() {
	for range 60 {
		c.tick()
	}
}

func (c *custodyCluster) after(d lifecycle.Milliseconds) {
	c.Pass(c.t, time.Duration(d)*time.Millisecond)
	c.settle()
}

func keySpec(name string, s *authority.SharingSpec) authority.KeySpec {
	return authority.KeySpec{Name: name, Purpose: "artifact", Owner: "owner", Reason: "test", Sharing: s}
}

func (c *custodyCluster) ok(r authority.Result, err error) state.Outcome {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
	return r.Outcome
}

// fails returns a check that a request failed with a text.
func (c *custodyCluster) fails(want string) func(authority.Result, error) {
	return func(_ authority.Result, err error) {
		c.t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			c.t.Fatalf("got error %v, want %q", err, want)
		}
	}
}

func (c *custodyCluster) create(s *authority.SharingSpec) state.Outcome {
	c.t.Helper()
	return c.ok(c.CreateKey(c.t.Context(), asAdmin, keySpec(sharedKey, s)))
}

// request opens a transfer of version 1 and waits for its transport key.
func (c *custodyCluster) request(n *holderNode) *lifecycle.Transfer {
	c.t.Helper()
	c.ok(c.ShareKey(c.t.Context(), asAdmin, authority.ShareSpec{Key: sharedKey, Version: 1, Node: n.name}))
	c.settle()
	return c.View().OpenTransfer(sharedKey, 1, n.id)
}

// wrap returns an envelope for every open transfer of version 1.
func (c *custodyCluster) wrap(key crypto.Signer) authority.DeliverySpec {
	d := authority.DeliverySpec{Key: sharedKey, Version: 1, KID: c.View().Version(sharedKey, 1).Shared.KID}
	for _, t := range c.View().OpenTransfers(sharedKey, 1) {
		d.Envelopes = append(d.Envelopes, authority.EnvelopeSpec{Node: c.View().Node(t.Node).Name, Transfer: t.ID, Data: must(envelope.Seal(t.TransportKey, key))})
	}
	return d
}

func (c *custodyCluster) deliver(d authority.DeliverySpec) (authority.Result, error) {
	defer c.settle()
	return c.DeliverEnvelopes(c.t.Context(), asAdmin, d)
}

func (c *custodyCluster) fromEscrow() crypto.Signer {
	return must(envelope.Open(rsaKeys()[0], must(c.Escrow(c.t.Context(), c.View(), asAdmin.Caller, sharedKey, 1))))
}

// wantHolders checks which nodes hold a version, that they sign if it is active, and that no
// running node has leftovers.
func (c *custodyCluster) wantHolders(version uint64, want ...*holderNode) {
	c.t.Helper()
	view := c.View()
	v := view.Version(sharedKey, version)
	for _, n := range c.nodes {
		i := view.Instance(sharedKey, version, n.id)
		holds := i != nil && i.Condition == lifecycle.Ready && i.KID == v.Shared.KID && i.InTrustSet(v) && (v.State != lifecycle.Active || i.MaySign(v))
		if holds != slices.Contains(want, n) {
			c.t.Errorf("%s holds version %d: %t; instance %+v", n.name, version, holds, i)
		}
		if n.r == nil {
			continue
		}
		if len(n.token.transport) > 0 {
			c.t.Errorf("%s still has a transport key", n.name)
		}
		for id := range n.token.keys {
			if i := knownPairsOf(view, n.id, "").byID[lifecycle.CKAID(id)]; i == nil || i.KID == "" || i.Node != n.id {
				c.t.Errorf("%s has a copy that is not bound", n.name)
			}
		}
	}
}

// wantAbandoned checks that a creation failed for a reason and left nothing behind.
func (c *custodyCluster) wantAbandoned(o state.Outcome, reason string) {
	c.t.Helper()
	if why := c.View().Abandoned(sharedKey, 1, o.Index); !strings.Contains(why, reason) {
		c.t.Errorf("got failure %q, want %q", why, reason)
	}
	if c.View().Key(sharedKey) != nil {
		c.t.Error("the key still exists")
	}
	c.wantHolders(1)
}
