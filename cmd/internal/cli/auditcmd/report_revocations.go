package auditcmd

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdReportRevocations() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "revocations",
		Summary: "list revoked keys and the verifiers that still trust them",
		Description: `
			Each machine of a registered verifier has one of five states. It "trusts" if it has the
			key or an older list, or if its service accepted a sample. It is "silent" if that is
			unknown, and "excused" if it was retired first. It is "loaded" if its files are correct,
			and "tested" if its running service rejected a sample. A certificate that can authenticate
			a server is "loaded" at best.

			Without --cert, the report lists only keys. It warns if certificates are revoked too, and
			names the consumers that may still accept one. To list them, run
			"chancery cert list --status revoked".

			With --require, the exit code is 5 if a machine is below that state, if a revocation has
			no registered verifier, or if nothing is revoked.`,
		Examples: []string{
			"chancery report revocations --key ci",
			"chancery report revocations --key web --verifiers --require tested",
			"chancery report revocations --cert leaked.pem --require loaded",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("key", "filter by `KEY`").Query(wire.QueryKey).Complete(cmdutil.KeyNames),
			cmdutil.Uint64("version", "list only the revocations of version `N`; use with --key"),
			cmdutil.String("cert", "report on one X.509 or SSH `CERTIFICATE`, given as a file or serial number"),
			cmdutil.Bool("verifiers", "list each machine and its state"),
			cmdutil.Enum("require", "fail unless every machine has reached `STATE`", lifecycle.VerifierLoaded, lifecycle.VerifierTested),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: reportRevocations,
	}
}

func reportRevocations(s *cmdutil.Session) error {
	filters, err := s.Filters()
	if err != nil {
		return err
	}
	if s.IsSet("cert") {
		if s.IsSet("key") {
			return cmdutil.Usagef("specify either --key or --cert")
		}
		text, err := certificateText(s, s.String("cert"))
		if err != nil {
			return err
		}
		filters = append(filters, client.Query(wire.QueryCertificate, text))
	}
	if s.IsSet("version") && !s.IsSet("key") {
		return cmdutil.Usagef("--version requires --key")
	}
	required := lifecycle.VerifierState(s.String("require"))
	if required != "" && !s.Bool("stale") {
		filters = append(filters, client.Consistency(wire.Linearizable))
	}
	l, err := cmdutil.ListAll(s, (*client.Client).Revocations, filters...)
	if err != nil {
		return err
	}
	if s.IsSet("version") {
		l.Items = slices.DeleteFunc(l.Items, func(r wire.KeyRevocation) bool { return !slices.Contains(r.Versions, s.Uint64("version")) })
	}
	v := revocationTable(l.Items)
	if s.Bool("verifiers") {
		v = verifierTable(l.Items, s.IsText())
	}
	v.Value = l
	isTable := s.IsText() || s.Format == output.FormatTable || s.Format == output.FormatWide
	if isTable && len(l.Items) == 0 && len(l.Warnings) > 0 && !s.IsSet("cert") {
		// The usual "none" would contradict a warning about revoked certificates.
		s.Notef("found no revoked key")
		return checkRequired(l.Items, required)
	}
	printed := s.PrintPage(v, l.Next)
	if s.IsText() && s.Bool("verifiers") && hasTestedMachine(l.Items) {
		s.Notef("tested covers only new connections to the probed endpoints, and can miss a stale worker or a service that refuses JWTs for their age: " +
			"see the limits in docs/reference/verifiers.md")
	}
	return errors.Join(printed, checkRequired(l.Items, required))
}

func hasTestedMachine(items []wire.KeyRevocation) bool {
	return slices.ContainsFunc(items, func(r wire.KeyRevocation) bool {
		return slices.ContainsFunc(r.Verifiers, func(m wire.Verifier) bool { return m.State == lifecycle.VerifierTested })
	})
}

// certificateText returns a serial number, or a file's certificate without its chain and private key.
func certificateText(s *cmdutil.Session, arg string) (string, error) {
	if serial, err := lifecycle.ParseSerial(arg); err == nil {
		return serial.String(), nil
	}
	data, err := s.ReadFile(arg, userinput.MaxCertificateFile)
	if err != nil {
		return "", err
	}
	if cert, err := userinput.SSHCertificate(arg, data); err == nil {
		return string(ssh.MarshalAuthorizedKey(userinput.EncodableSSHKey(cert))), nil
	}
	certs, err := userinput.Certificates(arg, data)
	if err != nil {
		return "", err
	}
	leaf := max(0, slices.IndexFunc(certs, func(c *x509.Certificate) bool { return !c.IsCA }))
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certs[leaf].Raw})), nil
}

func revocationTable(items []wire.KeyRevocation) output.View {
	v := output.View{Columns: 7, Header: []string{"KEY", "VERSIONS", "REASON", "REVOKED", "BY", "STOPPED", "STILL TRUSTED BY", "COMPROMISED SINCE", "REQUEST", "COMMENT", "ONLY ON", "MACHINES", "UNREGISTERED"}}
	for _, r := range items {
		var trusting []string
		for _, d := range r.StillTrusting {
			trusting = append(trusting, d.Name)
		}
		v.AddRow(r.Key, r.Key, versionsText(&r), string(r.Reason), output.Time(r.At), r.By, output.Time(r.FencedAt), strings.Join(trusting, " "), output.Time(r.CompromisedSince),
			string(r.RequestID), r.Comment, output.OrDash(string(r.Node)), r.VerifierCounts.String(), fmt.Sprint(len(r.Unregistered)))
	}
	return v
}

