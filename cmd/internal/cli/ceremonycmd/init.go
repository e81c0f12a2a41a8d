package ceremonycmd

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
)

const defaultRootValidity = 20 * 365 * 24 * time.Hour

func newCmdInit() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "init",
		Args:    "KIT",
		Summary: "create the kit, on an offline machine",
		Description: `
			The file KIT contains the root CA's key, the escrow key, the backup key and a recovery
			admin's key, encrypted with a passphrase. Keep it in a safe. KIT.pub contains only public
			keys; pass it to 'chancery cluster bootstrap --kit'.

			With --password-file, an encrypted --root-key or --escrow-key file must have the same
			password as the kit.`,
		Examples: []string{
			"chancery ceremony init kit --name 'Example Root CA' --permit-dns example.com",
			"chancery ceremony init kit --root-cert root.pem --root-key root.key --crl root.crl",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Text("name", "create a root CA with the common name `TEXT`"),
			cmdutil.StringSlice("subject", "put the attribute `TYPE=VALUE`, such as C=DE, in the new root's subject, in this order and before the common name"),
			cmdutil.StringSlice("permit-dns", "limit the root's CAs to `DOMAIN` and its subdomains, or \"none\" for no limit").List(),
			cmdutil.Duration("validity", "make the new root valid for `DURATION`", defaultRootValidity),
			cmdutil.InputFile("root-cert", "use the existing root certificate in `FILE`"),
			cmdutil.InputFile("root-key", "read the existing root's key from `FILE`, or use it in the token of a PKCS#11 URI"),
			cmdutil.InputFile("crl", "continue the existing root's CRL in `FILE`"),
			cmdutil.Bool("no-root", "create no root, because another CA signs the cluster's issuing CAs"),
			cmdutil.InputFile("escrow-key", "use the escrow key in `FILE`, which may be a former kit, instead of generating one"),
			custody.KitPasswordFlag(),
		},
		Sentence: "Created a kit in {name}",
		Run:      runInit,
	}
}

// initResult is the output of ceremony init.
type initResult struct {
	Kit         string          `json:"kit"`
	Public      string          `json:"public"`
	Fingerprint kit.Fingerprint `json:"fingerprint"`
	RootSHA256  string          `json:"root_sha256,omitempty"`
}

func runInit(s *cmdutil.Session) error {
	s.NoTimeout()
	result := initResult{Kit: s.Arg(0), Public: s.Arg(0) + ".pub"}
	if err := checkInitFlags(s); err != nil {
		return err
	}
	if _, err := os.Lstat(result.Kit); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, cmdutil.Usagef("%s already exists, and may be the only copy of its keys: choose another name", result.Kit))
	}
	if err := cmp.Or(s.ProtectKeys(result.Public), guard.Secrets()); err != nil {
		return err
	}
	o, err := readInitOptions(s)
	if err != nil {
		return err
	}
	passphrase, err := custody.KitSource(s, "password-file").ReadNew(s)
	if err != nil {
		return err
	}
	k, err := kit.New(o)
	if err != nil {
		return err
	}
	// The kit comes last, so that an interrupted command can be run again.
	if result.Fingerprint, err = writeDocument(result.Public, k.Public()); err != nil {
		return err
	}
	if err := saveKit(result.Kit, k, kit.PassphraseKey(passphrase), nil); err != nil {
		return errors.Join(err, os.Remove(result.Public))
	}
	v := output.View{Names: []string{result.Kit}}
	v.AddField("kit", result.Kit+" (keep it offline, with a copy in a second place)")
	v.AddField("public file", result.Public)
	v.AddField("fingerprint", string(result.Fingerprint))
	if o.Root != nil {
		root := o.Root.Certificate
		result.RootSHA256 = fmt.Sprintf("%x", sha256.Sum256(root.Raw))
		v.AddField("root", fmt.Sprintf("%s, until %s", pki.FormatSubject(root.RawSubject), root.NotAfter.Format(time.DateOnly)))
		v.AddField("root sha256", result.RootSHA256)
		v.AddField("permitted DNS", cmp.Or(strings.Join(k.PermitDNS, ", "), "any"))
	}
	v.AddField("next", "chancery cluster bootstrap NAME --peers HOSTS --tls-host HOST --kit "+shell.Quote(result.Public))
	v.Value = result
	v.Summary = s.Summary(result.Kit)
	v.Summary.AddSentence("Keep it offline, with a copy in a second place.")
	v.Summary.AddRows(output.View{Rows: v.Rows[1:]})
	return s.Print(v)
}

