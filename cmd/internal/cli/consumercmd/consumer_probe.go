package consumercmd

import (
	"crypto"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/probe"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const probeHelp = `

			A probe tests that the running service rejects what is revoked, and accepts what is not. It
			runs after each change, and hourly. It uses the consumer's test identity, if 'chancery
			consumer register --probe-as' has set one. Repeat --probe and --probe-exec for up to 64
			endpoints; the machine is tested only if all of them are. To connect to another address than
			the URL's host, put it first, as in 127.0.0.1:8443=https://www.example.com/.

			For JWTs, --probe is a URL that responds with 200 only to a valid bearer token. Use https,
			or http on a loopback address. Without a test identity, the service's errors must distinguish
			an expired token from a bad signature. Each endpoint gets about 12 tokens a minute at most
			with a key ID that it may not know.

			For a CA, --probe is tls://HOST:PORT or ssh://[USER@]HOST[:PORT], which need no private key.
			For nginx and Node.js, use an https URL that responds with 200; that needs 'chancery consumer
			enrol --probe-key'. Only an https probe also tests that the server does not resume a revoked
			client's TLS session. A TLS server's certificate is verified unless its address is a loopback
			address. An SSH host key is not.

			A --probe-exec command must exit with 0 only if the service accepts the files in the directory
			CHANCERY_TEST. For an X.509 CA, those are cert.pem and key.pem, which need the probe key too.
			For other keys, they are message and signature, and token for JWTs. Without a test identity,
			that token has expired, and the command must ignore that.`

func probeFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.StringSlice("probe", "test that the service at `[ADDRESS=]URL` rejects what is revoked: http, https, tls or ssh"),
		cmdutil.String("probe-keys", "log in with the certificates of the private keys in `DIR`; use with an https --probe or --probe-exec"),
		cmdutil.StringSlice("probe-exec", "test that the shell `COMMAND` fails for revoked keys or certificates"),
	}
}

// newProbes returns nil if no probe is configured.
func newProbes(s *cmdutil.Session) (*probeSchedule, error) {
	var configs []probe.Config
	for _, url := range s.StringSlice("probe") {
		configs = append(configs, probe.Config{URL: url})
	}
	for _, command := range s.StringSlice("probe-exec") {
		configs = append(configs, probe.Config{Command: command})
	}
	switch {
	case len(configs) == 0 && s.String("probe-keys") != "":
		return nil, cmdutil.Usagef("specify either --probe or --probe-exec")
	case len(configs) == 0:
		return nil, nil
	case len(configs) > lifecycle.MaxEndpoints:
		return nil, cmdutil.Usagef("one agent can probe at most %d endpoints: start another, with its own --instance", lifecycle.MaxEndpoints)
	}
	log := slog.New(slog.NewTextHandler(s.ErrOut, nil))
	var probers []sampleProber
	for _, c := range configs {
		c.KeyDir, c.Log = s.String("probe-keys"), log
		c.Key = func() (crypto.Signer, error) { return contextProbeKey(s) }
		p, err := probe.New(s.Ctx, c)
		if err != nil {
			return nil, cmdutil.Usagef("%v", err)
		}
		if slices.ContainsFunc(probers, func(other sampleProber) bool { return other.Target() == p.Target() }) {
			return nil, cmdutil.Usagef("two probes are both named %q: remove or change one", p.Target())
		}
		probers = append(probers, p)
	}
	schedule := newProbeSchedule(probers...)
	return schedule, nil
}

func passed(p *wire.ProbeReport) bool { return p.Inconclusive == "" && len(p.Accepted) == 0 }

// keptKeys returns the withdrawn kids that the service has accepted.
func keptKeys(p *wire.ProbeReport) []string {
	if p.Details == nil {
		return nil
	}
	return p.Details.WithdrawnAccepted
}

func isPending(p *wire.ProbeReport) bool {
	return slices.ContainsFunc(p.Endpoints, func(e wire.EndpointReport) bool { return e.Pending })
}

func resumesRevokedSessions(e wire.EndpointReport) bool {
	return e.Resumption == lifecycle.ResumptionAccepted
}

// describeProbe names the endpoints that have failed, if there are several.
func describeProbe(p *wire.ProbeReport, hasTestIdentity bool) string {
	var failures []string
	for _, e := range p.Endpoints {
		if len(p.Endpoints) > 1 && !passed(&e.Result) {
			failures = append(failures, e.Target+": "+describeProbe(&e.Result, hasTestIdentity))
		}
	}
	var accepted []string
	for _, id := range p.Accepted {
		if id.Serial != "" {
			accepted = append(accepted, "certificate "+id.Serial)
		} else {
			accepted = append(accepted, "key "+id.KID)
		}
	}
	switch {
	case len(failures) > 0:
		return strings.Join(failures, "; ")
	case len(accepted) > 0 && slices.ContainsFunc(p.Endpoints, resumesRevokedSessions):
		return "the verifier accepts what is revoked, because it resumes revoked sessions: " + strings.Join(accepted, ", ")
	case len(accepted) > 0:
		return "the verifier accepts what is revoked: " + strings.Join(accepted, ", ")
	case p.Inconclusive != "":
		return "inconclusive: " + p.Inconclusive
	case len(p.Controls) == 0 && hasTestIdentity:
		return "not tested: the cluster has no valid key or test certificate to offer yet"
	case len(p.Controls) == 0:
		return "not tested: the cluster has no valid key or certificate to offer as a control"
	}
	revoked := "samples"
	if hasTestIdentity {
		revoked = "keys or certificates"
	}
	text := fmt.Sprintf("%d revoked %s rejected, %d trusted keys accepted", len(p.Rejected), revoked, len(p.Controls))
	if p.Details != nil && len(p.Details.RefusedKeys) > 0 {
		text += fmt.Sprintf(", %d refused", len(p.Details.RefusedKeys))
	}
	if len(p.Endpoints) > 1 {
		text += fmt.Sprintf(", at %d endpoints", len(p.Endpoints))
	}
	if kept := keptKeys(p); len(kept) > 0 {
		text += "; it still accepts withdrawn keys: " + strings.Join(kept, ", ")
	}
	return text
}