// verifierTable has a row for each machine. On a terminal, each of several endpoints has one too.
func verifierTable(items []wire.KeyRevocation, terminal bool) output.View {
	v := output.View{Columns: 7, Header: []string{"KEY", "VERSIONS", "CONSUMER", "INSTANCE", "STATE", "LAST SEEN", "DETAIL", "TESTED", "ENDPOINTS"}}
	for _, r := range items {
		if len(r.Verifiers) == 0 && !r.NothingToDrop {
			v.AddRow(r.Key, r.Key, versionsText(&r), "-", "-", "unknown", "-", "no verifier is registered", "-", "-")
		}
		for _, m := range r.Verifiers {
			if m.State == lifecycle.VerifierTested && m.TestedAt != 0 {
				m.Detail = withOmission(testText(m), machineOmission(m))
			}
			listsEndpoints := terminal && len(m.EndpointList()) > 1
			if listsEndpoints && repeatsEndpoint(m) {
				m.Detail = fmt.Sprintf("the least safe of its %d endpoints", len(m.EndpointList()))
			}
			v.AddRow(r.Key, r.Key, versionsText(&r), m.Consumer, output.OrDash(m.Instance), string(m.State), output.Time(m.At), m.Detail, output.Time(m.TestedAt),
				endpointsText(m.EndpointList()))
			if listsEndpoints {
				for _, e := range m.EndpointList() {
					detail := e.Target + ": " + e.Detail
					if e.State == lifecycle.VerifierTested {
						detail = withOmission(e.Target+": passed its test at "+output.Time(e.TestedAt), e.Detail)
					}
					v.Rows = append(v.Rows, []string{"", "", "", "endpoint", string(e.State), "", detail, output.Time(e.TestedAt), ""})
				}
			}
		}
		for _, u := range r.Unregistered {
			v.AddRow(r.Key, r.Key, versionsText(&r), "-", u.Address, "unknown", output.Time(u.LastAt), strings.TrimSpace("unregistered client "+u.Agent), "-", "-")
		}
	}
	return v
}

// repeatsEndpoint reports whether a machine's detail is that of one of its endpoints.
func repeatsEndpoint(m wire.Verifier) bool {
	return slices.ContainsFunc(m.EndpointList(), func(e wire.VerifierEndpoint) bool { return m.Detail == e.Target+": "+e.Detail })
}

// withOmission adds what a test has omitted, if anything, to its description.
func withOmission(test, omission string) string {
	if omission == "" {
		return test
	}
	return test + "; " + omission
}

// machineOmission returns the detail of a tested machine, without the name of its only endpoint.
func machineOmission(m wire.Verifier) string {
	if endpoints := m.EndpointList(); len(endpoints) == 1 {
		return endpoints[0].Detail
	}
	return m.Detail
}

// testText describes a machine that is tested.
func testText(m wire.Verifier) string {
	switch len(m.EndpointList()) {
	case 0:
		return "it rejected a sample at " + output.Time(m.TestedAt)
	case 1:
		return m.EndpointList()[0].Target + " passed its test at " + output.Time(m.TestedAt)
	}
	return fmt.Sprintf("all %d endpoints passed their test, the first at %s", len(m.EndpointList()), output.Time(m.TestedAt))
}

func endpointsText(endpoints []wire.VerifierEndpoint) string {
	var parts []string
	for _, e := range endpoints {
		parts = append(parts, fmt.Sprintf("%s (%s)", e.Target, e.State))
	}
	return output.OrDash(strings.Join(parts, ", "))
}

func versionsText(r *wire.KeyRevocation) string {
	var versions []string
	for _, n := range r.Versions {
		versions = append(versions, output.Number(n))
	}
	return strings.Join(versions, " ")
}

// checkRequired fails unless every machine has reached the required state, which may be empty.
func checkRequired(items []wire.KeyRevocation, required lifecycle.VerifierState) error {
	if required == "" {
		return nil
	}
	if items = slices.DeleteFunc(slices.Clone(items), func(r wire.KeyRevocation) bool { return r.NothingToDrop }); len(items) == 0 {
		return cmdutil.CheckFailedf("found no revocation of a published key or certificate: --key needs a revoked key, and --cert a revoked certificate")
	}
	for _, r := range items {
		what := fmt.Sprintf("%s version %s", r.Key, versionsText(&r))
		if r.Serial != "" {
			what = "certificate " + r.Serial
		}
		if len(r.Verifiers) == 0 {
			return cmdutil.CheckFailedf("no verifier is known for %s: register one with chancery consumer register", what)
		}
		for _, m := range r.Verifiers {
			if !m.State.AtLeast(required) {
				return cmdutil.CheckFailedf("%s is not %s on every machine (%s), for example %s: list them with --verifiers",
					what, required, r.VerifierCounts, strings.TrimSpace(m.Consumer+" "+m.Instance))
			}
		}
	}
	return nil
}
