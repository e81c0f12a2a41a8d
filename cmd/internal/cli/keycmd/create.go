package keycmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// creatablePurposes omits certificate and status. The server rejects those with an explanation.
var creatablePurposes = []lifecycle.Purpose{
	lifecycle.ForArtifact, lifecycle.ForCode, lifecycle.ForToken,
	lifecycle.ForAssertion, lifecycle.ForSSH, lifecycle.ForTimestamp,
}

var purposeMeanings = map[string]string{
	string(lifecycle.ForArtifact):  "files and digests",
	string(lifecycle.ForCode):      "software releases, with every signature recorded in the cluster's log",
	string(lifecycle.ForToken):     "JWTs, such as access tokens",
	string(lifecycle.ForAssertion): "JWTs that authenticate a client, such as OAuth client assertions",
	string(lifecycle.ForSSH):       "SSH certificates",
	string(lifecycle.ForTimestamp): "RFC 3161 timestamps",
}

var custodyMeanings = map[string]string{
	string(lifecycle.Distributed): "a separate key pair on each node",
	string(lifecycle.Singleton):   "one key pair on one node; requires --node",
	string(lifecycle.Shared):      "the same key pair on every node, with a recovery copy for the cluster's kit",
}

func newCmdKeyCreate() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "create",
		Args:    "NAME",
		Summary: "create a signing key",
		Description: `
			The command waits until the first version can sign, and prints its public keys. Key names
			cannot be reused. To create a CA key, use 'chancery issuer create'.

			Verifiers pin SSH keys, artifact keys, and code keys without --issuer. Every node therefore
			gets the same key pair, and the cluster's kit can restore it from a backup. For other keys,
			each node generates its own key pair.`,
		Examples: []string{
			"chancery key create ci --purpose artifact --alg ES256 --owner release@example.com --reason 'sign release tarballs'",
			"chancery key create web --purpose token --owner auth@example.com --reason 'session tokens' --label team=auth",
			"chancery key create people --purpose ssh --owner ops@example.com --reason 'SSH logins'",
		},
		Flags: newKeyFlags(append([]cmdutil.Flag{
			cmdutil.AlgorithmFlag(lifecycle.Algorithms...),
			bitsFlag(),
			cmdutil.Bool("if-absent", "succeed if the key already exists with the same purpose, algorithm and issuer"),
			cmdutil.Enum("custody", "store the private keys according to `MODE`", lifecycle.Distributed, lifecycle.Singleton, lifecycle.Shared).
				Explain(custodyMeanings).Lenient().DefaultText("shared if verifiers pin the key, otherwise distributed"),
			cmdutil.StringSlice("node", "store the key on `NODE`; requires --custody=singleton or --custody=shared").List().
				Complete(cmdutil.NodeNames),
		}, custody.EscrowFlags()...)),
		Mutates:  true,
		Sentence: "Created key {name}",
		Run:      createKey,
	}
}

// newKeyFlags adds the flags that create, import and adopt have in common.
func newKeyFlags(own []cmdutil.Flag) []cmdutil.Flag {
	required := []cmdutil.Flag{
		cmdutil.Enum("purpose", "restrict the key to one `PURPOSE`", creatablePurposes...).
			Explain(purposeMeanings).Lenient().Required(),
		cmdutil.Text("owner", "record `OWNER` as the person or team responsible for the key").Required(),
		cmdutil.Text("reason", "record `TEXT` as the business reason for the key").Required(),
	}
	optional := []cmdutil.Flag{
		cmdutil.String("issuer",
			"get a certificate for this key from `ISSUER`; needed for timestamp keys and for tools such as jarsigner").
			Complete(cmdutil.IssuerNames),
		cmdutil.StringSlice("label", "add the label `KEY=VALUE`"),
		cmdutil.InputFile("policy", "override the default policy with the fields in `FILE` (JSON, TOML or YAML)"),
		cmdutil.Bool("show", "print the new key's details instead of the progress of its creation"),
		cmdutil.Bool("no-wait", "return without waiting for the first version to become active"),
		operation.BreakGlassFlag(),
	}
	return slices.Concat(required, own, optional)
}

// createKey runs key create, key import and key adopt.
func createKey(s *cmdutil.Session) error {
	k := wire.CreateKey{
		Name: s.Arg(0), Purpose: lifecycle.Purpose(s.String("purpose")), Alg: lifecycle.Algorithm(s.String("alg")), Bits: s.Int("bits"),
		Custody: lifecycle.Custody(s.String("custody")), Owner: s.String("owner"), BusinessReason: s.String("reason"),
		Issuer: s.String("issuer"),
	}
	nodes := s.StringSlice("node")
	source, err := custody.Load(s, k.Custody == lifecycle.Shared, nodes)
	switch {
	case err != nil:
		return err
	case source != nil:
		k.Custody, k.Sharing = lifecycle.Shared, source.Sharing
		if k.Sharing.PublicKey != nil {
			keepJOSEHeader(s, &k, source)
		}
	case len(nodes) > 0:
		k.Node = nodes[len(nodes)-1]
	}
	if err := checkNewKey(&k); err != nil {
		return err
	}
	if k.Labels, err = cmdutil.ParseLabels(s.StringSlice("label")); err != nil {
		return err
	}
	if k.Policy, err = readNewPolicy(s, s.String("policy")); err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	level := wire.Activated
	if s.Bool("no-wait") {
		level = ""
	}
	create := func(opts ...client.Option) (*wire.Operation, error) { return c.CreateKey(s.Ctx, k, opts...) }
	op, err := source.Create(s, c, k.Name, create, operation.WaitOptions(s, level)...)
	if wire.CodeOf(err) == wire.AlreadyExists && s.Bool("if-absent") {
		return sameKey(s, c, k)
	}
	return operation.FinishWith(s, func(op *wire.Operation) error { return printCreated(s, op) }, op, err, level)
}

