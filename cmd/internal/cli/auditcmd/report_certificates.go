package auditcmd

import (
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
		},
		Flags: []cmdutil.Flag{
			cmdutil.FutureTime("expires-before", "include certificates that expire before `TIME`").
				DefaultText("35d").Query(wire.QueryExpires),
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
	v := output.View{Value: r, Columns: 4, Header: []string{"DAY", "END", "LATE", "AMONG THEM", "TO BE RENEWED BY"}}
	for _, d := range r.Days {
		var names, requesters []string
		for _, e := range d.First {
			names, requesters = append(names, e.Name), append(requesters, e.Requester)
		}
		v.AddRow(d.Day, d.Day, strconv.Itoa(d.Ending), strconv.Itoa(d.Late), strings.Join(names, " "), strings.Join(requesters, " "))
	}
	s.Notef("expiring before %s and not yet renewed: %d; overdue for renewal: %d", output.Time(r.Until), r.Ending, r.Late)
	return s.Print(v)
}
