package certcmd

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdCertIssue() *cmdutil.Command {
	return &cmdutil.Command{
		Name:             "issue",
		Args:             "[NAME] ...",
		VerbArgumentHint: "see chancery issuer --help and chancery cert --help; to request a certificate for that name, use --dns {name}",
		Summary:          "generate a private key locally and issue a certificate for it",
		Description: `
			Each NAME is a DNS name or an IP address. The command writes the certificate to NAME.pem
			and the private key to NAME.key, after the first name. It uses the only issuing CA that
			you may use. If the profile "server" does not permit your names, it uses the only stored
			profile for TLS servers that does. Without a NAME, --issuer, --out and --key-out are
			required.

			Add --root-out to also write the root certificate, with which clients verify the server.
			For mutual TLS, do so for both services, and have each trust that root. The names that an
			admin permits with 'chancery principal add --dns' work for both servers and clients. An
			admin or operator gets such a certificate with --profile workload.

			With --daemon, the command keeps running and renews the certificate, like 'chancery cert
			renew --daemon'. It waits for an unavailable cluster, but exits if the certificate expires
			or is revoked. After a restart, it resumes from a valid certificate for the same names, and
			needs no token. Without a NAME, each start issues a new certificate, for the key in
			--key-out if that file exists and the profile's max_key_lifetime allows it.

			An existing file keeps its format, and a new file's name chooses it. A name that ends in
			.p12, .pfx or .jks gets PKCS#12: --out then has the key too, and needs --password-file,
			and --root-out is a trust store for Java, without a password. A name that ends in .der or
			.pk8 gets DER, which cannot hold the intermediates. With --der, the default files are
			NAME.der and NAME.pk8.`,
		Examples: []string{
			"chancery cert issue web.corp.test",
			"chancery --context ./web.context cert issue web.corp.test --root-out root.pem",
			"chancery --context ./web.context cert issue web.corp.test --daemon --exec 'systemctl reload nginx'",
			"chancery cert issue --issuer corp --dns db.corp.test --out db.pem --key-out db.key",
			"chancery cert issue app.corp.test --out app.p12 --password-file pw --alias tomcat --root-out trust.p12",
			"chancery cert issue app.corp.test --out app.pem --key-out app.pk8",
		},
		Flags: slices.Concat([]cmdutil.Flag{issuerFlag().DefaultText("the only issuing CA that you may use")}, orderFlags(), []cmdutil.Flag{
			cmdutil.String("cn", "request the common name `NAME`, if the profile allows it").AllowEmpty(),
			cmdutil.Enum("key-type", "generate a key of `TYPE`", pki.KeyTypes...).Default(pki.KeyP256),
			cmdutil.OutputFile("key-out", "write the private key to a new `FILE` as PKCS#8 with mode 0600").DefaultText("NAME.key"),
			certificateOutFlag().DefaultText("NAME.pem"),
			cmdutil.DERFlag(),
			passwordFileFlag(),
			aliasFlag(),
			legacyPKCS12Flag(),
			rootOutFlag(),
			cmdutil.Bool("daemon", "keep running and renew the certificate whenever it is due"),
			renewAtFlag().DefaultText("2/3"),
			execFlag(),
			execTimeoutFlag(),
		}),
		Mutates:  true,
		Sentence: "Issued a certificate for {name}",
		Run:      issueCert,
	}
}

