package agentcmd

import (
	"fmt"
	"log/slog"

	"github.com/chancery-project/chancery/cmd/agent"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/kubesigner"
)

func kubernetesAgent(s *cmdutil.Session) (agent.Surface, error) {
	key, trust := s.String("kubernetes"), s.StringSlice("trust")
	switch {
	case key == "" && len(trust) == 0:
		return nil, nil
	case key == "":
		return nil, cmdutil.Usagef("--trust requires --kubernetes KEY")
	case len(trust) == 0:
		return nil, cmdutil.Usagef("--kubernetes requires --trust FILE with the key's JWKS, which chancery consumer run keeps current")
	}
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	return kubesigner.New(kubesigner.Config{
		Cluster:     c,
		Key:         key,
		Trust:       trust,
		RenewalHint: func(principal string) string { return renewalHint(s, principal) },
		Log:         slog.New(slog.NewTextHandler(s.ErrOut, nil)),
	})
}

// renewalHint says how to replace the session's credential. The client rereads a token's file for each request.
func renewalHint(s *cmdutil.Session, principal string) string {
	file, flag := s.Profile.TokenFile, "--out"
	switch {
	case file == "" && s.Profile.Cert != "":
		return fmt.Sprintf("renew %s with chancery auth renew, and restart the agent", s.Profile.Cert)
	case file == "":
		return fmt.Sprintf("run chancery token create %s --ttl 365d --out FILE, and start the agent with --token-file FILE", principal)
	case s.ContextFileToken() != nil:
		flag = "--context-out"
	}
	return fmt.Sprintf("run chancery token create %s --ttl 365d %s FILE, and move FILE to %s; a running agent needs no restart", principal, flag, file)
}
