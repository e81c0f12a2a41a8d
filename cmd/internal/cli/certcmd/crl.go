package certcmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"regexp"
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
			an older one. Run it regularly, for example with chancery-crl-fetch@.timer. It downloads
			only what has changed, and records what each server sent in FILE.cache beside --out.

			With --daemon, the command keeps running and installs a new CRL as soon as a node has it.
			It logs failures and retries them.

			The --exec command runs without a shell, with the file's path in CHANCERY_CRL_FILE. If it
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
			cmdutil.String("exec", "run `COMMAND` after the file has changed, for example to reload a server").AllowEmpty(),
			cmdutil.Duration("exec-timeout", "stop the --exec command after `DURATION`", 30*time.Second),
			cmdutil.Bool("daemon", "keep running and update the file whenever a CRL changes"),
			cmdutil.Duration("every", "poll all servers every `DURATION` with --daemon", time.Minute),
		},
		Run: runCRLFetch,
	}
}

func runCRLFetch(s *cmdutil.Session) error {
	roots, err := readCRLRoots(s)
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
	case s.IsSet("every") && !s.Bool("daemon"):
		return cmdutil.Usagef("--every requires --daemon")
	case s.Duration("every") < time.Second:
		return cmdutil.Usagef("--every must be at least 1s")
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
	f := &crlFetcher{s: s, urls: urls, out: out, hook: words, mark: reloadMark(out + ".reload"),
		warn: func(text string) { s.Notef("warning: %s", output.Sanitize(text)) }}
	if err := f.read(); err != nil {
		return err
	}
	f.downloader = crlfile.Downloader{Roots: roots, LookupHost: net.DefaultResolver.LookupHost, Cache: crlfile.OpenCache(out+".cache", f.installed)}
	if s.Bool("daemon") {
		f.follow()
		return nil
	}
	before := f.installed
	update, err := f.install(f.downloader.Download(s.Ctx, urls))
	if update.crls != nil {
		err = cmp.Or(s.Print(crlFileView(update.crls, before, update.changed)), err)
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

// A crlFetcher maintains the --out file, whose lock the caller holds.
type crlFetcher struct {
	s          *cmdutil.Session
	urls       []*url.URL
	out        string
	hook       []string
	mark       reloadMark
	warn       func(string)
	downloader crlfile.Downloader

	text      []byte   // of the file
	installed [][]byte // its CRLs
}

// A crlUpdate describes the file after a merge. It is zero if the merge failed.
type crlUpdate struct {
	crls    []*x509.RevocationList
	changed bool
}

func (f *crlFetcher) read() (err error) {
	if f.text, f.installed, err = readCRLFile(f.s, f.out); err != nil {
		return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: "--out must be a file of CRLs; if it is damaged, delete it"}}
	}
	return nil
}

// install merges the downloaded CRLs into the file. It returns both an update and an error if a
// required CRL is missing or expiring, or every download was incomplete.
func (f *crlFetcher) install(responses []*crlfile.Response) (crlUpdate, error) {
	defer func() {
		if err := f.downloader.Cache.Save(responses, f.installed); err != nil {
			f.warn("cannot save the cache, so the next run may download more: " + err.Error())
		}
	}()
	result, err := f.merge(responses)
	if err != nil {
		return crlUpdate{}, err
	}
	text := result.PEM()
	if len(text) == 0 { // some verifiers would take an empty file for "do not check"
		return crlUpdate{}, cmdutil.CheckFailedf("no server sent a current CRL, so %s is unchanged", f.out)
	}
	update := crlUpdate{crls: result.CRLs, changed: !bytes.Equal(text, f.text)}
	if update.changed {
		if err := f.write(text, result.CRLs); err != nil {
			return crlUpdate{}, err
		}
	}
	if len(result.Problems) == 0 {
		if !slices.ContainsFunc(responses, func(r *crlfile.Response) bool { return r.Err == nil }) {
			return update, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Message: "no download was complete, so " + f.out + " may lack a newer CRL", Retryable: true, Exit: cmdutil.ExitUnavailable}}
		}
		return update, nil
	}
	return update, &cmdutil.Error{Cause: cmdutil.CheckFailedf("%s: %s", f.out, strings.Join(result.Problems, "; ")),
		ErrorInfo: cmdutil.ErrorInfo{Hint: cmp.Or(bundleHint(f.urls), "to find the cause, run as an admin: chancery status")}}
}

func (f *crlFetcher) merge(responses []*crlfile.Response) (*crlfile.Result, error) {
	for _, r := range responses {
		if r.Err != nil {
			f.warn(r.Source + ": " + r.Err.Error())
		}
	}
	if !slices.ContainsFunc(responses, func(r *crlfile.Response) bool { return len(r.CRLs) > 0 }) {
		return nil, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Message: "no server sent CRLs, so " + f.out + " is unchanged", Retryable: true, Exit: cmdutil.ExitUnavailable}}
	}
	result, err := crlfile.Merge(f.installed, responses, f.downloader.Roots, time.Now())
	switch hint := bundleHint(f.urls); {
	case errors.Is(err, userinput.ErrCRLVersion1):
		return nil, cmdutil.CheckFailedf("%v", err)
	case errors.Is(err, crlfile.ErrUnverified) && hint != "":
		return nil, &cmdutil.Error{Cause: cmdutil.CheckFailedf("--url specifies a single CRL, which cannot be verified without its CA's certificate"),
			ErrorInfo: cmdutil.ErrorInfo{Hint: hint}}
	case errors.Is(err, crlfile.ErrUnverified):
		return nil, &cmdutil.Error{Cause: cmdutil.CheckFailedf("%s: %v", f.s.String("roots"), err),
			ErrorInfo: cmdutil.ErrorInfo{Hint: "export the issuer's roots: chancery issuer show ISSUER --roots FILE"}}
	case err != nil:
		return nil, fmt.Errorf("%s: %w", f.out, err)
	}
	for _, w := range result.Warnings {
		f.warn(w)
	}
	return result, nil
}

func (f *crlFetcher) write(text []byte, crls []*x509.RevocationList) error {
	if len(f.hook) > 0 {
		if err := f.mark.set(); err != nil {
			return err
		}
	}
	if err := cmdutil.ReplaceFile(f.out, text, 0o644); err != nil {
		return err
	}
	f.text, f.installed = text, nil
	for _, l := range crls {
		f.installed = append(f.installed, l.Raw)
	}
	return nil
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

// singleCRLPath matches the path that certificates contain: /crl/ISSUER/KID.crl, or a shard of it.
var singleCRLPath = regexp.MustCompile(`^(.*/crl/[^/]+)/[\w-]{43}(\.\d+)?\.crl$`)

// bundleHint returns the remedy for a URL that was copied from a certificate, or "".
func bundleHint(urls []*url.URL) string {
	for _, u := range urls {
		if m := singleCRLPath.FindStringSubmatch(u.Path); m != nil {
			return "download all CRLs of the issuer: --url " + u.ResolveReference(&url.URL{Path: m[1] + ".pem"}).Redacted()
		}
	}
	return ""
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
