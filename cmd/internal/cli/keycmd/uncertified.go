package keycmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// explainUncertified corrects the summary of a change that activated a version of a CA, if none of that
// version's key pairs has a CA certificate. It reports whether it did.
func explainUncertified(s *cmdutil.Session, sum *output.Summary, op *wire.Operation, version uint64) bool {
	if !s.IsText() || op.Plan || !op.Has(wire.Activated) {
		return false
	}
	issuer, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, op.Key))
	if err != nil && wire.CodeOf(err) != wire.IssuerNotFound {
		sum.Warn("Could not check whether it is a CA that still needs a certificate: run chancery status.")
	}
	if err != nil || !lacksCertificates(issuer, version) {
		return false
	}
	sum.Status = output.Waiting
	sum.Sentence = strings.Replace(sum.Sentence, " "+operation.SignsNow(version), "", 1)
	if issuer.Kind != lifecycle.ExternalIssuer {
		sum.AddSentence(fmt.Sprintf("It cannot issue until version %d has a CA certificate.", version))
		sum.ReplaceNext(output.Step{Label: "Wait for it", Command: "chancery key wait " + op.Key})
		return true
	}
	sum.AddSentence(fmt.Sprintf("Issuing has stopped until a ceremony or its external parent certifies version %d.", version))
	if csr := "chancery issuer csr " + op.Key; slices.Contains(op.Next, csr) {
		sum.ReplaceNext(output.Step{Label: "Request its certificate", Command: csr})
		return true
	}
	sum.Note("If its parent is not the root of a kit, run chancery issuer csr " + op.Key + " instead of a ceremony.")
	sum.ReplaceNext(output.Step{Label: "Start the ceremony", Command: "chancery ceremony request --out FILE"})
	return true
}

func lacksCertificates(issuer *wire.Issuer, version uint64) bool {
	for _, i := range issuer.Instances {
		if i.Version == version && i.Subject != "" {
			return false
		}
	}
	return issuer.Kind != ""
}
