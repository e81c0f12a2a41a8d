package scancmd

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/scan"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// This file reads the sources of --trusted. A key that is missed there would make an exposed key look
// harmless, so every gap fails the scan, even with --strict=false.

var (
	errNoTrustedKey    = errors.New("it contains no key or certificate, except perhaps in comments and @revoked lines")
	errLinkedDirectory = errors.New("links to directories are not followed; pass it with another --trusted")
	errBrokenLink      = errors.New("it links to a missing file; copy that file here, or remove the link")
)

// checkInventoryFlags validates --all and the flags that depend on it.
func checkInventoryFlags(s *cmdutil.Session, sources, trusted []string) error {
	all := s.Bool("all")
	switch {
	case !all && len(trusted) > 0:
		return cmdutil.Usagef("--trusted requires --all")
	case !all && s.Bool("offline"):
		return cmdutil.Usagef("--offline requires --all")
	case !all && s.Format == formatCycloneDX:
		return cmdutil.Usagef("-o cyclonedx requires --all")
	case !all:
		return nil
	case s.Bool("offline") && s.Bool("stale"):
		return cmdutil.Usagef("--stale reads from a node, so it cannot be combined with --offline")
	case slices.Contains(trusted, ""):
		return cmdutil.Usagef("--trusted is empty: pass a file, a directory or a URL")
	}
	both := slices.Concat(sources, trusted)
	if first := slices.Index(both, "-"); first >= 0 && slices.Contains(both[first+1:], "-") {
		return cmdutil.Usagef("stdin can be read only once: pass the other source as a file")
	}
	sourcePaths := realPaths(sources)
	for _, t := range realPaths(trusted) {
		for _, source := range sourcePaths {
			if isWithin(source, t) || isWithin(t, source) {
				return cmdutil.Usagef("the source %s overlaps with the trusted source %s, so its keys would match themselves: pass separate paths",
					printable(source), printable(t))
			}
		}
	}
	return nil
}

// realPaths resolves the sources that are existing files or directories.
func realPaths(sources []string) (paths []string) {
	for _, source := range sources {
		if source == "-" || hasScheme.MatchString(source) {
			continue
		}
		if path, err := realPath(source); err == nil { // otherwise, reading it fails
			paths = append(paths, path)
		}
	}
	return paths
}

// isWithin reports whether path is root, or below it.
func isWithin(root, path string) bool {
	relative, err := filepath.Rel(root, path)
	return err == nil && filepath.IsLocal(relative)
}

// readTrusted is readSource for a trusted source, which must have a key.
func (r *reader) readTrusted(source string) (name string, _ error) {
	inv := r.matcher.inventory
	before := inv.trustedFinds
	name, err := r.readSource(source)
	if inv.trustedFinds > before {
		inv.trustedSources++
	} else if err == nil {
		err = errNoTrustedKey
	}
	return name, err
}

// followsLink reports whether a link in a directory is read. It lists the links that may hide trusted keys.
func (r *reader) followsLink(path string) bool {
	if len(r.trustedPaths) == 0 {
		return true
	}
	target, err := realPath(path)
	toTrusted := err == nil && slices.ContainsFunc(r.trustedPaths, func(root string) bool { return isWithin(root, target) })
	if !r.scanner.Trusted {
		return !toTrusted // a link to a server's own key is no copy of it
	}
	switch info, err := os.Stat(path); {
	case errors.Is(err, os.ErrNotExist):
		r.skipIf(path, errBrokenLink)
		return false
	case err == nil && info.IsDir() && !toTrusted:
		r.skipIf(path, errLinkedDirectory)
		return false
	}
	return true
}

// addTrusted is add for a find in a trusted source.
func (m *matcher) addTrusted(f find) error {
	switch f.Kind {
	case scan.Unreadable, scan.Unopened, scan.Unsupported:
		m.addSkipped(skipped{place: f.at, Reason: f.Problem, Trusted: true})
		return nil
	case scan.JWT, scan.APIToken:
		return nil
	case scan.PrivateKey: // it is no leak here, but shows that production uses the key
		f.Kind = scan.PublicKey
	}
	m.inventory.trustedFinds++
	return m.enqueue(f)
}

// withoutUnrelated removes the certificates that a TLS server sends, but that are not in the chain of its
// own. A client ignores those. In case of doubt, a certificate remains.
func withoutUnrelated(chain []byte) []byte {
	const maxCertificates = 20 // the work is quadratic
	var others []*x509.Certificate
	for block, rest := pem.Decode(chain); block != nil; block, rest = pem.Decode(rest) {
		cert, err := userinput.ParseCertificate(block.Bytes)
		if err != nil || len(others) == maxCertificates {
			return chain
		}
		others = append(others, cert)
	}
	if len(others) == 0 {
		return chain
	}
	related, others := []*x509.Certificate{others[0]}, others[1:]
	var text []byte
	for i := 0; i < len(related); i++ {
		child := related[i]
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: child.Raw})...)
		var rest []*x509.Certificate
		for _, cert := range others {
			if foldName(cert.Subject) == foldName(child.Issuer) && checkIssuer(child, cert) != invalid {
				related = append(related, cert)
			} else {
				rest = append(rest, cert)
			}
		}
		others = rest
	}
	return text
}
