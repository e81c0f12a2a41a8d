package scancmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/scan"
	"github.com/chancery-project/chancery/cmd/internal/scan/gitrepo"
	"github.com/chancery-project/chancery/fsm/userinput"
)

const (
	maxFileSize     = 64 << 20 // in a directory, which may also contain disk images and databases
	maxResponseSize = 4 << 20
	sourceTimeout   = 10 * time.Second // for a server, or a special file that blocks
)

var (
	errTooLarge = errors.New("it is larger than 64 MiB; pass it as an argument")
	errEndless  = errors.New("it claims to be empty, but is larger than 64 MiB; pass it on stdin")
)

// A reader passes the finds of each source to the matcher. A source that fails is skipped, but a failed
// lookup ends the scan.
type reader struct {
	session     *cmdutil.Session
	scanner     scan.Scanner
	matcher     *matcher
	progress    *cmdutil.Progress
	err         error // of a lookup
	readHistory bool  // the scan has entered a git repository
	leftHistory bool  // it has passed over one, without --leaked

	trustedPaths []string // absolute, and without links
}

// wantsHistory reports whether the current source is read with git's objects.
func (r *reader) wantsHistory() bool { return r.matcher.leaked && !r.scanner.Trusted }

func (r *reader) stopped() error { return cmp.Or(r.err, r.session.Ctx.Err()) }

func (r *reader) readAll(sources, trusted []string) error {
	for _, source := range sources {
		r.skipIf(r.readSource(source))
		if err := r.stopped(); err != nil {
			return err
		}
	}
	r.scanner.Trusted = true
	for _, source := range trusted {
		r.skipIf(r.readTrusted(source))
		if err := r.stopped(); err != nil {
			return err
		}
	}
	return r.matcher.finish()
}

// readSource reads an argument, and returns the name under which it may be printed.
func (r *reader) readSource(source string) (name string, _ error) {
	switch u, _ := parseURL(source); { // validated by run
	case source == "-":
		return source, r.readStdin()
	case u != nil:
		name := (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String() // the rest may be secret
		return name, r.readURL(name, u)
	}
	return source, r.readPath(source)
}

func (r *reader) skipIf(path string, err error) {
	if cause, ok := errors.AsType[*fs.PathError](err); ok {
		err = cause.Err
	} else if cause, ok := errors.AsType[*url.Error](err); ok {
		err = cause.Err
	}
	if err != nil {
		r.matcher.addSkipped(skipped{place: place{Path: userinput.Redact(path)}, Reason: printable(userinput.Redact(err.Error())), Trusted: r.scanner.Trusted})
	}
}

// A source is a file or stream, and how the scan reached it.
type source struct {
	path        string
	inDirectory bool
	linked      bool        // a directory has a link to it
	gitObjects  bool        // it is in the object directory of a repository
	repository  *repository // of those objects, with --leaked
}

// Write counts the bytes that are read.
func (r *reader) Write(b []byte) (int, error) {
	r.matcher.report.Read.Bytes += int64(len(b))
	return r.progress.Write(b)
}

func (r *reader) read(src source, in io.Reader) error { return r.scan(src, io.TeeReader(in, r)) }

func (r *reader) scan(src source, in io.Reader) error {
	r.matcher.report.Read.Files++
	r.scanner.History = r.wantsHistory() && !src.linked
	// An inventory of a large tree must not spend 1 GiB on guessing the password of a test key.
	r.scanner.LimitDerivation = r.scanner.AllKeys && src.inDirectory && r.scanner.Password == ""
	return r.scanner.Scan(r.session.Ctx, in, func(f scan.Find) error {
		if f.Kind == scan.Submodule {
			if src.repository != nil && !src.repository.hasIndex {
				r.skipHistory(src.repository.dir, gitrepo.SubmodulesUnknown)
			}
			return nil
		}
		if src.repository != nil && f.Kind == scan.Unopened {
			f.Problem = userinput.Redact(gitrepo.InRepository(src.repository.dir, f.Problem))
		}
		f.File = userinput.Redact(f.File)
		f.History = f.History || src.gitObjects
		r.err = r.matcher.add(find{Find: f, at: place{userinput.Redact(src.path), f.Place}, inDirectory: src.inDirectory, trusted: r.scanner.Trusted})
		return r.err
	})
}

func (r *reader) readStdin() error {
	result := &r.matcher.report
	before := result.Read.Bytes
	err := r.read(source{path: "-"}, r.session.In)
	if err == nil && result.Read.Bytes == before && !r.scanner.Trusted { // a trusted source fails for having no key
		r.matcher.addSkipped(skipped{place: place{Path: "-"}, Reason: "stdin was empty; check that the command before the pipe succeeded", tolerable: true})
	}
	return err
}

// readPath follows a link to a directory only if path is that link.
func (r *reader) readPath(root string) error {
	switch info, err := os.Stat(root); {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		return r.readFile(source{path: root})
	case !info.IsDir():
		return errors.New("it is a pipe or device; pass it on stdin")
	}
	if !os.IsPathSeparator(root[len(root)-1]) {
		root += string(filepath.Separator)
	}
	objects := "" // the last object directory, with a trailing separator
	var repo *repository
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			r.skipIf(path, err)
			return r.stopped()
		}
		if entry.IsDir() && isObjectDirectory(path) {
			if r.scanner.Trusted {
				return fs.SkipDir
			}
			if !r.matcher.leaked {
				r.leftHistory = true
				return fs.SkipDir
			}
			objects = filepath.Clean(path) + string(filepath.Separator)
			repo = r.enterRepository(filepath.Join(path, ".."))
		}
		src := source{path: path, inDirectory: true, linked: entry.Type()&fs.ModeSymlink != 0}
		src.gitObjects = objects != "" && strings.HasPrefix(path, objects)
		if src.gitObjects {
			src.repository = repo
		}
		if isMaintenanceLock(src) || (src.linked && !r.followsLink(path)) {
			return nil
		}
		if gap := historyGap(root, src, entry, r.wantsHistory()); gap != "" {
			r.skipHistory(path, gap)
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if r.wantsHistory() && entry.Name() == ".git" {
			r.listSubmodules(path)
		}
		regular := entry.Type().IsRegular()
		if src.linked {
			var target fs.FileInfo
			if target, err = os.Stat(path); errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ELOOP) {
				return nil // there is no content to miss
			}
			regular = err == nil && target.Mode().IsRegular()
		}
		if regular {
			err = r.readFile(src)
		}
		r.skipIf(path, err)
		return r.stopped()
	})
}

