package state

import "github.com/chancery-project/chancery/fsm/lifecycle"

// RightRows are the rows of one View on which a right to sign depends. To check the right
// again, a later View is compared with them. Rows are never changed, only replaced, and
// RightRows keep them in memory. So the same pointer means the same row. Revisions would
// not prove that, because they repeat after a restore.
//
// Comparing again allocates nothing.
type RightRows struct {
	view *View
	rows []rightRow
	ends lifecycle.Instant // expiry of the caller's token; 0 = never

	incomplete bool // the right depends on other rows too, so any write may have changed it
}

type rightRow struct {
	table Table
	key   string
	row   any // a pointer; never nil
}

// RowsOf returns the rows of a right that v gave. All of them exist, except that there is no
// caller if a node asks for itself.
func (v *View) RowsOf(r *SigningRight) RightRows {
	rows := make([]rightRow, 4, 6)
	rows[0] = rightRow{TableKeys, string(r.Key.ID), r.Key}
	rows[1] = rightRow{TableVersions, versionKey(r.Key.ID, r.Version.Number), r.Version}
	rows[2] = rightRow{TableInstances, instanceKey(r.Key.ID, r.Version.Number, r.Node.ID), r.Instance}
	rows[3] = rightRow{TableNodes, string(r.Node.ID), r.Node}
	if r.Caller != nil {
		rows = append(rows, rightRow{TablePrincipals, r.Caller.Name, r.Caller})
	}
	if r.Token != nil {
		rows = append(rows, rightRow{TableTokens, r.Token.ID, r.Token})
		if r.Token.Account != nil { // the account is valid only while the issuer offers ACME
			rows = append(rows, rightRow{TableIssuers, string(r.Key.ID), v.Issuer(r.Key.ID)})
		}
	}
	if r.IDP != nil {
		rows = append(rows, rightRow{TableIDPs, r.IDP.Name, r.IDP})
	}
	return RightRows{view: v, rows: rows, ends: r.ends, incomplete: r.otherRows}
}

// Unchanged reports whether v has the same rows and the token is still valid. It returns
// false for the zero value.
func (g *RightRows) Unchanged(v *View) bool {
	if g.view == nil || g.ends != 0 && v.Clock() >= g.ends {
		return false
	}
	if v.hot == g.view.hot {
		return true // no hot row was written since
	}
	if g.incomplete {
		return false
	}
	for i := range g.rows {
		if row, ok := v.hot.get(g.rows[i].table, g.rows[i].key); !ok || row != g.rows[i].row {
			return false
		}
	}
	return true
}
