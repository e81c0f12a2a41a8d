package consumercmd

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdConsumer returns the consumer command group.
func NewCmdConsumer() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "consumer",
		Category: cmdutil.CategoryKeys,
		Summary:  "register verifiers and track which public keys they have loaded",
		Description: `
			A consumer is a service that verifies a key's signatures and is registered with
			Chancery. It reports which public keys it has loaded. By default, a rotation waits until
			every consumer has loaded the new public keys.`,
		Subcommands: []*cmdutil.Command{
			newCmdConsumerRegister(),
			newCmdConsumerList(),
			newCmdConsumerShow(),
			newCmdConsumerEnrol(),
			newCmdConsumerConfirm(),
			newCmdConsumerRun(),
			newCmdConsumerRetire(),
			newCmdConsumerWaive(),
		},
	}
}

func newCmdConsumerShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show a registered verifier and the public keys that it has loaded",
		Examples: []string{"chancery consumer show eu"},
		Complete: []cmdutil.Completer{consumerNames},
		Run:      showConsumer,
	}
}

func newCmdConsumerRetire() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "retire",
		Args:    "NAME",
		Summary: "unregister a verifier so that rotations no longer wait for it",
		Description: `
			With --instance, the verifier stays registered. Revocations stop waiting for that machine
			and list it as excused, until it reports again.`,
		Examples: []string{
			"chancery consumer retire eu --comment 'the region was closed'",
			"chancery consumer retire eu --instance web-02 --comment scrapped",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("instance", "retire only the machine `NAME`"),
			cmdutil.CommentFlag(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{consumerNames},
		Mutates:  true,
		Sentence: "Retired consumer {name}",
		Run:      runConsumerRetire,
	}
}

func runConsumerRetire(s *cmdutil.Session) error {
	r := wire.RetireConsumer{Comment: s.String("comment")}
	if s.IsSet("instance") {
		r.Instance = new(s.String("instance"))
		s.Sentence, s.Object = "Retired machine {name}", *r.Instance+" of consumer "+s.Arg(0)
	}
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).RetireConsumer, r))
}

func newCmdConsumerRegister() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "register",
		Args:    "NAME",
		Summary: "register a verifier and print its one-time enrollment token",
		Description: `
			Specify both --owner and --key, unless you are updating a registered verifier.

			With --jwt, the verifier logs in with a JWT, such as a pod's service account token, and gets
			no enrollment token. That also requires the permission principal.write and its approvals.
			The rules replace any earlier ones, and must not overlap those of another principal.

			With --probe-as, the cluster issues certificates or JWTs for that name to the verifier's
			probe, and uses them to test revocations. They are real credentials, and work at every service
			that trusts the key. You must be allowed to request them yourself, and the approvals of
			principal.write apply. The same holds for --again, --jwt and a new --key while the verifier
			has a test identity.

			--replace and --again keep the test identity. If you change one of its names, the verifier
			must enroll again. To remove it, pass --probe-as ''. The other --probe options take '' too.`,
		Examples: []string{
			"chancery consumer register eu --owner web@example.com --key web --out eu.enrollment",
			"chancery consumer register intranet --owner ops@example.com --key corp --probe-as chancery-probe --out intranet.token",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Text("owner", "record `OWNER` as the person or team responsible for the consumer"),
			cmdutil.StringSlice("key", "register the consumer as a verifier of `KEY`").Complete(cmdutil.KeyNames),
			cmdutil.Text("contact", "record the `ADDRESS` to contact if this verifier blocks a rotation").AllowEmpty(),
			cmdutil.Enum("class", "use `CLASS` to choose whether rotations wait for this verifier", lifecycle.ConsumerClasses...).
				Lenient().DefaultText("required").
				Explain(map[string]string{
					string(lifecycle.Required): "rotations wait until the consumer has loaded the new keys",
					string(lifecycle.Advisory): "rotations do not wait, but Chancery logs an event if the consumer stops reporting its keys",
					string(lifecycle.Observer): "rotations do not wait; the consumer only appears in reports",
				}),
			cmdutil.Int("expect", "make rotations wait until `N` of this verifier's machines have loaded the new keys", 0).DefaultText("1"),
			cmdutil.String("lifetime", "expire the verifier's report of its loaded keys after `DURATION`").DefaultText("24h"),
			cmdutil.Bool("ephemeral", "stop counting a machine when its report expires; use for pods and other short-lived machines"),
			cmdutil.StringSlice("jwt", "accept reports with JWTs that match `RULE`, such as 'k8s sub=system:serviceaccount:shop:api'"),
			cmdutil.String("probe-as", "let the probe log in as `NAME`: a common name, an SSH login or a JWT subject without privileges").AllowEmpty(),
			cmdutil.StringSlice("probe-dns", "add the DNS `NAME` to the probe's certificates").AllowEmpty(),
			cmdutil.StringSlice("probe-uri", "add `URI` to the probe's certificates").AllowEmpty(),
			cmdutil.String("probe-audience", "issue the probe's JWTs for `AUDIENCE`; required with --probe-as for a JWT key").AllowEmpty(),
			cmdutil.String("probe-issuer", "set the iss claim of the probe's JWTs to `ISSUER`").AllowEmpty().DefaultText("that of the key's policy"),
			cmdutil.Bool("clients-only", "record that the verifier checks the certificates of clients, and never those of servers"),
			cmdutil.Bool("no-probe", "record that no probe exists for this kind of verifier"),
			cmdutil.String("accept-enrolment", "let the enrollment with `DIGEST` use the test identity; consumer enrol prints it if changes must be signed"),
			cmdutil.OutputFile("out", "write the enrollment token to a new `FILE` with mode 0600").DefaultText("stdout"),
			cmdutil.Bool("replace", "update an existing consumer; settings that you omit keep their current values"),
			cmdutil.Bool("again", "update an existing consumer and create a new enrollment token"),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Mutates:  true,
		Sentence: "Registered consumer {name}",
		Run:      registerConsumer,
	}
}