// issueCert makes a key pair and asks for its certificate. It writes the key first: a key
// without a certificate does no harm, but a certificate without its key is useless. It
// removes the key only if the cluster has refused for good. If the outcome is unknown, the
// file is needed to repeat the request: the same key and request id give the same request.
func issueCert(s *cmdutil.Session) error {
	if err := refusePlan(s, s.NArg() > 0); err != nil {
		return err
	}
	names, err := namesAndFiles(s)
	if err != nil {
		return err
	}
	file := s.String("key-out")
	format, err := certificateFormat(s, s.String("out"))
	if err != nil {
		return err
	}
	if file == "" && format != fileformat.PKCS12 {
		return cmdutil.Usagef("chancery cert issue requires --key-out FILE, unless --out is a PKCS#12 file, such as NAME.p12")
	}
	if _, err := keyFormat(s, file); err != nil {
		return err
	}
	if err := s.CheckDERFlag(s.String("out"), file, s.String("root-out")); err != nil {
		return err
	}
	for _, out := range []string{"out", "root-out"} {
		if file != "" && cmdutil.SamePath(file, s.String(out)) {
			return cmdutil.Usagef("--%s and --key-out name the same file", out)
		}
	}
	store, err := openKeystore(s, s.String("out"))
	if err == nil && format == fileformat.PKCS12 {
		err = store.checkReplaceable(s.String("out"), nil)
	}
	if err != nil {
		return err
	}
	ttl, err := orderTTL(s)
	if err != nil {
		return err
	}
	if !s.Bool("daemon") {
		if err := s.CheckTrustFile(rootOut(s, store)); err != nil {
			return err
		}
	}
	inSubject := slices.ContainsFunc(s.StringSlice("subject"), isCommonName)
	if s.String("cn") != "" && inSubject {
		return cmdutil.Usagef("--cn cannot be combined with --subject CN=...")
	}
	if s.IsSet("cn") && s.String("cn") == "" && !inSubject {
		s.Warn([]string{"warning: --cn is empty, so the profile chooses the common name, which may be your own name; check for an unset variable"})
	}
	if _, err := s.Client(); err != nil {
		return err
	}
	daemon, err := newIssueDaemon(s)
	if err != nil {
		return err
	}
	switch {
	case s.NArg() == 0:
	case daemon == nil:
		if err := chooseIssuerAndProfile(s, names); err != nil {
			return err
		}
	default:
		if cert := resumableCertificate(s, daemon, names); cert != nil {
			return daemon.resume(s, cert)
		}
		done, err := daemon.retryWhileUnavailable(s.Ctx, func(string) error { return chooseIssuerAndProfile(s, names) })
		if !done {
			return err
		}
	}
	key, made, err := keyToCertify(s, file)
	if err != nil {
		return err
	}
	csr, err := requestFor(key, s.String("cn"))
	if err != nil {
		return err
	}
	out := outputFile{name: s.String("out"), format: format, keystore: store, key: key}
	issue := func(id string) error {
		err := order(s, names, csr, ttl, id, out)
		if wire.CodeOf(err) != wire.KeyTooOld || daemon == nil || out.newKey != nil {
			return err
		}
		if csr, err = replaceKeptKey(s, &out, file); err != nil {
			return err
		}
		return order(s, names, csr, ttl, id, out)
	}
	if daemon != nil {
		return daemon.issueAndRun(s.Ctx, issue) // the next start uses the key
	}
	id := cmp.Or(s.RequestID(), client.NewRequestID())
	err = issue(id)
	switch {
	case err == nil || file == "-" || file == "" || isRootOutError(err):
		return err
	case made && refusedForGood(err):
		if rm := os.Remove(file); rm != nil {
			return errors.Join(err, fmt.Errorf("remove the unused private key: %w", rm))
		}
		return err
	}
	hint := fmt.Sprintf("the key is kept in %s: to get its certificate, retry with --request-id %s", file, id)
	if e := cmdutil.DescribeError(err); e.Hint != "" && e.Exit != cmdutil.ExitUnknown { // that hint is the same
		hint += "; " + e.Hint
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Hint: hint, RequestID: id}, Cause: err}
}

// keyToCertify makes a key and writes it into a new file. If the file exists, it uses the key
// in it, but only to repeat a request or with --daemon.
func keyToCertify(s *cmdutil.Session, file string) (key crypto.Signer, made bool, err error) {
	if file == "" { // the key goes only into a PKCS#12 file
		key, err = newKey(s.String("key-type"))
		return key, false, err
	}
	if _, err := os.Lstat(file); file != "-" && !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return nil, false, fmt.Errorf("look for the key file: %w", err)
		}
		key, err := keptKey(s, file)
		return key, false, err
	}
	if key, err = newKey(s.String("key-type")); err != nil {
		return nil, false, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, false, fmt.Errorf("encode the private key: %w", err)
	}
	format, err := keyFormat(s, file)
	if err != nil {
		return nil, false, err
	}
	if format == fileformat.DER {
		return key, true, s.WriteFile(file, der, cmdutil.SecretMode)
	}
	return key, true, s.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), cmdutil.SecretMode)
}

