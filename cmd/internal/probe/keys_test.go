package probe

import (
	"crypto"
	"crypto/tls"
	"net/http"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func asTest(s wire.Sample) wire.Sample {
	s.Test = true
	return s
}

func TestLoginWithTheProbeKey(t *testing.T) {
	ca, key := newCA(), newKey()
	revoked, spare := asTest(ca.issue(key)), asTest(ca.issue(key))
	samples := certificates(revoked, ca.issue(newKey()), spare)
	samples.Samples, samples.TestIdentity = append(samples.Samples, ca.issue(newKey())), "client"
	serve := func(config *tls.Config) string {
		return "https://" + serveTLS(t, config, func(http.ResponseWriter, *http.Request) {})
	}
	keyIs := func(key crypto.Signer) func() (crypto.Signer, error) {
		return func() (crypto.Signer, error) { return key, nil }
	}

	var progress []wire.EndpointReport
	url := serve(ca.verifying(revoked, 0))
	e := newProber(t, Config{URL: url, Key: keyIs(key)}).Probe(t.Context(), samples, Hooks{Progress: func(e wire.EndpointReport) { progress = append(progress, e) }})
	if !slices.Equal(e.Result.Rejected, []wire.SampleID{revoked.SampleID}) || !slices.Equal(e.AcceptedControls, []wire.SampleID{spare.SampleID}) || e.AcceptsForgery {
		t.Errorf("got %+v", e)
	}
	if len(progress) == 0 || !progress[0].Pending || !slices.Equal(progress[0].AcceptedControls, e.AcceptedControls) {
		t.Errorf("the acceptance of the test certificate was not reported first: %+v", progress)
	}
	check(t, newProber(t, Config{URL: url, Key: keyIs(nil)}).Run(t.Context(), samples), "enrol it with --probe-key")
	check(t, newProber(t, Config{URL: url, Key: keyIs(newKey())}).Run(t.Context(), samples), "no valid certificate for this machine's probe key")
	check(t, newProber(t, Config{URL: serve(ca.verifying(revoked, 1)), Key: keyIs(key)}).Run(t.Context(), samples), "accepted")

	e = newProber(t, Config{URL: serve(newCA().verifying(revoked, 0)), Key: keyIs(key)}).Probe(t.Context(), samples, Hooks{})
	if check(t, &e.Result, "refuses the test identity client"); len(e.AcceptedControls) > 0 {
		t.Errorf("refused certificates are reported as accepted: %+v", e)
	}
	for _, c := range []Config{{URL: serve(&tls.Config{ClientAuth: tls.RequireAnyClientCert})}, {Command: "true"}} {
		c.Key = keyIs(key)
		if e := newProber(t, c).Probe(t.Context(), samples, Hooks{}); !e.AcceptsForgery {
			t.Errorf("the acceptance of a self-signed certificate is not reported: %+v", e)
		}
	}
	if e := newProber(t, Config{Command: "true"}).Probe(t.Context(), signedSamples(lifecycle.ForToken), Hooks{}); !e.AcceptsForgery {
		t.Errorf("the acceptance of a forged signature is not reported: %+v", e)
	}
}
