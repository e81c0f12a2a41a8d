package consumercmd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// newLogger returns the agent's logger. In the text format, the summary of --once replaces its routine lines.
func newLogger(s *cmdutil.Session) *slog.Logger {
	level := slog.LevelInfo
	if s.Bool("once") && s.ReplacesReceipts() && !s.Bool("verbose") {
		level = slog.LevelWarn
	}
	return slog.New(slog.NewTextHandler(s.ErrOut, &slog.HandlerOptions{Level: level}))
}

// newFollower returns what `consumer run` and `consumer confirm` share. Its Key is empty without --key.
func newFollower(s *cmdutil.Session) (*client.Follower, error) {
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	f := &client.Follower{Client: c, Consumer: s.Arg(0), Key: s.String("key"), Instance: s.String("instance"), Log: newLogger(s)}
	if s.String("test-exec") != "" {
		f.TestAlgorithm = func(ctx context.Context, test *wire.AlgorithmTest, item wire.AlgorithmTestItem) error {
			return runAlgorithmTest(ctx, s.String("test-exec"), test, item)
		}
	}
	if f.Instance == "" {
		if f.Instance, err = os.Hostname(); err != nil {
			return nil, cmdutil.Usagef("cannot determine the host name: specify --instance")
		}
	}
	return f, nil
}

// onlyKey returns the key that a consumer is registered for.
func onlyKey(ctx context.Context, f *client.Follower) (string, error) {
	x, err := f.Client.Consumer(ctx, f.Consumer)
	if err != nil {
		return "", err
	}
	if len(x.Keys) != 1 {
		return "", cmdutil.Usagef("%s trusts %d keys: run this command once per key, with --key", f.Consumer, len(x.Keys))
	}
	return x.Keys[0].Key, nil
}

func isUsageError(err error) bool {
	return err != nil && cmdutil.DescribeError(err).Exit == cmdutil.ExitUsage
}

// findKey sets the key if --key is omitted. The lookup needs the token, so the key is cached for
// a run without one.
func findKey(ctx context.Context, f *client.Follower, out string) error {
	cache := keyCacheFile(f.Consumer, out)
	cached, _ := os.ReadFile(cache) // empty before the first run
	if f.Key == "" {
		var err error
		switch f.Key, err = onlyKey(ctx, f); {
		case isUsageError(err):
			return err
		case err != nil && len(cached) == 0:
			return fmt.Errorf("find the key of %s (pass --key to install without a token): %w", f.Consumer, err)
		case err != nil:
			f.Key = string(cached)
			warn(ctx, f, "cannot look up the consumer's key; using that of the last run", err)
		}
	}
	if cache != "" && f.Key != string(cached) {
		if err := cmdutil.ReplacePrivateFile(cache, []byte(f.Key), osfile.SyncIfSupported); err != nil {
			f.Log.Warn("cannot cache the key's name; a run without a token will need --key", "err", err)
		}
	}
	return nil
}

// keyCacheFile returns "" if there is no configuration directory.
func keyCacheFile(consumer, out string) string {
	dir, errDir := config.Dir()
	out, errOut := filepath.Abs(out)
	if errDir != nil || errOut != nil {
		return ""
	}
	sum := sha256.Sum256([]byte(consumer + "\n" + out))
	return filepath.Join(dir, fmt.Sprintf("consumer-key-%x", sum[:8]))
}

// deferTokenErrors lets the client start without a usable token file, which only reporting needs.
func deferTokenErrors(s *cmdutil.Session) {
	if s.TokenSource == nil {
		s.TokenSource = s.ContextFileToken()
	}
	name := s.Profile.TokenFile
	if info, err := os.Stat(name); name == "" || s.TokenSource != nil || err == nil && !info.Mode().IsRegular() {
		return // a pipe can be read only once
	}
	s.TokenSource = func(context.Context) (bearer client.Bearer, err error) {
		text, err := readRegularFile(name, userinput.MaxCredentialFile)
		if err == nil {
			bearer.Token, err = userinput.Token(name, text)
		}
		if err != nil {
			return bearer, fmt.Errorf("read the token: %w", err)
		}
		return bearer, nil
	}
}

