package authority_test

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestJoin(t *testing.T) {
	f := build(t)
	_, secret, err := f.service.CreateJoinToken(ctx, as("admin"), authority.TokenSpec{})
	if err != nil {
		t.Fatal(err)
	}
	cluster := f.ledger.View().Cluster().ID
	rec := newcomer("node3")
	proof := authority.JoinProof(authority.JoinMACKey(secret.Secret), cluster, rec)

	other := rec
	other.Addrs.API = "evil.test:1"
	wrong := secret
	wrong.Secret[0] ^= 1
	for name, try := range map[string]func() error{
		"another record": func() error { _, err := f.service.Join(ctx, secret.ID, other, proof, ""); return err },
		"another token":  func() error { _, err := f.service.Join(ctx, "00000000", rec, proof, ""); return err },
		"another secret": func() error {
			_, err := f.service.Join(ctx, secret.ID, rec, authority.JoinProof(authority.JoinMACKey(wrong.Secret), cluster, rec), "")
			return err
		},
		"another cluster": func() error {
			_, err := f.service.Join(ctx, secret.ID, rec, authority.JoinProof(authority.JoinMACKey(secret.Secret), "x", rec), "")
			return err
		},
		"no proof": func() error { _, err := f.service.Join(ctx, secret.ID, rec, nil, ""); return err },
	} {
		if err := try(); !errors.Is(err, authority.ErrUnauthenticated) {
			t.Errorf("%s = %v", name, err)
		}
	}
	if len(f.members.calls) != 0 || f.ledger.View().NodeByName("node3") != nil {
		t.Fatal("somebody without a proof was let in")
	}
	if _, err := f.service.Join(ctx, secret.ID, rec, proof, ""); err != nil {
		t.Fatal(err)
	}
	if n := f.ledger.View().NodeByName("node3"); n == nil || n.Voter || n.Signer || len(f.members.calls) != 1 || f.members.calls[0] != "nonvoter "+n.ServerID() {
		t.Errorf("joined = %+v, %v", n, f.members.calls)
	}
	second := newcomer("node4")
	if _, err = f.service.Join(ctx, secret.ID, second, authority.JoinProof(authority.JoinMACKey(secret.Secret), cluster, second), ""); err == nil {
		t.Error("a token let two in")
	}
	for _, ttl := range []lifecycle.Milliseconds{-1, 1, 2 * lifecycle.Day} {
		_, _, err := f.service.CreateJoinToken(ctx, as("admin"), authority.TokenSpec{TTL: ttl})
		code(t, err, "invalid")
	}
	// The same request again tells the outcome and never the secret.
	req := as("admin")
	if _, s, err := f.service.CreateJoinToken(ctx, req, authority.TokenSpec{}); err != nil || s.ID == "" {
		t.Fatal(err)
	}
	if r, s, err := f.service.CreateJoinToken(ctx, req, authority.TokenSpec{}); err != nil || s != (authority.JoinSecret{}) || !r.Outcome.Replayed {
		t.Errorf("a repeat = %+v, %v", r, err)
	}
}

func TestJoinTokenText(t *testing.T) {
	f := build(t)
	_, secret, err := f.service.CreateJoinToken(ctx, as("admin"), authority.TokenSpec{})
	if err != nil {
		t.Fatal(err)
	}
	text := authority.NewJoinToken(f.ledger.View(), secret).Encode()
	if !strings.HasPrefix(text, authority.JoinTokenPrefix) {
		t.Errorf("token = %s", text)
	}
}

func TestNodeRoles(t *testing.T) {
	f := build(t)
	if _, err := f.service.PromoteNode(ctx, as("admin"), "node2", true, false); err != nil {
		t.Fatal(err)
	}
	n := f.ledger.View().Node(f.node2)
	if !n.Voter || !n.Signer || f.members.calls[0] != "voter "+n.ServerID() {
		t.Errorf("promoted = %+v, %v", n, f.members.calls)
	}
	_, err := f.service.PromoteNode(ctx, as("admin"), "ghost", true, false)
	code(t, err, string(state.NodeNotFound))
	if _, err := f.service.RemoveNode(ctx, as("admin"), authority.RemoveSpec{Node: "n1"}); !errors.Is(err, ledger.ErrNotLeader) || !slices.Contains(f.members.calls, "transfer ") {
		t.Errorf("the leader is to be removed, and did not hand over: %v, %v", err, f.members.calls)
	}
	f.members.fail = errDisk
	if _, err := f.service.RemoveNode(ctx, as("admin"), authority.RemoveSpec{Node: "node2", Patience: time.Second}); !errors.Is(err, errDisk) {
		t.Errorf("the Raft configuration could not be changed, and removal = %v", err)
	}
	if n := f.ledger.View().Node(f.node2); n.Status != lifecycle.Quarantined {
		t.Errorf("after a failed removal the node is %s", n.Status)
	}
	f.members.fail = nil
	if _, err := f.service.QuarantineNode(ctx, as("admin"), "node2", "", true); err != nil {
		t.Fatal(err)
	}
	if _, err := f.service.RemoveNode(ctx, as("admin"), authority.RemoveSpec{Node: "node2", Reason: "gone", Lost: true, Patience: time.Second}); err != nil {
		t.Fatal(err)
	}
	if n := f.ledger.View().Node(f.node2); n.Status != lifecycle.Removed {
		t.Errorf("removed = %s", n.Status)
	}
	_, err = f.service.RemoveNode(ctx, as("admin"), authority.RemoveSpec{Node: "n1"})
	code(t, err, "leader_cannot_leave")
	_, err = f.service.TransferLeadership(ctx, as("admin"), "node2")
	code(t, err, "not_a_voter")
}

