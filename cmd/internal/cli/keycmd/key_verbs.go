package keycmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdKeyRotate() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "rotate",
		Args:    "NAME",
		Summary: "create the next version of a key",
		Description: `
			The new version is published first, so that verifiers can load it. It starts signing
			after a delay, which is set by the "lead" field of the key's policy. The command
			returns when the version is published, or with a warning if the rotation is paused or
			waits for a consumer to prove a new algorithm.

			To give every node the same key pair from now on, with a recovery copy for the cluster's
			kit, pass --custody=shared. The same flag moves a shared key to a new kit, or to new
			--escrow or --node settings.

			With --alg, an artifact or token key moves to another algorithm. The new version is
			published only after every required consumer has proven that it verifies the algorithm;
			'chancery rotation show' lists those that have not.`,
		Examples: []string{
			"chancery key rotate ci",
			"chancery key rotate ci --wait active --timeout 2h",
			"chancery key rotate ci --alg ML-DSA-65",
			"chancery key rotate ci --custody shared",
		},
		Flags: append([]cmdutil.Flag{
			cmdutil.Bool("from-keystores",
				"recover a key version from the nodes' HSMs, after you restore a backup that lacks it"),
			cmdutil.CommentFlag(),
			operation.WaitFlag(wire.Committed, wire.Prepared, wire.Published, wire.Activated).Default(wire.Published),
			operation.BreakGlassFlag(),
			cmdutil.Enum("custody", "store the private keys of new versions according to `MODE`", lifecycle.Shared).
				Explain(map[string]string{string(lifecycle.Shared): "the same key pair on every node"}),
			custody.HoldersFlag(),
			cmdutil.AlgorithmFlag(lifecycle.Algorithms...).Default("").DefaultText("the key's algorithm"),
			bitsFlag(),
		}, custody.EscrowFlags()...),
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Created {versions} of {name}",
		Run:      runKeyRotate,
	}
}

func runKeyRotate(s *cmdutil.Session) error {
	r := wire.Rotate{Comment: s.String("comment"), Alg: lifecycle.Algorithm(s.String("alg")), Bits: s.Int("bits")}
	source, err := custody.Load(s, s.String("custody") == string(lifecycle.Shared), s.StringSlice("node"))
	switch {
	case err != nil:
		return err
	case source != nil:
		r.Sharing = source.Sharing
	case s.IsSet("node"):
		return cmdutil.Usagef("--node requires --custody shared")
	}
	if s.Bool("from-keystores") {
		if r.Pairs, err = lostPairs(s, s.Arg(0), r); err != nil {
			return err
		}
	}
	levels := []string{s.String("wait")}
	if !s.IsSet("wait") { // once the version is prepared, the response shows whether its publication needs a person
		levels = []string{wire.Prepared, wire.Published}
	}
	op, err := cmdutil.Call(s, cmdutil.WithName(s, (*client.Client).Rotate, r), operation.WaitOptions(s, levels[0])...)
	return operation.FinishWith(s, func(op *wire.Operation) error { return printRotated(s, op) }, op, err, levels...)
}

