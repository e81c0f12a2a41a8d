package provision

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/fsm/state"
)

// signedReporter commits the commands of a node of ledgertest.NewKeyed with its signature.
type signedReporter struct {
	ledger *ledgertest.Ledger
	name   string
}

func (s signedReporter) Propose(ctx context.Context, body command.Body) (state.Outcome, error) {
	cmd := s.ledger.Command(body)
	cmd.Header.Actor = "node:" + s.name
	if signature := must(nodesign.Sign(ledgertest.NodeKey(s.name), s.ledger.View(), body)); signature != nil {
		cmd.Header.Signatures = [][]byte{signature}
	}
	o := must(s.ledger.Propose(ctx, cmd))
	return o, o.Err()
}

func (s signedReporter) Bind(ctx context.Context, list []Binding) (errs []error) {
	for _, b := range list {
		_, err := s.Propose(ctx, &b.Bind)
		errs = append(errs, err)
	}
	return errs
}

// takenID is the CKA_ID that the faulty leader reuses.
var takenID = ledgertest.CKAID("taken")

// signedFixture is a correct node, and a second node that may be faulty. The tests prepare the
// leader's entries before they call start, because the leader may choose any CKA_ID in any case.
type signedFixture struct {
	*fixture
	soft hsm.KeyStore
}

func newSignedFixture(t *testing.T) signedFixture {
	l, ids := ledgertest.NewKeyed(t, "correct", "faulty")
	return signedFixture{&fixture{Ledger: l, t: t, nodes: ids, notesDir: t.TempDir()}, hsmtest.Soft(t)}
}

func (f signedFixture) start() {
	if !f.View().Cluster().Settings.RequiresSignatures() {
		f.RequireSignatures(f.t)
	}
	f.r = must(Open(Config{Ledger: f.Ledger, Store: f.soft, Reporter: signedReporter{f.Ledger, "correct"}, NotesDir: f.notesDir, Save: writeFile,
		Clock: f.Clock().Now, Log: slog.New(slog.DiscardHandler)}))
}

// plan creates a key whose instance on the correct node has takenID.
func (f signedFixture) plan(name lifecycle.KeyID, sharing *command.Sharing) {
	policy := lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256)
	policy.DestroyWait = 0
	c := &command.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "owner", Reason: "test",
		Policy: policy, Sharing: sharing, Instances: []command.Intent{{Node: f.nodes[0], CKAID: takenID}}}
	if sharing != nil {
		c.Custody, c.Instances = lifecycle.Shared, append(c.Instances, command.Intent{Node: f.nodes[1], CKAID: ledgertest.CKAID(string(name))})
	}
	f.Must(f.t, c)
}

func (f signedFixture) existingPair(label string) hsm.Object {
	return must(f.soft.Generate(hsmtest.Context(f.t), hsm.Spec{ID: hsm.ObjectID(takenID), Alg: lifecycle.ES256, Label: label}))
}

func (f signedFixture) expectIntact(o hsm.Object) {
	f.t.Helper()
	if now, err := f.soft.Find(hsmtest.Context(f.t), o.ID); err != nil || !bytes.Equal(now.SPKI, o.SPKI) {
		f.t.Errorf("the key pair %s is gone: %v", o.Label, err)
	}
}

func TestExistingKeyPairIsBoundOnlyToItsOwnVersion(t *testing.T) {
	for _, c := range []struct {
		label string
		lost  bool // a version with the same number was revoked before a restore
		want  lifecycle.Condition
	}{
		{"ci/1", false, lifecycle.Ready},
		{"root/1", false, lifecycle.Pending},
		{"ci/2", false, lifecycle.Pending},
		{"", false, lifecycle.Pending},
		{"ci/1", true, lifecycle.Pending},
	} {
		f := newSignedFixture(t)
		if c.lost {
			f.Must(t, &command.RecordLostVersions{Versions: []lifecycle.LostVersion{{Key: "ci", Version: 1}}})
		}
		f.existingPair(c.label)
		f.plan("ci", nil)
		f.start()
		f.pass()
		if i := f.mine("ci"); i.Condition != c.want || c.want == lifecycle.Pending && !strings.Contains(i.Detail, "belongs to") {
			t.Errorf("%+v: the instance is %s: %s", c, i.Condition, i.Detail)
		}
	}
}

func TestNewKeyPairWithTheNumberOfALostVersionSurvivesRestart(t *testing.T) {
	f := newSignedFixture(t)
	f.Must(t, &command.RecordLostVersions{Versions: []lifecycle.LostVersion{{Key: "ci", Version: 1}}})
	f.plan("ci", nil)
	f.start()
	v := f.View()
	must(f.r.findOrGenerate(t.Context(), v, holding{f.mine("ci"), v.Version("ci", 1), v.Key("ci")}))
	f.start()
	f.pass()
	f.expect("after the restart", "ci", lifecycle.Ready)
}

func TestErasingAPendingInstanceSparesAnotherKeyPair(t *testing.T) {
	f := newSignedFixture(t)
	root := f.existingPair("root/1")
	f.plan("ci", nil)
	f.erasing("ci")
	f.start()
	f.pass()
	f.expect("it never had a key pair", "ci", lifecycle.Erased)
	f.expectIntact(root)
}

func TestCleanupOfATransferSparesAnotherKeyPair(t *testing.T) {
	f := newSignedFixture(t)
	root := f.existingPair("root/1")
	f.plan("ci", &command.Sharing{Provenance: lifecycle.Dealt})
	deal := &command.DealKey{Key: "ci", Version: 1, Dealer: f.nodes[1], SPKI: root.SPKI, KID: strings.Repeat("A", 43)}
	for _, transfer := range f.View().OpenTransfers("ci", 1) {
		f.Must(t, &command.AnnounceTransportKey{TransferRef: command.RefOf(transfer), SPKI: []byte("transport key")})
		deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: transfer.Node, Transfer: transfer.ID, Data: []byte("envelope")})
	}
	f.Must(t, deal)
	ref := command.RefOf(f.View().OpenTransfer("ci", 1, f.nodes[0]))
	f.start()
	for range 2 {
		f.pass()
		f.Pass(t, time.Second)
	}
	if transfer := f.View().Transfer(ref); !transfer.Cleaned || !strings.Contains(transfer.Failure, "belongs to") {
		t.Errorf("the transfer is not rejected and cleaned up: %+v", transfer)
	}
	f.expectIntact(root)
}

func TestTransfersDoNotShareATransportKey(t *testing.T) {
	f := newSignedFixture(t)
	f.plan("ci", &command.Sharing{Provenance: lifecycle.Dealt})
	f.plan("root", &command.Sharing{Provenance: lifecycle.Dealt})
	f.start()
	f.pass()
	for _, transfer := range f.View().Transfers() {
		if transfer.Node == f.nodes[0] && (transfer.Open() || transfer.TransportKey != nil) {
			t.Errorf("the transfer of %s continues", transfer.Key)
		}
	}
}

func TestOrphanedTransportKeyIsNotAnnouncedAgain(t *testing.T) {
	f := newSignedFixture(t)
	orphan := must(f.soft.(hsm.Custodian).TransportKey(hsmtest.Context(t), hsm.ObjectID(takenID)))
	f.plan("ci", &command.Sharing{Provenance: lifecycle.Dealt})
	f.start()
	f.pass()
	if announced := f.View().OpenTransfer("ci", 1, f.nodes[0]).TransportKey; announced == nil || bytes.Equal(announced, orphan) {
		t.Error("the node has announced no transport key, or the orphan")
	}
}
