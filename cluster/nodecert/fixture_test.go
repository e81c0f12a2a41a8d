package nodecert

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const clusterID = "00112233445566778899aabbccddeeff"

// member is a node that founded a cluster. It issues its own certificates.
type member struct {
	*Issuer
	key    *identity.Key
	ledger *ledgertest.Ledger
	now    time.Time
}

func found(t *testing.T) *member {
	t.Helper()
	m := &member{now: ledgertest.NewClock().Now()}
	store := identity.NewStore(t.TempDir())
	key, err := store.LoadOrCreateKey()
	if err != nil {
		t.Fatal(err)
	}
	ca := authority(t, key.NodeID(), m.now)
	m.key, m.ledger = key, ledgertest.New(t, ledgertest.WithNode(key.NodeID()))
	m.Issuer = &Issuer{Node: key.NodeID(), CA: ca, Store: store, View: m.ledger.View, Now: func() time.Time { return m.now }}
	m.ledger.Must(t, &command.Init{ClusterID: clusterID, Name: "test", Node: record(key.NodeID(), "n1", ca), Settings: lifecycle.DefaultSettings(), Format: command.MaxFormat,
		Admin: command.PrincipalRecord{Name: ledgertest.Admin, Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	return m
}

func authority(t *testing.T, node lifecycle.NodeID, now time.Time) *identity.Authority {
	t.Helper()
	ca, err := identity.NewAuthority(clusterID, node, now)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func record(id lifecycle.NodeID, name string, ca *identity.Authority) command.NodeRecord {
	r := ledgertest.Record(id, name)
	r.CACert = ca.Certificate().Raw
	return r
}

// join adds a node with a CA instance of its own.
func (m *member) join(t *testing.T, name string) (lifecycle.NodeID, *identity.Authority) {
	t.Helper()
	id := ledgertest.NodeID(name)
	ca := authority(t, id, m.now)
	m.ledger.Must(t, &command.AddJoinToken{ID: "join-" + name, MACKey: make([]byte, 32), ExpiresAt: m.ledger.Clock().At().Add(lifecycle.Hour)})
	m.ledger.Must(t, &command.JoinNode{TokenID: "join-" + name, Node: record(id, name, ca)})
	return id, ca
}

func (m *member) set(t *testing.T, id lifecycle.NodeID, steps ...lifecycle.NodeStatus) {
	t.Helper()
	for _, s := range steps {
		m.ledger.Must(t, &command.SetNodeStatus{ID: id, Status: s, Reason: "odd"})
	}
}
