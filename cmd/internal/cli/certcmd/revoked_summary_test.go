package certcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestRevocationClaimsTheCRLOnlyIfListed(t *testing.T) {
	for name, change := range map[string]func(*wire.Certificate, *wire.Operation){
		"listed":        func(*wire.Certificate, *wire.Operation) {},
		"plan":          func(_ *wire.Certificate, op *wire.Operation) { op.Plan = true },
		"release":       func(_ *wire.Certificate, op *wire.Operation) { op.Revoked = nil },
		"not published": func(_ *wire.Certificate, op *wire.Operation) { op.Published = nil },
		"pending":       func(_ *wire.Certificate, op *wire.Operation) { op.Published.Pending = true },
		"no CRL":        func(c *wire.Certificate, _ *wire.Operation) { c.CRLURL = "" },
		"SSH":           func(c *wire.Certificate, _ *wire.Operation) { c.SSH = "certificate" },
		"expired":       func(c *wire.Certificate, _ *wire.Operation) { c.NotAfter = 1 },
	} {
		row := &wire.Certificate{CRLURL: "http://127.0.0.1/crl", NotAfter: wire.AsTime(time.Now().AddDate(1, 0, 0))}
		op := &wire.Operation{Published: &wire.PublishedAt{}, Revoked: []wire.RevokedCertificate{{}}}
		change(row, op)
		var summary output.Summary
		selection{rows: []*wire.Certificate{row}}.completeSummary(&summary, op)
		if got, want := strings.Contains(summary.Sentence, "on the CRL"), name == "listed"; got != want {
			t.Errorf("%s: the sentence is %q", name, summary.Sentence)
		}
	}
}

func TestRevocationSummaryKeepsWarnings(t *testing.T) {
	op := &wire.Operation{Revoked: []wire.RevokedCertificate{{StillValid: []string{"01aa"}}}}
	var summary output.Summary
	selection{}.completeSummary(&summary, op)
	want := []string{"chancery cert revoke 01aa"}
	if len(summary.Messages) != len(want) {
		t.Fatalf("messages = %+v, want %d", summary.Messages, len(want))
	}
	for i, m := range summary.Messages {
		if m.Status != output.Warning || !strings.Contains(m.Text, want[i]) {
			t.Errorf("message %d = %+v, want a warning with %q", i, m, want[i])
		}
	}
}
