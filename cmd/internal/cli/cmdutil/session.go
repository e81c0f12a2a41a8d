package cmdutil

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/sso"
	"github.com/chancery-project/chancery/transport/wire"
)

const defaultTimeout = time.Minute

// notConfirmed is the code of a change that the user has declined.
const notConfirmed wire.Code = "not_confirmed"

// Session is one execution of a command: its arguments, its streams, and the cluster that it
// talks to.
type Session struct {
	*cli.Context
	Ctx         context.Context
	cancel      context.CancelFunc
	In          io.Reader
	Out, ErrOut io.Writer
	Format      string
	Timeout     time.Duration
	Profile     config.Context     // the cluster and the caller's credentials
	TokenSource client.TokenSource // replaces the token in Profile; nil = none
	Conn        *client.Client
	Sentence    Sentence // of the command; one that does several things may replace it
	Object      string   // replaces the first argument as {name} in the summary of an operation
	text        textOutput
	warnings    warningLog
	sent        *response // of the current selection; see ForEachSelection
	flags       []Flag
	identity    []byte       // content of --identity, which may be a pipe
	aged        atomic.Bool  // the user was told that the answer may be old
	position    seenPosition // of Conn, when it was last loaded or saved
	responded   atomic.Bool
	longRunning bool // NoTimeout was called

	stopFollowing func() // set by FollowMembers
}

func newSession(c *cli.Context, flags []Flag, extraFormats ...string) (*Session, error) {
	s := &Session{Context: c, flags: flags, In: c.App.Reader, Out: c.App.Writer, ErrOut: c.App.ErrWriter}
	p, err := findCluster(c)
	if err != nil {
		return nil, err
	}
	s.Profile = p
	formats := slices.Concat(output.Formats, extraFormats)
	chosen := ChosenFormat(c)
	if s.Format = cmp.Or(chosen, output.FormatTable); !slices.Contains(formats, s.Format) {
		return nil, Usagef("unknown output format %q: choose one of %s", s.Format, strings.Join(formats, ", "))
	}
	if s.Format == output.FormatText {
		s.Format = output.FormatTable
	}
	s.text.stdout, s.text.stderr = TextTerminal(chosen, s.Out, s.Out), TextTerminal(chosen, s.Out, s.ErrOut)
	if s.Timeout, err = timeLimit(c); err != nil {
		return nil, err
	}
	s.Ctx, s.cancel = context.WithTimeout(c.Context, s.Timeout)
	return s, nil
}

// timeLimit is the longest time for the command. Days are understood as in other flags.
func timeLimit(c *cli.Context) (time.Duration, error) {
	name, text := "--timeout", c.String("timeout")
	if !c.IsSet("timeout") {
		name, text = "CHANCERY_TIMEOUT", os.Getenv("CHANCERY_TIMEOUT")
		if text == "" {
			return defaultTimeout, nil
		}
	}
	d, err := ParseDuration(text)
	if err != nil {
		return 0, Usagef("%s: %v", name, err)
	}
	return cmp.Or(d, defaultTimeout), nil
}

func (s *Session) close() {
	s.cancel()
	if s.Conn == nil {
		return
	}
	if s.stopFollowing != nil {
		s.stopFollowing()
	}
	s.SavePosition()
	s.Conn.Close()
}

// NoTimeout removes the default time limit, for commands that run until they are stopped.
func (s *Session) NoTimeout() {
	s.longRunning = true
	_ = s.Flush() // the command's next output reports a closed stream
	if s.IsSet("timeout") {
		return
	}
	s.cancel()
	s.Ctx, s.cancel = context.WithCancel(s.Context.Context)
}

// SetTimeout replaces the default time limit.
func (s *Session) SetTimeout(d time.Duration) {
	if s.IsSet("timeout") {
		return
	}
	s.cancel()
	s.Timeout = d
	s.Ctx, s.cancel = context.WithTimeout(s.Context.Context, d)
}

// RestartTimeout grants the default time limit again. A command calls it after each page of a result
// that may have any size. An explicit --timeout still limits the whole command.
func (s *Session) RestartTimeout() {
	if !s.longRunning {
		s.SetTimeout(s.Timeout)
	}
}

// DialNode connects to a node; nil means TCP. Tests that run on a fake clock replace it.
var DialNode func(ctx context.Context, network, addr string) (net.Conn, error)

// ErrNoCluster is the usage error of a valid command line that has no cluster to connect to.
var ErrNoCluster = Usagef("no cluster is configured: set --addr or CHANCERY_ADDR, save a context (chancery context add), or start a local cluster: chancery dev")

// Client connects to the cluster that the flags, the environment or the context name.
func (s *Session) Client() (*client.Client, error) {
	if s.Conn != nil {
		return s.Conn, nil
	}
	conn, err := s.newClient(s.TokenSource)
	if err != nil {
		return nil, err
	}
	s.anchor(conn)
	s.Conn = conn
	return conn, nil
}

