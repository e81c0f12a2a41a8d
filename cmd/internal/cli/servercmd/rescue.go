//go:build !clientonly && !windows

package servercmd

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// rescueTime is how long the leader remembers the nodes that have confirmed a rescue.
const rescueTime = 15 * time.Minute

// NewCmdPrincipalRescue returns the principal rescue command.
func NewCmdPrincipalRescue() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "rescue",
		Summary: "create a new admin after all admin credentials are lost",
		Description: `
			You need root access to a majority of the voting nodes. On the first node, run the
			command with --out. It prints a code and waits. On the other nodes, run the command with
			--confirm and that code.`,
		Examples: []string{
			"chancery principal rescue --out admin",
			"chancery principal rescue --confirm 2b7x-k3qd-m5fa-77pe",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("out", "write the new admin's ca.pem, admin.crt and admin.key to a new directory `DIR`"),
			cmdutil.String("name", "call the new admin `NAME`").DefaultText("rescued-YYYYMMDD"),
			cmdutil.String("confirm", "approve a rescue started on another node, using the `CODE` printed there"),
			configFlag(),
			socketFlag(),
		},
		Sentence: "Created the admin {name}",
		Run:      rescuePrincipal,
	}
}

func rescuePrincipal(s *cmdutil.Session) error {
	if (s.String("out") == "") == (s.String("confirm") == "") {
		return cmdutil.Usagef("chancery principal rescue needs --out DIR on the first machine, or --confirm CODE on the others")
	}
	socket, err := adminSocket(s)
	if err != nil {
		return err
	}
	if code := s.String("confirm"); code != "" {
		now, err := daemon.ConfirmRescue(s.Ctx, socket, strings.ToLower(strings.TrimSpace(code)))
		if err != nil {
			return err
		}
		v := output.View{Value: now, Names: []string{now.Name}}
		v.AddField("admin", now.Name)
		v.AddField("agreed", strings.Join(now.By, ", "))
		v.AddField("created", output.YesNo(now.Done))
		v.Summary = s.Summary(now.Name)
		if !now.Done {
			v.Summary = &output.Summary{Status: output.Waiting,
				Sentence: fmt.Sprintf("Confirmed the new admin %s. %d of the required %d voters agree.", now.Name, len(now.By), now.Needs)}
			v.AddField("needs", fmt.Sprintf("%d voters", now.Needs))
		}
		return s.Print(v)
	}
	s.SetTimeout(rescueTime) // it waits for people
	name := cmp.Or(s.String("name"), "rescued-"+time.Now().UTC().Format("20060102"))
	err = daemon.Rescue(s.Ctx, socket, s.String("out"), name, func(code string, now authority.RescueState) {
		fmt.Fprintf(s.ErrOut, "%d of %d voters agree (%s). As root on another one: chancery principal rescue --confirm %s\n", len(now.By), now.Needs, strings.Join(now.By, ", "), code)
	})
	if err != nil {
		return err
	}
	v := output.View{Value: map[string]string{"principal": name, "credential": s.String("out")}, Names: []string{name}}
	v.AddField("principal", name)
	v.AddField("credential", s.String("out"))
	v.AddField("next", "revoke the admin whose credential is lost: chancery principal revoke NAME")
	v.Summary = s.Summary(name)
	v.Summary.AddField("Credential", s.String("out"))
	v.Summary.Next = output.Step{Label: "Revoke the admin whose credential is lost", Command: "chancery principal revoke NAME"}
	return s.Print(v)
}

// adminSocket returns the socket on which this machine's node accepts requests from root.
func adminSocket(s *cmdutil.Session) (string, error) {
	socket := s.String("socket")
	if socket == "" {
		conf, err := loadConfig(s.Context)
		if err != nil {
			return "", err
		}
		socket = daemon.AdminSocket(conf)
	}
	socket, err := filepath.Abs(socket)
	if err != nil {
		return "", fmt.Errorf("find the socket: %w", err)
	}
	return socket, nil
}
