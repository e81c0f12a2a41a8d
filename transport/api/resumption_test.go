package api

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestResumptionIsRecordedFromFormat10(t *testing.T) {
	for format, want := range map[uint64]lifecycle.Resumption{command.Format9: lifecycle.ResumptionUntested, command.Format10: lifecycle.ResumptionAccepted} {
		c := newEdgeClusterIn(t, format)
		leaf := c.pki.IssueClient(1, "a.test")
		op := c.revoke(leaf)
		samples := get[wire.Samples](t, c.ask("edge", "GET", wire.Path(wire.PathSamples, "edge")+"?key=corp&instance=a", nil))
		if samples.TakesResumption != (format == command.Format10) {
			t.Errorf("format %d: takes_resumption is %t", format, samples.TakesResumption)
		}
		c.report(c.download(c.pki.Root.KID), &wire.ProbeReport{Endpoints: []wire.EndpointReport{
			{Target: "https://a/", Result: wire.ProbeReport{Accepted: sampleOf(leaf)}, Resumption: lifecycle.ResumptionAccepted}}})
		c.wantState(op, "certificate="+leaf.Serial().String(), lifecycle.VerifierTrusts)
		if got := c.ledger.View().Confirmation("edge", "corp", "a").Report.Endpoints[0].Resumption; got != want {
			t.Errorf("format %d: the record has %q, want %q", format, got, want)
		}
	}
}
