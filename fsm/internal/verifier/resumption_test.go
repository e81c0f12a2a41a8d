package verifier

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestResumption(t *testing.T) {
	with := func(resumption lifecycle.Resumption, r EndpointRound) EndpointRound {
		r.Resumption = resumption
		return r
	}
	valid := admitting(testCert)
	resumed, refused := with(lifecycle.ResumptionAccepted, accepting(testCert)), with(lifecycle.ResumptionRefused, rejecting(testCert))
	undecided := with(lifecycle.ResumptionUndecided, rejecting(testCert))
	undecided.WithoutSession = []string{testCert.Serial}
	for name, c := range map[string]struct {
		history history
		state   lifecycle.VerifierState
		detail  string
	}{
		"refused":                   {alone(valid, refused), lifecycle.VerifierTested, ""},
		"not tested":                {alone(valid, rejecting(testCert)), lifecycle.VerifierTested, "resumption was not tested"},
		"resumed":                   {alone(valid, resumed), lifecycle.VerifierTrusts, "resumes revoked sessions"},
		"resumed, and pending":      {alone(valid, pendingWith(resumed)), lifecycle.VerifierTrusts, "resumes revoked sessions"},
		"repaired":                  {alone(valid, resumed, refused), lifecycle.VerifierTested, ""},
		"no session":                {alone(valid, undecided), lifecycle.VerifierLoaded, "no recent session"},
		"no session after a repair": {alone(accepting(twin), valid, undecided), lifecycle.VerifierLoaded, "no recent session"},
		"session lost":              {alone(valid, refused, undecided), lifecycle.VerifierLoaded, "no recent session"},
		"one of two endpoints":      {history{{at("a", valid), at("b", valid)}, {at("a", refused), at("b", rejecting(testCert))}}, lifecycle.VerifierTested, "b: session resumption was not tested"},
		"https probe of an older agent": {
			history{{at("https://a/", valid)}, {at("https://a/", rejecting(testCert))}}, lifecycle.VerifierTested, "upgrade the machine's agent"},
		"replaced by a probe that cannot resume": {
			history{{at("a", resumed)}, {at("b", valid)}, {at("b", rejecting(testCert))}}, lifecycle.VerifierTrusts, "no longer probed"},
	} {
		r := certificates(lifecycle.ForCertificate, "same")
		got := r.StateOf(c.history.applyTo(machine(lifecycle.CRLFiles, list("k", 10)), lifecycle.ForCertificate), now)
		if got.State != c.state || !strings.Contains(got.Detail, c.detail) || (c.detail == "" && got.Detail != "") {
			t.Errorf("%s: got %+v, want %s with %q", name, got, c.state, c.detail)
		}
	}
}
