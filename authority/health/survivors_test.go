package health_test

import (
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	const code = "renewals_survive_revocation"
	revokeBeforeUpgrade := func(reason lifecycle.Reason) func(*world) {
		return func(w *world) {
			w.pki = pkitest.NewPKIWithFormat(w.t, command.Format9, len(w.nodes))
			w.Ledger, w.nodes = w.pki.Ledger, w.pki.Nodes
			stolen := w.pki.Issue(0, "web.test")
			w.pki.Renew(0, stolen)
			w.pki.Revoke(lifecycle.Serial(stolen.Cert.SerialNumber.Bytes()), reason)
			w.do(&command.RaiseFormat{Format: command.Format10})
		}
	}
	ruleCases = append(ruleCases,
		ruleCase{code, warns(key, "corp", "--reason keyCompromise"), revokeBeforeUpgrade(lifecycle.KeyCompromise)},
		ruleCase{code, warns(key, "corp", "--reason keyCompromise --invalid-since 20"), func(w *world) {
			w.pki = pkitest.NewPKIWithFormat(w.t, command.Format9, len(w.nodes))
			w.Ledger, w.nodes = w.pki.Ledger, w.pki.Nodes
			stolen, theft := w.pki.Issue(0, "web.test"), w.Clock().At()
			w.pki.Renew(0, stolen)
			report := command.RevokeItem{Serial: lifecycle.Serial(stolen.Cert.SerialNumber.Bytes()), Reason: lifecycle.KeyCompromise, InvalidityAt: theft}
			w.do(&command.RevokeCertificates{Items: []command.RevokeItem{report}}, &command.RaiseFormat{Format: command.Format10})
		}},
		ruleCase{code, nil, revokeBeforeUpgrade(lifecycle.Superseded)},
	)
}
