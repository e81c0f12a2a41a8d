package certcmd

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdCertRenew() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "renew",
		Args:    "FILE",
		Summary: "renew a certificate",
		Description: `
			The certificate's private key authenticates the request, so no other credential is
			needed unless its names depend on the claims of a JWT, or a person requested it with single
			sign-on. With --renew-at or --daemon, the command renews early if a CA in the
			certificate's chain has been revoked or withdrawn. It also renews early if one of those
			CAs can no longer sign CRLs, for example because its key is lost. If the chain expires
			first, it renews once the issuer has a longer chain, and waits while it has none.

			Only the certificate and its chain change. The file keeps its format, its other
			contents, its owner and its permissions. If that is not possible, the command fails before it sends a request.
			If the file of --root-out cannot be edited, the command still renews the certificate and
			runs --exec, and then fails; a daemon logs the error.

			With --new-key, or once the key has reached the profile's max_key_lifetime, the command
			also replaces the private key. The key and the certificate change together, even if the
			command is interrupted. It refuses to replace a key with which a principal logs in.

			The cluster has no record of some certificates. This can happen after a restore or a CA
			import, or if the profile has store = false. To renew such a certificate, you must also
			authenticate as a user or service that may request the names in it. The command renews
			such a certificate early only once its chain has stopped verifying, or if its CA has
			replaced a chain that expires.

			The --exec command receives the certificate's path in the
			environment variable CHANCERY_CERT_FILE. If the --exec command fails, the next 'chancery
			cert renew' runs it again. With --daemon, the --exec command also runs at startup.`,
		Examples: []string{
			"chancery cert renew db.pem",
			"chancery cert renew db.pem --key-file db.key --new-key",
			"chancery cert renew app.p12 --password-file pw",
			"chancery cert renew web.pem --key-file web.key --daemon --exec 'systemctl reload nginx'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("key-file", "read the certificate's private key from `FILE`").
				DefaultText("NAME.key or NAME.pk8 for NAME.pem or NAME.der, or the key in a PKCS#12 file"),
			cmdutil.Bool("new-key", "generate a new private key, and replace the old one"),
			cmdutil.Enum("key-type", "make --new-key generate a key of `TYPE`", pki.KeyTypes...).DefaultText("the old key's type"),
			passwordFileFlag(),
			aliasFlag(),
			legacyPKCS12Flag(),
			certificateOutFlag().DefaultText("replace the input file"),
			rootOutFlag(),
			cmdutil.DERFlag(),
			ttlFlag().DefaultText("the old certificate's lifetime"),
			cmdutil.String("profile", "apply `PROFILE` if the cluster has no record of the certificate").
				DefaultText("detected from the certificate").Complete(cmdutil.ProfileNames),
			renewAtFlag().DefaultText("immediately, or 2/3 with --daemon"),
			cmdutil.Bool("daemon", "keep running and renew the certificate whenever it is due"),
			execFlag().AllowEmpty(),
			execTimeoutFlag(),
		},
		Mutates:  true,
		Sentence: "Renewed the certificate for {name}",
		Run:      renewCert,
	}
}

func renewAtFlag() cmdutil.Flag {
	return cmdutil.String("renew-at", "renew only after `FRACTION` of the lifetime has passed, such as 2/3, 0.5 or 70%")
}

func execFlag() cmdutil.Flag {
	return cmdutil.ExecFlag("run the shell `COMMAND` after each renewal, for example to reload a server")
}

// hasExec reports whether --exec specifies a command.
func hasExec(s *cmdutil.Session) bool { return !cmdutil.IsEmpty(s.String("exec")) }

func execTimeoutFlag() cmdutil.Flag {
	return cmdutil.Duration("exec-timeout", "stop the --exec command after `DURATION`", 30*time.Second)
}

// renewCert renews once, or keeps running and renews when it is due.
func renewCert(s *cmdutil.Session) error {
	if s.IsSet("key-type") && !s.Bool("new-key") {
		return cmdutil.Usagef("--key-type requires --new-key")
	}
	if err := refuseSSHCertificate(s, s.Arg(0)); err != nil {
		return err
	}
	if err := checkRenewalFormat(s, cmp.Or(s.String("out"), s.Arg(0))); err != nil {
		return err
	}
	r, err := newRenewer(s, s.Arg(0), cmp.Or(s.String("key-file"), keyFileBeside(s.Arg(0))))
	if err != nil {
		return err
	}
	return r.addReissueHint(s, r.start(s))
}