func TestLastVoterStays(t *testing.T) {
	f := build(t)
	f.ledger.Must(t, &command.SetNodeRoles{ID: f.node2, Voter: true, Signer: true})
	f.ledger.Must(t, &command.SetNodeRoles{ID: f.ledger.NodeID(), Signer: true}) // node2 is the only voter now
	_, err := f.service.RemoveNode(ctx, as("admin"), authority.RemoveSpec{Node: "node2", Patience: time.Second})
	code(t, err, "last_voter")
}

func TestSettings(t *testing.T) {
	f := build(t)
	rev := f.ledger.View().Cluster().Rev
	edit := func(s lifecycle.Settings) (lifecycle.Settings, error) { s.PublicURL = "https://x.test"; return s, nil }
	_, err := f.service.SetSettings(ctx, as("admin"), rev+1, edit)
	code(t, err, "precondition_failed")
	if _, err := f.service.SetSettings(ctx, as("admin"), rev, edit); err != nil || f.ledger.View().Cluster().Settings.PublicURL != "https://x.test" {
		t.Errorf("set = %v", err)
	}
	_, err = f.service.SetSettings(ctx, as("admin"), 0, func(s lifecycle.Settings) (lifecycle.Settings, error) { return s, errors.New("no") })
	code(t, err, "invalid")
	_, err = f.service.SetSettings(ctx, as("op"), 0, edit)
	code(t, err, "denied")
}

// ring stands for the gossip keys of a node.
type ring struct {
	newest []byte
	drawn  int
	fail   error
	lacks  bool
}

func (r *ring) Lacks(*lifecycle.SharedKey) bool { return r.lacks }

func (r *ring) NewKey(newest []byte) ([]byte, error) {
	r.newest, r.drawn = newest, r.drawn+1
	return bytes.Repeat([]byte{byte(r.drawn)}, 32), r.fail
}

func TestRotateGossipKey(t *testing.T) {
	f := build(t)
	_, err := f.service.RotateGossipKey(ctx, as("admin"))
	code(t, err, "not_available")
	_, err = f.service.RotateGossipKey(ctx, as("op"))
	code(t, err, "denied")
	keys := &ring{}
	f.service = authority.New(authority.Config{Ledger: f.race, Members: f.members, Audit: f.audit, Gossip: keys, Clock: f.ledger.Clock().Now, Logger: slog.New(slog.DiscardHandler)})
	plan := as("admin")
	plan.DryRun = true
	if _, err := f.service.RotateGossipKey(ctx, plan); err != nil || keys.drawn != 0 || f.ledger.View().Cluster().GossipKey != nil {
		t.Errorf("a plan: %v, %d keys drawn", err, keys.drawn)
	}
	req := as("admin")
	for range 2 { // the answer to the first was lost
		if _, err := f.service.RotateGossipKey(ctx, req); err != nil || keys.drawn != 1 || keys.newest != nil {
			t.Errorf("%v, %d keys drawn", err, keys.drawn)
		}
	}
	one := f.ledger.View().Cluster().GossipKey
	if one == nil || one.Generation != 1 || one.Rotated.By != "admin" {
		t.Fatalf("the cluster names %+v", one)
	}
	if rec, _ := f.audit.last(t, audit.Outcome); !rec.Allowed || rec.Verb != string(permission.ClusterEdit) || rec.Principal != "admin" {
		t.Errorf("recorded: %+v", rec)
	}
	if _, err := f.service.RotateGossipKey(ctx, as("admin")); err != nil || !bytes.Equal(keys.newest, one.Digest) || f.ledger.View().Cluster().GossipKey.Generation != 2 {
		t.Errorf("again: %v", err)
	}
	keys.fail = errors.New("disk full")
	if _, err := f.service.RotateGossipKey(ctx, as("admin")); !errors.Is(err, keys.fail) || f.ledger.View().Cluster().GossipKey.Generation != 2 {
		t.Errorf("without a key: %v", err)
	}
	_, err = f.service.RotateGossipKey(ctx, as("op"))
	code(t, err, "denied")
}

