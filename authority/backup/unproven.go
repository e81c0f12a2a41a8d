package backup

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// listUnproven sets Plan.Unproven. It must directly follow the reapply call for the precautions.
func (p *planner) listUnproven(unproven []Withdrawal) error {
	listed := map[string]bool{}
	for _, w := range slices.Backward(unproven) { // the last record of a subject has the strongest reason
		next, err := p.repeatCommand(w.Record)
		if err != nil {
			return err
		}
		if target := w.Record.Target(); next != "" && !listed[target] {
			listed[target] = true
			p.Unproven = append(p.Unproven, Manual{Withdrawal: w, Why: "not authenticated", Next: "chancery " + next})
		}
	}
	slices.Reverse(p.Unproven)
	return nil
}

// repeatCommand returns the command that settles an unproven record, or "" if there is nothing to do.
func (p *planner) repeatCommand(w *lifecycle.Withdrawal) (string, error) {
	switch {
	case w.BlocksVersion():
		return p.repeatForVersion(w), nil
	case w.Kind != lifecycle.CertificateRevoked:
		return "", nil
	}
	v := p.trial.View()
	now, err := v.RevocationByID(w.Certificate.ID)
	if now == nil {
		return "", err
	}
	serial, _ := lifecycle.SerialOf(w.Certificate.ID.Serial.Bytes()) // no row has the zero serial
	row, err := v.Certificate(serial)
	if err != nil {
		return "", err
	}
	cert := w.Subject()
	if row == nil {
		cert = "FILE"
	} else if row.Profile == lifecycle.ProfileCA {
		cert += " --ca-cert"
	}
	switch {
	case w.Reason == lifecycle.CertificateHold:
		if p.affected[w.Target()] {
			return fmt.Sprintf("cert release %s (only if the hold is not genuine)", cert), nil
		}
	case now.Reason == lifecycle.CertificateHold, now.EscalatedBy(w.Reason, w.Certificate.Scope):
		return fmt.Sprintf("cert revoke %s --reason %s", cert, w.Reason), nil
	}
	return "", nil
}

func (p *planner) repeatForVersion(w *lifecycle.Withdrawal) string {
	v := p.trial.View()
	version := v.WithdrawnVersion(w)
	if version == nil || version.State != lifecycle.Suspended {
		return ""
	}
	args := fmt.Sprintf("%s --version %d", version.Key, version.Number)
	if w.Kind == lifecycle.VersionSuspended {
		return "key resume " + args + " (only if the suspension is not genuine)"
	}
	if n := v.Node(w.Node); n != nil {
		args += " --node " + n.Name
	}
	if w.Distrust {
		args += " --distrust"
	}
	return fmt.Sprintf("key revoke %s --reason %s", args, w.Reason)
}
