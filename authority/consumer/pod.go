package consumer

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// InstanceOf returns the machine for which a caller reports. The pod in a JWT overrides the requested
// name, so that a pod cannot report for another.
//
// A pod's instance is POD_NAMESPACE_HASH, shortened before the hash if necessary. The hash separates
// equal names in two clusters, and a StatefulSet's pod from a predecessor that is still running.
func InstanceOf(caller authority.Caller, requested string) string {
	claim := func(name string) string { return strings.Join(caller.Claims.Values("kubernetes.io."+name), ".") }
	pod, namespace := claim("pod.name"), claim("namespace")
	if pod == "" {
		return requested
	}
	identity := fmt.Appendf(nil, "%q %q %q %q", caller.Admission.IDP, namespace, pod, claim("pod.uid"))
	suffix := fmt.Sprintf("_%.6x", sha256.Sum256(identity))
	name := pod + "_" + namespace
	return name[:min(len(name), lifecycle.MaxLabelOfInstance-len(suffix))] + suffix
}

// EndReport makes the report of a machine whose service has stopped expire now. It runs on the leader,
// and succeeds if there is no valid report. The caller must be allowed to act for the machine.
func (s *Service) EndReport(ctx context.Context, caller authority.Caller, requestID string, name command.ConfirmationName) error {
	if l := s.Ledger.Leadership(); !l.Self || !l.Ready {
		return ledger.ErrNotLeader
	}
	err := s.endReport(ctx, s.Ledger.View(), name)
	rec := audit.Record{Kind: audit.Outcome, Principal: caller.Principal, Person: string(caller.Person), Verb: "consumer.end-report", Key: string(name.Key),
		RequestID: requestID, Remote: caller.Remote, Allowed: err == nil, Detail: name.Instance}
	if err != nil {
		rec.Detail += ": " + err.Error()
	}
	if recErr := s.Audit.AppendAsync(rec); recErr != nil {
		s.Log.Warn("record the end of a report in the audit journal", "consumer", name.Consumer, "err", recErr)
	}
	return err
}

func (s *Service) endReport(ctx context.Context, v *state.View, name command.ConfirmationName) error {
	con, err := authority.FindConsumer(v, name.Consumer)
	if err != nil {
		return err
	}
	if err := lifecycle.CheckInstanceLabel(name.Instance); err != nil {
		return authority.Refuse(state.Invalid, "", "%v", err)
	}
	switch row := v.Confirmation(con.Name, name.Key, name.Instance); {
	case !con.Ephemeral:
		return authority.Refuse(state.IllegalTransition, "chancery consumer register "+con.Name+" --replace --ephemeral",
			"consumer %s is not ephemeral, so its machines cannot end their reports", con.Name)
	case row == nil || row.LapsedAt != 0:
		return nil
	}
	o, err := s.propose(ctx, &command.LapseConfirmations{Items: []command.ConfirmationName{name}, Stopped: true})
	if o.Code == state.AlreadyExists { // a concurrent entry has ended it
		return nil
	}
	return err
}
