package consumercmd

import (
	"log/slog"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/probe"
)

const probeHelp = `

			A probe tests the running service. It offers samples of revoked keys and certificates, and
			controls of trusted ones. None of them is a credential, and all look like failed logins. It
			runs after each change, and hourly. A rotation waits while the service refuses the new key
			and accepts another, except with --format=pem.

			For JWTs, --probe is an http or https URL that requires a bearer token, and whose errors
			distinguish an expired token from a bad signature. For a CA, it is tls://HOST:PORT or
			ssh://[USER@]HOST[:PORT]. nginx and Node.js report an untrusted certificate only after the
			handshake: give them an https URL that responds with 200, and put the private keys of a
			revoked and a valid certificate in --probe-keys. A TLS server's certificate is verified
			unless its address is a loopback address. An SSH host key is not.

			The --probe-exec command must exit with 0 only for a valid signature. The directory
			CHANCERY_TEST has the files message and signature, and for JWTs an expired token. It has no
			public key: the command must use the verifier's own.

			For an X.509 CA, the --probe-exec command is the service's own client, such as psql. It must
			log in with cert.pem and key.pem in CHANCERY_TEST, and exit with 0 only if that succeeds. Put
			the keys of a revoked and a valid certificate with the same names in --probe-keys.`

func probeFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("probe", "test that the service at `URL` rejects what is revoked: http, https, tls or ssh"),
		cmdutil.String("probe-keys", "log in with the certificates of the private keys in `DIR`; use with an https --probe or --probe-exec"),
		cmdutil.String("probe-exec", "test that the shell `COMMAND` fails for revoked keys or certificates"),
	}
}

// newProber returns nil if no probe is configured.
func newProber(s *cmdutil.Session) (*probe.Prober, error) {
	c := probe.Config{URL: s.String("probe"), KeyDir: s.String("probe-keys"), Command: s.String("probe-exec")}
	if c.URL == "" && c.KeyDir == "" && c.Command == "" {
		return nil, nil
	}
	c.Log = slog.New(slog.NewTextHandler(s.ErrOut, nil))
	p, err := probe.New(s.Ctx, c)
	if err != nil {
		return nil, cmdutil.Usagef("%v", err)
	}
	return p, nil
}
