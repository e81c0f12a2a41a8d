package provision

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// newKitCluster returns a cluster whose kit has the escrow key of withEscrow. Its nodes have not run yet.
func newKitCluster(t *testing.T) *custodyCluster {
	c := newCustodyCluster(t)
	escrow := withEscrow().EscrowKey
	c.Must(t, &command.SetSettings{Settings: c.View().Cluster().Settings, Kit: &lifecycle.Kit{RecoveryKeySHA256: strings.Repeat("0", 64),
		BackupRecipient: "age1test", EscrowKeySHA256: fmt.Sprintf("%x", sha256.Sum256(escrow)), EscrowKey: escrow}})
	return c
}

// wantSigns checks that a node can sign with the active version, and has only its registered transport key.
func (c *custodyCluster) wantSigns(n *holderNode, version uint64) {
	c.t.Helper()
	view := c.View()
	i := view.Instance(sharedKey, version, n.id)
	if view.Key(sharedKey).Active != version || i == nil || !i.MaySign(view.Version(sharedKey, version)) {
		c.t.Errorf("%s cannot sign with version %d: %+v", n.name, version, i)
	}
	key := view.UsableTransportKey(n.id)
	if key == nil || key.FirstUsedAt != 0 || len(n.token.transport) != 1 || !n.token.transport[hsm.ObjectID(key.ID)] {
		c.t.Errorf("%s has the transport keys %v and has registered %+v, want one unused key", n.name, n.token.transport, key)
	}
}

func TestNodeThatWasDownReceivesTheKey(t *testing.T) {
	c := newKitCluster(t)
	c.settle()
	down := c.nodes[0]
	down.r = nil
	c.create(nil)
	c.settle()
	c.wantSigns(c.nodes[1], 1)
	c.start(down)
	c.settle()
	c.wantSigns(down, 1)
	if got := spkiOf(c.fromEscrow()); string(got) != string(c.View().Version(sharedKey, 1).Shared.SPKI) {
		t.Error("the kit's escrow key does not restore the key")
	}

	down.r = nil
	replace := &command.Replace{Key: sharedKey, Version: 2, Reason: lifecycle.KeyCompromise}
	for i, n := range c.nodes {
		replace.Instances = append(replace.Instances, command.Intent{Node: n.id, CKAID: lifecycle.CKAID{byte(i + 1)}})
	}
	c.Must(t, replace)
	c.after(lifecycle.Day)
	c.start(down)
	c.settle()
	c.wantSigns(down, 2)
}

func TestDrainedNodeReceivesTheKey(t *testing.T) {
	c := newKitCluster(t)
	c.settle()
	drained := c.nodes[0]
	drained.r = nil
	c.Must(t, &command.SetNodeStatus{ID: drained.id, Status: lifecycle.Quarantined, Until: c.Now().Add(lifecycle.Hour)})
	c.create(nil)
	c.settle()
	c.Must(t, &command.SetNodeStatus{ID: drained.id, Status: lifecycle.Member})
	c.start(drained)
	c.settle()
	c.wantSigns(drained, 1)
}

func TestQuarantinedNodeGetsNoEnvelope(t *testing.T) {
	c := newKitCluster(t)
	c.settle()
	c.Must(t, &command.SetNodeStatus{ID: c.nodes[0].id, Status: lifecycle.Quarantined})
	c.create(nil)
	c.settle()
	if holders := c.View().Version(sharedKey, 1).Shared.Holders; len(holders) != 2 {
		t.Errorf("got the holders %v, want the two trusted nodes", holders)
	}
}

func TestLostTransportKeyIsReplaced(t *testing.T) {
	c := newKitCluster(t)
	c.settle()
	n := c.nodes[0]
	clear(n.token.transport)
	c.start(n)
	c.settle()
	c.create(nil)
	c.settle()
	c.wantSigns(n, 1)
}

// The admin rotates as soon as the loss is reported, before the node has generated another transport key.
func TestRotationReachesWipedKeyStore(t *testing.T) {
	c := newKitCluster(t)
	c.settle()
	c.create(nil)
	c.settle()
	n := c.nodes[0]
	clear(n.token.transport)
	clear(n.token.keys)
	n.r.inventory(t.Context(), c.View(), n.r.holdings.update(c.View(), n.id))
	if i := c.View().Instance(sharedKey, 1, n.id); i.Condition != lifecycle.Lost {
		t.Fatalf("got the instance %+v, want a lost one", i)
	}
	c.ok(c.Rotate(t.Context(), asAdmin, authority.RotateSpec{Key: sharedKey}))
	c.settle()
	c.after(2 * lifecycle.Day)
	c.wantSigns(n, 2)
}

func TestOnlyOwnTransportKeysAreDestroyed(t *testing.T) {
	c := newKitCluster(t)
	n := c.nodes[0]
	var own, foreign hsm.ObjectID
	copy(own[:], reusableIDPrefix(n.id))
	copy(foreign[:], reusableIDPrefix(c.nodes[1].id))
	n.token.transport[own], n.token.transport[foreign] = true, true
	c.settle()
	if n.token.transport[own] || !n.token.transport[foreign] {
		t.Errorf("got the transport keys %v, want %s and not %s", n.token.transport, foreign, own)
	}
}