// checkRenewalFormat rejects or reports a --der that does not apply to the certificate's file.
func checkRenewalFormat(s *cmdutil.Session, out string) error {
	if s.Bool("der") && fileformat.NameAllows(out, fileformat.DER) && fileformat.Inspect(out).Format == fileformat.PEM {
		s.Notef("warning: a renewal keeps a file's format; to get DER instead of the PEM in %s, give --out a new file", out)
	}
	return s.CheckDERFlag(out, s.String("root-out"))
}

// start renews once or, with --daemon, until the session ends.
func (r *renewer) start(s *cmdutil.Session) error {
	if s.Bool("daemon") {
		s.RunUntilStopped()
		if err := s.FollowMembers(); err != nil {
			return err
		}
		return r.run(s.Ctx)
	}
	cert, err := r.load()
	if err != nil {
		return err
	}
	d := reloadMark(cmp.Or(s.String("out"), r.file) + ".reload")
	var due time.Time
	if s.IsSet("renew-at") {
		due = r.advance(s.Ctx, cert, dueAt(cert, r.share))
	}
	if r.now().Before(due) {
		scheduled := dueAt(cert, r.share)
		offSchedule := !r.now().Before(scheduled) || r.advice.end.Before(scheduled)
		if why := r.advice.waitReason; why != "" && offSchedule {
			s.Receiptf("%s: not renewed: %s", r.file, why)
			s.Announce(&output.Summary{Sentence: "Nothing was changed: " + why + "."})
		} else {
			s.Receiptf("%s: not due for renewal until %s", r.file, due.UTC().Format(time.RFC3339))
			s.Announce(&output.Summary{Sentence: "Nothing was changed: " + r.file + " is due for renewal " + output.Relative(due) + "."})
		}
		if hasExec(s) && d.isSet() {
			return d.reload(s.Ctx, r.loaded)
		}
		return nil
	}
	if hasExec(s) {
		if err := d.set(); err != nil {
			return err
		}
	}
	issued, err := cert.renew(s.Ctx, cmp.Or(s.RequestID(), client.NewRequestID()))
	if err != nil {
		return err
	}
	err = errors.Join(issued.errRootOut, s.Print(r.describe(issued)))
	if !hasExec(s) {
		return err
	}
	return errors.Join(err, d.reload(s.Ctx, r.loaded))
}

// newRenewalLoop builds a renewer from the flags that X.509 and SSH share. The caller sets load, info and describe.
func newRenewalLoop(s *cmdutil.Session, file string) (*renewer, error) {
	switch {
	case s.Bool("plan"):
		return nil, cmdutil.Usagef("renewal does not support --plan; to see the expiry date: chancery cert show %s", shell.Quote(file))
	case s.Bool("daemon") && s.RequestID() != "":
		return nil, cmdutil.Usagef("--daemon cannot be combined with --request-id")
	case s.Bool("daemon") && s.String("out") != "" && s.String("out") != file:
		return nil, cmdutil.Usagef("--daemon renews the file in place and cannot be combined with --out")
	case s.Duration("exec-timeout") <= 0:
		return nil, cmdutil.Usagef("--exec-timeout must be positive")
	}
	out := cmp.Or(s.String("out"), file)
	share, err := parseShare(cmp.Or(s.String("renew-at"), "2/3"))
	if err != nil {
		return nil, err
	}
	r := &renewer{file: file, share: share, now: time.Now, sleep: background.Sleep, random: rand.Float64, newID: client.NewRequestID, log: slog.New(slog.NewTextHandler(s.ErrOut, nil))}
	r.loaded = func(ctx context.Context) error {
		return cmdutil.RunHook(ctx, s.String("exec"), s.Duration("exec-timeout"), "CHANCERY_CERT_FILE="+out)
	}
	return r, nil
}

// newRenewer builds a renewer for the certificate in file from the flags. keyFile is empty if the
// key is in file too.
func newRenewer(s *cmdutil.Session, file, keyFile string) (*renewer, error) {
	r, err := newRenewalLoop(s, file)
	if err != nil {
		return nil, err
	}
	files, err := newRenewalFiles(s, file, keyFile, cmp.Or(s.String("out"), file))
	if err != nil {
		return nil, err
	}
	ttl, err := s.Milliseconds("ttl")
	if err != nil {
		return nil, err
	}
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	r.info = func(ctx context.Context, cert *renewable) (*wire.RenewalInfo, error) {
		return fetchRenewalInfo(ctx, c, cert)
	}
	if s.Bool("daemon") { // the first renewal may be weeks away
		r.logRootOutError(s.CheckTrustFile(rootOut(s, files.store)))
	}
	renewal := &x509Renewal{files: files, ttl: ttl}
	r.load = loadX509(files.certificate, renewal.renew)
	r.describe = renewal.view
	return r, nil
}

