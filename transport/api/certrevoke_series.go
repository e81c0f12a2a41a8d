package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// addAlsoRevoked reports the certificates that a request has revoked besides those that it selected. v is
// the state after the request.
func addAlsoRevoked(op *wire.Operation, v *state.View, r authority.Result, sel authority.CertificateSelection) (err error) {
	op.AlsoRevoked, op.AlsoRevokedCount, err = othersChanged(v, r, sel, state.EventCertRevoked)
	return err
}

// addAlsoReleased is addAlsoRevoked for a release.
func (c *call) addAlsoReleased(op *wire.Operation, r authority.Result, sel authority.CertificateSelection) error {
	if r.Approvals != "" { // it cannot be simulated
		return nil
	}
	v, err := c.stateAfter(r)
	if err != nil {
		return err
	}
	op.AlsoReleased, op.AlsoReleasedCount, err = othersChanged(v, r, sel, state.EventCertReleased)
	return err
}

// othersChanged returns the first serial numbers outside the selection in a request's events of one kind,
// and how many there are. Apply has decided which they are, so the log is the only place that has them.
func othersChanged(v *state.View, r authority.Result, sel authority.CertificateSelection, event string) (serials []string, count int, err error) {
	index, requestID := r.Outcome.Index, r.RequestID
	if r.DryRun {
		index, requestID = v.Position().Index, "" // see simulate
	}
	known := make(map[string]bool, len(sel.Serials)+len(sel.Presented))
	for _, serial := range sel.Serials {
		known[serial.String()] = true
	}
	for _, p := range sel.Presented {
		known[string(p.ID.Serial)] = true
	}
	add := func(serial string) {
		if known[serial] {
			return
		}
		known[serial] = true
		count++
		if len(serials) < wire.MaxAlsoRevoked {
			serials = append(serials, serial)
		}
	}
	err = v.EachLeafOf(index, func(l *state.Leaf) {
		if l.Kind != event || l.RequestID != requestID {
			return
		}
		for _, serial := range l.Serials {
			add(serial.String())
		}
		for _, serial := range l.Untracked {
			add(string(serial))
		}
	})
	if err != nil {
		return nil, 0, fmt.Errorf("list the changed certificates: %w", err)
	}
	return serials, count, nil
}

// warnOfUncoveredSeries is for the time between an upgrade and the raise of the format.
func warnOfUncoveredSeries(op *wire.Operation, v *state.View) {
	hasOthers := slices.ContainsFunc(op.Revoked, func(c wire.RevokedCertificate) bool { return len(c.Successors)+len(c.OtherValid) > 0 })
	if hasOthers && op.Reason != lifecycle.Superseded && v.Cluster().Format < command.Format10 {
		op.Warnings = append(op.Warnings, fmt.Sprintf("other certificates in the series of renewals stay valid, because covering them requires state format %d: "+
			"chancery status lists them, with the command that revokes them", command.Format10))
	}
}
