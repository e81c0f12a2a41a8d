package root

import (
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var roleMeanings = map[lifecycle.Role]string{
	lifecycle.Admin:        "manage keys, CAs, principals and the cluster, but not sign or approve",
	lifecycle.Operator:     "create, rotate and revoke keys, revoke certificates, and manage consumers",
	lifecycle.Approver:     "approve or reject proposals, and suspend or revoke keys",
	lifecycle.Signer:       "sign files and JWTs, and request X.509 and SSH certificates",
	lifecycle.Auditor:      "read the event log, audit journals, reports and principals",
	lifecycle.ConsumerRole: "report which keys and revocations a verifier has loaded",
}

func newCmdHelpRoles() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "roles",
		Summary:  "explain what each role allows",
		Examples: []string{"chancery help roles"},
		Run:      runHelpRoles,
	}
}

func runHelpRoles(s *cmdutil.Session) error {
	v := output.View{Value: roleMeanings, Header: []string{"ROLE", "MAY"}}
	for _, role := range lifecycle.Roles {
		v.AddRow(string(role), string(role), roleMeanings[role])
	}
	if err := s.Print(v); err != nil {
		return err
	}
	s.Notef("\nA role covers all keys, unless you add a pattern: chancery principal grant NAME --role 'signer:ci-*'\n" +
		"To check a permission of your own: chancery auth can-i sign ci")
	return nil
}