func newCmdConsumerConfirm() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "confirm",
		Args:     "NAME",
		Summary:  "report that a verifier has loaded a set of public keys",
		Examples: []string{"chancery consumer confirm eu --jwks web.jwks"},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.InputFile("jwks", "report that the verifier has loaded the JWKS in `FILE`").Required(),
		}, instanceFlags()),
		Complete: []cmdutil.Completer{consumerNames},
		Sentence: "Reported the keys that machine {name} has loaded",
		Run:      confirmConsumer,
	}
}

func confirmConsumer(s *cmdutil.Session) error {
	jwks, err := s.ReadFile(s.String("jwks"), maxKeySetFile)
	if err != nil {
		return err
	}
	f, err := newFollower(s)
	if err != nil {
		return err
	}
	if f.Key == "" {
		if f.Key, err = onlyKey(s.Ctx, f); err != nil {
			return err
		}
	}
	done, err := f.Confirm(s.Ctx, jwks)
	if err != nil {
		return err
	}
	v := confirmedView(done)
	v.Summary = confirmedSummary(s, done)
	return s.Print(v)
}

func confirmedSummary(s *cmdutil.Session, c *wire.Confirmed) *output.Summary {
	summary := s.Summary(c.Instance)
	summary.AddSentence(fmt.Sprintf("Consumer %s has these keys of %s on %d of %s.", c.Consumer, c.Key, c.Confirmed, output.Count(c.Expect, "machine")))
	if !c.Current {
		summary.Warn("These are not the keys that " + c.Key + " publishes now.")
	}
	if len(c.Unproven) > 0 {
		summary.Warn("This machine has not yet verified a test signature of " + output.List(c.Unproven) + ".")
	}
	if c.UnprovenAlgorithm != "" {
		summary.Warn(fmt.Sprintf("This machine has not yet shown that it can verify %s, which needs consumer run --test-exec.", c.UnprovenAlgorithm))
	}
	return summary
}

func confirmedView(c *wire.Confirmed) output.View {
	v := output.View{Value: c, Names: []string{c.Instance}}
	v.AddField("consumer", c.Consumer)
	v.AddField("instance", c.Instance)
	v.AddField("key", c.Key)
	v.AddField("digest", c.Digest)
	v.AddField("published now", fmt.Sprint(c.Current))
	v.AddField("proven", output.OrDash(strings.Join(c.Proven, " ")))
	v.AddField("unproven", output.OrDash(strings.Join(c.Unproven, " ")))
	v.AddField("unproven algorithm", string(c.UnprovenAlgorithm))
	v.AddField("instances", fmt.Sprintf("%d of %d", c.Confirmed, c.Expect))
	v.AddField("expires", output.Time(c.ExpiresAt))
	return v
}

// maxKeySetFile is the size of the largest JWK Set that is read.
const maxKeySetFile = lifecycle.MaxTrustSetBytes

