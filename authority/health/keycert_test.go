package health_test

import (
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	const code = "key_certificate_invalid"
	// The certificate of this timestamp key lasts 12 hours.
	tsa := func(change func(*world)) func(*world) {
		return func(w *world) { w.pki.TimestampKey(lifecycle.ES256, nil); change(w) }
	}
	revoke := func(id lifecycle.KeyID) func(*world) {
		return func(w *world) { w.do(&command.Revoke{Key: id, Versions: []uint64{1}, Reason: lifecycle.KeyCompromise}) }
	}
	uncertified := func(age time.Duration) func(*world) {
		return func(w *world) {
			w.pki.TimestampKey(lifecycle.ES256, func(p *lifecycle.Policy) { p.Lead = lifecycle.Second })
			w.do(&command.PlanInstances{Key: pkitest.TSAName, Version: 1, Instances: w.intents(pkitest.TSAName, 1)[1:2]})
			w.bind(pkitest.TSAName, 1, 1)
			w.pass(age)
			w.do(&command.AdmitInstance{Key: pkitest.TSAName, Version: 1, Node: w.nodes[1]})
		}
	}
	ruleCases = append(ruleCases,
		ruleCase{code, nil, tsa(func(w *world) { w.pass(time.Hour) })},
		ruleCase{code, critical(key, "tsa", "timestamp requests fail there: a CA in its chain is revoked"), tsa(revoke(pkitest.CorpName))},
		ruleCase{code, critical(key, "tsa", "a CA in its chain is revoked"), tsa(revoke(pkitest.RootName))},
		ruleCase{code, critical(key, "tsa", "the certificate expired at"), tsa(func(w *world) { w.pass(day) })},
		ruleCase{code, critical(key, "tsa", "the certificate is revoked\nchancery key rotate tsa"), tsa(func(w *world) {
			w.pki.Revoke(w.View().Instance(pkitest.TSAName, 1, w.nodes[0]).Certificate.Serial, lifecycle.Superseded)
		})},
		ruleCase{code, critical(key, "tsa", "the certificate is revoked\nchancery key rotate tsa"), tsa(func(w *world) {
			w.pki.Revoke(w.View().Instance(pkitest.TSAName, 1, w.nodes[0]).Certificate.Serial, lifecycle.CACompromise)
		})},
		ruleCase{code, nil, tsa(func(w *world) { revoke(pkitest.CorpName)(w); revoke(pkitest.TSAName)(w) })},
		ruleCase{code, nil, uncertified(30 * time.Second)},
		ruleCase{code, warns(key, "tsa", "on node2, so timestamp requests fail there: corp has not issued one"), uncertified(time.Hour)},
	)
}
