package issuercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// terms returns the issuer settings that were given. A list of names replaces the existing
// one, and "none" removes the constraint.
func terms(s *cmdutil.Session, now lifecycle.IssuerTerms) (t *wire.IssuerTerms, err error) {
	t = &wire.IssuerTerms{CommonName: s.String("cn"), Organization: s.String("organization")}
	if s.IsSet("subject") {
		attributes, err := listOrNone(s, "subject")
		if err != nil {
			return nil, err
		}
		var others []string
		if others, t.CommonName, err = pki.SplitCASubject(attributes, t.CommonName); err != nil {
			return nil, cmdutil.Usagef("--subject: %v", err)
		}
		if len(others) > 0 || len(attributes) == 0 { // a common name alone is like --cn
			t.Subject = new(append([]string{}, others...))
		}
	}
	for _, d := range []struct {
		flag string
		to   *lifecycle.Milliseconds
	}{{"validity", &t.CAValidity}, {"crl-every", &t.CRLEvery}, {"crl-valid", &t.CRLValid}, {"ocsp-valid", &t.OCSPValid}} {
		if *d.to, err = s.Milliseconds(d.flag); err != nil {
			return nil, err
		}
	}
	names := now.Names
	for _, l := range []struct {
		flag string
		to   *[]string
	}{{"permit-dns", &names.PermittedDNS}, {"permit-ip", &names.PermittedIPs}, {"permit-email", &names.PermittedEmails}, {"permit-uri", &names.PermittedURIs}} {
		if !s.IsSet(l.flag) {
			continue
		}
		t.Names = &names
		if *l.to, err = listOrNone(s, l.flag); err != nil {
			return nil, err
		}
	}
	purposes, err := listOrNone(s, "extended-usage")
	if err != nil {
		return nil, err
	}
	t.ExtendedUsage = given(s, "extended-usage", append([]string{}, purposes...))
	t.PathLen = given(s, "path-len", s.Int("path-len"))
	t.ACME, t.ACMETerms = given(s, "acme", commaList(s.String("acme"))), given(s, "acme-terms", s.String("acme-terms"))
	t.ShardCRL, t.StrictIssuance = given(s, "shard-crl", s.Bool("shard-crl")), given(s, "strict-issuance", s.Bool("strict-issuance"))
	if s.IsSet("acme-challenges") || s.IsSet("acme-networks") || s.IsSet("acme-as") {
		if t.ACMEChallenges, err = challenges(s, now.ACMEChallenges); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// listOrNone returns the values of a repeatable flag, or nil for "none".
func listOrNone(s *cmdutil.Session, flag string) ([]string, error) {
	list := s.StringSlice(flag)
	switch {
	case !slices.ContainsFunc(list, cmdutil.IsNone):
		return list, nil
	case len(list) > 1:
		return nil, cmdutil.Usagef("--%s none cannot be combined with other values", flag)
	}
	return nil, nil
}

// given returns the value of a flag, nil if the command line does not have it.
func given[T any](s *cmdutil.Session, flag string, value T) *T {
	if !s.IsSet(flag) {
		return nil
	}
	return &value
}

// commaList reads names with commas between them.
func commaList(text string) []string {
	out := []string{}
	for s := range strings.SplitSeq(text, ",") {
		if s = strings.TrimSpace(s); s != "" {
			out = append(out, s)
		}
	}
	return out
}

// challenges lays what is said of clients without a binding over what holds now.
func challenges(s *cmdutil.Session, now *lifecycle.ACMEChallenges) (*lifecycle.ACMEChallenges, error) {
	var c lifecycle.ACMEChallenges
	if now != nil {
		c = *now
	}
	if s.IsSet("acme-challenges") {
		if c.Types = commaList(s.String("acme-challenges")); len(c.Types) == 0 {
			return &lifecycle.ACMEChallenges{}, nil
		}
	}
	if s.IsSet("acme-networks") {
		c.Networks = commaList(s.String("acme-networks"))
	}
	if s.IsSet("acme-as") {
		c.Principal = s.String("acme-as")
	}
	if len(c.Types) == 0 || len(c.Networks) == 0 || c.Principal == "" {
		return nil, cmdutil.Usagef("ACME without account binding requires all of --acme-challenges, --acme-networks and --acme-as")
	}
	return &c, nil
}

func newCmdIssuerSet() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "set",
		Args:    "NAME",
		Summary: "change an issuer's CA certificate, CRL, OCSP or ACME settings",
		Description: `
			Existing certificates are not changed. When the command returns, every node refuses to issue
			or renew outside narrower limits. Wider limits need the issuer's next CA certificate. --plan
			shows what the limits widen, and how many certificates they break. To turn off a Boolean
			setting, add =false, as in --shard-crl=false.`,
		Examples: []string{
			"chancery issuer set corp --crl-every 12h --crl-valid 7d",
			"chancery issuer set corp --acme server",
		},
		Flags: slices.Concat(caCertificateFlags(), []cmdutil.Flag{
			cmdutil.String("crl-every", "reissue CRLs at least every `DURATION`, such as 24h"),
			cmdutil.String("crl-valid", "expire CRLs after `DURATION`, which must be at least twice --crl-every"),
			cmdutil.Bool("shard-crl", "publish partitioned CRLs in addition to the full CRL"),
			cmdutil.String("ocsp-valid", "expire OCSP responses after `DURATION`"),
			cmdutil.Bool("strict-issuance", "record each certificate before signing it, so that a node failure cannot leave an unrecorded certificate"),
			cmdutil.String("acme",
				"enable ACME with these comma-separated `PROFILES`; the first one is the default, and '' disables ACME").List().AllowEmpty().
				Complete(cmdutil.ProfileNames),
			cmdutil.String("acme-terms", "require new ACME accounts to accept the terms of service at `URL`; '' removes the terms").AllowEmpty(),
			cmdutil.String("acme-challenges",
				"accept the comma-separated ACME challenge `TYPES` (http-01, dns-01, tls-alpn-01); '' disables challenges").
				List().AllowEmpty(),
			cmdutil.String("acme-networks", "connect only to addresses in the comma-separated `CIDRS` when validating ACME challenges").List(),
			cmdutil.String("acme-as", "let ACME clients that pass a challenge, such as http-01, request certificates with the permissions of `PRINCIPAL`").
				Complete(cmdutil.PrincipalNames),
			operation.FenceOrApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		}),
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Mutates:  true,
		Sentence: "Updated the settings of issuer {name}",
		Run:      setIssuer,
	}
}

