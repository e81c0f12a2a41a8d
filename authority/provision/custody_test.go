package provision

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestNodeDiesDuringDistribution(t *testing.T) {
	crashes := map[string]func(*holderNode, hsmtest.Op){
		"before":        func(n *holderNode, op hsmtest.Op) { n.store.Fail(op, hsm.ErrUnavailable, 1) },
		"after":         func(n *holderNode, op hsmtest.Op) { n.store.FailAfter(op, hsm.ErrUnavailable, 1) },
		"response lost": func(n *holderNode, _ hsmtest.Op) { n.reporter.fail, n.reporter.after = ledger.ErrIndeterminate, true },
	}
	for step, op := range []hsmtest.Op{hsmtest.OpTransportKey, hsmtest.OpDeal, hsmtest.OpReceive} {
		for when, crash := range crashes {
			for _, fate := range []string{"restarts", "removed", "taken over", "returns late"} {
				t.Run(fmt.Sprintf("%s/%s/%s", op, when, fate), func(t *testing.T) {
					c := newCustodyCluster(t)
					o, dealer, want := c.create(withEscrow()), c.nodes[0], slices.Clone(c.nodes[1:])
					for range step {
						c.tick()
					}
					crash(dealer, op)
					if c.tick(); dealer.store.Calls(op) != 1 {
						t.Fatalf("the node did not reach %s", op)
					}
					dealer.r = nil
					c.settle()
					bound := op == hsmtest.OpReceive && when == "response lost"
					switch fate {
					case "restarts":
						c.start(dealer)
						bound = true
					case "removed":
						c.remove(dealer)
						bound = false
					case "taken over":
						dealer = c.takeOver(dealer)
					case "returns late":
						c.after(lifecycle.OfflineTimeout)
						c.start(dealer)
					}
					if c.settle(); bound {
						want = append(want, dealer)
					}
					if fate == "returns late" && op == hsmtest.OpTransportKey && when != "response lost" {
						c.wantAbandoned(o, dealer.name+": timed out waiting for the node's transport key")
						return
					}
					c.wantHolders(1, want...)
					if v := c.View().Version(sharedKey, 1); v.State != lifecycle.Active || !bytes.Equal(spkiOf(c.fromEscrow()), v.Shared.SPKI) {
						t.Errorf("the version is %s, or the escrow has another key", v.State)
					}
				})
			}
		}
	}
}

func TestNextHolderDealsForAStuckDealer(t *testing.T) {
	c := newCustodyCluster(t)
	c.nodes[0].store.Fail(hsmtest.OpDeal, hsm.ErrBusy, -1)
	c.create(withEscrow())
	c.settle()
	c.wantHolders(1, c.nodes...)
}

func TestTokenCannotWrap(t *testing.T) {
	for op, tokens := range map[hsmtest.Op]int{hsmtest.OpTransportKey: 1, hsmtest.OpDeal: 1, hsmtest.OpReceive: 3} {
		t.Run(string(op), func(t *testing.T) {
			c := newCustodyCluster(t)
			for _, n := range c.nodes[:tokens] {
				n.store.Fail(op, hsm.ErrCannotWrap, 1)
			}
			failed := c.create(withEscrow())
			c.settle()
			c.wantAbandoned(failed, "cannot wrap")

			retried := c.create(withEscrow())
			c.settle()
			c.wantHolders(1, c.nodes...)
			for o, want := range map[*state.Outcome]bool{&failed: false, &retried: true} {
				if _, got := c.Reached(*o, authority.Activated); got != want {
					t.Errorf("the creation at %d is active: %t, want %t", o.Index, got, want)
				}
			}
		})
	}
}

func TestDealInMemoryIfTokenCannotWrap(t *testing.T) {
	c := newCustodyCluster(t)
	for _, n := range c.nodes {
		n.store.Fail(hsmtest.OpDeal, hsm.ErrCannotWrap, -1)
		n.r.DealInMemory = true
	}
	c.create(withEscrow())
	c.settle()
	c.wantHolders(1, c.nodes...)
	if !bytes.Equal(spkiOf(c.fromEscrow()), c.View().Version(sharedKey, 1).Shared.SPKI) {
		t.Error("the escrow has another key")
	}
}

