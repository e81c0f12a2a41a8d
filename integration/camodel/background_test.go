package camodel

import (
	"crypto/ecdsa"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxRounds is far more than the deepest hierarchy needs to get its certificates.
const maxRounds = 40

// settle runs the background work until it changes nothing, and returns what then still fails.
func (c *cluster) settle() (failing []error) {
	for range maxRounds {
		c.pass(2 * time.Second) // more than the pause between two CRLs
		before := c.log.View().Position()
		failing = c.round()
		if c.log.View().Position() == before {
			return failing
		}
	}
	broken("background-ends", "the background work still changes the state after %d rounds: %v", maxRounds, failing)
	return nil
}

// advanceKeys generates key pairs, and takes the next steps of rotations.
func (c *cluster) advanceKeys() (errs []error) {
	c.provision()
	for _, step := range rotation.Plan(c.log.View(), c.clock.At(), func() lifecycle.CKAID { return ledgertest.CKAID(rand.Text()) }) {
		errs = append(errs, c.leader().propose(step.Body, step.Reads...))
	}
	return errs
}

func (c *cluster) round() []error {
	ctx, now := c.t.Context(), c.clock.At()
	errs := c.advanceKeys()
	for _, body := range must(issuing.Due(c.log.View(), now, true)) {
		errs = append(errs, c.leader().propose(body))
	}
	for _, n := range c.nodes {
		for _, task := range issuing.Plan(c.log.View(), n.id, now) {
			if err := n.issuing.Do(ctx, c.log.View(), task); err != nil {
				errs = append(errs, &failedTask{task, n, err})
			}
		}
		n.maker.RunDue(ctx)
	}
	return filter(errs, func(err error) bool { return err != nil })
}

// provision stands in for the reconcilers of the key stores, whose RSA transport keys are too slow.
func (c *cluster) provision() {
	v := c.log.View()
	for _, is := range v.Issuers() {
		for _, version := range v.Versions(is.Name) {
			c.deal(version)
			for _, n := range c.nodes {
				switch i := v.Instance(is.Name, version.Number, n.id); {
				case i == nil || i.Condition == lifecycle.Erased:
				case version.Erasing:
					delete(n.keys, string(i.SPKI))
					check(n.propose(&command.ConfirmErased{Key: i.Key, Version: i.Version, Node: n.id, Evidence: "erased"}))
				case i.Condition == lifecycle.Pending && version.Shared == nil && needsKeyPairs(version):
					n.bind(i, c.generate(i.Key, i.Version, n.id))
				}
			}
		}
	}
}

func needsKeyPairs(v *lifecycle.Version) bool {
	return v.State == lifecycle.PreActivation || v.State == lifecycle.Active || v.State == lifecycle.Suspended
}

// deal completes the open transfers of a shared version.
func (c *cluster) deal(version *lifecycle.Version) {
	transfers := c.log.View().OpenTransfers(version.Key, version.Number)
	if len(transfers) == 0 {
		return
	}
	deal := &command.DealKey{Key: version.Key, Version: version.Number, SPKI: version.Shared.SPKI}
	if deal.SPKI == nil {
		deal.Dealer = transfers[0].Node
		deal.SPKI = spkiOf(c.generate(version.Key, version.Number, c.leader().id))
	}
	deal.KID = must(publish.Thumbprint(deal.SPKI))
	if version.Shared.EscrowKey != nil && version.Shared.Escrow == nil {
		deal.Escrow = []byte("escrow copy")
	}
	if version.Provenance() != lifecycle.Adopted {
		for _, t := range transfers {
			check(c.leader().propose(&command.AnnounceTransportKey{TransferRef: command.RefOf(t), SPKI: t.ID[:]}))
			deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: t.Node, Transfer: t.ID, Data: []byte("envelope")})
		}
		check(must(c.leader().Propose(c.t.Context(), c.log.Command(deal))).Err())
	}
	for _, n := range c.nodes {
		if t := c.log.View().OpenTransfer(version.Key, version.Number, n.id); t != nil {
			n.bind(&lifecycle.Instance{Key: t.Key, Version: t.Version, CKAID: t.CKAID}, c.private[string(deal.SPKI)])
		}
	}
}

func (n *node) bind(i *lifecycle.Instance, key *ecdsa.PrivateKey) {
	spki := spkiOf(key)
	n.keys[string(spki)] = key
	check(n.propose(&command.BindInstance{Key: i.Key, Version: i.Version, Node: n.id, CKAID: i.CKAID, SPKI: spki,
		KID: must(publish.Thumbprint(spki)), Driver: hsm.DriverSoft}))
}

// restore starts from a backup as chancery restore does, with the lost log as evidence. The new leader
// has the key store of the old one, and the other nodes are gone.
func (c *cluster) restore(rows state.Reader) {
	old := c.leader()
	id := ledgertest.NodeID(fmt.Sprint("restored from ", old.id))
	c.log = ledgertest.New(c.t, ledgertest.WithClock(c.clock), ledgertest.WithState(rows), ledgertest.WithNode(id))
	v := c.log.View()
	var evidence backup.Evidence
	check(evidence.AddHistory(v, old.View(), v.Position().Index, "evidence", old.id))

	record := ledgertest.Record(id, old.name)
	begin := &command.BeginEpoch{Epoch: v.Cluster().Epoch + 1, Base: v.Position().Index, Held: true, HoldsAll: true,
		Node: &record, Incarnation: record.Incarnation, Replaces: old.id}
	for _, n := range c.nodes {
		begin.Gone = append(begin.Gone, n.id)
	}
	first := c.log.Command(begin)
	trial := must(state.NewTrial(v))
	check(must(trial.Do(first)).Err())
	sequences := must(backup.FirstCommands(trial, first.Header, c.clock.Now()))
	plan := must(evidence.Plan(trial, first.Header))
	lost := &command.RecordLostVersions{Versions: plan.Lost, Compromised: plan.Compromised, CRLs: plan.CRLs}
	if len(plan.Lost)+len(plan.Compromised)+len(plan.CRLs) > 0 {
		plan.Commands = append(plan.Commands, lost)
	}
	c.log.HoldFences(true)
	for _, body := range slices.Concat([]command.Body{begin}, sequences, plan.Commands) {
		check(c.log.Do(c.t, body).Err())
		c.kinds.Store(body.Kind(), true)
	}
	c.log.HoldFences(false)

	gone := c.nodes[1:]
	c.startLeader()
	v = c.log.View()
	v.EachInstance(func(i *lifecycle.Instance) bool {
		if i.Node == old.id && i.Inheritable(v.Version(i.Key, i.Version)) {
			c.leader().bind(i, old.keys[string(i.SPKI)])
		}
		return true
	})
	for _, n := range gone {
		check(c.change(wire.PathRemoveNode, n.name, wire.RemoveNode{Lost: true, Reason: comment}))
	}
	check(c.change(wire.PathConfirmRecovery, "", wire.ConfirmRecovery{Comment: comment}))
}
