package health_test

import (
	"crypto/sha256"
	"encoding/base64"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	ruleCases = append(ruleCases,
		ruleCase{"backup_behind", warns(cluster, "", "run on node2: chancery backup now"), backedUpAround(-lifecycle.Second)},
		ruleCase{"backup_behind", nil, backedUpAround(lifecycle.Second)},
		ruleCase{"backup_behind", nil, func(w *world) { // this key was shared from its first version
			backupsAt(health.BackupsOffNode, health.BackupsLocal)(w)
			externalIssuer([]byte("escrow"))(w)
		}},
	)
}

// backedUpAround moves a key to shared custody. The backup that leaves node2 is newer than that by offset,
// and the other nodes have newer, local ones.
func backedUpAround(offset lifecycle.Milliseconds) func(*world) {
	return func(w *world) {
		backupsAt(health.BackupsOffNode, health.BackupsLocal)(w)
		w.activeKey(0, 1, 2)
		instances, spki, escrow := w.intents("ci", 2), []byte("shared key"), []byte("escrow")
		w.do(&command.PrepareVersion{Key: "ci", Version: 2, Instances: instances,
			Sharing: &command.Sharing{Provenance: lifecycle.Dealt, Sharing: lifecycle.Sharing{EscrowKey: escrow}}})
		sum := sha256.Sum256(spki)
		deal := &command.DealKey{Key: "ci", Version: 2, Dealer: instances[0].Node, SPKI: spki, KID: base64.RawURLEncoding.EncodeToString(sum[:]), Escrow: escrow}
		for _, transfer := range w.View().TransfersOf("ci") {
			w.do(&command.AnnounceTransportKey{TransferRef: command.RefOf(transfer), SPKI: transfer.ID[:]})
			deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: transfer.Node, Transfer: transfer.ID, Data: []byte("envelope")})
		}
		w.do(deal)
		for _, i := range instances {
			w.do(&command.BindInstance{Key: "ci", Version: 2, Node: i.Node, CKAID: i.CKAID, SPKI: spki, KID: deal.KID, Driver: "soft"})
		}
		w.do(&command.PublishVersion{Key: "ci", Version: 2})
		w.pass(2 * day)
		w.do(&command.ActivateVersion{Key: "ci", Version: 2})
		w.node2.Storage.BackupAsOf = w.Clock().At().Add(offset)
		w.others.Storage.BackupAsOf = w.Clock().At().Add(lifecycle.Hour)
	}
}