func registerConsumer(s *cmdutil.Session) error {
	r := wire.RegisterConsumer{Name: s.Arg(0), Owner: s.String("owner"), Contact: s.String("contact"), Class: lifecycle.ConsumerClass(s.String("class")),
		Expect: s.Int("expect"), Keys: s.StringSlice("key"), Enrol: s.Bool("again"), Ephemeral: s.Bool("ephemeral")}
	change := s.Bool("replace") || r.Enrol
	var err error
	if r.Lifetime, err = s.Milliseconds("lifetime"); err != nil {
		return err
	}
	if !change && (r.Owner == "" || len(r.Keys) == 0) {
		return cmdutil.Usagef("a new consumer requires --owner and --key, such as --owner team@example.com --key ci")
	}
	if change {
		s.Sentence = "Updated consumer {name}"
	}
	if s.IsSet("jwt") {
		return registerWithJWT(s, r)
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	opts := operation.WaitOptions(s, s.String("wait"))
	file, err := cmdutil.NewSecretFile(s.String("out"))
	if err != nil {
		return err
	}
	defer file.Close()
	reg, err := register(s, c, &r, change, opts)
	if err == nil && reg.EnrolmentToken == "" && (r.Enrol || !change) && reg.Reached != "" && s.RequestID() == "" {
		r.Enrol = true // the first answer was lost, and the enrolment token with it
		reg, err = register(s, c, &r, true, opts)
	}
	return registered(s, &r, reg, err, file)
}

// register registers a consumer, or changes one that is registered. It completes r with the settings that
// the command line omits.
func register(s *cmdutil.Session, c *client.Client, r *wire.RegisterConsumer, change bool, opts []client.Option) (*wire.ConsumerRegistration, error) {
	if !change {
		if err := setProbeOptions(s, r, new(wire.ConsumerView)); err != nil {
			return nil, err
		}
		return c.RegisterConsumer(s.Ctx, *r, opts...)
	}
	now, err := c.Consumer(s.Ctx, r.Name, client.Consistency(wire.Linearizable))
	if err != nil {
		return nil, err
	}
	keepRegistered(r, now)
	if !s.IsSet("ephemeral") {
		r.Ephemeral = now.Ephemeral
	}
	if err := setProbeOptions(s, r, now); err != nil {
		return nil, err
	}
	if now.TestIdentity != nil && r.TestIdentity == nil {
		s.Sentence = "Updated consumer {name} to remove its test identity and start revoking any test certificates"
	}
	return c.ChangeConsumer(s.Ctx, r.Name, *r, append(opts, client.IfMatch(now.Revision), client.BasedOn(now))...)
}

// keepRegistered fills in the fields that the command line omits from the existing
// registration.
func keepRegistered(r *wire.RegisterConsumer, now *wire.ConsumerView) {
	r.Owner, r.Contact, r.Class = cmp.Or(r.Owner, now.Owner), cmp.Or(r.Contact, now.Contact), lifecycle.ConsumerClass(cmp.Or(string(r.Class), string(now.Class)))
	r.Expect = cmp.Or(r.Expect, now.Expect)
	r.Lifetime = cmp.Or(r.Lifetime, now.Lifetime)
	if len(r.Keys) == 0 {
		for _, k := range now.Keys {
			r.Keys = append(r.Keys, k.Key)
		}
	}
}

// registered writes the enrolment token to its file. The token is shown only once.
func registered(s *cmdutil.Session, r *wire.RegisterConsumer, reg *wire.ConsumerRegistration, err error, file *cmdutil.SecretFile) error {
	if err != nil {
		return err
	}
	if reg.EnrolmentToken == "" {
		return operation.Finish(s, &reg.Operation, nil, "")
	}
	if out := s.String("out"); file != nil {
		if err := file.Write(reg.EnrolmentToken, "chancery consumer register "+s.Arg(0)+" --again --out FILE"); err != nil {
			return err
		}
		s.Receiptf("the enrolment token is in %s and can be used once, until %s: chancery consumer enrol %s --enrolment %s%s", out, output.Time(reg.EnrolmentExpiresAt), s.Arg(0), shell.Quote(out), enrolOutput(r))
		return operation.FinishWith(s, func(op *wire.Operation) error {
			v := operation.Result(s, op)
			addEnrolment(r, v.Summary, reg, out)
			return s.Print(v)
		}, &reg.Operation, nil, "")
	}
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
		return s.Print(output.View{Value: reg})
	}
	summary := operation.Result(s, &reg.Operation).Summary
	addEnrolment(r, summary, reg, "")
	s.Announce(summary)
	if !s.ReplacesReceipts() {
		s.Warn(reg.Warnings)
	}
	s.Receiptf("use this enrolment token once, before %s, on the verifier's machine: chancery consumer enrol %s%s", output.Time(reg.EnrolmentExpiresAt), s.Arg(0), enrolOutput(r))
	return s.WriteFile("-", []byte(reg.EnrolmentToken+"\n"), 0)
}

