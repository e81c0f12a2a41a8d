package consumercmd

import (
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/probe"
)

func probeFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("probe", "test that the service at `URL` rejects what is revoked: http, https, tls or ssh"),
		cmdutil.String("probe-keys", "log in to an https --probe with the certificates of the private keys in `DIR`"),
		cmdutil.String("probe-exec", "test that the shell `COMMAND` rejects the signatures of revoked keys"),
	}
}

// newProber returns nil if no probe is configured.
func newProber(s *cmdutil.Session) (*probe.Prober, error) {
	if s.String("probe") == "" && s.String("probe-exec") == "" {
		return nil, nil
	}
	return &probe.Prober{}, nil
}
