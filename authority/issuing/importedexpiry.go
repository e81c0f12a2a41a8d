package issuing

import (
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// importedWarnings returns the commands that report expiring imported certificates.
func importedWarnings(v *state.View, now lifecycle.Instant) (bodies []command.Body, err error) {
	expiring, err := v.ImportedExpiring(now)
	if err != nil {
		return nil, err
	}
	var due []lifecycle.UntrackedID
	validity := health.NewPermanentValidity(v, now)
	for _, id := range expiring {
		if renewed, err := hasSuccessor(v, validity, id); err != nil {
			return nil, err
		} else if !renewed {
			due = append(due, id)
		}
	}
	for batch := range slices.Chunk(due, command.MaxWarnItems) {
		bodies = append(bodies, &command.WarnExpiring{Imported: batch})
	}
	return bodies, nil
}

// hasSuccessor reports whether an imported certificate was renewed.
func hasSuccessor(v *state.View, validity *health.Validity, id lifecycle.UntrackedID) (bool, error) {
	old, err := v.ImportedCertificate(id)
	if err != nil || old == nil {
		return false, err
	}
	row, _, err := health.ImportedRow(v, old)
	if err != nil {
		return false, err
	}
	renewal, err := validity.RenewalOfImported(id, row)
	return renewal.Replaced, err
}

// lastImport returns the last entry that imported a certificate.
func lastImport(v *state.View) (index uint64) {
	for _, t := range v.CertTallies() {
		index = max(index, t.ImportedIndex)
	}
	return index
}