func TestImport(t *testing.T) {
	c, key := newCustodyCluster(t), newP256()
	spec := &authority.SharingSpec{PublicKey: spkiOf(key)}
	abandoned := c.create(spec)
	c.settle()
	stale := c.wrap(key)
	c.after(lifecycle.CreationTimeout)
	c.wantAbandoned(abandoned, "waiting for the client")

	wrong := c.create(spec)
	c.settle()
	c.fails("was closed")(c.deliver(stale))
	c.ok(c.deliver(c.wrap(newP256())))
	c.wantAbandoned(wrong, "contains another key")

	c.create(spec)
	c.settle()
	partial, plain := c.wrap(key), c.wrap(key)
	partial.Envelopes, plain.Envelopes[0].Data = partial.Envelopes[1:], must(x509.MarshalPKCS8PrivateKey(key))
	c.fails("is missing")(c.deliver(partial))
	c.fails("not an envelope")(c.deliver(plain))
	c.ok(c.deliver(c.wrap(key)))
	c.wantHolders(1, c.nodes...)
	for _, table := range state.Tables {
		c.Rows().Ascend(table, "", func(_ string, row []byte) bool {
			if bytes.Contains(row, must(key.(*ecdsa.PrivateKey).Bytes())) {
				t.Errorf("table %s contains the private key", table)
			}
			return true
		})
	}

	c.fails("already registered")(c.CreateKey(t.Context(), asAdmin, keySpec("again", spec)))
	c.ok(c.Revoke(t.Context(), asAdmin, authority.RevokeSpec{Key: sharedKey, Instance: stale.KID, Reason: "keyCompromise"}))
	c.wantHolders(1)
	c.fails("compromised")(c.CreateKey(t.Context(), asAdmin, keySpec("again", spec)))
}

func TestShareFromEscrow(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(withEscrow())
	c.settle()
	first, key, n := slices.Clone(c.nodes), c.fromEscrow(), c.join("node4")
	for reason, end := range map[string]func(){
		"timed out": func() { c.after(lifecycle.OfflineTimeout) },
		"cancelled": func() {
			c.ok(c.ShareKey(t.Context(), asAdmin, authority.ShareSpec{Key: sharedKey, Node: n.name, Cancel: true}))
		},
		"contains another key": func() { c.ok(c.deliver(c.wrap(newP256()))) },
		"encrypted for another key": func() {
			d := c.wrap(key)
			d.Envelopes[0].Data = must(envelope.Seal(spkiOf(first[0].token.rsa), key))
			c.ok(c.deliver(d))
		},
		"quarantined": func() {
			d := c.wrap(key)
			c.Must(t, &command.SetNodeStatus{ID: n.id, Status: lifecycle.Quarantined})
			c.fails("quarantined")(c.deliver(d))
			c.Must(t, &command.SetNodeStatus{ID: n.id, Status: lifecycle.Member})
		},
	} {
		ref := command.RefOf(c.request(n))
		end()
		c.settle()
		if got := c.View().Transfer(ref); !strings.Contains(got.Failure, reason) || !got.Cleaned || got.Envelope != nil {
			t.Errorf("got %+v, want a clean transfer that failed with %q", got, reason)
		}
		c.wantHolders(1, first...)
	}

	c.request(n)
	otherNode, otherKey := c.wrap(key), c.wrap(key)
	otherNode.Envelopes[0].Node, otherKey.KID = first[0].name, must(publish.Thumbprint(spkiOf(newP256())))
	c.fails("not an open request of this node")(c.deliver(otherNode))
	c.fails("not the key of this version")(c.deliver(otherKey))
	c.ok(c.deliver(c.wrap(key)))
	c.wantHolders(1, c.nodes...)
	c.fails("already holds")(c.ShareKey(t.Context(), asAdmin, authority.ShareSpec{Key: sharedKey, Node: n.name}))
}

