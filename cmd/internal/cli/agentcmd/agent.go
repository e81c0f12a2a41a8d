package agentcmd

import (
	"errors"
	"os"

	"github.com/chancery-project/chancery/cmd/agent"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// agentSurfaces create what the agent serves. Each returns nil unless its flag is set.
var agentSurfaces = []func(*cmdutil.Session) (agent.Surface, error){sshAgent, pkcs11Agent}

// NewCmdAgent returns the agent command.
func NewCmdAgent() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "agent",
		Category: cmdutil.CategoryKeys,
		Summary:  "run a local agent for SSH and PKCS#11 clients",
		Description: `
			The agent starts in the background and prints the environment variables that clients
			need. Specify --ssh, --pkcs11 or both. The agent logs refused requests to a file named
			"log" in the directory that contains its sockets.

			By default, each node signs with its own key pair. PKCS#11 tools can therefore see a
			different public key when the agent switches nodes. To always use one node's key pair,
			pass 'KEY?node=NAME' to --pkcs11.`,
		Examples: []string{
			"eval \"$(chancery agent --ssh people)\"",
			"chancery agent --ssh people --login deploy --foreground --dir /run/user/1000/chancery",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("ssh", "act as an ssh-agent that gets and renews certificates signed by `KEY`, an SSH CA").
				Complete(cmdutil.KeyNames),
			cmdutil.StringSlice("login", "request SSH certificates for the Unix account `USER`").DefaultText("your principal's name"),
			cmdutil.String("pkcs11", "let PKCS#11 tools such as jarsigner sign with `KEY`, through p11-kit-client.so").
				Complete(cmdutil.KeyNames),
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
		return cmdutil.Usagef("chancery agent needs --ssh KEY or --pkcs11 KEY: chancery key list")
	}
	dir := s.String("dir")
	if dir == "" {
		var err error
		if dir, err = agent.NewDir(); err != nil {
			return err
		}
	}
	if s.Bool("foreground") {
		s.NoTimeout()
		if err := s.FollowMembers(); err != nil {
			return err
		}
		return agent.Run(s.Ctx, dir, s.Out, surfaces...)
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	err := agent.Background(append(os.Args[1:], "--foreground", "--dir", dir), dir, s.Out)
	var failed *agent.Failed
	if errors.As(err, &failed) { // it has said why
		if _, err := s.ErrOut.Write(failed.Said); err != nil {
			return err
		}
		return &cmdutil.SilentError{Exit: failed.Exit}
	}
	return err
}
