package health_test

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	const code = "key_reported_compromised"
	revokeOwn := func(reason lifecycle.Reason) func(*world) {
		return func(w *world) {
			w.pki.TimestampKey(lifecycle.ES256, nil)
			w.pki.Revoke(w.View().Instance(pkitest.TSAName, 1, w.nodes[0]).Certificate.Serial, reason)
		}
	}
	rootKeyHash := func(w *world) []byte {
		hash := sha256.Sum256(w.View().Instances("root", 1)[0].SPKI)
		return hash[:]
	}
	ruleCases = append(ruleCases,
		ruleCase{code, nil, revokeOwn(lifecycle.KeyCompromise)}, // the key pair is revoked with it
		ruleCase{"issuer_cannot_issue", critical(issuer, "corp", "revoked\nversion 2 takes over as soon as it is ready"), func(w *world) {
			revokeCACertificates(0, 1, 2)(w)
			w.do(&command.PrepareVersion{Key: "corp", Version: 2, Instances: w.intents("corp", 2)})
		}},
		ruleCase{code, nil, revokeOwn(lifecycle.Superseded)},
		ruleCase{code, warns(key, "root", "a certificate or credential with the public key of version 1 of root"), func(w *world) {
			w.do(&command.RevokeSources{Sources: []lifecycle.Source{lifecycle.ClientCertSource(hex.EncodeToString(rootKeyHash(w)))}})
		}},
		ruleCase{code, warns(key, "root", "only if its private key has leaked: chancery key revoke root --version 1"), func(w *world) {
			id := lifecycle.UntrackedID{KID: w.View().CACerts("corp")[0].KID, Serial: "07"}
			w.do(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.KeyCompromise, SPKIHash: rootKeyHash(w), Scope: lifecycle.ScopeCluster}}})
		}},
	)
}
