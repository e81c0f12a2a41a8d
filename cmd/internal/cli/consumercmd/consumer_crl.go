package consumercmd

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/crlupdate"
	"github.com/chancery-project/chancery/cmd/internal/crlfile"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// crlFiles maintains a verifier's file of CRLs. It only reads the roots, or else one hostile node
// could install a root.
type crlFiles struct {
	follower  *client.Follower
	files     *installer
	updater   *crlupdate.Updater
	rootsFile string
	urls      []*url.URL    // of --url
	timeout   time.Duration // of a download
	minPoll   time.Duration // between polls, each of which queries all nodes and parses all CRLs

	// cachedSigners identify the installed CRLs if the command starts while no server responds.
	// Without them, the report would omit those CRLs, and show their revocations as still trusted.
	cachedSigners []*x509.Certificate

	inputs      crlInputs
	loadedRoots []*x509.Certificate                  // at the last reload
	known       map[[sha256.Size]byte]wire.LoadedCRL // the file's verified CRLs, by the hash of their DER
}

// crlInputs can change while the command runs.
type crlInputs struct {
	urls  []*url.URL
	roots []*x509.Certificate // nil if the file is unusable
	err   error               // why a field is empty
}

func (a crlInputs) equal(b crlInputs) bool {
	return slices.EqualFunc(a.roots, b.roots, (*x509.Certificate).Equal) && slices.EqualFunc(a.urls, b.urls, func(x, y *url.URL) bool { return *x == *y })
}

func openCRLFiles(s *cmdutil.Session, f *client.Follower, files *installer) (*crlFiles, error) {
	c := &crlFiles{follower: f, files: files, rootsFile: s.String("roots"), timeout: s.Timeout}
	if !s.IsSet("every") {
		c.minPoll = time.Minute
	}
	roots, err := c.readRoots()
	if err != nil {
		return nil, err
	}
	if c.urls, err = crlupdate.ParseURLs(s.StringSlice("url")); err != nil {
		return nil, err
	}
	if c.updater, err = crlupdate.Open(s); err != nil {
		return nil, err
	}
	c.updater.Downloader.Roots, c.updater.Downloader.Direct = roots, len(c.urls) == 0
	if c.updater.Downloader.Direct {
		if c.updater.Downloader.Tunnel, err = config.ProxyDialer(); err != nil {
			return nil, err
		}
	}
	for _, signer := range c.updater.Downloader.Cache.Signers() {
		if cert, err := userinput.ParseCertificate(signer.Certificate); err == nil && !slices.ContainsFunc(c.cachedSigners, cert.Equal) {
			c.cachedSigners = append(c.cachedSigners, cert)
		}
	}
	c.updater.Warn = func(text string) { f.Log.Warn(text) }
	c.updater.Write = func([]byte) error { return nil } // install passes the text to the installer
	return c, nil
}

func (c *crlFiles) readRoots() ([]*x509.Certificate, error) {
	text, err := readRegularFile(c.rootsFile, userinput.MaxCertificateFile)
	if err != nil {
		return nil, err
	}
	return userinput.Certificates(c.rootsFile, text)
}

func (c *crlFiles) readInputs(ctx context.Context) (in crlInputs) {
	in.roots, in.err = c.readRoots()
	if in.urls = c.urls; len(in.urls) > 0 {
		return in
	}
	bundles, err := c.follower.Client.PublicAddrs(ctx)
	if err == nil {
		for i := range bundles {
			bundles[i] += "/crl/" + url.PathEscape(c.follower.Key) + ".pem"
		}
		in.urls, err = crlupdate.ParseURLs(slices.Sorted(slices.Values(bundles)))
	}
	in.err = errors.Join(in.err, err)
	return in
}

// setInputs must not be called during a download. If the roots are unusable, downloads continue with
// the previous ones.
func (c *crlFiles) setInputs(in crlInputs) {
	if c.inputs, c.updater.URLs = in, in.urls; in.roots != nil {
		c.updater.Downloader.Roots = in.roots
	}
}

func (c *crlFiles) update(ctx context.Context) error {
	if c.setInputs(c.readInputs(ctx)); c.inputs.err != nil {
		return c.inputs.err
	}
	download, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	_, err := c.install(ctx, c.updater.Downloader.Download(download, c.inputs.urls))
	return err
}

