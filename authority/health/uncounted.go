package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// UncountedWarnings returns the reasons why a list or count of an issuer's stored certificates may miss
// valid ones. The issuer "" selects all issuers.
func (c Cluster) UncountedWarnings(issuer lifecycle.KeyID) (warnings []string) {
	if until := c.View.UnstoredUntil(issuer, c.Now); until != 0 {
		warnings = append(warnings, UnstoredWarning(until))
	}
	return append(warnings, c.LostRecordWarnings(issuer)...)
}

// LostRecordWarnings is the part of UncountedWarnings that a restore or recovery causes.
func (c Cluster) LostRecordWarnings(issuer lifecycle.KeyID) []string {
	recovery := c.View.Cluster().Recovery
	if recovery == nil {
		return nil
	}
	affected := false
	c.View.EachKey("", func(key *lifecycle.Key) bool {
		selected := issuer == "" || key.ID == issuer
		affected = selected && c.MayHaveLostRecords(key)
		return !affected
	})
	if !affected {
		return nil
	}
	return []string{fmt.Sprintf("certificates whose records were lost in the restore or recovery of %s are not included, and may still be valid: "+
		"to revoke one, get it from its holder, and run chancery cert revoke FILE or chancery ssh revoke FILE", max(recovery.Began.At, recovery.WallTime))}
}

// MayHaveLostRecords reports whether a certificate that key signed before the last recovery can be unexpired.
// Only the top of the chain bounds that, because a longer max_validity or a CA rotation may be lost too.
func (c Cluster) MayHaveLostRecords(key *lifecycle.Key) bool {
	if recovery := c.View.Cluster().Recovery; recovery == nil || key.Created.Index > recovery.Base {
		return false
	}
	if key.Purpose == lifecycle.ForSSH { // an SSH CA does not expire
		return true
	}
	unexpired := func(ca *lifecycle.CACert) bool { return c.Now <= c.View.LastCAExpiry(ca) }
	return slices.ContainsFunc(c.View.CACerts(key.ID), func(ca *lifecycle.CACert) bool {
		return slices.ContainsFunc(c.View.CAChain(ca), unexpired)
	})
}
