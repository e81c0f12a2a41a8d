package health_test

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestRevokedServerCertificateConcernsOnlyVerifiersOfServers(t *testing.T) {
	e := newEdge(newWorld(t), "corp", lifecycle.Required)
	server := e.pki.Issue(0, "db.test").Serial()
	e.pki.Revoke(server, lifecycle.Superseded)
	client := e.revoke(lifecycle.Superseded)
	index := e.View().Position().Index
	rejected := lifecycle.ProbedSample{KID: e.kid, Index: index, CoversBefore: index, Serial: client.String(), At: e.Clock().At()}
	report := e.currentCRL()
	report.Probe = &lifecycle.ProbeResult{HasRejected: true}
	report.Endpoints = []lifecycle.ProbedEndpoint{{Target: "tls://web-1:443", HasControl: true,
		Result: lifecycle.ProbeResult{HasRejected: true, Rejected: []lifecycle.ProbedSample{rejected}}}}
	e.report(report)
	trust := func() health.Trust {
		a := e.accepting(e.View())
		a.WhyUntestable = sample.WhyUntestable
		return a.Key(e.View().Consumer("edge"), "corp", loadedDigest).Trust
	}

	if got := trust(); got.State != health.TrustLoaded || !strings.Contains(got.Detail, server.String()) || !strings.Contains(got.Detail, "--clients-only") {
		t.Errorf("got %+v, want loaded because of %s", got, server)
	}
	record := command.ConsumerRecordOf(e.View().Consumer("edge"))
	record.ClientsOnly = true
	e.do(&command.UpdateConsumer{Consumer: record})
	if got := trust(); got.State != health.TrustTested {
		t.Errorf("a verifier of clients: got %+v, want tested", got)
	}
}
