// Package applycmd implements chancery apply and chancery export.
package applycmd

import (
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/manifest"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdApply returns the apply command.
func NewCmdApply() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "apply",
		Category: cmdutil.CategoryCluster,
		Summary:  "create and update the cluster's configuration from a file",
		Description: `
			The file describes settings, identity providers, profiles, principals, issuers, keys and
			consumers. To get a file for an existing cluster, run 'chancery export'. The command
			validates the whole file before it changes anything. It never revokes or destroys a key,
			and never retires a consumer.

			If changes need approval, the command opens one proposal for all of them, applies the
			changes that do not depend on them, and exits with code 6. Run the command again after
			the approval, or after an interruption, to apply the remaining changes.`,
		Examples: []string{
			"chancery apply --file pki.toml --plan",
			"chancery apply -f pki.toml",
			"chancery apply -f all.toml --prune --check",
		},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("file", "read the configuration from `FILE` (TOML, JSON or YAML), or - for stdin").Alias("f").Required(),
			cmdutil.Bool("prune", "delete the profiles and identity providers that the file omits, and remove all roles from the principals that it omits"),
			cmdutil.Bool("check", "change nothing, and exit with code 5 if the cluster differs from the file; read permissions are enough"),
			cmdutil.ProposalCommentFlag(),
			operation.BreakGlassFlag(),
		},
		Mutates:  true,
		Sentence: "Applied {name}",
		Run:      runApply,
	}
}

func runApply(s *cmdutil.Session) error {
	file, err := readFile(s, s.String("file"))
	if err != nil {
		return err
	}
	if s.RequestID() != "" {
		return cmdutil.Usagef("apply does not accept a request ID; to continue an interrupted run, run the same command again")
	}
	plan, err := makePlan(s, file)
	if err != nil {
		return err
	}
	r := &run{s: s, plan: plan}
	if s.Bool("check") {
		return r.check()
	}
	if err := r.dryRun(); err != nil {
		return err
	}
	if s.Bool("plan") {
		return r.printPlan()
	}
	return r.apply()
}

func readFile(s *cmdutil.Session, name string) (*manifest.File, error) {
	data, err := s.ReadFile(name, manifest.MaxSize)
	if err != nil {
		return nil, cmdutil.AsUsageError(err)
	}
	file, err := manifest.Parse(name, data, manifest.FileReader(name))
	if err != nil {
		return nil, cmdutil.Usagef("%v", err)
	}
	return file, nil
}

func makePlan(s *cmdutil.Session, file *manifest.File) (*manifest.Plan, error) {
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	state, err := manifest.ReadState(s.Ctx, c, file.Mentions, client.Consistency(wire.Linearizable))
	if err != nil {
		return nil, err
	}
	// Without the hash, the plan protects all of the caller's certificates.
	if data, err := manifest.ReadRegularFile(s.Profile.Cert); err == nil {
		state.Caller.Cert, _ = manifest.CertificateHash(s.Profile.Cert, data)
	}
	plan, err := manifest.NewPlan(file, state, manifest.Options{
		Prune:    s.Bool("prune"),
		ReadOnly: s.Bool("check"),
		SigningKey: func() (sshsig.Key, error) {
			public, err := c.ChangeSigningKey(s.Ctx, state.SSHKeys())
			if err != nil {
				return sshsig.Key{}, err
			}
			return sshsig.ParseKey(public.Marshal())
		},
	})
	if err != nil {
		return nil, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: string(wire.Invalid), Hint: "nothing was changed"}, Cause: err}
	}
	if s.String("break-glass") == "" {
		plan.ReuseProposals(state, wire.AsTime(time.Now()).Instant())
	}
	return plan, nil
}
