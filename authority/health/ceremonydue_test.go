package health_test

import (
	"crypto/sha256"
	"encoding/base64"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// externalIssuer creates the shared issuer "tls", which has no CA certificate. escrow may be nil.
func externalIssuer(escrow []byte) func(*world) {
	return externalIssuerWithKey(escrow, []byte("public key of tls"))
}

func externalIssuerWithKey(escrow, spki []byte) func(*world) {
	return func(w *world) {
		instances := w.intents("tls", 1)
		w.do(&command.CreateIssuer{Of: lifecycle.ExternalIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.ExternalIssuer, "tls"),
			Key: command.CreateKey{Name: "tls", Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Owner: "o", Reason: "r",
				Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256), Instances: instances,
				Sharing: &command.Sharing{Provenance: lifecycle.Dealt, Sharing: lifecycle.Sharing{EscrowKey: escrow}}}})
		sum := sha256.Sum256(spki)
		deal := &command.DealKey{Key: "tls", Version: 1, Dealer: instances[0].Node, SPKI: spki, KID: base64.RawURLEncoding.EncodeToString(sum[:]), Escrow: escrow}
		for _, transfer := range w.View().TransfersOf("tls") {
			w.do(&command.AnnounceTransportKey{TransferRef: command.RefOf(transfer), SPKI: transfer.ID[:]})
			deal.Envelopes = append(deal.Envelopes, command.KeyEnvelope{Node: transfer.Node, Transfer: transfer.ID, Data: []byte("envelope")})
		}
		w.do(deal)
		for _, i := range instances {
			w.do(&command.BindInstance{Key: "tls", Version: 1, Node: i.Node, CKAID: i.CKAID, SPKI: spki, KID: deal.KID, Driver: "soft"})
		}
		w.do(&command.ActivateVersion{Key: "tls", Version: 1})
	}
}
