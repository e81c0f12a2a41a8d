package health

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestUntestedHintNamesAPendingEnrolment(t *testing.T) {
	for _, pending := range []*lifecycle.TestEnrolment{nil, {TokenID: "token"}} {
		c := &lifecycle.Consumer{Name: "web", TestIdentity: &lifecycle.TestIdentity{Name: "probe", Pending: pending}}
		probed := []*lifecycle.Confirmation{{Report: &lifecycle.VerifierReport{Probe: new(lifecycle.ProbeResult)}}}
		if got := new(problems).untestedHint(c, probed); strings.Contains(got, "--accept-enrolment") != (pending != nil) {
			t.Errorf("with the pending enrolment %v: got %q", pending, got)
		}
	}
}
