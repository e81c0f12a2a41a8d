package health_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
)

func TestSortByUrgency(t *testing.T) {
	want := []health.Finding{
		{Problem: health.Problem{Code: "no_leader", Critical: true}},
		{Problem: health.Problem{Code: "shared_key_exposed", Critical: true}},
		{Problem: health.Problem{Code: "key_unavailable", Critical: true}},
		{Problem: health.Problem{Code: "instances_missing", Critical: true}},
		{Problem: health.Problem{Code: "node_unreachable"}},
		{Problem: health.Problem{Code: "pinned_key_rotates", Deadline: 1}},
		{Problem: health.Problem{Code: "crl_expiring", Deadline: 2}},
		{Problem: health.Problem{Code: "orphans"}},
	}
	got := slices.Clone(want)
	slices.Reverse(got)
	if health.SortByUrgency(got); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSummaries(t *testing.T) {
	found := []health.Finding{
		{Problem: health.Problem{Code: health.KeyUnavailable, Critical: true}, Subject: "a"},
		{Problem: health.Problem{Code: health.KeyUnavailable, Critical: true}, Subject: "b"},
		{Problem: health.Problem{Code: health.KeyUnavailable}, Subject: "root"},
	}
	for i := range 14 {
		found = append(found, health.Finding{Problem: health.Problem{Code: health.HolderMissing, Cause: fmt.Sprint("n", 4+i%2)}, Subject: fmt.Sprint("k", i/2)})
	}
	found[5].Deadline, found[7].Deadline = 2000, 1000
	line := "14 copies of shared keys are missing on n4, n5: k0, k1, k2, k3, k4 and 2 more; first deadline " + found[7].Deadline.String()
	if got, want := health.Summaries(found), append(make([]string, 3), slices.Repeat([]string{line}, 14)...); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