func setIssuer(s *cmdutil.Session) error {
	is, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, s.Arg(0)), client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	terms, err := terms(s, is.Terms)
	if err != nil {
		return err
	}
	if *terms == (wire.IssuerTerms{}) {
		return cmdutil.Usagef("nothing to change: see chancery issuer set --help")
	}
	set := cmdutil.WithName(s, (*client.Client).SetIssuer, *terms)
	opts := operation.WaitOptions(s, s.String("wait"))
	if terms.Names != nil || terms.ACMEChallenges != nil { // they contain values from the read
		opts = append(opts, client.BasedOn(is))
	}
	op, err := cmdutil.Call(s, set, opts...)
	warnings := pki.CACommonNameWarnings(terms.CommonName, "--subject")
	if op == nil || !slices.ContainsFunc(op.Warnings, describesWidening) {
		warnings = append(warnings, removedConstraints(is, terms.Names)...)
	}
	return operation.FinishWithWarnings(s, op, err, warnings)
}

// describesWidening recognizes the warning of a server that has compared the issuer's whole chain.
func describesWidening(warning string) bool { return strings.HasPrefix(warning, "this change widens ") }

// removedConstraints returns a warning for each constraint that after removes. A nil after
// changes nothing.
func removedConstraints(is *wire.Issuer, after *lifecycle.NameConstraints) (warnings []string) {
	if after == nil {
		return nil
	}
	before := is.Terms.Names
	format := "this change removes the restriction to %s: new CA certificates will permit any %s that is not excluded"
	if is.Kind != lifecycle.RootIssuer {
		format += ", within the limits of the CAs above it"
	}
	if len(before.PermittedDNS) > 0 && len(after.PermittedDNS) == 0 {
		warnings = append(warnings, fmt.Sprintf(format, strings.Join(before.PermittedDNS, ", "), "DNS name"))
	}
	if len(before.PermittedIPs) > 0 && len(after.PermittedIPs) == 0 {
		warnings = append(warnings, fmt.Sprintf(format, strings.Join(before.PermittedIPs, ", "), "IP address"))
	}
	if len(before.PermittedEmails) > 0 && len(after.PermittedEmails) == 0 {
		warnings = append(warnings, fmt.Sprintf(format, strings.Join(before.PermittedEmails, ", "), "email address"))
	}
	if len(before.PermittedURIs) > 0 && len(after.PermittedURIs) == 0 {
		warnings = append(warnings, fmt.Sprintf(format, strings.Join(before.PermittedURIs, ", "), "URI"))
	}
	return warnings
}

func caCertificateFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("cn",
			"set the CA's common name to `NAME`; if each node has its own key pair, Chancery appends the pair's key ID").AllowEmpty(),
		cmdutil.String("organization", "set the organization in the CA's subject to `NAME`").AllowEmpty(),
		cmdutil.StringSlice("subject",
			"put the attribute `TYPE=VALUE`, such as C=DE, in the CA's subject, in this order and before the common name; 'none' removes them"),
		cmdutil.Int("path-len",
			"allow at most `N` levels of CAs below this one; a new root defaults to 1, other CAs to 0", 0),
		cmdutil.StringSlice("permit-dns", "restrict certificates to `DOMAIN` and its subdomains; 'none' removes the restriction"),
		cmdutil.StringSlice("permit-ip", "restrict certificates to IP addresses in `CIDR`, such as 10.0.0.0/8; 'none' removes the restriction"),
		cmdutil.StringSlice("permit-email", "restrict certificates to email addresses at `HOST`, or at its subdomains with .HOST; 'none' removes the restriction"),
		cmdutil.StringSlice("permit-uri", "restrict certificates to URIs with `HOST`, or its subdomains with .HOST; 'none' removes the restriction"),
		cmdutil.StringSlice("extended-usage", "restrict certificates to `PURPOSE`, such as serverAuth; 'none' removes the restriction"),
		cmdutil.String("validity", "expire CA certificates after `DURATION`, such as 365d"),
	}
}