// TestPeerSpeaksForItself: a stolen node can only lie about itself.
func TestPeerSpeaksForItself(t *testing.T) {
	f := build(t)
	f.create("ci")
	before := f.ledger.View().Position().Index
	thief := f.service.Peer(f.node2, "192.0.2.66:1")
	mine := f.ledger.NodeID()
	ok := func(*lifecycle.Key, string) error { return nil }
	for name, try := range map[string]func(id lifecycle.NodeID) error{
		"bind": func(id lifecycle.NodeID) error {
			c := bindCommand(f.ledger.View().Instance("ci", 1, mine))
			c.Node = id
			_, err := thief.BindInstance(ctx, c, ok)
			return err
		},
		"report": func(id lifecycle.NodeID) error {
			_, err := thief.ReportCondition(ctx, &command.ReportCondition{Key: "ci", Version: 1, Node: id, Condition: lifecycle.Lost})
			return err
		},
		"erased": func(id lifecycle.NodeID) error {
			_, err := thief.ConfirmErased(ctx, &command.ConfirmErased{Key: "ci", Version: 1, Node: id})
			return err
		},
		"update": func(id lifecycle.NodeID) error {
			_, err := thief.UpdateNode(ctx, &command.UpdateNode{ID: id, Addrs: lifecycle.Addrs{API: "evil.test:1"}})
			return err
		},
	} {
		for _, id := range []lifecycle.NodeID{mine, "", ledgertest.NodeID("nobody")} {
			code(t, try(id), "denied")
		}
		if f.ledger.View().Position().Index != before {
			t.Fatalf("%s of another node's instance reached the log", name)
		}
	}
	if _, err := thief.ReportCondition(ctx, &command.ReportCondition{Key: "ci", Version: 1, Node: f.node2, Condition: lifecycle.Lost}); err != nil {
		t.Errorf("about itself: %v", err)
	}
	if i := f.ledger.View().Instance("ci", 1, f.node2); i.Condition != lifecycle.Lost {
		t.Errorf("reported = %s", i.Condition)
	}
	// A removed node, and one that never was, are nobody.
	f.ledger.Must(t, &command.SetNodeStatus{ID: f.node2, Status: lifecycle.Quarantined})
	f.ledger.Must(t, &command.SetNodeStatus{ID: f.node2, Status: lifecycle.Removed})
	for _, id := range []lifecycle.NodeID{f.node2, ledgertest.NodeID("nobody")} {
		_, err := f.service.Peer(id, "").ReportCondition(ctx, &command.ReportCondition{Key: "ci", Version: 1, Node: id, Condition: lifecycle.Ready})
		code(t, err, "denied")
	}
}

func TestPeerBind(t *testing.T) {
	f := build(t)
	if _, err := f.service.CreateKey(ctx, as("admin"), spec("ci")); err != nil {
		t.Fatal(err)
	}
	c := bindCommand(f.ledger.View().Instance("ci", 1, f.node2))
	p := f.service.Peer(f.node2, "")
	_, err := p.BindInstance(ctx, c, func(*lifecycle.Key, string) error { return errors.New("signed by another key") })
	code(t, err, "denied")
	var cluster string
	if _, err = p.BindInstance(ctx, c, func(k *lifecycle.Key, id string) error { cluster = id; return nil }); err != nil {
		t.Fatal(err)
	}
	if cluster != f.ledger.View().Cluster().ID || f.ledger.View().Instance("ci", 1, f.node2).Condition != lifecycle.Ready {
		t.Error("the instance is not bound, or the proof was not checked against this cluster")
	}
	missing := *c
	missing.Key = "none"
	_, err = p.BindInstance(ctx, &missing, func(*lifecycle.Key, string) error { return nil })
	code(t, err, string(state.KeyNotFound))
}

func TestPeerRebuild(t *testing.T) {
	f := build(t)
	n := f.ledger.View().Node(f.node2)
	up := &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Version: "v2", Driver: n.Driver}
	if _, err := f.service.Peer(f.node2, "").UpdateNode(ctx, up); err != nil || len(f.members.calls) != 0 || f.ledger.View().Node(f.node2).Version != "v2" {
		t.Fatalf("update = %v, %v", err, f.members.calls)
	}
	up.Incarnation = strings.Repeat("f", len(n.Incarnation))
	if _, err := f.service.Peer(f.node2, "").UpdateNode(ctx, up); err != nil {
		t.Fatal(err)
	}
	fresh := f.ledger.View().Node(f.node2)
	want := "remove " + n.ServerID() + ", nonvoter " + fresh.ServerID()
	if got := strings.Join(f.members.calls, ", "); got != want || fresh.Voter {
		t.Errorf("%s\nwant %s", got, want)
	}

	// The node repeats the update until it has the state. A new revision would void a signed promotion.
	if _, err := f.service.Peer(f.node2, "").UpdateNode(ctx, up); err != nil || f.ledger.View().Node(f.node2).Rev != fresh.Rev {
		t.Errorf("a repeated update failed or changed the node's row: %v", err)
	}
	up.Version = "v3"
	if _, err := f.service.Peer(f.node2, "").UpdateNode(ctx, up); err != nil || f.ledger.View().Node(f.node2).Version != "v3" {
		t.Errorf("a new version with the same incarnation was not recorded: %v", err)
	}
}