func keyFormat(s *cmdutil.Session, file string) (fileformat.Format, error) {
	return s.OutputFormat(file, fileformat.PEM, fileformat.DER)
}

func keptKey(s *cmdutil.Session, file string) (crypto.Signer, error) {
	if s.RequestID() == "" && !s.Bool("daemon") {
		return nil, &wire.Error{Code: "key_exists", Message: file + " already exists and will not be overwritten; no request was sent", Hint: existingKeyHint(s, file)}
	}
	key, err := s.ReadPrivateKey(file)
	if err != nil {
		return nil, err
	}
	if kind, err := pki.KeyType(key.Public()); err != nil || s.IsSet("key-type") && kind != s.String("key-type") {
		return nil, cmdutil.Usagef("the key in %s does not match --key-type %s", file, s.String("key-type"))
	}
	return key, nil
}

// existingKeyHint returns what to do instead of overwriting keyFile.
func existingKeyHint(s *cmdutil.Session, keyFile string) string {
	out := s.String("out")
	info, err := os.Stat(out)
	if err != nil || !info.Mode().IsRegular() || s.NArg() == 0 {
		return "choose another file, or pass --request-id to retry the request that created this key"
	}
	if cert, err := s.ReadCertificate(out, true); err == nil && time.Now().After(cert.NotAfter) {
		names := pki.Names{DNS: s.Args().Slice()}.Plus(flagNames(s))
		return out + " has expired and cannot be renewed; use new files: chancery cert issue " +
			reissueArguments(s, names, s.String("issuer"), s.String("profile"), out)
	}
	hint := "choose other files with --out and --key-out, or renew the certificate: chancery cert renew " + shell.Quote(out)
	if keyFileBeside(out) != keyFile {
		hint += " --key-file " + shell.Quote(keyFile)
	}
	return hint
}

// unwrittenCertificate reports a certificate that was issued but could not be written to its file.
func unwrittenCertificate(serial string, err error) error {
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Hint: "the certificate is issued: chancery cert show " + serial + " -o json"}, Cause: err}
}

// refusedForGood reports whether the cluster has refused, so that no certificate exists or
// will exist for the request.
func refusedForGood(err error) bool {
	e := cmdutil.DescribeError(err)
	if e.Exit == cmdutil.ExitUnavailable && e.Code == string(wire.NoCACertificate) {
		return true // the next attempt may be days later, after a ceremony
	}
	var refused *wire.Error
	return errors.As(err, &refused) && e.Exit == cmdutil.ExitRefused && !e.Retryable && refused.Code != wire.Internal
}

func newCmdCertSign() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "sign",
		Args:    "[FILE]",
		Summary: "issue a certificate for a certificate signing request",
		Description: `
			For a request in web.csr, the command writes web.pem, and chooses the issuer and the profile
			as 'chancery cert issue' does. With --csr instead of FILE, you must specify --issuer and --out.`,
		Examples: []string{"chancery cert sign web.csr", "chancery cert sign --issuer corp --csr db.csr --out db.pem"},
		Flags: slices.Concat([]cmdutil.Flag{issuerFlag().DefaultText("the only issuing CA that you may use")}, orderFlags(), []cmdutil.Flag{
			cmdutil.InputFile("csr", "read the PKCS#10 request from `FILE` (PEM or DER)"),
			cmdutil.Bool("only-names", "ignore the names in the request and use only --dns, --ip, --uri, --email and --upn"),
			certificateOutFlag(),
			rootOutFlag(),
			cmdutil.DERFlag(),
		}),
		Mutates:  true,
		Sentence: "Issued a certificate for {name}",
		Run:      signCSR,
	}
}

