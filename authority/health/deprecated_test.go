package health_test

import (
	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// servedDeprecated lets the second node of a cluster in some format serve a deprecated request of app.
func servedDeprecated(format uint64, kind deprecated.Kind, name string) func(*world) {
	return func(w *world) {
		w.pki = pkitest.NewPKIWithFormat(w.t, format, 3)
		w.Ledger, w.nodes = w.pki.Ledger, w.pki.Nodes
		record := deprecated.Record{Request: deprecated.Request{Kind: kind, Key: "people", Name: name, Caller: "app"}, LastAt: w.Clock().At()}
		w.status.Known.Deprecated = map[lifecycle.NodeID]deprecated.Report{w.nodes[0]: {}, w.nodes[1]: {Records: []deprecated.Record{record}}, w.nodes[2]: {}}
	}
}

var unknownRole = servedDeprecated(command.Format9, deprecated.UnknownSSHRole, "ops")

func createdRole(w *world) {
	unknownRole(w)
	w.do(&command.SetProfile{Name: "people-ops", Terms: pki.Builtin(lifecycle.ProfileSSHLogin).Terms})
}