func newCmdConsumerRun() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "run",
		Args:    "NAME",
		Summary: "keep a verifier's keys and revocation lists up to date",
		Description: `
			The command replaces the verifier's files when keys or revocations change. It runs the --exec
			command at its start and after each change of --out or --roots, and then reports to the
			cluster what the verifier has loaded. If another process changes a file, the command
			restores it when the cluster next responds. Only reporting needs the token. The token and
			CA files can be replaced without a restart.

			The jwks format is a JSON Web Key Set. The pem format lists public keys, the active one
			first, and requires a key with shared custody. The ssh format writes the files for sshd's
			TrustedUserCAKeys and RevokedKeys. The crl format writes the CRLs of a CA and its parents,
			like 'chancery crl fetch'. Pass the verifier's own trust store as --roots; the command
			never changes it.

			Without --format, an existing file keeps its format, and a name such as keys.json or
			release.pem chooses it. Otherwise the command looks up the key, which needs the token: an SSH
			CA gets ssh, a CA gets crl, and any other key gets jwks.

			With --once, the exit code is 5 if --roots contains a revoked root, a required CRL is
			missing or about to expire, or a probe is inconclusive or shows that something revoked is
			accepted.

			Before 'chancery key rotate --alg' publishes a new algorithm, the --test-exec command must
			verify test signatures with your verifier's library. It runs once for each signature, and
			exits with 0 only if that is valid. The directory CHANCERY_TEST has the files jwks and token
			for JWTs, and key.pem, message and signature for artifacts.` + sidecarHelp + probeHelp,
		Examples: []string{
			"chancery consumer run eu --out web.jwks",
			"chancery consumer run edge --roots root.pem --out crls.pem --exec 'systemctl reload nginx'",
			"chancery consumer run servers --out ca.pub --probe ssh://127.0.0.1:22",
			"chancery consumer run api --probe https://api.example.com/me",
			"chancery consumer run sites --probe 10.0.0.5:443=https://a.example.com/ --probe tls://10.0.0.6:8443",
		},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.OutputFile("out", "write the public keys or CRLs to `FILE`; required without a probe"),
			cmdutil.Enum("format", "write --out in `FORMAT`", "jwks", "ssh", "crl", "pem").
				DefaultText("crl with --roots; otherwise chosen by the file, or else by the key's purpose"),
			cmdutil.OutputFile("revoked-out", "write the SSH key revocation list (KRL) of an SSH CA to `FILE`").
				DefaultText("the --out path plus .krl"),
			cmdutil.InputFile("roots", "verify the CRLs with the root certificates in `FILE`; required for CRLs"),
			cmdutil.StringSlice("url", "download CRLs from `URL`").DefaultText("the key's CRLs on each public address"),
			cmdutil.ExecFlag("run the shell `COMMAND` after each update, with the file's path in CHANCERY_JWKS or CHANCERY_CRL_FILE").AllowEmpty(),
			cmdutil.Duration("exec-timeout", "stop the --exec command after `DURATION`", 30*time.Second),
			cmdutil.Duration("every", "check for changes every `DURATION`", 10*time.Second),
			cmdutil.Bool("once", "update once and exit"),
			cmdutil.String("sidecar-of", "on exit, end this machine's report if the service at `HOST:PORT` has stopped"),
		}, probeFlags(), instanceFlags()),
		Complete: []cmdutil.Completer{consumerNames},
		Sentence: "Reported what machine {name} has loaded",
		Run:      runConsumer,
	}
}

func checkRunFlags(s *cmdutil.Session, probes bool) error {
	out := s.String("out")
	for _, flag := range []string{"format", "exec", "test-exec", "revoked-out", "roots"} {
		if out == "" && s.IsSet(flag) && s.String(flag) != "" {
			return cmdutil.Usagef("--%s requires --out", flag)
		}
	}
	switch {
	case s.Duration("every") <= 0 || s.Duration("exec-timeout") <= 0:
		return cmdutil.Usagef("--every and --exec-timeout must be positive")
	case out == "" && !probes:
		return cmdutil.Usagef("consumer run requires --out, --probe or --probe-exec")
	case out == "-" || s.String("roots") == "-":
		return cmdutil.Usagef("--out and --roots must be the files that the verifier reads")
	}
	return s.ProtectKeys(out, s.String("revoked-out"))
}

func isSamePath(a, b string) bool {
	return filepath.Clean(a) == filepath.Clean(b) || cmdutil.SameFile(a, b)
}

