package consumercmd

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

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
	secret, err := readEnrolment(s.String("enrolment"), b)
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

// readEnrolment returns the enrollment token in a file, followed by its key if it came with one.
func readEnrolment(name string, b []byte) (string, error) {
	text, err := userinput.Text(name, b)
	if err == nil && strings.Contains(text, wire.EnrolmentKeyPrefix) {
		return strings.TrimSpace(text), nil
	}
	return userinput.Token(name, b)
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
		e.Warnings = append(e.Warnings, fmt.Sprintf("the enrollment was not signed with a key of its own, so the probe cannot log in until an admin runs: "+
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
