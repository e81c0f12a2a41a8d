package health_test

import (
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// keyFixture is a cluster of node1, node2 and node3 with one active key, "rel".
type keyFixture struct {
	*ledgertest.Ledger
	t       *testing.T
	nodes   []lifecycle.NodeID
	outages health.Outages
}

func newKeyFixture(t *testing.T, custody lifecycle.Custody, escrow []byte) *keyFixture {
	f := &keyFixture{Ledger: ledgertest.New(t), t: t, outages: health.Outages{}}
	f.nodes = ledgertest.GenesisIn(t, f.Ledger, command.Format9, "node1", "node2", "node3")
	create := &command.CreateKey{Name: "rel", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: custody, Owner: "o", Reason: "r",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256)}
	holders := f.nodes[2:]
	if custody == lifecycle.Shared {
		holders, create.Sharing = f.nodes, &command.Sharing{Provenance: lifecycle.Dealt, Sharing: lifecycle.Sharing{EscrowKey: escrow}}
	} else {
		create.Node = holders[0]
	}
	for _, node := range holders {
		create.Instances = append(create.Instances, command.Intent{Node: node, CKAID: ledgertest.CKAID(string(node))})
	}
	f.Must(t, create)
	spki := []byte("public key")
	sum := sha256.Sum256(spki)
	deal := &command.DealKey{Key: "rel", Version: 1, Dealer: holders[0], SPKI: spki, KID: base64.RawURLEncoding.EncodeToString(sum[:]), Escrow: escrow}
	for _, transfer := range f.View().Transfers() {
		f.Must(t, &command.AnnounceTransportKey{TransferRef: command.RefOf(transfer), SPKI: transfer.ID[:]})
		deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: transfer.Node, Transfer: transfer.ID, Data: []byte("envelope")})
	}
	if custody == lifecycle.Shared {
		f.Must(t, deal)
	}
	for _, i := range create.Instances {
		f.Must(t, &command.BindInstance{Key: "rel", Version: 1, Node: i.Node, CKAID: i.CKAID, SPKI: spki, KID: deal.KID, Driver: "soft"})
	}
	f.Must(t, &command.ActivateVersion{Key: "rel", Version: 1})
	f.want()
	return f
}

func (f *keyFixture) setStatus(node int, statuses ...lifecycle.NodeStatus) {
	for _, status := range statuses {
		f.Must(f.t, &command.SetNodeStatus{ID: f.nodes[node], Status: status, Reason: "test"})
	}
}

// expected describes a Problem. text is part of its message or hint.
type expected struct {
	code     health.Code
	critical bool
	text     string
}

func (f *keyFixture) want(want ...expected) {
	f.t.Helper()
	got := health.Cluster{View: f.View(), Now: f.Clock().At(), Outages: f.outages}.KeyProblems(f.View().Key("rel"))
	if len(got) != len(want) {
		f.t.Fatalf("problems = %+v, want %+v", got, want)
	}
	for i, p := range got {
		if p.Code != want[i].code || p.Critical != want[i].critical || !strings.Contains(p.Message+p.Hint, want[i].text) {
			f.t.Errorf("problem = %+v, want %+v", p, want[i])
		}
	}
}

func TestSingletonWithoutRunningHolder(t *testing.T) {
	f := newKeyFixture(t, lifecycle.Singleton, nil)
	f.outages[f.nodes[2]] = health.Unreachable
	f.want(expected{health.KeyUnavailable, true, "start node3"})
	clear(f.outages)
	f.setStatus(2, lifecycle.Quarantined)
	f.want(expected{health.KeyUnavailable, true, "chancery node quarantine node3 --release"})
	f.setStatus(2, lifecycle.Removed)
	f.want(expected{health.NoKeyPair, true, "--adopt node3; otherwise create a new key"})
}

func TestWarningBeforePinnedKeyRotates(t *testing.T) {
	f := newKeyFixture(t, lifecycle.Singleton, nil)
	f.Pass(t, 58*24*time.Hour)
	f.want()
	f.Pass(t, 2*24*time.Hour)
	f.want(expected{health.PinnedKeyRotates, false, "rotates in 30d0h"})
	f.Must(t, &command.PrepareVersion{Key: "rel", Version: 2, Instances: []command.Intent{{Node: f.nodes[2], CKAID: ledgertest.CKAID("next")}}})
	f.want(expected{health.PinnedKeyRotates, false, "rotation rollback rel"})
}