// An x509Renewal requests successors and writes them to the files.
type x509Renewal struct {
	files renewalFiles
	ttl   lifecycle.Milliseconds

	// next is the new key of the request nextID. A retry must send the same one. It is not written
	// until it has a certificate, so a crash loses only a certificate that cannot be used.
	next   crypto.Signer
	nextID string
}

// view describes the successor that renew has just written.
func (x *x509Renewal) view(issued *renewed) output.View {
	keyFile := ""
	if x.next != nil {
		keyFile = x.files.keyFile
	}
	return writtenView(x.files.s, issued.x509, x.files.out, keyFile, issued.errRootOut == nil)
}

// renew keeps the key, unless --new-key is set or the profile refuses it as too old.
func (x *x509Renewal) renew(ctx context.Context, cert *x509.Certificate, id string) (*wire.IssuedCertificate, error) {
	s := x.files.s
	key, err := x.files.key()
	if err != nil {
		return nil, err
	}
	if x.nextID != id && !s.Bool("new-key") {
		output, err := x.files.prepare(cert, key)
		if err != nil {
			return nil, err
		}
		issued, err := successor(s, ctx, cert, key, key, x.ttl, id)
		if wire.CodeOf(err) != wire.KeyTooOld {
			return writeSuccessor(s, output, cert, issued, err)
		}
		s.Notef("%s: the key has reached the profile's max_key_lifetime; generating a new one", x.files.in)
	}
	if x.nextID != id {
		if x.next, err = nextKey(s, key.Public()); err != nil {
			return nil, err
		}
		x.nextID = id
	}
	output, err := x.files.prepareNewKey(cert, key, x.next)
	if err != nil {
		return nil, err
	}
	issued, err := successor(s, ctx, cert, key, x.next, x.ttl, id)
	return writeSuccessor(s, output, cert, issued, err)
}

// writeSuccessor writes the result of successor.
func writeSuccessor(s *cmdutil.Session, output outputFile, old *x509.Certificate, issued *wire.IssuedCertificate, err error) (*wire.IssuedCertificate, error) {
	if err != nil {
		return nil, err
	}
	printWarnings(s, issued, nil, old)
	return issued, writeIssued(s, output, issued)
}

// successor requests the certificate for next that follows cert, with a proof by the key of cert.
// The same id always returns the same certificate.
func successor(s *cmdutil.Session, ctx context.Context, cert *x509.Certificate, key, next crypto.Signer, ttl lifecycle.Milliseconds, id string) (*wire.IssuedCertificate, error) {
	csr, err := requestFor(next, "")
	if err != nil {
		return nil, err
	}
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	at := lifecycle.Instant(time.Now().UnixMilli())
	proof, err := prove(key, issuing.RenewalStatement(cert.Raw, id, at, csr))
	if err != nil {
		return nil, err
	}
	in := wire.RenewCertificate{CSR: string(csr), At: wire.Time(at), Proof: proof, TTL: ttl, DiscardsKey: !keyfile.SameKey(key.Public(), next.Public())}
	issued, err := sendRenewal(s, ctx, c, cert, in, id)
	if wire.CodeOf(err) == wire.ProfileNotFound {
		return nil, explainMissingProfile(ctx, c, cert, err)
	}
	return issued, err
}

// sendRenewal adds the certificate to the request if the cluster has no record of it.
func sendRenewal(s *cmdutil.Session, ctx context.Context, c *client.Client, cert *x509.Certificate, in wire.RenewCertificate, id string) (*wire.IssuedCertificate, error) {
	if serial, ok := lifecycle.SerialOf(cert.SerialNumber.Bytes()); ok {
		issued, err := c.RenewCertificate(ctx, serial.String(), in, client.WithRequestID(id))
		if wire.CodeOf(err) != wire.CertificateNotFound {
			return issued, err
		}
	}
	in.Certificate, in.Profile = encodeCertificate(cert), s.String("profile")
	return c.RenewCertificate(ctx, cert.SerialNumber.Text(16), in, client.WithRequestID(id))
}

// prove signs a statement with a private key, in the usual form for its algorithm.
func prove(key crypto.Signer, statement []byte) ([]byte, error) {
	opts, in := crypto.SignerOpts(crypto.SHA256), hsm.Digest(lifecycle.ES256, statement)
	switch k := key.Public().(type) {
	case ed25519.PublicKey:
		opts, in = crypto.Hash(0), statement
	case *ecdsa.PublicKey:
		if k.Curve == elliptic.P384() {
			opts, in = crypto.SHA384, hsm.Digest(lifecycle.ES384, statement)
		}
	}
	sig, err := key.Sign(cryptorand.Reader, in, opts)
	if err != nil {
		return nil, fmt.Errorf("prove possession of the key: %w", err)
	}
	return sig, nil
}
