package authcmd

import (
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdConsole returns the console command.
func NewCmdConsole() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "console",
		Category: cmdutil.CategoryAudit,
		Summary:  "open the read-only web console",
		Examples: []string{
			"chancery console",
			"chancery console --print",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("print", "print the login link instead of opening it; the link works once, within a minute"),
		},
		Run: console,
	}
}

func console(s *cmdutil.Session) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	in, err := c.OpenSession(s.Ctx)
	if err != nil {
		return err
	}
	var link string
	var failed []error
	for _, addr := range s.Profile.Addrs { // only the node that made a login code accepts it
		if link, err = c.ConsoleLink(s.Ctx, addr, in); err == nil {
			break
		}
		failed = append(failed, err)
	}
	if link == "" {
		err := errors.Join(failed...)
		if wire.CodeOf(err) == wire.NotFound {
			return fmt.Errorf("the console is disabled on the configured nodes (console = false): %w", err)
		}
		return err
	}
	if s.Bool("print") || systemBrowser(link).Run() != nil {
		return s.Print(output.View{Value: map[string]string{"link": link}, Names: []string{link}, Text: link + "\n"})
	}
	s.Notef("opened the console in your browser until %s, as %s; to log out: chancery token revoke %s", output.Time(in.ExpiresAt), in.Principal, in.TokenID)
	return nil
}