func TestImportUsesSingleUseTransportKeys(t *testing.T) {
	c := newKitCluster(t)
	c.settle()
	c.create(&authority.SharingSpec{PublicKey: spkiOf(newP256())})
	for _, transfer := range c.View().OpenTransfers(sharedKey, 1) {
		if transfer.TransportKeyID != nil {
			t.Errorf("the import to %s uses a reusable transport key", transfer.Node)
		}
	}
}

func TestDefaultCustody(t *testing.T) {
	olderClient := asAdmin
	olderClient.ClientFormat, olderClient.DryRun = command.Format9, true
	plan := asAdmin
	plan.DryRun = true
	for name, test := range map[string]struct {
		noKit, cannotWrap bool
		req               authority.Request
		edit              func(*authority.KeySpec)
		want              lifecycle.Custody
		declined          bool
		warning           string
	}{
		"artifact":     {req: plan, want: lifecycle.Shared},
		"ssh":          {req: plan, edit: func(s *authority.KeySpec) { s.Purpose = "ssh" }, want: lifecycle.Shared},
		"code":         {req: plan, edit: func(s *authority.KeySpec) { s.Purpose = "code" }, want: lifecycle.Shared},
		"token":        {req: plan, edit: func(s *authority.KeySpec) { s.Purpose = "token" }, want: lifecycle.Distributed},
		"chosen":       {req: plan, edit: func(s *authority.KeySpec) { s.Custody = "distributed" }, want: lifecycle.Distributed, declined: true},
		"no kit":       {req: plan, noKit: true, want: lifecycle.Distributed},
		"older client": {req: olderClient, want: lifecycle.Distributed},
		"device":       {req: plan, cannotWrap: true, want: lifecycle.Distributed, warning: "cannot share keys: no wrapping"},
		"policy": {req: plan, want: lifecycle.Distributed, edit: func(s *authority.KeySpec) {
			s.EditPolicy = func(p lifecycle.Policy) (lifecycle.Policy, error) {
				p.Require = []string{lifecycle.NonExtractable}
				return p, nil
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newKitCluster(t)
			if test.noKit {
				c = newCustodyCluster(t)
			}
			for _, n := range c.nodes {
				node := c.View().Node(n.id)
				c.Must(t, &command.UpdateNode{ID: n.id, Addrs: node.Addrs, MaxFormat: node.MaxFormat, Version: node.Version, Driver: hsm.DriverPKCS11})
			}
			if test.cannotWrap {
				c.Must(t, &command.RegisterTransportKey{Node: c.nodes[1].id, Obstacle: "no wrapping"})
			}
			spec := keySpec(sharedKey, nil)
			if test.edit != nil {
				test.edit(&spec)
			}
			r, err := c.CreateKey(t.Context(), test.req, spec)
			if err != nil {
				t.Fatal(err)
			}
			got := r.Change.(*command.CreateKey)
			if got.Custody != test.want || got.DeclinedSharing != test.declined || got.Sharing.ChoosesCustody() {
				t.Errorf("got %+v, want %s custody, declined: %t", got, test.want, test.declined)
			}
			if warnings := strings.Join(r.Warnings, "; "); !strings.Contains(warnings, test.warning) || (warnings == "") != (test.warning == "") {
				t.Errorf("got the warnings %q, want %q", warnings, test.warning)
			}
		})
	}
}

func TestDefaultCustodyGrantsNoChoice(t *testing.T) {
	c := newKitCluster(t)
	c.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "olga", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Operator, Keys: "*"}}}})
	operator := authority.Request{Caller: authority.Caller{Principal: "olga"}}
	for _, chosen := range []*authority.SharingSpec{withEscrow(), {NoEscrow: true}, {Nodes: []string{c.nodes[0].name}}} {
		c.fails("requires an admin")(c.CreateKey(t.Context(), operator, keySpec(sharedKey, chosen)))
	}
	r, err := c.CreateKey(t.Context(), operator, keySpec(sharedKey, nil))
	c.ok(r, err)
	c.after(lifecycle.Minute)
	c.fails("requires an admin")(c.Rotate(t.Context(), operator, authority.RotateSpec{Key: sharedKey, Sharing: &authority.SharingSpec{}}))

	forged := *r.Change.(*command.CreateKey)
	forged.Name, forged.Sharing = "forged", new(*forged.Sharing)
	forged.Sharing.EscrowKey = spkiOf(rsaKeys()[1])
	if o := must(c.Propose(t.Context(), c.Command(&forged))); !strings.Contains(o.Detail, "not that of the cluster's kit") {
		t.Errorf("a leader's own escrow key: got %+v, want a refusal", o)
	}
}

func TestUnusedTransportKeyIsReplacedDaily(t *testing.T) {
	c := newKitCluster(t)
	c.settle()
	n := c.nodes[0]
	first := c.View().UsableTransportKey(n.id).ID
	c.after(lifecycle.Day + lifecycle.Hour)
	if n.token.transport[hsm.ObjectID(first)] || len(n.token.transport) != 1 {
		t.Errorf("after a day, the node has the transport keys %v, and its first was %v", n.token.transport, first)
	}
}
