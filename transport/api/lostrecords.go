package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// lostRecordWarnings returns a warning if a restore or recovery may have lost the records of an issuer's
// unexpired certificates. The issuer "" selects all issuers.
func (a *API) lostRecordWarnings(v *state.View, issuer lifecycle.KeyID) []string {
	recovery, now := v.Cluster().Recovery, lifecycle.Instant(a.Clock().UnixMilli())
	if recovery == nil {
		return nil
	}
	affected := false
	v.EachKey("", func(key *lifecycle.Key) bool {
		selected := issuer == "" || key.ID == issuer
		affected = selected && mayHaveLostRecords(v, key, recovery, now)
		return !affected
	})
	if !affected {
		return nil
	}
	return []string{fmt.Sprintf("certificates whose records were lost in the restore or recovery of %s are not included, and may still be valid: "+
		"get them from their holders, and revoke them with chancery cert revoke FILE or chancery ssh revoke FILE", max(recovery.Began.At, recovery.WallTime))}
}

// mayHaveLostRecords reports whether a certificate that key signed before the recovery can be unexpired.
// Only the top of the chain bounds that, because a longer max_validity or a CA rotation may be lost too.
func mayHaveLostRecords(v *state.View, key *lifecycle.Key, recovery *lifecycle.Recovery, now lifecycle.Instant) bool {
	if key.Created.Index > recovery.Base {
		return false
	}
	if key.Purpose == lifecycle.ForSSH { // an SSH CA does not expire
		return true
	}
	unexpired := func(ca *lifecycle.CACert) bool { return now <= ca.NotAfter }
	return slices.ContainsFunc(v.CACerts(key.ID), func(ca *lifecycle.CACert) bool {
		return slices.ContainsFunc(v.CAChain(ca), unexpired)
	})
}

// uncountedWarnings returns the reasons why a count of stored certificates may miss valid ones.
func (a *API) uncountedWarnings(v *state.View) []string {
	return append(a.unstoredWarnings(v, ""), a.lostRecordWarnings(v, "")...)
}