// printRotated prints the operation, and when the new version can sign.
func printRotated(s *cmdutil.Session, op *wire.Operation) error {
	view := operation.Result(s, op)
	waiting := !op.Plan && !op.Complete && op.Committed != nil && !op.Has(wire.Activated)
	if !waiting || (s.Format != output.FormatTable && s.Format != output.FormatWide) {
		uncertified := len(op.Versions) > 0 && explainUncertified(s, view.Summary, op, op.Versions[0])
		if op.Has(wire.Activated) && !uncertified {
			view.Summary.AddSentence("It signs now.")
		}
		return s.Print(view)
	}
	show := "chancery rotation show " + op.Key
	view.Summary.ReplaceNext(output.Step{Label: "Follow the rotation", Command: show})
	note := ""
	k, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Key, op.Key))
	switch {
	case err != nil || k.Policy == nil: // the rotation has begun, so the command has succeeded
		note = "to see when the new version starts signing: " + show
	case slices.Contains(op.Versions, k.ActiveVersion):
		note = "the new version is already active"
		view.Summary.Sentence = strings.Replace(view.Summary.Sentence, operation.NotSigningYet, "It is already active.", 1)
	case k.Rotation != nil && k.Rotation.SkipsLead:
		note = "the issuer cannot issue, so the new version starts signing as soon as it is ready; to check: " + show
		start := "It starts signing as soon as it is ready, because " + op.Key + " cannot issue until then."
		view.Summary.Sentence = strings.Replace(view.Summary.Sentence, operation.NotSigningYet, start, 1)
	case k.Policy.Lead > 0:
		from := wire.Time(op.Committed.At.Instant().Add(k.Policy.Lead))
		note = fmt.Sprintf("the key's policy gives verifiers %s to load the new version, so expect it to sign from about %s; to check: %s",
			k.Policy.Lead, output.Time(from), show)
		if from.Time().After(time.Now()) {
			start := "It starts signing " + output.Relative(from.Time()) + ", once verifiers have loaded it."
			view.Summary.Sentence = strings.Replace(view.Summary.Sentence, operation.NotSigningYet, start, 1)
		}
	}
	if err == nil && s.IsText() && hasExternalParent(s, k) {
		view.Summary.Status = output.Waiting
		view.Summary.Sentence = s.Sentence.WithVersions("a new version").Past(op.Key) + " It cannot issue until its parent has signed its certificate."
		view.Summary.Next = output.Step{Label: "See what is needed", Command: "chancery status"}
	}
	if err := s.Print(view); err != nil || note == "" {
		return err
	}
	s.Receiptf("%s", note)
	return nil
}

// hasExternalParent reports whether a key is a CA whose certificates come from a ceremony or another CA.
func hasExternalParent(s *cmdutil.Session, k *wire.Key) bool {
	if k.Purpose != lifecycle.ForCertificate {
		return false
	}
	issuer, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, k.Name))
	return err == nil && issuer.Kind == lifecycle.ExternalIssuer
}

func newCmdKeyActivate() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "activate",
		Args:    "NAME",
		Summary: "start signing with a published version",
		Description: `
			If the nodes lack key pairs or certificates for the version, the command waits up to ten
			seconds for them. With --wait=fenced, the command returns when every node has stopped
			signing with the previous version.`,
		Examples: []string{
			"chancery key activate ci",
			"chancery key activate ci --early --comment 'every verifier was restarted'",
		},
		Flags: []cmdutil.Flag{
			versionFlag("the version that is waiting for activation"),
			cmdutil.Bool("early",
				"activate now, even if verifiers have not had time to fetch the new key; requires --comment"),
			cmdutil.CommentFlag(),
			operation.FenceOrApprovalWaitFlag().Default(wire.Committed),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Activated {versions} of {name}",
		Run:      runKeyActivate,
	}
}

func runKeyActivate(s *cmdutil.Session) error {
	if s.Bool("early") && s.String("comment") == "" {
		return cmdutil.Usagef("--early requires --comment to record why the pre-publication period is skipped")
	}
	v := wire.VersionVerb{Version: s.Uint64("version"), Early: s.Bool("early"), Comment: s.String("comment")}
	return operation.Activate(s, s.Arg(0), v, s.String("wait"))
}

func newCmdKeySuspend() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "suspend",
		Args:     "NAME",
		Summary:  "stop signing with a version until it is resumed",
		Examples: []string{"chancery key suspend ci --comment 'odd signatures, see ticket 4711'"},
		Flags: []cmdutil.Flag{
			versionFlag("the active version"),
			cmdutil.CommentFlag(),
			operation.FenceWaitFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Suspended {versions} of {name}",
		Run:      runKeySuspend,
	}
}

func runKeySuspend(s *cmdutil.Session) error {
	return operation.RunFenced(s, cmdutil.WithName(s, (*client.Client).Suspend, selectedVersion(s)))
}

func newCmdKeyResume() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "resume",
		Args:     "NAME",
		Summary:  "resume a suspended version",
		Examples: []string{"chancery key resume ci --comment 'false alarm'"},
		Flags: []cmdutil.Flag{
			versionFlag("the suspended version"),
			cmdutil.CommentFlag(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Resumed {versions} of {name}",
		Run:      runKeyResume,
	}
}

func runKeyResume(s *cmdutil.Session) error {
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).Resume, selectedVersion(s)))
}

func newCmdKeyDeactivate() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "deactivate",
		Args:        "NAME",
		Summary:     "stop signing with a version permanently",
		Description: "Existing signatures still verify for a grace period, which is set by verify_window in the key's policy.",
		Examples:    []string{"chancery key deactivate ci --version 1"},
		Flags: []cmdutil.Flag{
			versionFlag("the active version"),
			cmdutil.CommentFlag(),
			operation.FenceWaitFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Deactivated {versions} of {name}",
		Run:      runKeyDeactivate,
	}
}

