package certcmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/crlupdate"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/crlfile"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdCRL returns the crl command.
func NewCmdCRL() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "crl",
		Category:    cmdutil.CategoryCertificates,
		Summary:     "download certificate revocation lists",
		Subcommands: []*cmdutil.Command{newCmdCRLFetch()},
	}
}

func newCmdCRLFetch() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "fetch",
		Summary: "update a server's file of CRLs",
		Description: `
			The command needs no credentials. It queries every address of every URL, verifies the
			CRLs with the roots, and keeps the newest CRL of each CA. It never replaces a CRL with
			an older one. Run it regularly, for example with chancery-crl-fetch@.timer. It downloads
			only what has changed, and records what each server sent in FILE.cache beside --out.

			With --daemon, the command keeps running and installs a new CRL as soon as a node has it.
			It logs failures and retries them.

			The --exec command runs with the file's path in CHANCERY_CRL_FILE. If it
			fails, the next 'chancery crl fetch' runs it again.

			The exit code is 3 if no server sent CRLs. It is 5 if a required CRL is missing, cannot
			be verified, or has less than a quarter of its lifetime and less than 7 days left.`,
		Examples: []string{
			"chancery crl fetch --url http://pki.example.com:7601/crl/tls.pem --roots root.pem --out crls.pem --exec 'systemctl reload nginx'",
			"chancery crl fetch --url http://pki.example.com:7601/crl/tls.pem --roots root.pem --out crls.pem --daemon",
		},
		Flags: []cmdutil.Flag{
			cmdutil.StringSlice("url", "download CRLs from `URL`").Required(),
			cmdutil.InputFile("roots", "verify the CRLs with the root certificates in `FILE`").Required(),
			cmdutil.OutputFile("out", "update the CRLs in `FILE`").Required(),
			cmdutil.ExecFlag("run the shell `COMMAND` after the file has changed, for example to reload a server").AllowEmpty(),
			cmdutil.Duration("exec-timeout", "stop the --exec command after `DURATION`", 30*time.Second),
			cmdutil.Bool("daemon", "keep running and update the file whenever a CRL changes"),
			cmdutil.Duration("every", "poll all servers every `DURATION` with --daemon", time.Minute),
		},
		Sentence: "Updated the CRLs in {name}",
		Run:      runCRLFetch,
	}
}

func runCRLFetch(s *cmdutil.Session) error {
	roots, err := readCRLRoots(s)
	if err != nil {
		return err
	}
	urls, err := crlupdate.ParseURLs(s.StringSlice("url"))
	if err != nil {
		return err
	}
	out := s.String("out")
	switch {
	case s.Duration("exec-timeout") <= 0:
		return cmdutil.Usagef("--exec-timeout must be positive")
	case s.IsSet("every") && !s.Bool("daemon"):
		return cmdutil.Usagef("--every requires --daemon")
	case s.Duration("every") < time.Second:
		return cmdutil.Usagef("--every must be at least 1s")
	case out == "-":
		return cmdutil.Usagef("--out must be a file, because its CRLs are compared with the downloaded ones")
	}
	updater, err := crlupdate.Open(s)
	if err != nil {
		return err
	}
	defer updater.Close()
	f := &crlFetcher{Updater: updater, s: s, out: out, hook: s.String("exec"), mark: reloadMark(out + ".reload")}
	f.URLs, f.Downloader.Roots, f.Write = urls, roots, f.write
	if s.Bool("daemon") {
		f.follow()
		return nil
	}
	before := f.CRLs
	responses := f.Downloader.Download(s.Ctx, urls)
	update, err := f.Merge(responses)
	if missing := crlfile.NotFound(responses); err == nil && len(missing) > 0 {
		err = withHint(cmdutil.CheckFailedf("%s is up to date, but may lack a CA's CRLs, because %s was not found", out, missing[0]), "check the issuer's name in --url")
	}
	if update.CRLs != nil {
		v := crlFileView(update.CRLs, before, update.Changed)
		v.Summary = crlFileSummary(s, v, update.Changed)
		err = cmp.Or(s.Print(v), err)
	}
	if failed := f.reload(); failed != nil {
		return errors.Join(err, failed)
	}
	return err
}

func readCRLRoots(s *cmdutil.Session) ([]*x509.Certificate, error) {
	text, err := s.ReadFile(s.String("roots"), userinput.MaxCertificateFile)
	if err != nil {
		return nil, err
	}
	return userinput.Certificates(s.String("roots"), text)
}

// A crlFetcher updates the --out file and runs --exec.
type crlFetcher struct {
	*crlupdate.Updater
	s    *cmdutil.Session
	out  string
	hook string
	mark reloadMark
}

func (f *crlFetcher) write(text []byte) error {
	if len(f.hook) > 0 {
		if err := f.mark.set(); err != nil {
			return err
		}
	}
	return cmdutil.ReplaceFile(f.out, text, 0o644)
}

// reload runs --exec if it has not succeeded since the file changed.
func (f *crlFetcher) reload() error {
	if len(f.hook) == 0 || !f.mark.isSet() {
		return nil
	}
	return f.mark.reload(f.s.Ctx, func(ctx context.Context) error {
		return cmdutil.RunHook(ctx, f.hook, f.s.Duration("exec-timeout"), "CHANCERY_CRL_FILE="+f.out)
	})
}

func crlFileSummary(s *cmdutil.Session, table output.View, changed bool) *output.Summary {
	summary := s.Summary(s.String("out"))
	if !changed {
		summary.Sentence = "Found no newer CRL than those in " + s.String("out") + "."
	}
	summary.Table = &table
	return summary
}

func crlFileView(crls []*x509.RevocationList, installed [][]byte, changed bool) output.View {
	type row struct {
		Issuer     string    `json:"issuer"`
		Number     string    `json:"number"`
		Entries    int       `json:"entries"`
		NextUpdate wire.Time `json:"next_update"`
		Updated    bool      `json:"updated"`
	}
	var file struct {
		Changed bool  `json:"changed"`
		CRLs    []row `json:"crls"`
	}
	file.Changed = changed
	v := output.View{Value: &file, Header: []string{"ISSUER", "NUMBER", "ENTRIES", "EXPIRES", "UPDATED"}}
	for _, l := range crls {
		r := row{Issuer: userinput.FormatName(l.Issuer), Number: l.Number.String(), Entries: len(l.RevokedCertificateEntries), NextUpdate: wire.AsTime(l.NextUpdate),
			Updated: !slices.ContainsFunc(installed, func(der []byte) bool { return bytes.Equal(der, l.Raw) })}
		file.CRLs = append(file.CRLs, r)
		v.AddRow(r.Issuer, r.Issuer, r.Number, strconv.Itoa(r.Entries), output.Time(r.NextUpdate), output.YesNo(r.Updated))
	}
	return v
}
