package client_test

import (
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/transport/wire"
)

// announcedTransfer returns a transfer to the node with the ID of owner, signed by signer.
func announcedTransfer(t *testing.T, owner, signer string) wire.Transfer {
	t.Helper()
	ref := command.TransferRef{Key: "root", Version: 1, Node: ledgertest.KeyedNodeID(owner), ID: ledgertest.CKAID("transfer")}
	base, key := lifecycle.StatementBase{Epoch: 1, Revision: 7}, []byte("transport key")
	signature, err := nodesign.SignBase(ledgertest.NodeKey(signer), "cluster", base, &command.AnnounceTransportKey{TransferRef: ref, SPKI: key})
	if err != nil {
		t.Fatal(err)
	}
	return wire.Transfer{ID: ref.ID.String(), Key: "root", Version: 1, Node: "n2", NodeID: string(ref.Node), TransportKey: key,
		Announcement: &wire.NodeSignature{Cluster: "cluster", Epoch: 1, Revision: 7, Digest: base.Digest[:], Signature: string(signature)}}
}

func TestVerifyTransportKey(t *testing.T) {
	genuine := announcedTransfer(t, "n2", "n2")
	for _, nodes := range [][]string{nil, {"n1", "n2"}, {genuine.NodeID}, {genuine.NodeID[:8]}} {
		if err := client.VerifyTransportKey(&genuine, nodes...); err != nil {
			t.Errorf("nodes %v: %v", nodes, err)
		}
	}
	if client.VerifyTransportKey(&genuine, "n1") == nil {
		t.Error("a node that was not selected is accepted")
	}
	for name, modify := range map[string]func(*wire.Transfer){
		"unsigned":              func(w *wire.Transfer) { w.Announcement = nil },
		"another transport key": func(w *wire.Transfer) { w.TransportKey = []byte("the leader's") },
		"another key":           func(w *wire.Transfer) { w.Key = "ci" },
		"another version":       func(w *wire.Transfer) { w.Version = 2 },
		"short transfer ID":     func(w *wire.Transfer) { w.ID = "00" },
		"short digest":          func(w *wire.Transfer) { w.Announcement.Digest = nil },
		"signed by the leader":  func(w *wire.Transfer) { *w = announcedTransfer(t, "n2", "n1") },
		"the leader under the node's ID as its name": func(w *wire.Transfer) {
			*w = announcedTransfer(t, "n1", "n1")
			w.Node = genuine.NodeID
		},
	} {
		forged := announcedTransfer(t, "n2", "n2")
		modify(&forged)
		if client.VerifyTransportKey(&forged, genuine.NodeID) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}