func signCSR(s *cmdutil.Session) error {
	if err := refusePlan(s, s.NArg() > 0); err != nil {
		return err
	}
	file, err := requestFile(s)
	if err != nil {
		return err
	}
	if s.NArg() == 0 && s.String("out") == "" && (s.Format == output.FormatTable || s.Format == output.FormatWide) {
		return cmdutil.Usagef("chancery cert sign requires --out FILE (- for stdout) or -o json")
	}
	if _, err := s.OutputFormat(s.String("out"), fileformat.PEM, fileformat.DER); err != nil {
		return err
	}
	csr, err := s.ReadCSR(file)
	if err != nil {
		return err
	}
	if s.NArg() > 0 {
		if err := setSigningDefaults(s, file, csr); err != nil {
			return err
		}
	}
	if err := s.CheckDERFlag(s.String("out"), s.String("root-out")); err != nil {
		return err
	}
	format, err := s.OutputFormat(s.String("out"), fileformat.PEM, fileformat.DER) // --out may have its default now
	if err != nil {
		return err
	}
	ttl, err := orderTTL(s)
	if err != nil {
		return err
	}
	if err := s.CheckTrustFile(rootOut(s, nil)); err != nil {
		return err
	}
	return order(s, flagNames(s), csr, ttl, cmp.Or(s.RequestID(), client.NewRequestID()), outputFile{name: s.String("out"), format: format})
}

// refusePlan refuses --plan for the short forms cert issue NAME, cert sign FILE and ssh sign FILE.
// For the forms with flags, the node refuses it, and scripts may rely on that exit code.
func refusePlan(s *cmdutil.Session, shortForm bool) error {
	if !s.Bool("plan") || !shortForm {
		return nil
	}
	return withHint(cmdutil.Usagef("issuing a certificate does not support --plan; nothing was changed"),
		"run the command without --plan, or see which names a profile permits: chancery profile show PROFILE")
}

// orderTTL also checks --out, so that a certificate is not issued and then lost.
func orderTTL(s *cmdutil.Session) (lifecycle.Milliseconds, error) {
	if root := s.String("root-out"); fileName(root) != "" && cmdutil.SamePath(root, s.String("out")) {
		return 0, cmdutil.Usagef("--out and --root-out name the same file")
	}
	if err := s.ProtectKeys(s.String("out")); err != nil {
		return 0, err
	}
	if err := cmdutil.CheckReplaceable(s.String("out")); err != nil {
		return 0, err
	}
	return s.Milliseconds("ttl")
}

func order(s *cmdutil.Session, names pki.Names, csr []byte, ttl lifecycle.Milliseconds, id string, file outputFile) error {
	order := wire.IssueCertificate{Profile: s.String("profile"), CSR: string(csr), TTL: ttl,
		DNS: names.DNS, IPs: names.IPs, URIs: names.URIs, Emails: names.Emails, OnlyNames: s.Bool("only-names"),
		UPNs: names.UPNs, Subject: s.StringSlice("subject"), Policies: s.StringSlice("policy")}
	out, err := cmdutil.Call(s, func(c *client.Client, ctx context.Context, o ...client.Option) (*wire.IssuedCertificate, error) {
		return c.IssueCertificate(ctx, s.String("issuer"), order, o...)
	}, s.ChangeOptions(client.WithRequestID(id))...)
	if err != nil {
		return err
	}
	printWarnings(s, out, csr, nil)
	return keepCertificate(s, file, out)
}

// printWarnings prints the warnings about a certificate. JSON and YAML output have them as a field.
// It was requested with csr, or as the successor of old.
func printWarnings(s *cmdutil.Session, c *wire.IssuedCertificate, csr []byte, old *x509.Certificate) {
	for _, w := range c.Warnings {
		s.Notef("warning: %s", w)
	}
	if len(c.Warnings) > 0 && warnsOfOmission(c, csr, old) {
		s.Notef("to see what the profile allows: chancery profile show %s", c.Profile)
	}
}