func TestTokens(t *testing.T) {
	f := build(t)
	r, secret, err := f.service.CreateToken(ctx, as("admin"), "op", "ci", lifecycle.Hour)
	if err != nil || !strings.HasPrefix(secret, authority.TokenPrefix) {
		t.Fatal(err)
	}
	now := f.ledger.Clock().Now()
	c, err := authority.Authenticate(f.ledger.View(), authority.Credential{Token: secret, Remote: "r"}, now)
	if err != nil || c.Principal != "op" || c.TokenID != r.Outcome.Subject || c.Remote != "r" {
		t.Errorf("caller = %+v, %v", c, err)
	}
	for name, cred := range map[string]authority.Credential{"none": {}, "another": {Token: secret + "x"}, "no prefix": {Token: secret[4:]}, "long": {Token: authority.TokenPrefix + strings.Repeat("x", 300)},
		"a certificate of nobody": {CertSPKI: strings.Repeat("0", 64)}} {
		if _, err := authority.Authenticate(f.ledger.View(), cred, now); !errors.Is(err, authority.ErrUnauthenticated) {
			t.Errorf("%s = %v", name, err)
		}
	}
	if _, err := authority.Authenticate(f.ledger.View(), authority.Credential{Token: secret}, now.Add(61*time.Minute)); !errors.Is(err, authority.ErrUnauthenticated) {
		t.Errorf("expired = %v", err)
	}
	if mine := f.service.Tokens(f.ledger.View(), c); len(mine) != 1 {
		t.Errorf("op sees %d tokens", len(mine))
	}
	_, _, err = f.service.CreateToken(ctx, as("op"), "op", "", 0)
	code(t, err, "denied")
	_, _, err = f.service.CreateToken(ctx, as("admin"), "gone", "", 0)
	code(t, err, string(state.PrincipalNotFound))
	_, _, err = f.service.CreateToken(ctx, as("admin"), "op", "", -1)
	code(t, err, "invalid")
	_, err = f.service.RevokeToken(ctx, as("admin"), "t1")
	code(t, err, string(state.TokenNotFound))
	_, err = f.service.RevokeToken(ctx, as("aud"), r.Outcome.Subject)
	code(t, err, "denied")
	if _, err := f.service.RevokeToken(ctx, as("op"), r.Outcome.Subject); err != nil { // one's own
		t.Fatal(err)
	}
	if _, err := authority.Authenticate(f.ledger.View(), authority.Credential{Token: secret}, now); !errors.Is(err, authority.ErrUnauthenticated) {
		t.Errorf("revoked = %v", err)
	}
}

func TestLoginChallenges(t *testing.T) {
	f := build(t)
	nonce, text, expires, err := f.service.Challenge("op")
	if err != nil || !strings.HasPrefix(text, "chancery-login/1\n") || !strings.Contains(text, f.ledger.View().Cluster().ID) || !strings.Contains(text, nonce) {
		t.Fatalf("%q, %v", text, err)
	}
	if _, _, err := f.service.Login(ctx, as(""), nonce, "no signature"); !errors.Is(err, authority.ErrUnauthenticated) {
		t.Errorf("no signature = %v", err)
	}
	if _, _, err := f.service.Login(ctx, as(""), nonce, "again"); !errors.Is(err, authority.ErrUnauthenticated) || !strings.Contains(err.Error(), "was used") {
		t.Errorf("a challenge was taken twice: %v", err)
	}
	_, _, _, err = f.service.Challenge("../x")
	code(t, err, "invalid")
	for err = nil; err == nil; { // until the table of open ones is full
		_, _, _, err = f.service.Challenge("op")
	}
	if !errors.Is(err, ledger.ErrBusy) {
		t.Errorf("one challenge too many = %v", err)
	}
	f.ledger.Clock().Advance(3 * time.Minute)
	if f.ledger.Clock().At() < expires {
		t.Fatal("the challenge outlives the test")
	}
	if _, _, _, err := f.service.Challenge("op"); err != nil {
		t.Errorf("old challenges keep new ones out: %v", err)
	}
}
