package consumercmd

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// follower builds what `consumer run` and `consumer confirm` share: the consumer's name and
// the key.
func follower(s *cmdutil.Session) (*client.Follower, error) {
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	f := &client.Follower{Client: c, Consumer: s.Arg(0), Key: s.String("key"), Instance: s.String("instance"), Log: slog.New(slog.NewTextHandler(s.ErrOut, nil))}
	if s.String("test-exec") != "" {
		f.TestAlgorithm = func(ctx context.Context, test *wire.AlgorithmTest, item wire.AlgorithmTestItem) error {
			return runAlgorithmTest(ctx, s.String("test-exec"), test, item)
		}
	}
	if f.Key == "" {
		x, err := c.Consumer(s.Ctx, f.Consumer)
		if err != nil {
			return nil, err
		}
		if len(x.Keys) != 1 {
			return nil, cmdutil.Usagef("%s trusts %d keys: run this command once per key, with --key", f.Consumer, len(x.Keys))
		}
		f.Key = x.Keys[0].Key
	}
	if f.Instance == "" {
		if f.Instance, err = os.Hostname(); err != nil {
			return nil, cmdutil.Usagef("cannot determine the host name: specify --instance")
		}
	}
	return f, nil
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
		Run:      confirmConsumer,
	}
}

func confirmConsumer(s *cmdutil.Session) error {
	jwks, err := s.ReadFile(s.String("jwks"), maxKeySetFile)
	if err != nil {
		return err
	}
	f, err := follower(s)
	if err != nil {
		return err
	}
	done, err := f.Confirm(s.Ctx, jwks)
	if err != nil {
		return err
	}
	return s.Print(confirmedView(done))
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
const maxKeySetFile = 1 << 20

func newCmdConsumerRun() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "run",
		Args:    "NAME",
		Summary: "keep a local file of trusted public keys up to date",
		Description: `
			When the public keys change, the command replaces the file atomically and runs the
			--exec command. It then tells the cluster that this verifier has the new keys.

			Before 'chancery key rotate --alg' publishes a new algorithm, the --test-exec command must
			verify test signatures with your verifier's library. It runs once for each signature, and
			exits with 0 only if that is valid. The directory CHANCERY_TEST has the files jwks and token
			for JWTs, and key.pem, message and signature for artifacts.`,
		Examples: []string{"chancery consumer run eu --out web.jwks"},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.OutputFile("out", "write the public keys to `FILE`").Required(),
			cmdutil.Enum("format", "write the public keys in `FORMAT`", "jwks", "ssh").Default("jwks"),
			cmdutil.OutputFile("revoked-out", "write the SSH key revocation list (KRL) to `FILE`; use with --format=ssh").
				DefaultText("the --out path plus .krl"),
			cmdutil.String("exec", "run the shell `COMMAND` after each update, with the file's path in CHANCERY_JWKS").AllowEmpty(),
			cmdutil.Duration("exec-timeout", "stop the --exec command after `DURATION`", 30*time.Second),
			cmdutil.Duration("every", "check for changes every `DURATION`", 10*time.Second),
			cmdutil.Bool("once", "update once and exit"),
		}, instanceFlags()),
		Complete: []cmdutil.Completer{consumerNames},
		Run:      runConsumer,
	}
}

// runConsumer retries after everything that can pass: unreachable nodes, a failed reload, an
// expired token whose file is replaced later.
func runConsumer(s *cmdutil.Session) error {
	if s.Duration("every") <= 0 || s.Duration("exec-timeout") <= 0 {
		return cmdutil.Usagef("--every and --exec-timeout must be positive")
	}
	out := s.String("out")
	if err := s.ProtectKeys(out, s.String("revoked-out")); err != nil {
		return err
	}
	f, err := follower(s)
	if err != nil {
		return err
	}
	f.Every = s.Duration("every")
	f.Install = func(ctx context.Context, _ *client.KeySet, jwks []byte) error { return installKeys(s, ctx, out, jwks) }
	f.Loaded = func() ([]byte, error) { return s.ReadFile(out, maxKeySetFile) }
	var files *sshdFiles
	if s.String("format") == "ssh" {
		files = &sshdFiles{s: s, log: f.Log, client: f.Client, key: f.Key, keys: out, revoked: cmp.Or(s.String("revoked-out"), out+".krl")}
		f.Install, f.Loaded = files.install, files.loaded
	}
	if !s.Bool("once") {
		s.NoTimeout()
		if err := s.FollowMembers(); err != nil {
			return err
		}
		if files != nil {
			go files.follow(s.Ctx, f.Every)
		}
		return f.Run(s.Ctx)
	}
	done, err := f.Step(s.Ctx)
	if err != nil {
		return err
	}
	return s.Print(confirmedView(done))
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
	return cmdutil.RunHookOf(ctx, "--test-exec", []string{"sh", "-c", line}, testTimeout, "CHANCERY_TEST="+dir)
}

// installKeys replaces the key file and makes the server load it.
func installKeys(s *cmdutil.Session, ctx context.Context, file string, jwks []byte) error {
	if err := cmdutil.ReplacePublicFile(file, jwks); err != nil {
		return err
	}
	line := s.String("exec")
	if line == "" {
		return nil
	}
	if err := cmdutil.RunHook(ctx, []string{"sh", "-c", line}, s.Duration("exec-timeout"), "CHANCERY_JWKS="+file); err != nil {
		return fmt.Errorf("%q: %w", line, err)
	}
	return nil
}

func instanceFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("key", "track the public keys of the signing key `KEY`").
			DefaultText("the consumer's only key").Complete(cmdutil.KeyNames),
		cmdutil.Text("instance", "identify this machine to the cluster as `NAME`").DefaultText("the host name"),
		cmdutil.String("test-exec", "run the shell `COMMAND` to prove that the verifier supports a key's next algorithm"),
	}
}
