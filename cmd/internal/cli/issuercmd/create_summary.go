package issuercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const productionAdvice = "For production, keep the root offline and share the CA's key: docs/guides/pki.md"

// isCustodyWarning recognizes the nodes' warnings about a root or a CA that depends on one node.
func isCustodyWarning(text string) bool {
	return strings.Contains(text, "exists only on node") || strings.Contains(text, "each node signs its own CRL")
}

// summarize adds what issuer create knows beyond its operation.
func (cr *creation) summarize(sum *output.Summary, op *wire.Operation) {
	name := cr.request.Name
	sum.Warn(cr.textWarnings...)
	cr.textWarnings = nil
	if !op.Has(wire.Committed) || op.Plan || op.Error != nil {
		return
	}
	hasCertificate := cr.source != nil && len(cr.source.Chain) > 0
	switch {
	case cr.request.Kind == lifecycle.ExternalIssuer && !hasCertificate:
		sum.Status = output.Waiting
		sum.Sentence = cr.s.Sentence.Past(name) + " It cannot issue until its parent has signed its certificate."
		sum.ReplaceNext(output.Step{Label: "Request that", Command: "chancery issuer csr " + name})
	case sum.Status == output.Done && cr.s.Bool("no-wait"):
		sum.AddSentence("It may not be ready to issue yet.")
	case sum.Status == output.Done && sum.Next.Command == "":
		sum.Next = output.Step{Label: "Export its root", Command: fmt.Sprintf("chancery issuer show %s --roots root.pem", name)}
	}
	if cr.root == nil {
		return
	}
	sum.AddField("Root", cr.root.Name)
	if !cr.isShared(cr.root.Name) && !cr.isShared(name) {
		sum.Messages = slices.DeleteFunc(sum.Messages, func(m output.Message) bool { return isCustodyWarning(m.Text) })
		sum.Warn(fmt.Sprintf("Only %s has the root's key, and each node signs its own CRL, so verifiers that check CRLs "+
			"start to fail after the loss of a node. %s", cr.custodies[cr.root.Name].Node, productionAdvice))
	} else if cr.isShared(cr.root.Name) && !cr.isDevelopment() {
		sum.Warn("The root's key is shared, so one compromised node would force a new root into every trust store. " +
			"For production, keep the root offline: docs/guides/pki.md")
	}
}

func (cr *creation) isDevelopment() bool {
	cluster, err := cr.c.Cluster(cr.s.Ctx)
	return err == nil && cr.s.IsDevelopment(cluster.Name)
}