func TestSharedKeyNeedsOneRunningHolder(t *testing.T) {
	f := newKeyFixture(t, lifecycle.Shared, nil)
	f.outages = health.Outages{f.nodes[0]: health.Unreachable, f.nodes[1]: health.KeyStoreFailed}
	f.want()
	f.setStatus(2, lifecycle.Quarantined)
	f.want(expected{health.KeyUnavailable, true, "node1 is unreachable, node2 cannot use its key store, node3 is quarantined"})
}

func TestSingleHolderWithoutEscrow(t *testing.T) {
	f := newKeyFixture(t, lifecycle.Shared, nil)
	f.setStatus(2, lifecycle.Quarantined, lifecycle.Removed)
	f.want()
	f.setStatus(1, lifecycle.Quarantined, lifecycle.Removed)
	f.want(expected{health.SingleHolder, false, "chancery key rotate rel"})
}

func TestReprovisionedHolder(t *testing.T) {
	f := newKeyFixture(t, lifecycle.Shared, []byte("escrow"))
	f.Must(t, &command.Revoke{Key: "rel", Versions: []uint64{1}, Node: f.nodes[2], Reason: lifecycle.Superseded})
	missing := expected{health.HolderMissing, false, "chancery key share rel --version 1 --node node3 --request node3.req"}
	f.want(missing)

	f.Must(t, &command.ShareKey{Key: "rel", Version: 1, Instance: command.Intent{Node: f.nodes[2], CKAID: ledgertest.CKAID("again")}})
	f.want(missing)
	f.Pass(t, 8*time.Minute) // two slow HSMs in turn
	f.want(missing)
	f.Pass(t, time.Hour)
	f.want(expected{health.TransferStuck, false, "log of node3"}, missing)
	f.Must(t, &command.AnnounceTransportKey{TransferRef: command.RefOf(f.View().OpenTransfer("rel", 1, f.nodes[2])), SPKI: []byte("transport key")})
	f.want(expected{health.TransferStuck, false, "--envelope node3.env"}, missing)
}

func TestExposedKeyIsReplacedNotCopied(t *testing.T) {
	f := newKeyFixture(t, lifecycle.Shared, []byte("escrow"))
	f.Must(t, &command.Revoke{Key: "rel", Versions: []uint64{1}, Node: f.nodes[2], Reason: lifecycle.KeyCompromise, KeepShared: true})
	exposed := expected{health.SharedKeyExposed, true, "chancery key replace rel --emergency --reason keyCompromise --plan"}
	f.want(exposed)
	f.Must(t, &command.ShareKey{Key: "rel", Version: 1, Instance: command.Intent{Node: f.nodes[2], CKAID: ledgertest.CKAID("again")}})
	f.Pass(t, time.Hour)
	f.want(exposed, expected{health.TransferStuck, false, "the version is compromised"})
}

func TestSummaryListsEachCauseOnce(t *testing.T) {
	var found []health.Finding
	for _, custody := range []lifecycle.Custody{lifecycle.Shared, lifecycle.Singleton, lifecycle.Singleton} {
		f := newKeyFixture(t, custody, nil)
		for _, node := range f.nodes {
			f.outages[node] = health.Unreachable
		}
		for _, p := range (health.Cluster{View: f.View(), Now: f.Clock().At(), Outages: f.outages}).KeyProblems(f.View().Key("rel")) {
			found = append(found, health.Finding{Problem: p, Subject: "rel"})
		}
	}
	const want = "no running node can sign with 3 keys (node1 is unreachable, node2 is unreachable, node3 is unreachable): rel"
	if got := health.Summaries(found)[0]; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLostKeyHintIncludesActivation(t *testing.T) {
	f := newKeyFixture(t, lifecycle.Shared, nil)
	for _, node := range f.nodes {
		f.Must(t, &command.Revoke{Key: "rel", Versions: []uint64{1}, Node: node, Reason: lifecycle.Superseded})
	}
	f.want(expected{health.NoKeyPair, true,
		"chancery key rotate rel, then chancery key activate rel --early --comment TEXT; if it is no longer needed: chancery key deactivate rel"})
}