// ClientWithToken returns a second client, which authenticates with another token and sees every change
// that the session's client has seen. The caller must close it.
func (s *Session) ClientWithToken(bearer client.Bearer) (*client.Client, error) {
	first, err := s.Client()
	if err != nil {
		return nil, err
	}
	conn, err := s.newClient(func(context.Context) (client.Bearer, error) { return bearer, nil })
	if err != nil {
		return nil, err
	}
	if epoch, index := first.Seen(); epoch > 0 {
		conn.Anchor(epoch, index)
	}
	return conn, nil
}

// newClient connects with the session's profile. If source is nil, the profile also provides the token.
func (s *Session) newClient(source client.TokenSource) (*client.Client, error) {
	if len(s.Profile.Addrs) == 0 {
		return nil, ErrNoCluster
	}
	level := slog.LevelError
	if s.Bool("verbose") {
		level = slog.LevelDebug
	}
	cfg := client.Config{
		Addrs: s.Profile.Addrs, Public: s.Profile.Public, CAFile: s.Profile.CA, CacheDir: memberCacheDir(), AllNodes: s.Profile.SavedAddrs,
		CertFile: s.Profile.Cert, KeyFile: s.Profile.CertKey, TokenFile: s.Profile.TokenFile, TokenSource: source,
		SignAs: s.signAs(), FallbackKey: s.storedKey(),
		Timeout: s.Timeout, Patience: readPatience, Stale: s.Bool("stale"), OnAnswer: s.onResponse, OnRecovery: s.onRecovery, Dial: DialNode,
		Logger: slog.New(slog.NewTextHandler(s.ErrOut, &slog.HandlerOptions{Level: level})),
	}
	if cfg.TokenSource == nil {
		cfg.TokenSource = s.ContextFileToken()
	}
	sso.Configure(&cfg)
	conn, err := client.New(cfg)
	if err != nil {
		return nil, explainCAFlag(err, cfg.CAFile)
	}
	return conn, nil
}

// explainCAFlag adds a hint if --ca seems to name an issuer, as it does in other tools.
func explainCAFlag(err error, ca string) error {
	if _, errStat := os.Stat(ca); errStat == nil || ca == "" || strings.ContainsAny(ca, `./\`) {
		return err
	}
	return &Error{Cause: err, ErrorInfo: ErrorInfo{Hint: "--ca is the file that verifies the cluster's TLS certificates; to select an issuer or key, see the command's --help"}}
}

// RequestID returns the id of a request that is to be repeated, "" for a new request.
func (s *Session) RequestID() string {
	return cmp.Or(s.String("request-id"), os.Getenv("CHANCERY_REQUEST_ID"))
}

// ChangeOptions returns the options of a change: its request id, --plan and --break-glass.
func (s *Session) ChangeOptions(more ...client.Option) []client.Option {
	if id := s.RequestID(); id != "" {
		more = append(more, client.WithRequestID(id))
	}
	if s.Bool("plan") {
		more = append(more, client.Plan())
	}
	if why := s.String("break-glass"); why != "" {
		more = append(more, client.BreakGlass(why))
	}
	return more
}

// Arg returns argument n, "" if it is missing.
func (s *Session) Arg(n int) string { return s.Args().Get(n) }

// Notef writes a message for people to stderr. With -o json or yaml, it writes only warnings.
func (s *Session) Notef(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	switch {
	case strings.HasPrefix(text, warningPrefix):
		s.Warn([]string{text})
	case s.Format != output.FormatJSON && s.Format != output.FormatYAML:
		s.printNote(output.Info, text)
	}
}

// Interactive reports whether a person can be asked.
func (s *Session) Interactive() bool { return IsTerminal(s.In) }

// IsTerminal reports whether stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Confirm asks before a change that cannot be undone. The user has to type the name, because
// "y" is typed too easily.
func (s *Session) Confirm(what, name string) error {
	if s.Bool("yes") || s.Bool("plan") {
		return nil
	}
	if !s.Interactive() {
		return Usagef("%s: add --yes to confirm", what)
	}
	if err := s.Flush(); err != nil {
		return err
	}
	s.printHeldWarnings()
	fmt.Fprintf(s.ErrOut, "%s. Type %q to confirm: ", output.Sanitize(what), output.Sanitize(name))
	defer s.PauseTimeout()()
	var typed string
	if _, err := fmt.Fscanln(s.In, &typed); err != nil || typed != name {
		return &wire.Error{Code: notConfirmed, Message: "not confirmed: nothing was changed"}
	}
	return nil
}

// LeaderTimeout is how long a command that takes a right away looks for a leader. An election
// takes less. Without a quorum there are other ways to stop a key, and the error names them.
const LeaderTimeout = 10 * time.Second