func TestStoppingHoldersIsInvisibleToVerifiers(t *testing.T) {
	c, spec := newCustodyCluster(t), keySpec(sharedKey, withEscrow())
	spec.Purpose = "ssh"
	c.ok(c.CreateKey(t.Context(), asAdmin, spec))
	c.settle()
	published := func() string {
		v := c.View()
		set := must(publish.Set(v, sharedKey))
		if len(set.Instances) != 1 {
			t.Fatalf("the trust set has %d keys, want 1", len(set.Instances))
		}
		return fmt.Sprint(set.Digest, publish.KIDStatus(v, set.Instances[0].KID, true), string(must(publish.RevocationList(v, sharedKey))),
			string(must(publish.Export(v, sharedKey, publish.Selection{}, publish.DER))))
	}
	want, revoked, wiped := published(), c.nodes[0], c.nodes[1]
	c.fails("node quarantine")(c.Revoke(t.Context(), asAdmin, authority.RevokeSpec{Key: sharedKey, Node: revoked.name, Reason: "keyCompromise"}))
	c.fails("node quarantine")(c.Revoke(t.Context(), asAdmin, authority.RevokeSpec{Key: sharedKey, Node: revoked.name, Reason: "superseded", Distrust: true}))
	c.ok(c.Revoke(t.Context(), asAdmin, authority.RevokeSpec{Key: sharedKey, Node: revoked.name, Reason: "superseded"}))
	clear(wiped.token.keys)
	c.after(lifecycle.Hour)
	if r := must(c.Reprovision(t.Context(), asAdmin, authority.ReprovisionSpec{Node: wiped.name, Reason: "keyCompromise"}))[0]; r.NewVersion != 0 || !strings.Contains(r.Next, "key share") {
		t.Errorf("reprovision: got %+v, want no rotation and the key share command", r)
	}
	if got := c.View().Version(sharedKey, 1).Shared.Exposed; !slices.Equal(got, []lifecycle.NodeID{wiped.id}) {
		t.Errorf("exposed on %v, want %s", got, wiped.name)
	}
	c.Must(t, &command.Revoke{Key: sharedKey, Node: c.nodes[2].id, Reason: lifecycle.Superseded})
	c.remove(c.nodes[2])
	c.wantHolders(1)
	if published() != want {
		t.Error("verifiers see a change")
	}

	c.request(revoked) // it still has its copy
	c.request(wiped)
	c.ok(c.deliver(c.wrap(c.fromEscrow())))
	c.wantHolders(1, revoked, wiped)
	if published() != want || wiped.r.State().Missing != 0 {
		t.Errorf("verifiers see a change, or the key store is still reported as wiped: %+v", wiped.r.State())
	}
}

func TestEmergencyReplacementDealsToRespondingNodes(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(withEscrow())
	c.settle()
	c.nodes[0].r = nil
	c.nodes[1].store.Fail(hsmtest.OpTransportKey, hsm.ErrBusy, -1)
	c.ok(c.Replace(t.Context(), asAdmin, authority.ReplaceSpec{Key: sharedKey, Reason: "keyCompromise"}))
	c.settle()
	c.wantHolders(2, c.nodes[2])
	if v := c.View().Version(sharedKey, 2); v.State != lifecycle.Active || v.Shared.Escrow == nil {
		t.Errorf("got %+v, want an active version with escrow", v)
	}
}

func TestOnlyIntermediatesReplenish(t *testing.T) {
	for kind, rotates := range map[lifecycle.IssuerKind]bool{lifecycle.IssuingIssuer: true, lifecycle.RootIssuer: false, lifecycle.ExternalIssuer: false, "": false} {
		t.Run(string(kind), func(t *testing.T) {
			c := newCustodyCluster(t)
			spec := authority.IssuerSpec{Key: keySpec(sharedKey, withEscrow()), Kind: string(kind)}
			if rotates {
				spec.Parent = "root"
				c.ok(c.CreateIssuer(t.Context(), asAdmin, authority.IssuerSpec{Key: keySpec("root", withEscrow()), Kind: "root"}))
			}
			if kind == "" {
				c.create(withEscrow())
			} else {
				c.ok(c.CreateIssuer(t.Context(), asAdmin, spec))
			}
			c.settle()
			c.remove(c.nodes[0])
			if c.after(100 * lifecycle.Day); c.View().Key(sharedKey).Newest != 1 {
				t.Fatal("it rotated although no signer lacks it")
			}
			n := c.join("node4")
			if c.settle(); (c.View().Key(sharedKey).Newest == 2) != rotates {
				t.Fatalf("the newest version is %d", c.View().Key(sharedKey).Newest)
			}
			if !rotates {
				return
			}
			c.Must(t, &command.SkipGate{Key: sharedKey, Version: 2, Gate: lifecycle.GateActivate, Comment: "no CA certificates in this test"})
			c.settle()
			c.request(n) // the old version still signs CRLs
			c.ok(c.deliver(c.wrap(c.fromEscrow())))
			c.wantHolders(2, c.nodes[1:]...)
			if v := c.View(); v.Key(sharedKey).Active != 2 || !v.Instance(sharedKey, 1, n.id).MayUphold(v.Version(sharedKey, 1)) {
				t.Error("version 2 is not active, or the new node cannot sign the CRL of version 1")
			}

			// A token that cannot receive keys causes one rotation, not a series.
			c.remove(c.nodes[1])
			c.join("node5").store.Fail(hsmtest.OpTransportKey, hsm.ErrCannotWrap, -1)
			c.settle()
			c.Must(t, &command.SkipGate{Key: sharedKey, Version: 3, Gate: lifecycle.GateActivate, Comment: "as above"})
			if c.after(lifecycle.Day); c.View().Key(sharedKey).Newest != 3 {
				t.Errorf("the newest version is %d, want 3", c.View().Key(sharedKey).Newest)
			}
		})
	}
}

