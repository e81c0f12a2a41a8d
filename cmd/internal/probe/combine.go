package probe

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Combine returns the result of a machine, without Endpoints. It has what any endpoint has accepted, and
// only the rejections and controls of all of them. There must be at least one.
func Combine(endpoints []wire.EndpointReport) *wire.ProbeReport {
	if len(endpoints) == 1 {
		return new(endpoints[0].Result)
	}
	var all wire.ProbeReport
	var details wire.ProbeDetails
	for n, e := range endpoints {
		result := e.Result
		d := cmp.Or(result.Details, new(wire.ProbeDetails))
		refused := slices.Concat(result.Rejected, d.Refused)
		if n == 0 {
			all.Rejected, all.Controls = result.Rejected, result.Controls
			details.Refused, details.WithdrawnRejected = refused, d.WithdrawnRejected
		}
		if all.Inconclusive == "" && result.Inconclusive != "" {
			all.Inconclusive = printable(e.Target + ": " + result.Inconclusive)
		}
		if result.Details != nil {
			all.Details = &details
		}
		all.Accepted = union(all.Accepted, result.Accepted)
		all.Rejected = intersection(all.Rejected, result.Rejected)
		all.Controls = intersection(all.Controls, result.Controls)
		details.AgeMS = max(details.AgeMS, d.AgeMS)
		details.Refused = intersection(details.Refused, refused)
		details.RefusedKeys = union(details.RefusedKeys, d.RefusedKeys)
		details.WithdrawnAccepted = union(details.WithdrawnAccepted, d.WithdrawnAccepted)
		details.WithdrawnRejected = intersection(details.WithdrawnRejected, d.WithdrawnRejected)
	}
	if all.Inconclusive != "" || len(all.Controls) == 0 {
		all.Rejected, all.Controls, details.Refused = nil, nil, nil
	}
	details.Refused = slices.DeleteFunc(details.Refused, func(id wire.SampleID) bool { return slices.Contains(all.Rejected, id) })
	return &all
}

// union appends to a, up to the limit of a report.
func union[T comparable](a, b []T) []T {
	for _, x := range b {
		if !slices.Contains(a, x) && len(a) < lifecycle.MaxReportItems {
			a = append(a, x)
		}
	}
	return a
}

func intersection[T comparable](a, b []T) (both []T) {
	for _, x := range a {
		if slices.Contains(b, x) {
			both = append(both, x)
		}
	}
	return both
}