// addEnrolment explains how to use the enrolment token. file is empty if the token was printed.
func addEnrolment(r *wire.RegisterConsumer, summary *output.Summary, reg *wire.ConsumerRegistration, file string) {
	name := r.Name
	summary.AddSentence("The enrollment token works once, and expires " + output.Relative(reg.EnrolmentExpiresAt.Time()) + ".")
	summary.AddField("Enrollment token", file)
	command := "chancery consumer enrol " + name
	if file != "" {
		command += " --enrolment " + shell.Quote(file)
	}
	summary.ReplaceNext(output.Step{Label: "On its machine, run", Command: command + contextOutput(r)})
}

// enrolOutput returns the output flags that a receipt suggests for consumer enrol.
func enrolOutput(r *wire.RegisterConsumer) string {
	if r.TestIdentity == nil {
		return " --out TOKENFILE"
	}
	return contextOutput(r)
}

// contextOutput returns the flags with which consumer enrol writes a context file.
func contextOutput(r *wire.RegisterConsumer) string {
	// The probe of a JWT key needs no private key.
	if r.TestIdentity == nil || (r.TestIdentity.Audience != "" && len(r.Keys) == 1) {
		return " --context-out " + r.Name + ".context"
	}
	return " --probe-key --context-out " + r.Name + ".context"
}

func newCmdConsumerList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list registered verifiers and other clients that fetch public keys",
		Examples: []string{"chancery consumer list"},
		Flags: []cmdutil.Flag{
			cmdutil.String("key", "list only the consumers of `KEY`").Complete(cmdutil.KeyNames),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: listConsumers,
	}
}

