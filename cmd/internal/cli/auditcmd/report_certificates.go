package auditcmd

import (
	"errors"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdReportCertificates() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "certificates",
		Summary: "count the certificates that need renewal, grouped by expiry date",
		Examples: []string{
			"chancery report certificates",
			"chancery report certificates --expires-before 90d",
			"chancery report certificates --old-keys",
		},
		Flags: []cmdutil.Flag{
			cmdutil.FutureTime("expires-before", "include certificates that expire before `TIME`").
				DefaultText("35d, and all that are late").Query(wire.QueryExpires),
			cmdutil.Bool("old-keys", "instead list the certificates whose keys were renewed for longer than their profile allows"),
		},
		Run: runReportCertificates,
	}
}

func runReportCertificates(s *cmdutil.Session) error {
	until, err := s.Filters()
	if err != nil {
		return err
	}
	r, err := cmdutil.Call(s, (*client.Client).Calendar, until...)
	if err != nil {
		return err
	}
	s.Warn(r.Warnings)
	if s.Bool("old-keys") {
		return printOldKeys(s, r.OldKeys)
	}
	v := output.View{Value: r, Columns: 4, Header: []string{"DAY", "END", "LATE", "AMONG THEM", "TO BE RENEWED BY"}}
	for _, d := range r.Days {
		var names, requesters []string
		for _, e := range d.First {
			names, requesters = append(names, e.Name), append(requesters, e.Requester)
		}
		v.AddRow(d.Day, d.Day, strconv.Itoa(d.Ending), strconv.Itoa(d.Late), strings.Join(names, " "), strings.Join(requesters, " "))
	}
	s.Notef("expiring before %s and not yet renewed: %d; overdue for renewal: %d", output.Time(r.Until), r.Ending, r.Late)
	if r.OldKeys.Count > 0 {
		s.Notef("keys renewed for longer than their profile allows: %d; to list them: chancery report certificates --old-keys", r.OldKeys.Count)
	}
	s.Notef("to list them with the roots, CAs, tokens and confirmations that are due: chancery report renewals")
	return s.Print(v)
}

func printOldKeys(s *cmdutil.Session, keys wire.OldKeys) error {
	if keys.Items == nil { // an empty list would claim that there are none
		return errors.New("this node is too old to report the age of keys: upgrade it, or choose another with --addr")
	}
	v := output.View{Value: keys, Columns: 7, Header: []string{"SERIAL", "NAME", "REQUESTER", "PROFILE", "KEY SINCE", "EXPIRES", "LIMIT"}}
	for _, k := range keys.Items {
		v.AddRow(k.Serial, k.Serial, k.Name, k.Requester, k.Profile, output.Time(k.KeySince), output.Time(k.NotAfter), k.MaxKeyLifetime.String())
	}
	if keys.Count > len(keys.Items) {
		return errors.Join(s.Print(v), &cmdutil.Error{
			Cause:     cmdutil.CheckFailedf("the report is not complete: it lists the oldest %d of %d keys", len(keys.Items), keys.Count),
			ErrorInfo: cmdutil.ErrorInfo{Hint: "replace these keys, and then run the command again"}})
	}
	return s.Print(v)
}