func checkInitFlags(s *cmdutil.Session) error {
	generate, existing, none := s.IsSet("name"), s.IsSet("root-cert"), s.Bool("no-root")
	switch {
	case s.Arg(0) == "-":
		return cmdutil.Usagef("the kit cannot be written to stdout: specify a file")
	case len(slices.DeleteFunc([]bool{generate, existing, none}, func(set bool) bool { return !set })) != 1:
		return cmdutil.Usagef("choose one of --name for a new root, --root-cert for an existing one, and --no-root")
	case existing != s.IsSet("root-key"):
		return cmdutil.Usagef("--root-cert and --root-key must be used together")
	case !existing && s.IsSet("crl"):
		return cmdutil.Usagef("--crl requires --root-cert")
	case !generate && s.IsSet("subject"):
		return cmdutil.Usagef("--subject requires --name")
	case !generate && s.IsSet("validity"):
		return cmdutil.Usagef("--validity requires --name")
	case none && s.IsSet("permit-dns"):
		return cmdutil.Usagef("--permit-dns cannot be used with --no-root")
	}
	return nil
}

func readInitOptions(s *cmdutil.Session) (o kit.Options, err error) {
	// An offline root follows the same rules as the cluster's own.
	terms := lifecycle.DefaultIssuerTerms(lifecycle.RootIssuer, cmp.Or(s.String("name"), "existing"))
	terms.CAValidity = lifecycle.Milliseconds(s.Duration("validity").Milliseconds())
	if terms.Subject, _, err = pki.SplitCASubject(s.StringSlice("subject"), s.String("name")); err != nil {
		return o, cmdutil.Usagef("--subject: %v", err)
	}
	for _, warning := range pki.CACommonNameWarnings(s.String("name"), "--subject") {
		s.Notef("warning: %s", warning)
	}
	domains := config.Split(s.StringSlice("permit-dns")...)
	if slices.ContainsFunc(domains, cmdutil.IsNone) {
		if len(domains) > 1 {
			return o, cmdutil.Usagef("--permit-dns none cannot be combined with other values")
		}
		domains = nil
	}
	for _, domain := range domains {
		terms.Names.PermittedDNS = append(terms.Names.PermittedDNS, strings.ToLower(domain))
	}
	if err := cmp.Or(terms.Check(), pki.CheckTerms(&terms)); err != nil {
		return o, cmdutil.Usagef("%v", err)
	}
	o.PermitDNS = terms.Names.PermittedDNS
	if name := s.String("escrow-key"); name != "" {
		if o.EscrowKey, err = custody.ReadEscrowKey(s, name); err != nil {
			return o, err
		}
	}
	switch {
	case s.IsSet("name"):
		o.Root, err = kit.GenerateRoot(s.String("name"), o.PermitDNS, time.Now(), s.Duration("validity"), terms.Subject...)
	case s.IsSet("root-cert"):
		o.Root, err = readRoot(s)
	}
	return o, err
}

func readRoot(s *cmdutil.Session) (*kit.Root, error) {
	name, keyName := s.String("root-cert"), s.String("root-key")
	data, err := s.ReadFile(name, userinput.MaxCertificateFile)
	if err != nil {
		return nil, err
	}
	root := new(kit.Root)
	if root.Certificate, err = userinput.CA(name, data); err != nil {
		return nil, err
	}
	if time.Now().After(root.Certificate.NotAfter) {
		return nil, &userinput.Error{Name: name, Cause: "has expired", Remedy: "check this machine's clock, or create a new root with --name"}
	}
	if root.CRL, err = readRootCRL(s, root.Certificate); err != nil {
		return nil, err
	}
	if !kit.IsKeyURI(keyName) {
		file, err := custody.ReadKey(s, keyName)
		root.Key = file.Key
		return root, err
	}
	token, err := kit.OpenTokenKey(s.Ctx, keyName, root.Certificate, promptPIN(s))
	if err != nil {
		return nil, fmt.Errorf("--root-key: %w", err)
	}
	root.Key, root.KeyURI = token, keyName
	return root, token.Close() // kit.New uses only its public key
}

func readRootCRL(s *cmdutil.Session, root *x509.Certificate) (*x509.RevocationList, error) {
	name := s.String("crl")
	if name == "" {
		s.Notef("warning: without --crl, the root's next CRL will have number 1 and will omit its earlier revocations")
		return nil, nil
	}
	data, err := s.ReadFile(name, kit.MaxSize)
	if err != nil {
		return nil, err
	}
	ders, err := userinput.CRLs(name, data)
	if err != nil {
		return nil, err
	}
	refusal := &userinput.Error{Name: name, Cause: "contains no version 2 CRL that " + userinput.FormatName(root.Subject) + " has signed"}
	for _, der := range ders {
		switch crl, err := userinput.ParseCRL(der); {
		case errors.Is(err, userinput.ErrCRLVersion1):
			refusal.Remedy = err.Error()
		case err == nil && crl.CheckSignatureFrom(root) == nil:
			return crl, nil
		}
	}
	return nil, refusal
}
