package authcmd

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/consolelink"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdConsole returns the console command.
func NewCmdConsole() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "console",
		Category: cmdutil.CategoryAudit,
		Summary:  "open the read-only web console",
		Description: `
			If the cluster has the setting tls_names, the link uses the first of those names, so
			that your browser needs only the root. Pass --addr to link to that address instead.`,
		Examples: []string{
			"chancery console",
			"chancery console --print",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("print", "print the login link instead of opening it; the link works once, within a minute"),
		},
		Sentence: "Opened the console in your browser as {name}",
		Run:      console,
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
			link = preferTLSName(s, c, addr, link)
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
	summary := s.Summary(in.Principal)
	summary.AddSentence("The session expires " + output.Relative(in.ExpiresAt.Time()) + ".")
	summary.Next = output.Step{Label: "To log out", Command: "chancery token revoke " + in.TokenID}
	s.Announce(summary)
	s.Receiptf("opened the console in your browser until %s, as %s; to log out: chancery token revoke %s", output.Time(in.ExpiresAt), in.Principal, in.TokenID)
	return nil
}

// preferTLSName moves a link from the node at addr to a name that the root covers. That name can lead
// to any node, which relays the login code. After an error, the original link still works.
func preferTLSName(s *cmdutil.Session, c *client.Client, addr, link string) string {
	var node string
	cluster, err := c.Cluster(s.Ctx, client.At(addr), client.OnAnswer(func(_ string, h http.Header) { node = h.Get(wire.HeaderNode) }))
	if err != nil || node == "" || len(cluster.Settings.TLSNames) == 0 {
		return link
	}
	u, err := url.Parse(link)
	if err != nil {
		return link
	}
	u.Fragment += consolelink.Tag(node)
	if !s.IsSet("addr") {
		u.Host = net.JoinHostPort(cluster.Settings.TLSNames[0], cmp.Or(u.Port(), "443"))
		s.Notef("if your browser cannot reach %s, run: chancery console --addr %s", u.Host, shell.Quote(addr))
	}
	return u.String()
}
