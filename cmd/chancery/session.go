package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/transport/wire"
)

const defaultTimeout = time.Minute

// session is one execution of a command: its arguments, its streams, and the cluster that it
// talks to.
type session struct {
	*cli.Context
	ctx      context.Context
	cancel   context.CancelFunc
	in       io.Reader
	out, err io.Writer
	format   string
	timeout  time.Duration
	profile  config.Context // the cluster and the caller's credentials
	conn     *client.Client
	aged     bool // the user was told that the answer may be old
}

func newSession(c *cli.Context) (*session, error) {
	if err := errors.Join(cleanTexts(c), spellWords(c)); err != nil {
		return nil, err
	}
	s := &session{Context: c, in: c.App.Reader, out: c.App.Writer, err: c.App.ErrWriter}
	p, err := findCluster(c)
	if err != nil {
		return nil, err
	}
	s.profile = p
	if s.format = cmp.Or(c.String("output"), os.Getenv("CHANCERY_OUTPUT"), formatTable); !slices.Contains(formats, s.format) {
		return nil, usagef("unknown output %q: choose one of %s", s.format, strings.Join(formats, ", "))
	}
	if s.timeout, err = timeLimit(c); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithTimeout(c.Context, s.timeout)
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
	d, err := parseDuration(text)
	if err != nil {
		return 0, usagef("%s: %v", name, err)
	}
	return cmp.Or(d, defaultTimeout), nil
}

func (s *session) close() {
	s.cancel()
	if s.conn == nil {
		return
	}
	if err := keepPosition(s.conn, s.profile); err != nil && s.Bool("verbose") {
		s.notef("chancery: %v", err)
	}
	s.conn.Close()
}

// noTimeout removes the default time limit, for commands that run until they are stopped.
func (s *session) noTimeout() {
	if s.IsSet("timeout") {
		return
	}
	s.cancel()
	s.ctx, s.cancel = context.WithCancel(s.Context.Context)
}

// setTimeout replaces the default time limit.
func (s *session) setTimeout(d time.Duration) {
	if s.IsSet("timeout") {
		return
	}
	s.cancel()
	s.timeout = d
	s.ctx, s.cancel = context.WithTimeout(s.Context.Context, d)
}

// dialNode connects to a node; nil means TCP. Tests that run on a fake clock replace it.
var dialNode func(ctx context.Context, network, addr string) (net.Conn, error)

// client connects to the cluster that the flags, the environment or the context name.
func (s *session) client() (*client.Client, error) {
	if s.conn != nil {
		return s.conn, nil
	}
	if len(s.profile.Addrs) == 0 {
		return nil, usagef("which cluster? Name it with --addr, CHANCERY_ADDR or a context (chancery context add), or start one: chancery dev")
	}
	level := slog.LevelError
	if s.Bool("verbose") {
		level = slog.LevelDebug
	}
	conn, err := client.New(client.Config{
		Addrs: s.profile.Addrs, Public: s.profile.Public, CAFile: s.profile.CA,
		CertFile: s.profile.Cert, KeyFile: s.profile.CertKey, TokenFile: s.profile.TokenFile,
		Timeout: s.timeout, Patience: readPatience, Stale: s.Bool("stale"), OnAnswer: s.tellAge, Dial: dialNode,
		Logger: slog.New(slog.NewTextHandler(s.err, &slog.HandlerOptions{Level: level})),
	})
	if err != nil {
		return nil, err
	}
	anchor(conn, s.profile)
	s.conn = conn
	return conn, nil
}

// givenRequestID returns the id of a request that is to be repeated, "" for a new request.
func (s *session) givenRequestID() string {
	return cmp.Or(s.String("request-id"), os.Getenv("CHANCERY_REQUEST_ID"))
}

// changeOptions returns the options of a change: its request id, --plan and --break-glass.
func (s *session) changeOptions(more ...client.Option) []client.Option {
	if id := s.givenRequestID(); id != "" {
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

// arg returns argument n, "" if it is missing.
func (s *session) arg(n int) string { return s.Args().Get(n) }

// notef writes a message for people to stderr. With -o json or yaml it writes nothing,
// because a program that reads stderr expects an error or nothing.
func (s *session) notef(format string, args ...any) {
	if s.format == formatJSON || s.format == formatYAML {
		return
	}
	fmt.Fprintln(s.err, plain(fmt.Sprintf(format, args...)))
}

// interactive reports whether a person can be asked.
func (s *session) interactive() bool { return isTerminal(s.in) }

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// confirm asks before a change that cannot be undone. The user has to type the name, because
// "y" is typed too easily.
func (s *session) confirm(what, name string) error {
	if s.Bool("yes") || s.Bool("plan") {
		return nil
	}
	if !s.interactive() {
		return usagef("%s: add --yes to do it without being asked", what)
	}
	fmt.Fprintf(s.err, "%s. Type %q to go on: ", plain(what), plain(name))
	var typed string
	if _, err := fmt.Fscanln(s.in, &typed); err != nil || typed != name {
		return &wire.Error{Code: "not_confirmed", Message: "not confirmed: nothing was done"}
	}
	return nil
}

func yesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask"}
}
