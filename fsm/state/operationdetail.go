package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
)

// From format 5 on, the wording of an outcome is stored beside its operation, in a table that the
// state digest does not cover. Releases can then reword errors without diverging. Nothing in Apply
// may depend on that table, and no other row may quote an error.

// outcomeDetails is a row of TableOperationDetails.
type outcomeDetails struct {
	Detail string   `cbor:"1,keyasint,omitempty"`
	Groups []string `cbor:"2,keyasint,omitempty"` // by position in Outcome.Groups
}

// storeDetails stores the wording of o separately, and returns o without it.
func (x *tx) storeDetails(key string, o Outcome) Outcome {
	worded := o.Detail != "" || slices.ContainsFunc(o.Groups, func(g GroupOutcome) bool { return g.Detail != "" })
	if c := x.Cluster(); !worded || c == nil || c.Format < command.Format5 {
		return o
	}
	details := outcomeDetails{Detail: o.Detail}
	o.Detail, o.Groups = "", slices.Clone(o.Groups)
	for i := range o.Groups {
		details.Groups = append(details.Groups, o.Groups[i].Detail)
		o.Groups[i].Detail = ""
	}
	x.coldPut(TableOperationDetails, key, command.Marshal(&details))
	return o
}

// restoreDetails adds the wording from a row of TableOperationDetails, which may be nil. No hash
// protects that row, so damage to it must not stop the node: the caller still gets the code.
func (o *Outcome) restoreDetails(row []byte) {
	if row == nil {
		return
	}
	var details outcomeDetails
	if err := command.Unmarshal(row, &details); err != nil || len(details.Groups) != len(o.Groups) {
		o.Detail = string(o.Code)
		return
	}
	o.Detail = details.Detail
	for i := range o.Groups {
		o.Groups[i].Detail = details.Groups[i]
	}
}

// storedReason describes a rejection for a row or event that the digest covers.
func (x *tx) storedReason(o Outcome) string {
	if x.Cluster().Format >= command.Format5 {
		return string(o.Code)
	}
	return o.Detail
}
