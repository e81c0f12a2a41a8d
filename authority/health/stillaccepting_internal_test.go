package health

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestReportFault(t *testing.T) {
	for name, tc := range map[string]struct {
		digest string
		weak   bool
		probe  lifecycle.ProbeResult
		want   TrustState
	}{
		"current":        {},
		"other keys":     {digest: "other", want: TrustOutdated},
		"only fetched":   {weak: true, want: TrustUnknown},
		"accepted":       {probe: lifecycle.ProbeResult{Accepted: []lifecycle.ProbedSample{{}}}, want: TrustRevoked},
		"expired sample": {probe: lifecycle.ProbeResult{Accepted: []lifecycle.ProbedSample{{Index: 1, NotAfter: 1}}}, want: TrustUnknown},
		"inconclusive":   {probe: lifecycle.ProbeResult{Inconclusive: "timeout"}, want: TrustUnknown},
		"refused key":    {probe: lifecycle.ProbeResult{RefusedKeys: []string{"kid"}}, want: TrustOutdated},
		"withdrawn key":  {probe: lifecycle.ProbeResult{Withdrawn: []string{"kid"}}, want: TrustOutdated},
	} {
		row := &lifecycle.Confirmation{Digest: tc.digest, Weak: tc.weak, ExpiresAt: 3, Report: &lifecycle.VerifierReport{Probe: &tc.probe}}
		if got, _ := reportFault(row, tc.digest == "", 2); got != tc.want {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

func TestMachineNeedNotLoadRevokedCA(t *testing.T) {
	cas := publishedCAs{"active": false, "held": true}
	for name, tc := range map[string]struct {
		kids []string
		want bool
	}{
		"all":                  {[]string{"active", "held"}, true},
		"without the held one": {[]string{"active"}, true},
		"only the held one":    {[]string{"held"}, false},
		"with a withdrawn one": {[]string{"active", "withdrawn"}, false},
	} {
		if got := cas.areLoadedBy(&lifecycle.Confirmation{KIDs: tc.kids}); got != tc.want {
			t.Errorf("%s: %t, want %t", name, got, tc.want)
		}
	}
}

func TestFormerCertificateKeepsCAValid(t *testing.T) {
	links := []state.CALink{
		{Kind: state.LinkCurrent, Certs: []state.LinkCert{{NotAfter: 10}}},
		{Kind: state.LinkFormer, Certs: []state.LinkCert{{NotAfter: 20}}},
	}
	for now, want := range map[lifecycle.Instant]bool{20: false, 21: true} {
		if got := allExpired(links, now); got != want {
			t.Errorf("at %d: %t, want %t", now, got, want)
		}
	}
}
