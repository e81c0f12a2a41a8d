package consumercmd

import (
	"cmp"
	"errors"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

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
			principal.write apply. The same holds for --again and --jwt while the verifier has a test
			identity. The identity is suspended while anyone who granted it may not request them.

			--replace and --again keep the test identity, and a new --key does not extend it. To extend
			it, or to replace a suspended one, pass --probe-as and its other names again. After that, or
			if you change a name, the verifier must enroll again. To remove the identity, pass
			--probe-as ''. The other --probe options take '' too.`,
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
			cmdutil.String("accept-enrolment", "let the enrollment with `DIGEST` use the test identity; consumer enrol prints it if the enrollment has no key"),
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
	if r.NewTestIdentity, err = setsTestIdentityAgain(s, c, r, now); err != nil {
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
		return errors.Join(s.Print(output.View{Value: reg}), operation.AwaitSecret(s, &reg.Operation))
	}
	summary := operation.Result(s, &reg.Operation).Summary
	addEnrolment(r, summary, reg, "")
	s.Announce(summary)
	if !s.ReplacesReceipts() {
		s.Warn(reg.Warnings)
	}
	s.Receiptf("use this enrolment token once, before %s, on the verifier's machine: chancery consumer enrol %s%s", output.Time(reg.EnrolmentExpiresAt), s.Arg(0), enrolOutput(r))
	return errors.Join(s.WriteFile("-", []byte(reg.EnrolmentToken+"\n"), 0), operation.AwaitSecret(s, &reg.Operation))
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
