package keycmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdKeyStatus() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "status",
		Args:    "[NAME]",
		Summary: "check whether a key can be trusted now",
		Description: `
			A node signs the response, and the command verifies that signature. The exit code is 5
			for any status other than "good".

			If each node has its own key pair, a version is "revoked" once all of them are. If only some
			are, the command warns. Check the key pair of a signature with --kid.`,
		Examples: []string{"chancery key status ci"},
		Flags: []cmdutil.Flag{
			cmdutil.String("kid", "look up the key by `KID`, its full key ID, instead of by name"),
			cmdutil.Duration("max-age", "reject the status 'good' if the node's response is older than `DURATION`", 5*time.Second),
			cmdutil.PublicFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      keyStatus,
	}
}

func keyStatus(s *cmdutil.Session) error {
	kid := s.String("kid")
	if (kid == "") == (s.Arg(0) == "") {
		return cmdutil.Usagef("specify either NAME or --kid KID")
	}
	if s.Profile.CA == "" {
		return cmdutil.Usagef("verifying a status requires the cluster's CA bundle: set --ca or CHANCERY_CA")
	}
	var opts []client.Option
	if s.IsSet("max-age") {
		opts = append(opts, client.Consistency(wire.BoundedBy(s.Duration("max-age"))))
	}
	status := cmdutil.WithArg((*client.Client).KeyStatus, s.Arg(0))
	if kid != "" {
		status = cmdutil.WithArg((*client.Client).KIDStatus, kid)
	}
	answer, err := cmdutil.Call(s, status, opts...)
	if err != nil {
		return cmdutil.VerificationError(err)
	}
	warnings := revokedKeyPairWarnings(answer)
	if err := s.Print(statusView(answer, cmp.Or(s.Arg(0), kid), warnings)); err != nil {
		return err
	}
	s.Warn(warnings)
	if answer.Good() {
		return nil
	}
	return cmdutil.CheckFailedf("not good: %s", answer.Status)
}

// revokedKeyPairWarnings lists the revoked key pairs of versions that are not revoked as a whole.
func revokedKeyPairWarnings(a *client.Status) (warnings []string) {
	for _, ver := range a.Versions {
		for _, kid := range ver.RevokedKIDs {
			warnings = append(warnings, fmt.Sprintf("key pair %s of version %d is revoked, and the status covers only the others: chancery key status --kid=%s",
				output.ShortID(kid), ver.Version, kid))
		}
	}
	return warnings
}

// verifiedStatus is the JSON output: the signed claims, the proof, and that this program has
// verified the proof.
type verifiedStatus struct {
	*client.Status
	Verified bool     `json:"verified"`
	Warnings []string `json:"warnings,omitempty"` // not covered by the proof
}

func statusView(a *client.Status, name string, warnings []string) output.View {
	v := output.View{Value: verifiedStatus{a, true, warnings}, Names: []string{name}}
	v.AddField("status", a.Status)
	v.AddField("subject", a.Subject)
	v.AddField("reason", string(a.Reason))
	if a.CompromisedSince != 0 {
		v.AddField("compromised since", output.Time(a.CompromisedSince))
	}
	v.AddField("active version", output.Number(a.ActiveVersion))
	for _, ver := range a.Versions {
		kids := make([]string, len(ver.KIDs))
		for i, kid := range ver.KIDs {
			kids[i] = output.ShortID(kid)
		}
		v.AddField(fmt.Sprintf("version %d", ver.Version), strings.TrimSpace(ver.Status+" "+strings.Join(kids, " ")))
	}
	v.AddField("signature", fmt.Sprintf("verified, by %s of cluster %s", a.Node, a.Cluster))
	v.AddField("as of", fmt.Sprintf("%s (%s), entry %d of epoch %d", output.OrDash(a.AsOf.String()), a.Freshness, a.Position.Index, a.Position.Epoch))
	v.AddField("expires", a.ExpiresAt.String())
	return v
}