func runKeyDeactivate(s *cmdutil.Session) error {
	return operation.RunFenced(s, cmdutil.WithName(s, (*client.Client).Deactivate, selectedVersion(s)))
}

func newCmdKeyDestroy() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "destroy",
		Args:    "NAME",
		Summary: "schedule a version's private keys for erasure",
		Description: `
			The keys are erased after a delay, which is set by destroy_wait in the key's policy.
			Until then, you can stop the erasure with --cancel.`,
		Examples: []string{
			"chancery key destroy ci --version 1",
			"chancery key destroy ci --version 1 --cancel",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Uint64("version", "destroy version `N`").Required(),
			cmdutil.Bool("cancel", "cancel a scheduled erasure that has not started"),
			cmdutil.YesFlag(),
			cmdutil.CommentFlag(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Scheduled the erasure of {versions} of {name}",
		Run:      runKeyDestroy,
	}
}

func runKeyDestroy(s *cmdutil.Session) error {
	n := s.Uint64("version")
	if n == 0 {
		return cmdutil.Usagef("--version must be 1 or greater")
	}
	if !s.Bool("cancel") {
		if err := s.Confirm(fmt.Sprintf("This will permanently erase every private key of %s version %d", s.Arg(0), n), s.Arg(0)); err != nil {
			return err
		}
	}
	if s.Bool("cancel") {
		s.Sentence = "Canceled the erasure of {versions} of {name}"
	}
	d := wire.Destroy{Version: n, Cancel: s.Bool("cancel"), Comment: s.String("comment")}
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).Destroy, d))
}

func newCmdKeyRevoke() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "revoke",
		Args:    "NAME",
		Summary: "revoke a key, a key version or one node's key pair",
		Description: `
			Only a revocation with the reason certificateHold can be undone. Use --plan to preview
			the effects of a revocation.

			If the reason is keyCompromise, cACompromise or aACompromise, existing signatures stop
			verifying immediately. With any other reason, they still verify for a grace period. That
			period is set by verify_window in the key's policy.`,
		Examples: []string{
			"chancery key revoke ci --reason keyCompromise --comment 'laptop stolen'",
			"chancery key revoke ci --reason keyCompromise --plan",
		},
		Flags: []cmdutil.Flag{
			cmdutil.RevocationReasonFlag().Required(),
			cmdutil.Uint64("version", "revoke only version `N`").Selector().DefaultText("all versions"),
			cmdutil.Text("instance", "revoke only the key pair with key ID `KID`; the first 8 characters are enough").Selector(),
			cmdutil.String("node", "revoke only the key pairs on `NODE`").Selector().Complete(cmdutil.NodeNames),
			compromisedSinceFlag(),
			distrustFlag(),
			confirmFlag(),
			cmdutil.YesFlag(),
			cmdutil.CommentFlag(),
			operation.WaitFlag(wire.Committed, wire.Fenced, wire.Settled, wire.Published).DefaultText("fenced and published"),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Revoked {versions} of {name}",
		Run:      cmdutil.ForEachSelection(prepareKeyRevocation, revokeKey),
	}
}

// prepareKeyRevocation reads the flags of key revoke, and asks for any confirmation.
func prepareKeyRevocation(s *cmdutil.Session) (cmdutil.Request[*wire.Operation], error) {
	reason, err := s.RevocationReason()
	if err != nil {
		return nil, err
	}
	r := wire.Revoke{KID: s.String("instance"), Node: s.String("node"), Reason: reason, Comment: s.String("comment"), Distrust: s.Bool("distrust")}
	if n := s.Uint64("version"); n > 0 {
		r.Versions = []uint64{n}
	} else if s.IsSet("version") {
		return nil, cmdutil.Usagef("--version must be at least 1; to revoke all versions, omit the flag")
	}
	if r.KID != "" && (r.Node != "" || r.Versions != nil) {
		return nil, cmdutil.Usagef("--instance cannot be combined with --node or --version")
	}
	if r.KID != "" {
		s.Sentence, s.Object = "Revoked {name}", "key pair "+r.KID+" of "+s.Arg(0)
	} else if r.Node != "" {
		s.Object = s.Arg(0) + " on node " + r.Node
	}
	if r.CompromisedSince, err = s.PastTime("compromised-since"); err != nil {
		return nil, err
	}
	if err := confirmRevocation(s); err != nil {
		return nil, err
	}
	// One confirmation covers all selections.
	return cmdutil.WithName(s, (*client.Client).Revoke, r), s.Set("yes", "true")
}

