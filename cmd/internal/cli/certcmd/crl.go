package certcmd

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/crlfile"
	"github.com/chancery-project/chancery/fsm/osfile"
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
			an older one. Run it regularly, for example with chancery-crl-fetch@.timer.

			The --exec command runs without a shell, with the file's path in CHANCERY_CRL_FILE. If it
			fails, the next 'chancery crl fetch' runs it again.

			The exit code is 3 if no server sent CRLs. It is 5 if a required CRL is missing, cannot
			be verified, or has less than a quarter of its lifetime and less than 7 days left.`,
		Examples: []string{
			"chancery crl fetch --url http://pki.example.com:7601/crl/tls.pem --roots root.pem --out crls.pem --exec 'systemctl reload nginx'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.StringSlice("url", "download CRLs from `URL`").Required(),
			cmdutil.InputFile("roots", "verify the CRLs with the root certificates in `FILE`").Required(),
			cmdutil.OutputFile("out", "update the CRLs in `FILE`").Required(),
			cmdutil.String("exec", "run `COMMAND` after the file has changed, for example to reload a server").AllowEmpty(),
			cmdutil.Duration("exec-timeout", "stop the --exec command after `DURATION`", 30*time.Second),
		},
		Run: runCRLFetch,
	}
}

func runCRLFetch(s *cmdutil.Session) error {
	text, err := s.ReadFile(s.String("roots"), userinput.MaxCertificateFile)
	if err != nil {
		return err
	}
	roots, err := userinput.Certificates(s.String("roots"), text)
	if err != nil {
		return err
	}
	urls, err := parseCRLURLs(s.StringSlice("url"))
	if err != nil {
		return err
	}
	out := s.String("out")
	words, err := splitWords(s.String("exec"))
	switch {
	case err != nil:
		return cmdutil.Usagef("--exec: %v", err)
	case s.Duration("exec-timeout") <= 0:
		return cmdutil.Usagef("--exec-timeout must be positive")
	case out == "-":
		return cmdutil.Usagef("--out must be a file, because its CRLs are compared with the downloaded ones")
	}
	// Without the lock, a slow run could overwrite the newer result of another.
	switch lock, err := osfile.Lock(out + ".lock"); {
	case errors.Is(err, errors.ErrUnsupported):
	case errors.Is(err, osfile.ErrLocked):
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Message: "another process is updating " + out, Retryable: true, Exit: cmdutil.ExitUnavailable}}
	case err != nil:
		return fmt.Errorf("lock %s: %w", out, err)
	default:
		defer lock.Close()
	}
	mark := reloadMark(out + ".reload")
	err = updateCRLFile(s, urls, roots, func() error {
		if len(words) == 0 {
			return nil
		}
		return mark.set()
	})
	if len(words) == 0 || !mark.isSet() {
		return err
	}
	return errors.Join(err, mark.reload(s.Ctx, func(ctx context.Context) error {
		return cmdutil.RunHook(ctx, words, s.Duration("exec-timeout"), "CHANCERY_CRL_FILE="+out)
	}))
}

func parseCRLURLs(texts []string) (urls []*url.URL, err error) {
	for _, text := range texts {
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
			return nil, cmdutil.Usagef("--url must look like http://pki.example.com:7601/crl/ISSUER.pem, got %q", text)
		}
		urls = append(urls, u)
	}
	return urls, nil
}

// updateCRLFile merges the downloaded CRLs into --out. It calls beforeChange before it writes.
func updateCRLFile(s *cmdutil.Session, urls []*url.URL, roots []*x509.Certificate, beforeChange func() error) error {
	out := s.String("out")
	old, installed, err := readCRLFile(s, out)
	if err != nil {
		return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: "--out must be a file of CRLs; if it is damaged, delete it"}}
	}
	responses := crlfile.Downloader{Roots: roots, LookupHost: net.DefaultResolver.LookupHost}.Download(s.Ctx, urls)
	responses = slices.DeleteFunc(responses, func(r *crlfile.Response) bool {
		if r.Err != nil {
			s.Notef("warning: %s", output.Sanitize(r.Source+": "+r.Err.Error()))
		}
		return r.Err != nil
	})
	if len(responses) == 0 {
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Message: "no server sent CRLs, so " + out + " is unchanged", Retryable: true, Exit: cmdutil.ExitUnavailable}}
	}
	result, err := crlfile.Merge(installed, responses, roots, time.Now())
	if errors.Is(err, crlfile.ErrUnverified) {
		return &cmdutil.Error{Cause: cmdutil.CheckFailedf("%s: %v", s.String("roots"), err),
			ErrorInfo: cmdutil.ErrorInfo{Hint: "export the issuer's roots: chancery issuer show ISSUER --roots FILE"}}
	} else if err != nil {
		return fmt.Errorf("%s: %w", out, err)
	}
	for _, w := range result.Warnings {
		s.Notef("warning: %s", output.Sanitize(w))
	}
	text := result.PEM()
	if len(text) == 0 { // some verifiers would take an empty file for "do not check"
		return cmdutil.CheckFailedf("no server sent a current CRL, so %s is unchanged", out)
	}
	changed := !bytes.Equal(text, old)
	if changed {
		if err := beforeChange(); err != nil {
			return err
		}
		if err := cmdutil.ReplaceFile(out, text, 0o644); err != nil {
			return err
		}
	}
	if err := s.Print(crlFileView(result.CRLs, installed, changed)); err != nil || len(result.Problems) == 0 {
		return err
	}
	return &cmdutil.Error{Cause: cmdutil.CheckFailedf("%s: %s", out, strings.Join(result.Problems, "; ")),
		ErrorInfo: cmdutil.ErrorInfo{Hint: "to find the cause, run as an admin: chancery status"}}
}

// readCRLFile returns a file's content and its CRLs. A missing or empty file has none.
func readCRLFile(s *cmdutil.Session, name string) (text []byte, ders [][]byte, err error) {
	if info, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil, nil, nil
	}
	if text, err = s.ReadFile(name, crlfile.MaxFile); err != nil {
		return nil, nil, err
	}
	if ders, err = userinput.CRLs(name, text); err != nil {
		return nil, nil, err
	}
	if blocks, err := userinput.Blocks(name, text); err != nil || len(blocks) != len(ders) {
		return nil, nil, fmt.Errorf("%s contains more than CRLs and will not be overwritten", name)
	}
	return text, ders, nil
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
		r := row{Issuer: l.Issuer.String(), Number: l.Number.String(), Entries: len(l.RevokedCertificateEntries), NextUpdate: wire.AsTime(l.NextUpdate),
			Updated: !slices.ContainsFunc(installed, func(der []byte) bool { return bytes.Equal(der, l.Raw) })}
		file.CRLs = append(file.CRLs, r)
		v.AddRow(r.Issuer, r.Issuer, r.Number, strconv.Itoa(r.Entries), output.Time(r.NextUpdate), output.YesNo(r.Updated))
	}
	return v
}
