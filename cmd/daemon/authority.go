package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/usage"
	"github.com/chancery-project/chancery/authority/webhook"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (d *Daemon) startAuthority(ctx context.Context) (err error) {
	if d.acmeRing, err = keyring.Load(keyring.ACME, d.files.store, nil, d.log); err != nil {
		return err
	}
	d.service = authority.New(authority.Config{Ledger: d.node, Members: d.node, Audit: d.journal, Key: d.files.key.Signer(), Gossip: d.ring, ACME: d.acmeRing, Full: d.full.Load, Offered: d.keyStoreOffers, Unavailable: d.unavailableNodes, ProbeVoter: d.node.ProbeVoter, Propose: d.propose, RefreshIDP: d.refreshIDP, IDPProxy: d.config.idpProxy, Clock: time.Now, CheckClock: d.node.CheckClock, Logger: d.log})
	d.reporter = &reporter{node: d.node, service: d.service, client: d.client, key: d.files.key.Signer(), cluster: d.files.member.ClusterID}
	d.provision, err = provision.Open(provision.Config{Ledger: d.node, Store: d.store, Reporter: d.reporter,
		NotesDir: filepath.Join(d.files.dir.Root(), "erasing"), Save: writeOwn, Reachable: d.nodeWorks, Clock: time.Now, Log: d.log,
		DealInMemory: d.config.KeyStore.GenerateInMemory})
	if err != nil {
		return err
	}
	signatureTimes := newSignatureHistogram()
	d.metrics.MustRegister(signatureTimes)
	d.signer = signing.New(signing.Config{Ledger: d.node, Lease: d.node, Store: d.store, Audit: d.journal, Clock: time.Now, Elapsed: elapsed, Usable: d.usable, CheckClock: d.node.CheckClock,
		Record: d.reporter.recordSignatures, Sealed: d.seals.Covering,
		BetterNode: d.betterNode, CheckSpace: d.checkSpace, Deprecated: &d.deprecated,
		Generating: d.provision.GeneratingSince, ObserveSignature: func(took time.Duration) { signatureTimes.Observe(took.Seconds()) },
		Limits: hsm.Config{Driver: d.store.Driver(), Concurrency: d.config.KeyStore.Concurrency, QueueMax: d.config.KeyStore.QueueMax}})
	d.releasing.Store(d.signer)
	d.background(func() { d.signer.ProbeKeyStore(ctx) })
	d.background(func() { d.provision.Run(ctx) })
	d.background(func() {
		rotation.New(rotation.Config{Ledger: &audited{d.node, d.journal}, Reachable: d.nodeWorks, Clock: time.Now, Log: d.log}).Run(ctx)
	})
	d.background(func() { authority.NewLeaderTasks(d.service).Run(ctx) })
	d.background(func() { d.service.KeepIDPs(ctx) })
	d.startIssuing(ctx)
	d.startACME()
	if err = d.startPublishing(ctx); err != nil {
		return err
	}
	d.consumers = consumer.New(consumer.Config{Ledger: &audited{d.node, d.journal}, Signer: d.signer, Peers: &consumerPeers{client: d.client}, Audit: d.journal, Sets: d.sets, Verifier: d.service.Verifier(), Clock: time.Now, Log: d.log})
	d.background(func() { d.consumers.Run(ctx) })
	samples := &sample.Recorder{Ledger: d.node, Sign: d.signer.SignSample, Propose: d.reporter.Propose, Log: d.log}
	d.background(func() { samples.Run(ctx) })
	d.webhooks = webhook.New(webhook.Config{Ledger: &audited{d.node, d.journal}, Body: d.eventBody, Sign: d.signEvent, Clock: time.Now, Log: d.log})
	d.background(func() { d.webhooks.Run(ctx) })
	d.usage = usage.New(usage.Config{Ledger: d.node, Journal: d.journal, Propose: d.reporter.Propose, Clock: time.Now, Log: d.log})
	d.background(func() { d.usage.Run(ctx) })
	return nil
}

// tellLast reports how many signatures this node has made, while it can still reach the
// leader. Otherwise the report follows after the next start.
func (d *Daemon) tellLast() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := d.usage.Step(ctx); err != nil {
		d.log.Info("the last signatures are counted after the next start", "err", err)
	}
}

// usable returns why this node must not use its instance: the state file is not verified
// yet, its certificate is not valid, or the key store's reconciler has quarantined it.
func (d *Daemon) usable(key lifecycle.KeyID, version uint64) error {
	select {
	case <-d.node.Verified():
	default:
		return errors.New("its state file is still being verified after the start")
	}
	if leaf := d.cert.Leaf(); time.Now().After(leaf.NotAfter) {
		return fmt.Errorf("its node certificate expired at %s", leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	return d.provision.CheckUsable(key, version)
}