func TestFailedRotationKeepsCustody(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(&authority.SharingSpec{NoEscrow: true, Nodes: []string{c.nodes[0].name}})
	c.settle()
	c.fails("no escrow")(c.ShareKey(t.Context(), asAdmin, authority.ShareSpec{Key: sharedKey, Node: c.nodes[1].name}))
	for _, n := range c.nodes {
		n.store.Fail(hsmtest.OpDeal, hsm.ErrCannotWrap, 1)
	}
	for _, succeeds := range []bool{false, true} {
		o := c.ok(c.Rotate(t.Context(), asAdmin, authority.RotateSpec{Key: sharedKey, Sharing: withEscrow()}))
		c.settle()
		why, k := c.View().Abandoned(sharedKey, o.Versions[0], o.Index), c.View().Key(sharedKey)
		if (why == "") != succeeds || (k.Sharing.EscrowKey != nil) != succeeds {
			t.Errorf("version %v: failure %q, custody %+v", o.Versions, why, k.Sharing)
		}
	}
	c.wantHolders(1, c.nodes[0])
	c.wantHolders(3, c.nodes...)
}

// destroy erases version 1 and returns the warnings.
func (c *custodyCluster) destroy() string {
	c.Must(c.t, &command.Revoke{Key: sharedKey, Reason: lifecycle.Superseded})
	r := must(c.DestroyVersion(c.t.Context(), asAdmin, authority.DestroySpec{VersionSpec: authority.VersionSpec{Key: sharedKey}}))
	c.after(8 * lifecycle.Day)
	if v := c.View().Version(sharedKey, 1); v.State != lifecycle.Destroyed || v.Shared.Escrow != nil {
		c.t.Errorf("the version is %s, or still has its escrow envelope", v.State)
	}
	return strings.Join(r.Warnings, "\n")
}

func TestDestroySharedKey(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(withEscrow())
	c.settle()
	c.remove(c.nodes[0])
	if got := c.destroy(); !strings.Contains(got, "removed node "+c.nodes[0].name) || !strings.Contains(got, "escrow") {
		t.Errorf("got warnings %q, want the removed node and the escrow", got)
	}
	if n := len(c.nodes[1].token.keys) + len(c.nodes[2].token.keys); n != 0 {
		t.Errorf("%d copies were not erased", n)
	}
}

func TestAdopt(t *testing.T) {
	const object = "pkcs11:object=bought"
	c, key := newCustodyCluster(t), newP256()
	spec := &authority.SharingSpec{PublicKey: spkiOf(key), Object: object}
	c.nodes[0].store.Plant(object, newP256())
	o := c.create(spec)
	c.settle()
	c.wantAbandoned(o, "does not match the public key")

	c.nodes[1].store.Plant(object, key)
	c.create(spec)
	c.settle()
	c.wantHolders(1, c.nodes[1])

	c.nodes[2].store.Plant(object, key)
	c.nodes[1].store.Plant(object, nil)
	c.after(lifecycle.Hour)
	c.wantHolders(1, c.nodes[2])

	n := c.takeOver(c.nodes[2])
	c.settle()
	c.wantHolders(1, n)

	id := ledgertest.CKAID("listed")
	n.token.keys[hsm.ObjectID(id)] = key
	if got := c.destroy(); !strings.Contains(got, object) {
		t.Errorf("got warnings %q, want the adopted object", got)
	}
	err := n.r.removeOrphan(t.Context(), id)
	if _, needed := errors.AsType[*Needed](err); !needed || n.r.State().Orphans != 0 || n.store.Calls(hsmtest.OpDestroy) != 0 {
		t.Errorf("the adopted object was not spared: %v, %+v", err, n.r.State())
	}
}