func (r *reader) readFile(src source) error {
	f, err := os.OpenFile(src.path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have been replaced with a pipe
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	limit, errLimit := int64(maxFileSize), errTooLarge
	switch {
	case info.Size() == 0:
		errLimit = errEndless
	case !src.inDirectory || src.gitObjects:
		limit = math.MaxInt64 - 1
	case info.Size() > limit:
		return errTooLarge
	}
	// Some files in /proc block or never end, although they claim to be regular and empty.
	_ = f.SetReadDeadline(time.Now().Add(sourceTimeout)) // ordinary files have no deadlines
	in := &io.LimitedReader{R: f, N: limit + 1}
	file := struct {
		io.Reader
		io.ReaderAt
	}{io.TeeReader(in, r), f}
	if err := r.scan(src, file); err != nil || in.N > 0 {
		return err
	}
	return errLimit
}

var hasScheme = regexp.MustCompile(`^[a-zA-Z]+://`)

// parseURL returns nil for a path.
func parseURL(source string) (*url.URL, error) {
	if !hasScheme.MatchString(source) {
		return nil, nil
	}
	u, err := url.Parse(source)
	if err != nil || u.Hostname() == "" || u.Scheme != "tls" && u.Scheme != "https" && u.Scheme != "http" || u.Scheme == "tls" && len(u.Path) > 1 {
		return nil, cmdutil.Usagef("a URL must have the form tls://HOST:PORT, https://HOST/PATH or http://HOST/PATH")
	}
	return u, nil
}

func (r *reader) readURL(name string, u *url.URL) error {
	ctx, cancel := context.WithTimeout(r.session.Ctx, sourceTimeout)
	defer cancel()
	fetch := r.fetchKeys
	if u.Scheme == "tls" {
		fetch = fetchChain
	}
	data, err := fetch(ctx, u)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the server did not respond within %s", sourceTimeout)
	} else if err != nil {
		return err
	}
	if u.Scheme == "tls" && r.scanner.Trusted {
		data = withoutUnrelated(data)
	}
	before := r.matcher.count
	if err := r.read(source{path: name}, bytes.NewReader(data)); err != nil {
		return err
	}
	if r.matcher.count == before && !emptyJWKS.Match(data) { // such as a login page
		return errors.New("the response contains no key or certificate")
	}
	return nil
}

var emptyJWKS = regexp.MustCompile(`"keys"\s*:\s*\[\s*\]`)

// fetchChain returns a server's certificates in PEM. It ends the handshake as soon as it has them, so
// it needs no client certificate.
func fetchChain(ctx context.Context, u *url.URL) (chain []byte, _ error) {
	dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS10, InsecureSkipVerify: true, VerifyPeerCertificate: func(certs [][]byte, _ [][]*x509.Certificate) error {
		for _, der := range certs {
			chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
		}
		return errors.New("the server sent no certificate")
	}}}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	if err == nil {
		return chain, conn.Close()
	} else if chain == nil && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		return nil, fmt.Errorf("the server closed the connection without a TLS handshake; if it starts TLS within its own protocol, as PostgreSQL does, scan its certificate file: %w", err)
	} else if chain == nil {
		return nil, err
	}
	return chain, nil
}

// fetchKeys uses neither proxies nor redirects, so it connects only to the given address.
func (r *reader) fetchKeys(ctx context.Context, u *url.URL) ([]byte, error) {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if bundle, err := os.ReadFile(r.session.Profile.CA); err == nil { // for the cluster's own listeners
		roots.AppendCertsFromPEM(bundle)
	}
	c := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the server responded with status %d", resp.StatusCode)
	}
	return userinput.Read("the response", resp.Body, maxResponseSize)
}