// printCreated prints the operation, or the key with --show. Tables end with the public keys.
func printCreated(s *cmdutil.Session, op *wire.Operation) error {
	name, view := s.Arg(0), operation.Result(s, op)
	if op.Plan || op.Error != nil || !op.Has(wire.Committed) {
		return s.Print(view)
	}
	if s.Bool("show") {
		key, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Key, name))
		if err != nil {
			return fmt.Errorf("key %s was created, but cannot be shown: %w", name, err)
		}
		view = keyView(key)
	}
	if sum := view.Summary; sum != nil && sum.Next.Command == "" && op.Has(wire.Activated) {
		sum.Next = firstUse(name, lifecycle.Purpose(s.String("purpose")))
	}
	if err := s.Print(view); err != nil {
		return err
	}
	if !op.Has(wire.Activated) || s.Format != output.FormatTable && s.Format != output.FormatWide {
		return nil
	}
	pem, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Export, name), client.Query(wire.QueryFormat, "pem"))
	if err != nil { // the key exists, so the command has succeeded
		s.Notef("cannot fetch the public keys (%v); to retry: chancery key export %s", err, name)
		return nil
	}
	if n := strings.Count(string(pem), "-----BEGIN "); n > 1 {
		s.Receiptf("each of %d nodes signs with its own key pair, so verifiers need all of these public keys; "+
			"for a verifier that takes only one, such as cosign or OpenSSL, create a key with --custody shared", n)
		if view.Summary != nil && lifecycle.Purpose(s.String("purpose")).SignsBytes() {
			view.Summary.Warn(fmt.Sprintf("Each of %d nodes signs with its own key pair. A verifier that takes only one public key, "+
				"such as OpenSSL or cosign, needs a key with --custody shared.", n))
		}
	}
	if s.IsText() && !s.Bool("show") {
		return nil
	}
	return s.Print(output.View{Text: "\n" + string(pem)})
}

// firstUse returns the command with which to try a new key.
func firstUse(name string, purpose lifecycle.Purpose) output.Step {
	switch {
	case purpose.SignsTokens():
		return output.Step{Label: "Sign a JWT", Command: "chancery jwt sign " + name + " --claims FILE"}
	case purpose == lifecycle.ForSSH:
		return output.Step{Label: "Export it for sshd", Command: "chancery key export " + name}
	case purpose.SignsBytes():
		return output.Step{Label: "Sign a file", Command: "chancery sign " + name + " --in FILE --out FILE.sig"}
	}
	return output.Step{}
}

// checkNewKey reports missing fields before the request is sent.
func checkNewKey(k *wire.CreateKey) error {
	if err := lifecycle.CheckName("key", k.Name); err != nil {
		return cmdutil.Usagef("%v", err)
	}
	if _, err := lifecycle.ParsePurpose(string(k.Purpose)); err != nil {
		return cmdutil.InvalidValueError("purpose", k.Purpose, creatablePurposes)
	}
	if k.Sharing == nil || k.Sharing.PublicKey == nil { // an existing key determines its own size
		if k.Alg.IsRSA() && k.Bits == 0 {
			k.Bits = lifecycle.DefaultRSABits
		}
		if err := lifecycle.CheckAlgorithm(k.Alg, k.Bits); err != nil {
			return cmdutil.Usagef("--alg: %v", err)
		}
	}
	if k.Purpose == lifecycle.ForTimestamp && k.Issuer == "" && (k.Sharing == nil || k.Sharing.Chain == nil) {
		return cmdutil.Usagef("a timestamp key requires --issuer NAME; to list issuers: chancery issuer list")
	}
	if (k.Custody == lifecycle.Singleton) != (k.Node != "") {
		return cmdutil.Usagef("--custody singleton and --node must be used together")
	}
	return nil
}

// sameKey implements --if-absent: the existing key must have the requested properties.
func sameKey(s *cmdutil.Session, c *client.Client, want wire.CreateKey) error {
	k, err := c.Key(s.Ctx, want.Name)
	if err != nil {
		return err
	}
	if k.Purpose != want.Purpose || k.Alg != want.Alg || k.Bits != want.Bits || k.Issuer != want.Issuer {
		return wire.Errorf(wire.AlreadyExists, "key %s already exists with purpose %s and algorithm %s; key names cannot be reused", k.Name, k.Purpose, k.Alg).WithHint("choose another name")
	}
	if want.Custody == lifecycle.Shared && k.Custody != lifecycle.Shared {
		return wire.Errorf(wire.AlreadyExists, "key %s already exists with %s custody", k.Name, k.Custody).
			WithHint("chancery key rotate %s --custody shared", k.Name)
	}
	s.Receiptf("key %s exists", k.Name)
	view := keyView(k)
	view.Summary = &output.Summary{Status: output.Done, Sentence: "Key " + k.Name + " already exists. Nothing was changed."}
	return s.Print(view)
}

func bitsFlag() cmdutil.Flag {
	return cmdutil.Int("bits", "generate an RSA key of `N` bits, from 2048 to 4096", 0).DefaultText("3072")
}