func listConsumers(s *cmdutil.Session) error {
	limit := s.Int("limit")
	if limit <= 0 {
		limit = wire.MaxListLimit
	}
	l, err := cmdutil.Call(s, (*client.Client).Consumers, client.Page(limit, s.String("cursor")), client.Query(wire.QueryKey, s.String("key")))
	if err != nil {
		return err
	}
	s.Warn(l.Warnings)
	v := output.View{Value: l, Header: []string{"CONSUMER", "CLASS", "OWNER", "KEY", "HAVE", "EXPECT", "STATE", "LAST SEEN", "TRUST"}}
	for _, x := range l.Items {
		v.Names = append(v.Names, x.Name)
		for _, k := range x.Keys {
			v.Rows = append(v.Rows, []string{x.Name, string(x.Class), x.Owner, k.Key, fmt.Sprint(k.Confirmed), fmt.Sprint(k.Expect), consumerState(&x, &k, s.IsText()), output.Time(k.LastSeenAt), trustText(k.Trust)})
		}
	}
	for _, x := range l.Shadow { // unregistered consumers: they have only an address, which no command accepts
		v.Rows = append(v.Rows, []string{output.OrDash(""), "not registered", output.OrDash(x.Agent), output.OrDash(x.Key), "-", "-", fmt.Sprintf("%d fetches from %s", x.Fetches, x.Address), output.Time(x.LastAt), string(wire.TrustUnknown)})
	}
	return s.PrintPage(v, l.Next)
}

// consumerState tells whether a consumer has the current public keys. People read "confirmed" as "safe",
// so a terminal shows that word only if the consumer is also known to have the revocations.
func consumerState(c *wire.ConsumerView, k *wire.ConsumerKey, terminal bool) string {
	switch {
	case c.RetiredAt != 0:
		return "retired"
	case k.Confirmed >= k.Expect && k.UnprovenAlgorithm == "" && k.FailedProbes == 0 && k.Trust != wire.TrustRevoked:
		if terminal && k.Trust != wire.TrustLoaded && k.Trust != wire.TrustTested {
			return "has the keys"
		}
		return "confirmed"
	case k.Lapsed:
		return "lapsed"
	case k.LastSeenAt != 0:
		return "behind"
	}
	return "never seen"
}

// trustText shows the missing state from an older node as unknown.
func trustText(state wire.TrustState) string { return string(cmp.Or(state, wire.TrustUnknown)) }

func trustWithDetail(state wire.TrustState, detail string) string {
	switch {
	case state == "":
		return trustText(state) + " (the node runs an older release: use chancery report revocations --verifiers)"
	case detail == "":
		return string(state)
	}
	return fmt.Sprintf("%s (%s)", state, detail)
}

func showConsumer(s *cmdutil.Session) error {
	found, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Consumer, s.Arg(0)))
	if err != nil {
		return err
	}
	defer s.Warn(found.Warnings)
	return s.Print(consumerView(found, s.IsText()))
}

// shortDigestLength is enough to tell the trust sets of a key apart.
const shortDigestLength = 20

func digestText(digest string, terminal bool) string {
	if terminal && len(digest) > shortDigestLength {
		return digest[:shortDigestLength] + "..."
	}
	return digest
}

func consumerView(x *wire.ConsumerView, terminal bool) output.View {
	machineTrust, overallTrust := "  trust", "trust"
	if terminal {
		machineTrust, overallTrust = "  machine state", "overall trust"
	}
	v := output.View{Value: x, Names: []string{x.Name}}
	v.AddField("consumer", x.Name)
	v.AddField("class", string(x.Class))
	v.AddField("owner", x.Owner)
	v.AddField("contact", x.Contact)
	v.AddField("confirmations live", x.Lifetime.String())
	if x.Ephemeral {
		v.AddField("ephemeral", "true")
	}
	addProbeOptions(&v, x)
	if x.EnrolmentExpiresAt != 0 {
		v.AddField("enrolment", "waits until "+output.Time(x.EnrolmentExpiresAt))
	}
	if x.RetiredAt != 0 {
		v.AddField("retired", output.Time(x.RetiredAt)+" by "+string(x.RetiredBy))
	}
	for _, k := range x.Keys {
		v.AddField("key "+k.Key, fmt.Sprintf("%s: %d of %d instances have %s", consumerState(x, &k, terminal), k.Confirmed, k.Expect, digestText(k.Digest, terminal)))
		if k.FailedProbes > 0 {
			v.AddField("  failed probes", fmt.Sprintf(failedProbesText(terminal), k.FailedProbes))
		}
		v.AddField("  unproven algorithm", string(k.UnprovenAlgorithm))
		for _, i := range k.Instances {
			state := "until " + output.Time(i.ExpiresAt)
			if i.LapsedAt != 0 {
				state = "lapsed " + output.Time(i.LapsedAt)
			}
			if i.RetiredAt != 0 {
				state = "retired " + output.Time(i.RetiredAt)
			}
			if i.Weak {
				state += ", known from its fetches only"
			}
			v.AddField("instance "+i.Instance, fmt.Sprintf("%s, %d kids, %d proven, %s", digestText(i.Digest, terminal), len(i.KIDs), len(i.Proven), state))
			addProbeResults(&v, i, terminal)
			if i.Trust != "" {
				detail := i.TrustDetail
				if terminal && i.Trust == x.Trust && strings.Contains(x.TrustDetail, detail) {
					detail = "" // the last line has it
				}
				v.AddField(machineTrust, trustWithDetail(i.Trust, detail))
			}
		}
	}
	for _, w := range x.Waivers {
		v.AddField("waiver", fmt.Sprintf("gate %s of %s version %d until %s by %s: %s", w.Gate, w.Key, w.Version, output.Time(w.Until), w.By, w.Comment))
	}
	v.AddField(overallTrust, trustWithDetail(x.Trust, x.TrustDetail))
	return v
}