// follow starts a new crlfile.Follower whenever the roots or the nodes change.
func (c *crlFiles) follow(ctx context.Context, every time.Duration) {
	follower := crlfile.Follower{Downloader: &c.updater.Downloader, Every: max(every, c.minPoll), Timeout: c.timeout,
		Warn: func(text string) { c.follower.Log.Warn(text) },
		Install: func(responses []*crlfile.Response) bool {
			changed, err := c.install(ctx, responses)
			warn(ctx, c.follower, "the CRLs are not current; will retry", errors.Join(c.inputs.err, err))
			return changed
		}}
	for next := c.readInputs(ctx); ctx.Err() == nil; {
		c.setInputs(next)
		follower.URLs = next.urls
		round, stop := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { follower.Run(round) })
		for next.equal(c.inputs) && sleepUntil(ctx, time.Now().Add(min(every, retryDelay))) {
			next = c.readInputs(ctx)
		}
		stop()
		running.Wait()
	}
}

// install merges the responses into the file. It describes the files even if the merge fails, because
// the roots may have changed.
func (c *crlFiles) install(ctx context.Context, responses []*crlfile.Response) (changed bool, err error) {
	update, errMerge := c.updater.Merge(responses)
	roots := c.inputs.roots
	errInstall := c.files.update(ctx, func(now *contents) {
		if len(c.updater.Text) > 0 {
			c.files.stage(c.files.out, c.updater.Text, func(path string, text []byte) error { return cmdutil.ReplaceFile(path, text, 0o644) })
		}
		if roots != nil && !slices.EqualFunc(roots, c.loadedRoots, (*x509.Certificate).Equal) {
			c.loadedRoots = roots
			c.files.requireReload()
		}
		if roots == nil {
			now.crls, now.lists = nil, ""
		}
	})
	if roots != nil {
		crls, lists := c.describe(roots, responses) // after the reload, because that takes seconds for a large CRL
		errInstall = errors.Join(errInstall, c.files.update(ctx, func(now *contents) { now.crls, now.lists = crls, lists }))
	}
	return update.Changed, errors.Join(errInstall, errMerge)
}

// describe returns the report of the files, and a value for contents.lists.
func (c *crlFiles) describe(roots []*x509.Certificate, responses []*crlfile.Response) (*wire.LoadedCRLs, string) {
	report := &wire.LoadedCRLs{Roots: []string{}, CRLs: []wire.LoadedCRL{}}
	for _, root := range roots {
		report.Roots = append(report.Roots, kidOf(root))
	}
	slices.Sort(report.Roots)
	report.Roots = slices.Compact(report.Roots)

	// A root's revocation is in no CRL. It only ends the need for the root's own CRL, and the response
	// to the report then says that the root must be removed.
	signers, unneeded := slices.Concat(roots, c.cachedSigners), map[string]bool{}
	for _, r := range responses {
		for _, s := range r.Signers {
			cert, err := userinput.ParseCertificate(s.Certificate)
			if err != nil {
				continue
			}
			if !s.Required && slices.ContainsFunc(roots, cert.Equal) {
				unneeded[kidOf(cert)] = true
			}
			if !slices.ContainsFunc(signers, cert.Equal) {
				signers = append(signers, cert)
			}
		}
	}
	known, lowest := map[[sha256.Size]byte]wire.LoadedCRL{}, map[string]uint64{}
	for _, der := range c.updater.CRLs {
		sum := sha256.Sum256(der)
		crl, ok := c.known[sum]
		if !ok {
			if crl, ok = summarize(der, signers); !ok {
				continue
			}
		}
		known[sum] = crl
		if n, seen := lowest[crl.KID]; !seen || crl.Number < n { // a renamed CA has several
			lowest[crl.KID] = crl.Number
		}
	}
	c.known = known
	for _, kid := range slices.Sorted(maps.Keys(lowest)) {
		report.CRLs = append(report.CRLs, wire.LoadedCRL{KID: kid, Number: lowest[kid]})
	}
	// Each new number is reported, because a revocation need not change the entries.
	return report, fmt.Sprint(*report, unneeded)
}

// summarize fails unless der is a full CRL of one of the signers.
func summarize(der []byte, signers []*x509.Certificate) (wire.LoadedCRL, bool) {
	crl, err := userinput.ParseCRL(der)
	if err != nil || crl.Number == nil || !crl.Number.IsUint64() {
		return wire.LoadedCRL{}, false
	}
	ca := crlfile.Signer(crl, signers)
	if ca == nil {
		return wire.LoadedCRL{}, false
	}
	return wire.LoadedCRL{KID: kidOf(ca), Number: crl.Number.Uint64()}, true
}

// kidOf returns the thumbprint of a CA's key, or a substitute if the cluster does not support its type.
func kidOf(ca *x509.Certificate) string {
	if kid, err := publish.Thumbprint(ca.RawSubjectPublicKeyInfo); err == nil {
		return kid
	}
	sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}