func runConsumer(s *cmdutil.Session) error {
	probes, err := newProbes(s)
	if err != nil {
		return err
	}
	if err := checkRunFlags(s, probes != nil); err != nil {
		return err
	}
	if err := checkSidecarFlag(s); err != nil {
		return err
	}
	if !s.Bool("once") {
		s.RunUntilStopped()
	} else if probes != nil { // a probe limits its own time
		s.NoTimeout()
	}
	deferTokenErrors(s)
	connect := sync.OnceValues(func() (*client.Follower, error) { return newFollower(s) })
	format, err := chooseFormat(s, connect)
	if errors.Is(err, context.Canceled) && !s.Bool("once") {
		return nil
	}
	if err != nil {
		return err
	}
	f, err := connect()
	if err != nil {
		return err
	}
	if probes != nil {
		probes.readsOneKey = format == fileformat.PEM
	}
	a := newAgent(f, s.String("out"), reloadCommand(s, format), s.Duration("every"))
	a.savePosition, a.reporter.token = s.SavePosition, s.TokenSource
	a.reporter.probes = probes
	switch {
	case s.String("out") == "":
	case format == fileformat.CRL:
		crls, err := openCRLFiles(s, f, a.files)
		if err != nil {
			return err
		}
		defer crls.updater.Close()
		a.lists = crls
	case format == fileformat.OpenSSH:
		sshd := &sshdFiles{follower: f, keys: s.String("out"), revoked: cmp.Or(s.String("revoked-out"), s.String("out")+".krl"), files: a.files.addKRL()}
		a.encode, a.lists = sshd.encode, sshd
	case format == fileformat.PEM:
		a.encode = (&pemFile{follower: f, out: s.String("out")}).encode
	default:
		a.encode = encodeJWKS
	}
	if err := findKey(s.Ctx, f, s.String("out")); err != nil {
		return err
	}
	if probes != nil {
		probes.persistCredentials(f)
	}
	if !s.Bool("once") {
		if err := s.FollowMembers(); err != nil {
			return err
		}
		if s.IsSet("sidecar-of") {
			c := &sidecar{follower: f, address: s.String("sidecar-of"), dial: new(net.Dialer).DialContext}
			a.reporter.drain = reportDrainTimeout
			return c.run(s.Ctx, a.run)
		}
		return a.run(s.Ctx)
	}
	result, err := a.runOnce(s.Ctx)
	if result != nil {
		v := result.view()
		v.Summary = confirmedSummary(s, result.Confirmed)
		v.Summary.AddField("File", s.String("out"))
		v.Summary.AddField("Revoked roots", strings.Join(result.RevokedRoots, " "))
		if result.Probe != nil {
			v.Summary.AddField("Probe", describeProbe(result.Probe, result.hasTestIdentity))
		}
		if err != nil { // after NoTimeout, the session does not remove the check mark
			v.Summary.Status = output.Warning
		}
		err = errors.Join(s.Print(v), err)
	}
	return err
}

// reloadCommand returns nil without --exec.
func reloadCommand(s *cmdutil.Session, format fileformat.Format) func(context.Context) error {
	line, env := s.String("exec"), "CHANCERY_JWKS="
	if line == "" {
		return nil
	}
	if format == fileformat.CRL {
		env = "CHANCERY_CRL_FILE="
	}
	return func(ctx context.Context) error {
		if err := cmdutil.RunHook(ctx, line, s.Duration("exec-timeout"), env+s.String("out")); err != nil {
			return fmt.Errorf("%q: %w", line, err)
		}
		return nil
	}
}

// testTimeout limits one run of --test-exec. All 16 must end before the challenge expires.
const testTimeout = 15 * time.Second

func runAlgorithmTest(ctx context.Context, line string, test *wire.AlgorithmTest, item wire.AlgorithmTestItem) error {
	dir, err := os.MkdirTemp("", "chancery-test-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for name, data := range map[string][]byte{
		"jwks": test.JWKS, "token": []byte(item.Token), "key.pem": []byte(test.PEM), "message": item.Message, "signature": item.Signature,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			return err
		}
	}
	return cmdutil.RunHookOf(ctx, "--test-exec", line, testTimeout, "CHANCERY_TEST="+dir)
}

func instanceFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("key", "track the public keys of the signing key `KEY`").
			DefaultText("the consumer's only key").Complete(cmdutil.KeyNames),
		cmdutil.Text("instance", "identify this machine to the cluster as `NAME`, unless its JWT specifies a pod").DefaultText("the host name"),
		cmdutil.String("test-exec", "run the shell `COMMAND` to prove that the verifier supports a key's next algorithm"),
	}
}
