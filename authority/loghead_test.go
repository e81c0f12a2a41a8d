package authority_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
)

// A headSigner is a node with archive files, whose reads take a second.
type headSigner struct {
	*ledgertest.Ledger
	nodes    []lifecycle.NodeID
	files    *archive.Dir
	service  *authority.Service
	caller   string
	errClock error
}

func newHeadSigner(t *testing.T, peers ...string) *headSigner {
	n := &headSigner{files: archive.NewDir(t.TempDir()), caller: ledgertest.Admin}
	n.Ledger, n.nodes = ledgertest.NewKeyed(t, append([]string{"n1"}, peers...)...)
	journal, err := audit.Open(t.TempDir(), audit.Options{Node: "n1", Clock: n.Clock().Now})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = journal.Close() })
	n.service = authority.New(authority.Config{Ledger: n, Audit: journal, Key: ledgertest.NodeKey("n1"), Clock: n.Clock().Now, CheckClock: func() error { return n.errClock }})
	return n
}

func (n *headSigner) Read(ctx context.Context, f ledger.Freshness) (ledger.Snapshot, error) {
	if f.Level != ledger.Linearizable {
		return ledger.Snapshot{}, errors.New("the read is not linearizable")
	}
	n.Clock().Advance(time.Second)
	s, err := n.Ledger.Read(ctx, f)
	if err == nil {
		s.View = s.WithArchive(n.files)
	}
	return s, err
}

func (n *headSigner) sign(t *testing.T, size uint64) (authority.LogHead, []byte, error) {
	return n.service.SignLogHead(t.Context(), authority.Caller{Principal: n.caller}, size)
}

func TestLogHeadIsDatedBeforeTheRead(t *testing.T) {
	n := newHeadSigner(t)
	at, before := n.View().Position(), n.Clock().Now()
	head, signature, err := n.sign(t, at.LogSize)
	if err != nil || head.Root != at.LogRoot || !head.CompleteUntil.Equal(before) {
		t.Fatalf("got %+v, %v; want the root %x until %s", head, err, at.LogRoot, before)
	}
	if key, err := sshsig.Signer("chancery-log", []byte(head.Statement()), signature); err != nil || key.SPKIHash() != string(n.NodeID()) {
		t.Errorf("signed by %s, %v", key, err)
	}
	if parsed, err := authority.ParseLogHead(head.Statement()); err != nil || parsed != head {
		t.Errorf("parsed %+v, %v; want %+v", parsed, err, head)
	}
	for _, text := range []string{head.Statement() + "size: 1\n", strings.Replace(head.Statement(), "size: ", "size: 0", 1), ""} {
		if _, err := authority.ParseLogHead(text); err == nil {
			t.Errorf("ParseLogHead accepts %q", text)
		}
	}
	for _, size := range []uint64{0, at.LogSize + 1} {
		if _, _, err := n.sign(t, size); err == nil {
			t.Errorf("signed the size %d of %d", size, at.LogSize)
		}
	}
}

func TestLogHeadRefusals(t *testing.T) {
	for want, prepare := range map[string]func(n *headSigner){
		"is current": func(n *headSigner) { n.SetStale(true) },
		"skewed":     func(n *headSigner) { n.errClock = errors.New("skewed") },
		"log.read": func(n *headSigner) {
			n.caller = "lead"
			n.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "lead", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "pay-*"}}}})
		},
		"quarantined": func(n *headSigner) {
			n.Must(t, &command.SetNodeStatus{ID: n.NodeID(), Status: lifecycle.Quarantined, Reason: "test"})
		},
		"is drained": func(n *headSigner) {
			n.Must(t, &command.SetNodeStatus{ID: n.NodeID(), Status: lifecycle.Quarantined, Reason: "test", Until: n.Clock().At().Add(lifecycle.Hour)})
		},
		"recovered": func(n *headSigner) {
			n.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Gone: n.nodes[1:], Held: true})
		},
	} {
		n := newHeadSigner(t, "n2", "n3")
		prepare(n)
		if _, signature, err := n.sign(t, 1); signature != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
}

func TestLogHeadBeforeArchivedEvent(t *testing.T) {
	n := newHeadSigner(t)
	system := func(body command.Body) {
		cmd := n.Command(body)
		cmd.Header.Actor = "system"
		if o, err := n.Propose(t.Context(), cmd); err != nil || !o.OK() {
			t.Fatalf("%s: %+v, %v", body.Kind(), o, err)
		}
	}
	n.Clock().Advance(time.Second)
	at, omitted := n.View().Position(), n.Clock().Now()
	for i := range state.LiveEvents + 1 {
		n.Must(t, &command.AddJoinToken{ID: fmt.Sprintf("token-%04d", i), MACKey: make([]byte, 32), ExpiresAt: n.Clock().At().Add(lifecycle.Hour)})
	}
	n.Pass(t, 72*time.Hour)
	system(&command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: at.LogSize + 1, Seal: true})
	id := lifecycle.ArchiveID{Kind: lifecycle.LogArchive, Number: 1}
	manifest, blocks, err := n.View().StagedArchive(id)
	if err != nil {
		t.Fatal(err)
	}
	system(&command.ReleaseArchive{ID: id, Voters: n.nodes})
	if _, _, err := n.sign(t, at.LogSize); !errors.Is(err, state.ErrArchiveUnavailable) {
		t.Errorf("without the archive file: %v", err)
	}
	a, err := n.View().Archive(id)
	if err == nil {
		err = n.files.Write(a, manifest, blocks)
	}
	if err != nil {
		t.Fatal(err)
	}
	if head, _, err := n.sign(t, at.LogSize); err != nil || head.Root != at.LogRoot || !head.CompleteUntil.Equal(omitted) {
		t.Errorf("got %+v, %v; want the root %x until %s", head, err, at.LogRoot, omitted)
	}
}
