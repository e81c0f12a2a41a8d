package api

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestImportAndShareRoutes(t *testing.T) {
	n := start(t)
	must := func(b []byte, err error) []byte {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	rsaKey, err := rsa.GenerateKey(rand.Reader, 3072)
	if err != nil {
		t.Fatal(err)
	}
	recipient := must(x509.MarshalPKIXPublicKey(rsaKey.Public())) // both transport key and escrow key
	key := newKey(t)
	onlyTransfer := func(node string, want wire.TransferState) wire.Transfer {
		t.Helper()
		items := get[wire.List[wire.Transfer]](t, n.ask("admin", "GET", wire.Path(wire.PathTransfers, "ci"), nil)).Items
		if len(items) != 1 || items[0].Node != node || items[0].State != want {
			t.Fatalf("transfers = %+v, want one to %s that is %s", items, node, want)
		}
		return items[0]
	}

	create := createCI
	create.Sharing = &wire.Sharing{Nodes: []string{"n1"}, EscrowKey: recipient, PublicKey: must(x509.MarshalPKIXPublicKey(key.Public()))}
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathKeys, create))
	if e := refused(t, n.ask("admin", "POST", wire.PathKeys, create), wire.AlreadyExists); !strings.Contains(e.Hint, "key share ci --node n1 --cancel") {
		t.Errorf("hint for a key that is still being created: %q", e.Hint)
	}
	row := n.ledger.View().TransfersOf("ci")[0]
	n.ledger.Must(t, &command.AnnounceTransportKey{TransferRef: command.RefOf(row), SPKI: recipient})
	transfer := onlyTransfer("n1", wire.TransferAnnounced)

	escrow := must(envelope.Seal(transfer.EscrowKey, key))
	deliver := func(data []byte) reply {
		return n.ask("admin", "POST", wire.Path(wire.PathEnvelopes, "ci"), wire.Envelopes{Version: 1, KID: transfer.KID, Escrow: escrow,
			Envelopes: []wire.Envelope{{Transfer: transfer.ID, Node: "n1", Data: data}}})
	}
	_ = refused(t, deliver(must(x509.MarshalPKCS8PrivateKey(key))), wire.Invalid)
	get[wire.Operation](t, deliver(must(envelope.Seal(transfer.TransportKey, key))))
	onlyTransfer("n1", wire.TransferDelivered)
	n.ledger.Must(t, &command.BindInstance{Key: "ci", Version: 1, Node: row.Node, CKAID: row.CKAID, SPKI: transfer.PublicKey, KID: transfer.KID, Driver: "soft"})
	get[wire.Key](t, n.ask("admin", "GET", wire.Path(wire.PathKey, "ci"), nil))

	if got := n.ask("admin", "GET", wire.Path(wire.PathEscrow, "ci"), nil); !bytes.Equal(got.body, escrow) {
		t.Errorf("the exported escrow differs: %d %q", got.status, got.body)
	}
	_ = refused(t, n.ask("auditor", "GET", wire.Path(wire.PathEscrow, "ci"), nil), wire.Denied)

	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathShare, "ci"), wire.ShareKey{Node: "node2"}))
	onlyTransfer("node2", wire.TransferRequested)
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathShare, "ci"), wire.ShareKey{Node: "node2", Cancel: true}))
	onlyTransfer("node2", wire.TransferClosed)
}

func TestCanIAdopt(t *testing.T) {
	c := newPKICluster(t)
	allowed := func(as, verb string) bool {
		return get[wire.Decision](t, c.ask(as, "POST", wire.PathCanI, wire.CanI{Verb: verb, Key: "corp"})).Allowed
	}
	const scopedAdmin = "signer"
	if !allowed("admin", "key adopt") || allowed(scopedAdmin, "key adopt") || !allowed(scopedAdmin, "key import") {
		t.Error("adoption must require an admin of all keys, and import only an admin of the key")
	}
}

func TestNodeIsReadyOnceItsReleaseIsRecorded(t *testing.T) {
	n := start(t)
	n.api.Version = "v9"
	pending := func() string {
		return strings.Join(get[wire.Node](t, n.ask("admin", "GET", wire.Path(wire.PathNode, "n1"), nil)).Readiness.Pending, ", ")
	}
	if got := pending(); !strings.Contains(got, "release v9") {
		t.Errorf("after the upgrade, the node waits for %q", got)
	}
	row := n.ledger.View().NodeByName("n1")
	n.ledger.Must(t, &command.UpdateNode{ID: row.ID, Addrs: row.Addrs, Driver: row.Driver, MaxFormat: command.MaxFormat, Version: "v9"})
	if got := pending(); got != "" {
		t.Errorf("after its report, the node waits for %q", got)
	}
}