func newCmdConsumerEnrol() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "enrol",
		Args:    "NAME",
		Summary: "exchange a one-time enrollment token for a verifier's API token",
		Description: `
			Run this command on the verifier's machine. It writes the API token to the --out file.
			In later commands, pass that file with --token-file. Alternatively, --context-out writes a
			file that also has the addresses and the CA bundle.

			If the verifier has a test identity and its probe must log in with a certificate, add
			--probe-key. The context file then also has the probe's private key, so copy the same file
			to each of the verifier's machines. A new probe key replaces the previous one.`,
		Examples: []string{
			"chancery consumer enrol eu --enrolment eu.enrollment --out eu.token",
			"chancery consumer enrol eu --enrolment eu.enrollment --context-out eu.context",
			"chancery consumer enrol intranet --enrolment intranet.token --probe-key --context-out intranet.context",
		},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("enrolment", "read the enrollment token from `FILE`, or - for stdin").Default("-"),
			cmdutil.OutputFile("out", "write the API token to a new `FILE` with mode 0600; required without --context-out"),
			cmdutil.ContextOutFlag(),
			cmdutil.Bool("probe-key", "generate the private key of the test identity, and write it to the --context-out file"),
			cmdutil.Text("label", "label the API token with `TEXT`").AllowEmpty().DefaultText("the host name"),
		},
		Complete: []cmdutil.Completer{consumerNames},
		Mutates:  true,
		Sentence: "Enrolled this machine as consumer {name}",
		Run:      enrolConsumer,
	}
}

func enrolConsumer(s *cmdutil.Session) error {
	if !s.IsSet("out") && !s.IsSet("context-out") {
		return cmdutil.Usagef("chancery consumer enrol requires --out FILE or --context-out FILE")
	}
	if s.Bool("probe-key") && !s.IsSet("context-out") {
		return cmdutil.Usagef("--probe-key requires --context-out FILE")
	}
	b, err := s.ReadFile(s.String("enrolment"), maxEnrolment)
	if err != nil {
		return err
	}
	secret, err := userinput.Token(s.String("enrolment"), b)
	if err != nil {
		return err
	}
	label := s.String("label")
	if label == "" {
		if label, err = os.Hostname(); err != nil {
			return cmdutil.Usagef("cannot determine the host name: specify --label")
		}
	}
	// Enrolment needs no credential, and a configured one may belong to somebody else.
	s.Profile.Cert, s.Profile.CertKey, s.Profile.TokenFile = "", "", ""
	request := wire.Enrol{EnrolmentToken: secret, Label: label}
	if s.IsSet("context-out") {
		file, err := s.CreateContextFile()
		if err != nil {
			return err
		}
		defer file.Close()
		enrol := sendEnrolment
		if s.Bool("probe-key") {
			enrol = withNewProbeKey(file)
		}
		return enrolInto(s, enrol, request, file.Write, "Context file", s.String("context-out"))
	}
	_, file, err := s.PrepareSecret()
	if err != nil {
		return err
	}
	defer file.Close()
	if file != nil {
		return enrolInto(s, sendEnrolment, request, file.Write, "Token file", s.String("out"))
	}
	e, err := sendEnrolment(s, request)
	if err != nil {
		return err
	}
	announceEnrolment(s, enrolledSummary(s, e), e)
	return s.WriteFile("-", []byte(e.Token+"\n"), 0)
}