// warnsOfOmission reports whether a warning is about a part of the request that the profile left out.
func warnsOfOmission(c *wire.IssuedCertificate, csr []byte, old *x509.Certificate) bool {
	cert, err := userinput.Certificates("the response", []byte(c.PEM))
	if err != nil {
		return false
	}
	request := new(pki.Request)
	if old != nil {
		request = request.Renewing(old, false)
	} else if request, err = pki.ParseCSR(csr); err != nil {
		return true // only --only-names accepts such a request, and omits its names
	}
	return slices.ContainsFunc(request.Omitted(cert[0]), func(w string) bool { return slices.Contains(c.Warnings, w) })
}

// keepCertificate writes the certificate to its files and prints a summary.
func keepCertificate(s *cmdutil.Session, out outputFile, c *wire.IssuedCertificate) error {
	err := writeIssued(s, out, c)
	if err != nil && !isRootOutError(err) {
		return err
	}
	return cmp.Or(s.Print(writtenView(s, c, out.name, s.String("key-out"), err == nil)), err)
}

// writeIssued adds the root to --root-out, and writes the certificate and its chain to out. The root
// comes first, because a program may start as soon as the certificate exists. If only the root fails,
// the error satisfies isRootOutError.
func writeIssued(s *cmdutil.Session, out outputFile, c *wire.IssuedCertificate) error {
	errRoot := updateRootOut(s, out, c)
	err := out.write(s, c)
	if err != nil && out.newKey != nil {
		return fmt.Errorf("write certificate %s with its new key: %w; the files still match, so run the command again", c.Serial, err)
	}
	if err != nil {
		return unwrittenCertificate(c.Serial, err)
	}
	return errRoot
}

func issuedView(c *wire.IssuedCertificate) output.View {
	v := output.View{Value: c, Names: []string{c.Serial}}
	v.AddField("serial", c.Serial)
	v.AddField("issuer", c.Issuer+", instance of "+c.Node)
	v.AddField("profile", c.Profile)
	v.AddField("valid", output.Time(c.NotBefore)+" to "+output.Time(c.NotAfter))
	v.AddField("renew after", output.Time(c.RenewAfter))
	v.AddField("subject", c.Subject)
	if c.Unstored {
		v.AddField("stored", "no; keep the file to revoke it")
	}
	return v
}

// replace is cmdutil.ReplaceFile for public content. It writes directly to stdout, pipes and devices.
func replace(s *cmdutil.Session, name string, b []byte) error {
	if at, err := os.Stat(name); name == "-" || err == nil && !at.Mode().IsRegular() {
		return s.WriteFile(name, b, 0o644)
	}
	return cmdutil.ReplaceFile(name, b, 0o644)
}

func issuerFlag() cmdutil.Flag {
	return cmdutil.String("issuer", "sign the certificate with `ISSUER`").Complete(cmdutil.IssuerNames)
}

func orderFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("profile", "apply the certificate profile `PROFILE`").
			Default(defaultProfile).Complete(cmdutil.ProfileNames),
		cmdutil.StringSlice("dns", "add the DNS name `NAME`"),
		cmdutil.StringSlice("ip", "add the IP address `ADDRESS`"),
		cmdutil.StringSlice("uri", "add `URI`, such as spiffe://example.org/service"),
		cmdutil.StringSlice("email", "add the email address `ADDRESS`"),
		cmdutil.StringSlice("upn", "add the Microsoft user principal name `UPN`"),
		cmdutil.StringSlice("subject", "add the subject attribute `TYPE=VALUE`, such as O=developers"),
		cmdutil.StringSlice("policy", "add the certificate policy `OID`"),
		ttlFlag(),
	}
}

func certificateOutFlag() cmdutil.Flag {
	return cmdutil.OutputFile("out", "write the certificate and its intermediates to `FILE`")
}

func rootOutFlag() cmdutil.Flag {
	return cmdutil.TrustFileFlag("root-out", "the root certificate")
}

func ttlFlag() cmdutil.Flag {
	return cmdutil.String("ttl", "expire the certificate after `DURATION`, such as 24h or 30d")
}

func isCommonName(attribute string) bool {
	kind, _, _ := strings.Cut(attribute, "=")
	return strings.EqualFold(strings.TrimSpace(kind), "CN")
}
