package issuercmd

import (
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/transport/wire"
)

func rolloverFlags(signer cmdutil.Flag) []cmdutil.Flag {
	return []cmdutil.Flag{
		signer.Required().Complete(cmdutil.IssuerNames),
		cmdutil.ProposalCommentFlag(),
		operation.ApprovalWaitFlag(),
		operation.BreakGlassFlag(),
		operation.NoWaitIssuerFlag(),
	}
}

func newCmdIssuerCrossSign() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "cross-sign",
		Args:    "NAME",
		Summary: "cross-sign a root with another root",
		Description: `
			NAME is the root to cross-sign. Certificates that are issued or renewed afterwards chain
			to both roots. Verifiers that trust only the signing root (--by) also enforce its name
			constraints, purposes and expiry, so the command warns if that root is stricter. If NAME
			has an intermediate CA, the signing root needs a path length of at least 2. To undo the
			cross-signing, revoke the cross-certificate.

			First add the signing root to servers that require client certificates. Some clients, such
			as PostgreSQL's JDBC driver, send no certificate unless the server lists that root.`,
		Examples: []string{"chancery issuer cross-sign corp-root --by corp-root2"},
		Flags:    rolloverFlags(cmdutil.String("by", "sign the cross-certificate with `ISSUER`, another root CA")),
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Mutates:  true,
		Sentence: "Cross-signed {name}",
		Run: func(s *cmdutil.Session) error {
			s.Object = s.Arg(0) + " with " + s.String("by")
			return certify(s, cmdutil.WithName(s, (*client.Client).CrossSign, wire.CrossSign{By: s.String("by"), Comment: s.String("comment")}))
		},
	}
}

func newCmdIssuerMove() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "move",
		Args:    "NAME",
		Summary: "move an intermediate CA to another parent",
		Description: `
			The CA keeps its keys and gets new CA certificates from the new parent. Existing
			certificates stay valid. New and renewed certificates chain to the new parent. Before
			you run this command, make sure that verifiers trust the new parent's root.

			After a root has rotated, its earlier version keeps certifying the CA. To switch to the
			active version, pass the current parent.

			The move is refused if it would drop a name constraint or extended key usage that the CA
			inherits: first set it on the CA itself. A stricter parent causes a warning.

			You can move an imported intermediate if its parent was imported too. The cluster then
			renews its CA certificate. To only reissue that certificate, pass the current parent.`,
		Examples: []string{"chancery issuer move corp --parent corp-root2"},
		Flags:    rolloverFlags(cmdutil.String("parent", "use `ISSUER` as the new parent")),
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Mutates:  true,
		Sentence: "Moved {name}",
		Run: func(s *cmdutil.Session) error {
			s.Object = s.Arg(0) + " below " + s.String("parent")
			return certify(s, cmdutil.WithName(s, (*client.Client).MoveIssuer, wire.MoveIssuer{Parent: s.String("parent"), Comment: s.String("comment")}))
		},
	}
}

// certify sends a change that gives an issuer new CA certificates, and waits for them.
func certify(s *cmdutil.Session, change cmdutil.Request[*wire.Operation]) error {
	level := s.String("wait")
	op, err := cmdutil.Call(s, change, operation.WaitOptions(s, level)...)
	return operation.FinishIssuer(s, s.Arg(0), op, err, level)
}
