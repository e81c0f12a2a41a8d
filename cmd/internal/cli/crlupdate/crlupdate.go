// Package crlupdate updates the file of CRLs for crl fetch and consumer run, and explains failures
// in terms of the flags that they share: --out, --roots and --url.
package crlupdate

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/crlfile"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// An Updater maintains the --out file. The caller sets URLs, Write and Downloader.Roots.
type Updater struct {
	URLs       []*url.URL
	Downloader crlfile.Downloader
	// Write replaces the file.
	Write func(text []byte) error
	Warn  func(string)

	Text []byte   // of the file
	CRLs [][]byte // its CRLs, in DER

	out, roots string
	lock       io.Closer // nil if the platform has no locks
}

// An Update describes the file after a merge. It is zero if the merge failed.
type Update struct {
	CRLs    []*x509.RevocationList
	Changed bool
}

// Open locks and reads the --out file. Without the lock, a slow run could overwrite the newer result
// of another.
func Open(s *cmdutil.Session) (*Updater, error) {
	u := &Updater{out: s.String("out"), roots: s.String("roots"), Warn: func(text string) { s.Notef("warning: %s", output.Sanitize(text)) }}
	if err := s.ProtectKeys(u.out); err != nil { // or the hint below would advise deleting a key
		return nil, err
	}
	if _, err := s.OutputFormat(u.out, fileformat.CRL, fileformat.PEM); err != nil {
		return nil, err
	}
	switch lock, err := osfile.Lock(u.out + ".lock"); {
	case errors.Is(err, errors.ErrUnsupported):
	case errors.Is(err, osfile.ErrLocked):
		return nil, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Message: "another process is updating " + u.out, Retryable: true, Exit: cmdutil.ExitUnavailable}}
	case err != nil:
		return nil, fmt.Errorf("lock %s: %w", u.out, err)
	default:
		u.lock = lock
	}
	var err error
	if u.Text, u.CRLs, err = readCRLFile(s, u.out); err != nil {
		u.Close()
		return nil, &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: "--out must be a file of CRLs; if it is damaged, delete it"}}
	}
	u.Downloader = crlfile.Downloader{LookupHost: net.DefaultResolver.LookupHost, Cache: crlfile.OpenCache(u.out+".cache", u.CRLs)}
	return u, nil
}

// Close releases the lock.
func (u *Updater) Close() {
	if u.lock != nil {
		_ = u.lock.Close() // the lock also ends with the process
	}
}

// ParseURLs parses the values of --url.
func ParseURLs(texts []string) (urls []*url.URL, err error) {
	for _, text := range texts {
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
			return nil, cmdutil.Usagef("--url must look like http://pki.example.com:7601/crl/ISSUER.pem, got %q", text)
		}
		urls = append(urls, u)
	}
	return urls, nil
}

// Merge merges the downloaded CRLs into the file. It returns both an update and an error if a
// required CRL is missing or expiring, or every download was incomplete.
func (u *Updater) Merge(responses []*crlfile.Response) (Update, error) {
	defer func() {
		if err := u.Downloader.Cache.Save(responses, u.CRLs); err != nil {
			u.Warn("cannot save the cache, so the next run may download more: " + err.Error())
		}
	}()
	result, err := u.combine(responses)
	if err != nil {
		return Update{}, err
	}
	text := result.PEM()
	if len(text) == 0 { // some verifiers would take an empty file for "do not check"
		return Update{}, cmdutil.CheckFailedf("no server sent a current CRL, so %s is unchanged", u.out)
	}
	update := Update{CRLs: result.CRLs, Changed: !bytes.Equal(text, u.Text)}
	if update.Changed {
		if err := u.Write(text); err != nil {
			return Update{}, err
		}
		u.Text, u.CRLs = text, nil
		for _, l := range result.CRLs {
			u.CRLs = append(u.CRLs, l.Raw)
		}
	}
	if len(result.Problems) == 0 {
		if !slices.ContainsFunc(responses, func(r *crlfile.Response) bool { return r.Err == nil }) {
			return update, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Message: "no download was complete, so " + u.out + " may lack a newer CRL", Retryable: true, Exit: cmdutil.ExitUnavailable}}
		}
		return update, nil
	}
	return update, &cmdutil.Error{Cause: cmdutil.CheckFailedf("%s: %s", u.out, strings.Join(result.Problems, "; ")),
		ErrorInfo: cmdutil.ErrorInfo{Hint: cmp.Or(bundleHint(u.URLs), "to find the cause, run as an admin: chancery status")}}
}

func (u *Updater) combine(responses []*crlfile.Response) (*crlfile.Result, error) {
	for _, r := range responses {
		if r.Err != nil {
			u.Warn(r.Source + ": " + r.Err.Error())
		}
	}
	if !slices.ContainsFunc(responses, func(r *crlfile.Response) bool { return len(r.CRLs) > 0 }) {
		return nil, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "unavailable", Message: "no server sent CRLs, so " + u.out + " is unchanged", Retryable: true, Exit: cmdutil.ExitUnavailable}}
	}
	result, err := crlfile.Merge(u.CRLs, responses, u.Downloader.Roots, time.Now())
	switch hint := bundleHint(u.URLs); {
	case errors.Is(err, userinput.ErrCRLVersion1):
		return nil, cmdutil.CheckFailedf("%v", err)
	case errors.Is(err, crlfile.ErrUnverified) && hint != "":
		return nil, &cmdutil.Error{Cause: cmdutil.CheckFailedf("--url specifies a single CRL, which cannot be verified without its CA's certificate"),
			ErrorInfo: cmdutil.ErrorInfo{Hint: hint}}
	case errors.Is(err, crlfile.ErrUnverified):
		return nil, &cmdutil.Error{Cause: cmdutil.CheckFailedf("%s: %v", u.roots, err),
			ErrorInfo: cmdutil.ErrorInfo{Hint: "export the issuer's roots: chancery issuer show ISSUER --roots FILE"}}
	case err != nil:
		return nil, fmt.Errorf("%s: %w", u.out, err)
	}
	for _, w := range result.Warnings {
		u.Warn(w)
	}
	return result, nil
}

// singleCRLPath matches the path that certificates contain: /crl/ISSUER/KID.crl, or a shard of it.
var singleCRLPath = regexp.MustCompile(`^(.*/crl/[^/]+)/[\w-]{43}(\.\d+)?\.crl$`)

// bundleHint returns the remedy for a URL that was copied from a certificate, or "".
func bundleHint(urls []*url.URL) string {
	for _, u := range urls {
		if m := singleCRLPath.FindStringSubmatch(u.Path); m != nil {
			return "download all CRLs of the issuer: --url " + shell.Quote(u.ResolveReference(&url.URL{Path: m[1] + ".pem"}).Redacted())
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
