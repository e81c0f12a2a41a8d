package agentcmd

import (
	"errors"
	"os"

	"github.com/chancery-project/chancery/cmd/agent"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// agentSurfaces create what the agent serves. Each returns nil unless its flag is set.
var agentSurfaces = []func(*cmdutil.Session) (agent.Surface, error){sshAgent, pkcs11Agent, kubernetesAgent}

// NewCmdAgent returns the agent command.
func NewCmdAgent() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "agent",
		Category: cmdutil.CategoryKeys,
		Summary:  "run a local agent for SSH, PKCS#11 clients or Kubernetes",
		Description: `
			The agent starts in the background and prints the environment variables that clients
			need. Specify at least one of --ssh, --pkcs11 and --kubernetes. The agent logs refused
			requests to a file named "log" in the directory that contains its sockets.

			By default, each node signs with its own key pair. PKCS#11 tools can therefore see a
			different public key when the agent switches nodes. To always use one node's key pair,
			pass 'KEY?node=NAME' to --pkcs11.

			With --kubernetes, the agent is the external signer of kube-apiserver 1.34 or later. Set
			kube-apiserver's service-account-signing-endpoint to the socket DIR/kubernetes. Anyone
			who can open that socket can get a token for any service account. KEY must be a token
			key with RS256, ES256 or ES384, and a max_ttl of at least 10m. After a change of max_ttl,
			restart kube-apiserver.

			kube-apiserver accepts the keys in the --trust files, and sees changes within a second.
			One file must be the JWKS of KEY, which 'chancery consumer run' keeps current. If a file
			is deleted or emptied, its keys are withdrawn. If it becomes unreadable, its last keys stay trusted.

			The agent saves max_ttl in DIR, so choose a directory that survives a reboot. Both programs
			can then start while the cluster is down or refuses the agent's credential. Existing
			tokens work meanwhile, but new ones cannot be signed. The agent logs warnings for 10 days
			before its own API token expires. You can replace the --token-file while it runs.`,
		Examples: []string{
			"eval \"$(chancery agent --ssh people)\"",
			"chancery agent --ssh people --login deploy --foreground --dir /run/user/1000/chancery",
			"chancery agent --kubernetes sa --trust jwks.json --trust sa.pub --foreground --dir /var/lib/chancery-agent",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("ssh", "act as an ssh-agent that gets and renews certificates signed by `KEY`, an SSH CA").
				Complete(cmdutil.KeyNames),
			cmdutil.StringSlice("login", "request SSH certificates for the Unix account `USER`").DefaultText("your principal's name"),
			cmdutil.String("pkcs11", "let PKCS#11 tools such as jarsigner sign with `KEY`, through p11-kit-client.so").
				Complete(cmdutil.KeyNames),
			cmdutil.String("kubernetes", "sign kube-apiserver's service account tokens with `KEY`, a token key").
				Complete(cmdutil.KeyNames),
			cmdutil.InputFiles("trust", "make kube-apiserver accept the keys in `FILE`: a JWKS, or PEM public keys or certificates"),
			cmdutil.Bool("foreground", "run in the foreground, for example under systemd"),
			cmdutil.String("dir", "create the sockets in `DIR`, which must be private to you").
				DefaultText("a new directory in XDG_RUNTIME_DIR"),
		},
		Run: runAgent,
	}
}

func runAgent(s *cmdutil.Session) error {
	var surfaces []agent.Surface
	for _, newSurface := range agentSurfaces {
		surface, err := newSurface(s)
		if err != nil {
			return err
		}
		if surface != nil {
			surfaces = append(surfaces, surface)
		}
	}
	if len(surfaces) == 0 {
		return cmdutil.Usagef("chancery agent needs --ssh KEY, --pkcs11 KEY or --kubernetes KEY: chancery key list")
	}
	dir := s.String("dir")
	if dir == "" {
		var err error
		if dir, err = agent.NewDir(); err != nil {
			return err
		}
	}
	if s.Bool("foreground") {
		s.RunUntilStopped()
		if err := s.FollowMembers(); err != nil {
			return err
		}
		return agent.Run(s.Ctx, dir, s.Out, surfaces...)
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	err := agent.Background(append(os.Args[1:], "--"+cmdutil.OverridesFlag, "--foreground", "--dir", dir), dir, s.Out)
	var failed *agent.Failed
	if errors.As(err, &failed) { // it has said why
		if _, err := s.ErrOut.Write(failed.Said); err != nil {
			return err
		}
		return &cmdutil.SilentError{Exit: failed.Exit}
	}
	return err
}
