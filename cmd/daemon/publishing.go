package daemon

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Publication of certificate status: the CRLs of all instances, and OCSP answers with the
// node's own key.

const (
	crlDir           = "crl"
	responderPEM     = "PRIVATE KEY"
	announceRetry    = 2 * time.Second
	announceRest     = time.Minute
	dialTimeout      = 2 * time.Second
	fetchTimeout     = 30 * time.Second
	maxFetchCRLBytes = 1 << 30 // enough for twenty million entries
)

// startPublishing opens the CRLs and the OCSP responder, and starts their updates.
func (d *Daemon) startPublishing(ctx context.Context) (err error) {
	if d.crls, err = crl.OpenStore(filepath.Join(d.files.dir.Root(), crlDir), writeOwn); err != nil {
		return err
	}
	d.crlGate = crl.NewRollbackGate(d.node, d.crls)
	d.crlStart = crl.NewStartGate(d.node, d.crls)
	d.background(func() {
		if err := d.crlStart.Run(ctx); err != nil {
			d.log.Warn("serving older CRLs until newer ones arrive", "err", err)
		}
	})
	dial := d.memberDialer(dialTimeout) // an unreachable node must not delay the lists of the others
	d.fetcher = &http.Client{Transport: &http.Transport{DialContext: dial, TLSClientConfig: asMember(d.clientTLS()), IdleConnTimeout: 50 * time.Second}}
	key, err := responderKey(d.files.store)
	if err != nil {
		return err
	}
	source, err := ocsp.NewState(d.node, key, d.log)
	if err != nil {
		return err
	}
	source.Clock = time.Now
	d.responder = ocsp.NewResponder(ocsp.Config{Source: source})
	maker := crl.NewMaker(crl.Config{Ledger: d.node, Store: d.crls, Clock: time.Now, Logger: d.log, Fetch: d.fetchCRL,
		SyncTime: func() time.Duration { return d.node.Disk().Sync() },
		Sign:     crl.SignWith(d.signer, d.config.NodeName, elapsed, d.reporter.Propose)})
	d.background(func() { maker.Run(ctx) })
	d.background(func() { d.announceResponder(ctx, &key.PublicKey) })
	return nil
}

// responderKey reads the key for OCSP answers, or makes it. It needs little protection: an
// answer is valid for an hour, and the node can announce another key at any time.
func responderKey(store identity.Store) (*ecdsa.PrivateKey, error) {
	const path = string(identity.OCSPKeyFile)
	b, err := store.ReadSecret(identity.OCSPKeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		return newResponderKey(store)
	}
	if err != nil {
		return nil, fmt.Errorf("read the OCSP key: %w", err)
	}
	parsed, err := userinput.PrivateKey(path, b)
	if err != nil {
		return nil, fmt.Errorf("read the OCSP key: %w: remove the file, the node makes a new one", err)
	}
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, fmt.Errorf("read the OCSP key: %s holds no P-256 key: remove it, the node makes a new one", path)
	}
	return key, nil
}

func newResponderKey(store identity.Store) (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make the OCSP key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("make the OCSP key: %w", err)
	}
	if err := store.WriteSecret(identity.OCSPKeyFile, pem.EncodeToMemory(&pem.Block{Type: responderPEM, Bytes: der})); err != nil {
		return nil, fmt.Errorf("keep the OCSP key: %w", err)
	}
	return key, nil
}

// announceResponder reports the public key once there is an issuer, and again if the log has
// a different one for this node.
func (d *Daemon) announceResponder(ctx context.Context, public *ecdsa.PublicKey) {
	spki, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		d.log.Error("announce the OCSP key", "err", err)
		return
	}
	for ctx.Err() == nil {
		v := d.node.View()
		wait, changed := announceRest, d.node.Changed(v.Position().Index)
		if n := v.Node(d.node.NodeID()); n != nil && n.Status != lifecycle.Removed && len(v.Issuers()) > 0 && string(n.ResponderKey) != string(spki) {
			o, err := d.reporter.Propose(ctx, &command.AnnounceResponder{Node: n.ID, SPKI: spki})
			if err == nil {
				err = o.Err()
			}
			if err != nil {
				d.log.Debug("announce the OCSP key", "err", err)
			}
			wait, changed = announceRetry, nil // the entry reaches this node later
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(wait):
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond): // several entries in a row need one look
		}
	}
}

// fetchCRL gets a CRL from the node that makes it or, if that is unreachable, from others. It
// need not trust them, because the list is signed and its hash is in the log.
func (d *Daemon) fetchCRL(ctx context.Context, node lifecycle.NodeID, kid string, shard uint64) ([]byte, error) {
	v := d.node.View()
	ca := v.CACertByKID(crl.InstanceKID(kid))
	if ca == nil {
		return nil, fmt.Errorf("no CA certificate is known of %s", kid)
	}
	path := crl.Path(ca.Issuer, kid, shard)
	newest := ""
	if row := v.CRLState(kid, shard); row != nil {
		newest = crl.ETag(row.TBSHash)
	}
	var failed []error
	for _, n := range holders(v, node) {
		if n.ID == d.node.NodeID() {
			continue
		}
		only := "" // the maker has the newest list; others are asked only for this one, because lists may be long
		if n.ID != node {
			only = newest
		}
		b, err := d.readPeerCRL(ctx, n.ID, crlRequest{KID: kid, Shard: shard, ETag: only})
		// A quarantined node may not call the RPC.
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			b, err = d.fetchAt(ctx, n.Addrs.Public+path, only)
		}
		if err == nil {
			return b, nil
		}
		failed = append(failed, err)
	}
	if len(failed) == 0 {
		return nil, fmt.Errorf("no address is known of node %s", node.Short())
	}
	return nil, errors.Join(failed...)
}

// holders returns the nodes that may have a list, its maker first.
func holders(v *state.View, maker lifecycle.NodeID) (out []*lifecycle.Node) {
	for _, n := range v.Nodes() {
		switch {
		case n.Addrs.Public == "" || n.Status == lifecycle.Removed:
		case n.ID == maker:
			out = slices.Insert(out, 0, n)
		default:
			out = append(out, n)
		}
	}
	return out
}

// fetchAt tries TLS and then plain HTTP, because the other node may support only one of them.
func (d *Daemon) fetchAt(ctx context.Context, address, etag string) ([]byte, error) {
	first, second := "https://", "http://"
	if d.config.TLS.PlainPublic {
		first, second = second, first
	}
	b, err := d.fetch(ctx, first+address, etag)
	if err == nil {
		return b, nil
	}
	b, other := d.fetch(ctx, second+address, etag)
	if other != nil {
		return nil, errors.Join(err, other)
	}
	return b, nil
}

// fetch gets a list. With an entity tag, it gets exactly that one or none.
func (d *Daemon) fetch(ctx context.Context, url, etag string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, fmt.Errorf("fetch a CRL: %w", err)
	}
	if etag != "" {
		req.Header.Set("If-Match", etag)
	}
	resp, err := d.fetcher.Do(req)
	if err != nil {
		return nil, fmt.Errorf("fetch a CRL: %w", err)
	}
	defer func() { _ = resp.Body.Close() }() // the content is verified by its hash
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("fetch a CRL: %s answers %s", url, resp.Status)
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxFetchCRLBytes))
	if err != nil {
		return nil, fmt.Errorf("fetch a CRL: %w", err)
	}
	return b, nil
}
