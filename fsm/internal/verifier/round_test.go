package verifier

import (
	"reflect"
	"slices"
	"strconv"
	"testing"
)

func TestMerge(t *testing.T) {
	const noControl = "there is no control: issue a client certificate, and add its key to --probe-keys if you use that"
	one := func(causes ...sample) []Causes { return []Causes{causes} }
	exposed := probe{Accepted: samples{same}}
	tested := probe{Rejected: samples{same}, HasRejected: true}
	again, twin, valid, lapsed := same, same, same, same
	again.At++
	twin.Serial = "twin"
	valid.NotAfter, lapsed.NotAfter = now, now-1
	itsCA, itsRoot := sample{KID: "k", Serial: "same"}, sample{KID: "root", Serial: "same"}
	old := []string{"old"}
	for name, c := range map[string]struct {
		previous probe
		round    *Round
		want     *probe
	}{
		"nothing to offer":  {probe{}, &Round{}, nil},
		"only a control":    {probe{}, &Round{HasControl: true}, &probe{}},
		"removed, tested":   {tested, nil, nil},
		"removed, failing":  {probe{Inconclusive: "x"}, nil, nil},
		"removed, exposed":  {probe{Accepted: samples{valid}}, nil, &probe{Accepted: samples{valid}}},
		"sample expired":    {probe{Accepted: samples{lapsed}}, nil, nil},
		"first time stays":  {exposed, &Round{Accepted: one(again)}, &exposed},
		"accepts another":   {exposed, &Round{Accepted: one(later)}, &probe{Accepted: samples{same, later}}},
		"accepts all above": {probe{}, &Round{Accepted: one(itsCA, itsRoot)}, &probe{Accepted: samples{itsCA, itsRoot}}},
		"falls back":        {tested, &Round{Accepted: one(later)}, &probe{Accepted: samples{later}, HasRejected: true}},

		"rejects it":            {exposed, &Round{HasControl: true, Rejected: one(valid)}, &tested},
		"rejects a later one":   {exposed, &Round{HasControl: true, Rejected: one(later)}, &probe{Rejected: samples{later}, HasRejected: true}},
		"rejects an older one":  {exposed, &Round{HasControl: true, Rejected: one(earlier)}, &probe{Accepted: samples{same}, Rejected: samples{earlier}, HasRejected: true}},
		"contradicts itself":    {exposed, &Round{HasControl: true, Accepted: one(again), Rejected: one(later)}, &exposed},
		"has an older list":     {probe{}, &Round{HasControl: true, Accepted: one(same), Rejected: one(earlier)}, &probe{Accepted: samples{same}, Rejected: samples{earlier}, HasRejected: true}},
		"rejects everything":    {exposed, &Round{Rejected: one(same)}, &probe{Accepted: samples{same}, Inconclusive: noControl}},
		"inconclusive":          {exposed, &Round{Inconclusive: "x", HasControl: true, Rejected: one(same), RefusedKeys: old}, &probe{Accepted: samples{same}, Inconclusive: "x"}},
		"refuses it":            {exposed, &Round{HasControl: true, Refused: one(same)}, &probe{}},
		"refuses others":        {exposed, &Round{HasControl: true, Refused: []Causes{{later}, {twin}}}, &exposed},
		"rejects, CA revoked":   {probe{Accepted: samples{itsCA, same}}, &Round{HasControl: true, Rejected: one(same, itsCA)}, &probe{Accepted: samples{itsCA}}},
		"rejects two CAs":       {probe{Accepted: samples{itsRoot}}, &Round{HasControl: true, Rejected: one(itsCA, itsRoot)}, &probe{Rejected: samples{itsCA}, HasRejected: true}},
		"refuses two CAs":       {probe{Accepted: samples{itsRoot}}, &Round{HasControl: true, Refused: one(itsCA, itsRoot)}, &probe{}},
		"sample is gone":        {tested, &Round{}, &tested},
		"rejects it again":      {tested, &Round{HasControl: true, Rejected: one(again)}, &probe{Rejected: samples{again}, HasRejected: true}},
		"refuses a trusted key": {probe{}, &Round{HasControl: true, RefusedKeys: old}, &probe{RefusedKeys: old}},

		"keeps a withdrawn key":  {probe{}, &Round{WithdrawnAccepted: old}, &probe{Withdrawn: old}},
		"withdrawn, not offered": {probe{Withdrawn: old}, &Round{HasControl: true}, &probe{Withdrawn: old}},
		"withdrawn, no control":  {probe{Withdrawn: old}, &Round{WithdrawnRejected: old}, &probe{Withdrawn: old}},
		"drops a withdrawn key":  {probe{Withdrawn: old}, &Round{HasControl: true, WithdrawnRejected: old}, &probe{HasRejected: true}},
	} {
		if got := Merge(c.previous, c.round, now); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestMergeKeepsTheEarliestAcceptances(t *testing.T) {
	round := new(Round)
	for n := range uint64(2 * maxAcceptedPerKey) {
		round.Accepted = append(round.Accepted, Causes{{KID: "k", Index: 100 - n}})
	}
	got := Merge(probe{Accepted: samples{same}}, round, now).Accepted
	if len(got) != maxAcceptedPerKey || !slices.Contains(got, same) {
		t.Errorf("accepted = %+v", got)
	}
}

func TestRevokedCADisplacesNoCertificate(t *testing.T) {
	round := new(Round)
	for n := range 2 * maxAcceptedPerKey {
		round.Accepted = append(round.Accepted, Causes{{KID: "k", Serial: strconv.Itoa(n)}})
	}
	got := Merge(probe{Accepted: samples{same}}, round, now).Accepted
	if len(got) != maxAcceptedPerKey+1 || !slices.Contains(got, same) {
		t.Errorf("accepted = %+v", got)
	}
}