func TestRestoreWithNewTokenFromEscrow(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(withEscrow())
	c.settle()
	record := ledgertest.Record(ledgertest.NodeID("restored"), "restored")
	begin := c.Command(&command.BeginEpoch{Epoch: 2, Incarnation: record.Incarnation, Node: &record, Replaces: c.nodes[0].id, Gone: []lifecycle.NodeID{c.nodes[1].id, c.nodes[2].id}})
	begin.Header.Node = record.ID
	if err := must(c.Propose(t.Context(), begin)).Err(); err != nil {
		t.Fatal(err)
	}
	c.nodes = nil
	n, stray := c.add(record.ID), ledgertest.CKAID("a transfer that the backup lacks")
	n.token.transport[hsm.ObjectID(stray)] = true
	c.request(n)
	if got := n.r.State().NotInherited; len(got) != 1 {
		t.Errorf("NotInherited = %v, want the copy in the lost token", got)
	}
	c.ok(c.deliver(c.wrap(c.fromEscrow())))
	if got := n.r.Orphans(); len(got) != 1 || got[0].ID != stray {
		t.Fatalf("got orphans %+v, want the stray transport key", got)
	}
	if err := n.r.removeOrphan(t.Context(), stray); err != nil {
		t.Fatal(err)
	}
	c.wantHolders(1, n)
}

func TestInvalidSharing(t *testing.T) {
	c, public := newCustodyCluster(t), spkiOf(newP256())
	for want, edit := range map[string]func(*authority.KeySpec){
		"decision about escrow":  func(s *authority.KeySpec) { s.Custody, s.Sharing = "shared", nil },
		"require shared custody": func(s *authority.KeySpec) { s.Custody = "distributed" },
		"exclude each other":     func(s *authority.KeySpec) { s.Sharing.NoEscrow = true },
		"invalid escrow key":     func(s *authority.KeySpec) { s.Sharing.EscrowKey = public },
		"not a signing member":   func(s *authority.KeySpec) { s.Node = "leader" },
		"invalid public key":     func(s *authority.KeySpec) { s.Sharing.PublicKey = public[1:] },
		"not a key for ES384":    func(s *authority.KeySpec) { s.Sharing.PublicKey, s.Alg = public, "ES384" },
		"object's public key":    func(s *authority.KeySpec) { s.Sharing.Object = "pkcs11:id=%07" },
		"cannot be escrowed":     func(s *authority.KeySpec) { s.Sharing.PublicKey, s.Sharing.Object = public, "pkcs11:id=%07" },
		"of the chain":           func(s *authority.KeySpec) { s.Sharing.PublicKey, s.Sharing.Chain = public, [][]byte{public} },
	} {
		spec := keySpec(sharedKey, withEscrow())
		edit(&spec)
		c.fails(want)(c.CreateKey(t.Context(), asAdmin, spec))
	}
}

func TestCompromiseExposesRevokedCopy(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(withEscrow())
	c.settle()
	n, spec := c.nodes[0], authority.ReprovisionSpec{Node: c.nodes[0].name, Reason: "keyCompromise", All: true}
	c.ok(c.Revoke(t.Context(), asAdmin, authority.RevokeSpec{Key: sharedKey, Node: n.name, Reason: "superseded"}))
	_, err := c.Reprovision(t.Context(), asAdmin, spec)
	if got := c.View().Version(sharedKey, 1).Shared.Exposed; err != nil || !slices.Contains(got, n.id) {
		t.Errorf("exposed on %v (%v), want %s", got, err, n.name)
	}
	dryRun := asAdmin
	dryRun.DryRun = true
	if again := must(c.Reprovision(t.Context(), dryRun, spec)); len(again) > 0 {
		t.Errorf("a retry would change %+v", again)
	}
}