// An enroller sends an enrolment request.
type enroller func(*cmdutil.Session, wire.Enrol) (*wire.Enrolled, error)

// sendEnrolment adds a warning if an admin must accept the enrolment. It computes the digest from what this
// machine has, because the node may be lying.
func sendEnrolment(s *cmdutil.Session, request wire.Enrol) (*wire.Enrolled, error) {
	publicKey, err := base64.StdEncoding.DecodeString(request.ProbeKey)
	if err != nil {
		return nil, err
	}
	e, err := s.Conn.EnrolConsumer(s.Ctx, s.Arg(0), request, s.ChangeOptions()...)
	if err == nil && e.Pending {
		hash := sha256.Sum256([]byte(e.Token))
		e.Warnings = append(e.Warnings, fmt.Sprintf("this cluster requires signed changes, so the probe cannot log in until an admin runs: "+
			"chancery consumer register %s --replace --accept-enrolment %x", s.Arg(0), lifecycle.EnrolmentDigest(hash[:], publicKey)))
	}
	return e, err
}

func announceEnrolment(s *cmdutil.Session, summary *output.Summary, e *wire.Enrolled) {
	s.Announce(summary)
	s.Warn(e.Warnings)
}

// enrolInto sends the request, and passes the token to write. label and path describe the file.
func enrolInto(s *cmdutil.Session, enrol enroller, request wire.Enrol, write func(token, undo string) error, label, path string) error {
	e, err := enrol(s, request)
	if err != nil {
		return err
	}
	if err := write(e.Token, "create another enrolment token: chancery consumer register "+s.Arg(0)+" --again"); err != nil {
		return err
	}
	e.Token = "" // it is only in the file
	summary := enrolledSummary(s, e)
	summary.AddField(label, path)
	announceEnrolment(s, summary, e)
	s.Receiptf("enrolled as %s for %s until %s; the token is in %s", e.Consumer, strings.Join(e.Keys, ", "), output.Time(e.ExpiresAt), path)
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
		return s.Print(output.View{Value: e})
	}
	return nil
}

func enrolledSummary(s *cmdutil.Session, e *wire.Enrolled) *output.Summary {
	summary := s.Summary(e.Consumer + " of " + output.List(e.Keys))
	summary.AddSentence("Its token expires " + output.Relative(e.ExpiresAt.Time()) + ".")
	return summary
}

// maxEnrolment is far more than a token needs.
const maxEnrolment = 4 << 10

func newCmdConsumerWaive() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "waive",
		Args:    "NAME",
		Summary: "let a rotation continue without waiting for one verifier",
		Examples: []string{
			"chancery consumer waive eu --key web --version 2 --comment 'the region is down'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("key", "unblock the rotation of `KEY`").Required().Complete(cmdutil.KeyNames),
			cmdutil.Uint64("version", "let key version `N` be activated or withdrawn without waiting for this verifier").Required(),
			cmdutil.Enum("gate", "stop waiting for this verifier before the rotation step `GATE`", lifecycle.Gates...).
				Lenient().Default(string(lifecycle.GateActivate)),
			cmdutil.String("for", "keep the waiver in effect for `DURATION`").DefaultText("7d"),
			cmdutil.CommentFlag().Required(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{consumerNames},
		Mutates:  true,
		Sentence: "Waived the wait for consumer {name}",
		Run:      waiveConsumer,
	}
}

func waiveConsumer(s *cmdutil.Session) error {
	w := wire.WaiveConsumer{Key: s.String("key"), Version: s.Uint64("version"), Gate: lifecycle.Gate(s.String("gate")), Comment: s.String("comment")}
	var err error
	if w.For, err = s.Milliseconds("for"); err != nil {
		return err
	}
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).WaiveConsumer, w))
}

var consumerNames = cmdutil.RequestCompleter((*client.Client).Consumers, func(l *wire.ConsumerList) (names []string) {
	for _, c := range l.Items {
		names = append(names, c.Name)
	}
	return names
})