func revokeKey(s *cmdutil.Session) error {
	request, err := prepareKeyRevocation(s)
	if err != nil {
		return err
	}
	reason, err := s.RevocationReason()
	if err != nil {
		return err
	}
	return operation.RunRevocation(s, s.UnlessSent(request), func(sum *output.Summary, op *wire.Operation) {
		if op.Error == nil && (s.Bool("distrust") || reason.IsCompromise()) {
			warnOfTrustStores(s, sum)
		}
	})
}

// warnOfTrustStores explains that no revocation reaches a verifier that trusts a root directly.
func warnOfTrustStores(s *cmdutil.Session, sum *output.Summary) {
	issuer, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, s.Arg(0)))
	if err == nil && issuer.Kind == lifecycle.RootIssuer {
		sum.Warn("Remove the revoked root from every trust store: a verifier that still has it can keep accepting its certificates.")
	}
}

// lostPairs finds the key pairs that nodes have for the next version of a key, by node. They must
// fit the algorithm of r, because a rotation that cannot use them would still take their version number.
func lostPairs(s *cmdutil.Session, name string, r wire.Rotate) (map[string]string, error) {
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	k, err := c.Key(s.Ctx, name, client.Consistency(wire.Linearizable))
	if err != nil {
		return nil, err
	}
	newest := uint64(0)
	for _, v := range k.Versions {
		newest = max(newest, v.Version)
	}
	label := fmt.Sprintf("%s/%d", name, newest+1)
	want := pairKind(k.Alg, k.Bits)
	if r.Alg != "" {
		want = pairKind(compose.NewAlgorithm(r.Alg, r.Bits))
	}
	nodes, err := cmdutil.ListAll(s, (*client.Client).Nodes)
	if err != nil {
		return nil, err
	}
	pairs, other := map[string]string{}, ""
	for _, n := range nodes.Items {
		if n.Status != lifecycle.Member || !slices.Contains(n.Roles, "signer") {
			continue
		}
		l, err := c.Orphans(s.Ctx, n.Name, client.At(n.Addrs.API))
		if err != nil {
			return nil, fmt.Errorf("list the key store of %s: %w", n.Name, err)
		}
		for _, o := range l.Items {
			if o.Label == label && o.Algorithm == want {
				pairs[n.Name] = o.ID
			} else if o.Label == label {
				other = o.Algorithm
			}
		}
	}
	if len(pairs) == 0 && other != "" {
		return nil, cmdutil.Usagef("the key pairs called %s are %s, not %s: pass the --alg and --bits of the lost version", label, other, want)
	}
	if len(pairs) == 0 {
		return nil, cmdutil.Usagef("no key store has a key pair called %s: chancery node orphans. "+
			"If every HSM is back and only later versions remain, skip this number with chancery key rotate %s, then retry", label, name)
	}
	return pairs, nil
}

// pairKind returns the wire.Orphan.Algorithm of a key pair for alg.
func pairKind(alg lifecycle.Algorithm, bits int) string {
	switch alg {
	case lifecycle.ES256:
		return "P-256"
	case lifecycle.ES384:
		return "P-384"
	case lifecycle.EdDSA:
		return "Ed25519"
	case lifecycle.RS256, lifecycle.PS256:
		return fmt.Sprintf("RSA %d", bits)
	}
	return string(alg)
}

func versionFlag(defaultText string) cmdutil.Flag {
	return cmdutil.Uint64("version", "select version `N`").DefaultText(defaultText)
}

func compromisedSinceFlag() cmdutil.Flag {
	return cmdutil.PastTime("compromised-since", "record that the compromise began at `TIME`")
}

func distrustFlag() cmdutil.Flag {
	return cmdutil.Bool("distrust", "stop publishing the public keys now, with no grace period for existing signatures")
}

func selectedVersion(s *cmdutil.Session) wire.VersionVerb {
	return wire.VersionVerb{Version: s.Uint64("version"), Comment: s.String("comment")}
}
