package clustercmd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	probeTimeout   = time.Second
	probeInterval  = 100 * time.Millisecond
	renewalTimeout = 30 * time.Second // nodes check their certificates every two seconds
)

// checkCallerBundle fails if the caller could not verify the certificates that the other nodes are
// about to get, or that of the next leader. That would stop this run and every rerun.
func (in *incident) checkCallerBundle() error {
	file := in.s.Profile.CA
	if file == "" || in.exposure.VoterCAs == "" {
		return nil
	}
	need, err := userinput.Certificates("the cluster's CA bundle", []byte(in.exposure.VoterCAs))
	if err != nil {
		return err
	}
	trustsAll := func() bool {
		have := in.c.NodeCAs()
		return !slices.ContainsFunc(need, func(ca *x509.Certificate) bool { return !slices.ContainsFunc(have, ca.Equal) })
	}
	if trustsAll() || in.c.RefreshMembers(in.s.Ctx) == nil && trustsAll() {
		return nil
	}
	losesLeader := in.node().Leader && len(in.c.NodeCAs()) > 0 // without node CAs, the caller relies on a stable CA
	if stale, _, err := in.probeCertificates(); err != nil || len(stale) == 0 && !losesLeader {
		return err
	}
	refusal := wire.Errorf(wire.NotReady, "%s lacks the CAs of other voters, so you would lose access when the node is removed", file)
	if file == in.s.ContextFile() {
		return refusal.WithHint("export a bundle with chancery cluster ca --out ca.pem, then run this command again with --ca ca.pem")
	}
	return refusal.WithHint("update it, then run this command again: chancery cluster ca --out %s", shell.Quote(file))
}

// awaitRenewals waits until no reachable node uses a certificate from the removed node's CA.
func (in *incident) awaitRenewals() (warnings []string, err error) {
	progress := in.s.StartProgress("waiting for the other nodes to renew their certificates")
	defer progress.Stop()
	for deadline := time.Now().Add(renewalTimeout); ; {
		stale, unreachable, err := in.probeCertificates()
		switch {
		case err != nil:
			return nil, err
		case len(stale) == 0:
			_ = in.c.RefreshMembers(in.s.Ctx) // drops the CA here; if it fails, the next command does
			for _, name := range unreachable {
				warnings = append(warnings, fmt.Sprintf("cannot reach %s to check its certificate; it renews the certificate as soon as it reaches the leader", name))
			}
			return warnings, nil
		case time.Now().After(deadline):
			return nil, wire.Errorf(wire.NotReady, "the new CA bundle does not verify the certificate of %s yet", strings.Join(stale, ", "))
		}
		select {
		case <-in.s.Ctx.Done():
			return nil, in.s.Ctx.Err()
		case <-time.After(probeInterval):
		}
	}
}

// probeCertificates connects to every other node, trusting only the CAs that remain.
func (in *incident) probeCertificates() (stale, unreachable []string, err error) {
	nodes, err := in.c.Nodes(in.s.Ctx)
	if err != nil {
		return nil, nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM([]byte(in.exposure.VoterCAs))
	for _, n := range nodes.Items {
		if n.Status == lifecycle.Removed || n.ID == in.node().ID {
			continue
		}
		err := probeCertificate(in.s.Ctx, n.Addrs.API, pool)
		if _, is := errors.AsType[x509.UnknownAuthorityError](err); is {
			stale = append(stale, n.Name)
		} else if err != nil {
			unreachable = append(unreachable, n.Name)
		}
	}
	return stale, unreachable, nil
}

// probeCertificate verifies the certificate at addr with exactly these roots. An SDK client would
// learn further CAs from the cluster.
func probeCertificate(ctx context.Context, addr string, roots *x509.CertPool) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	dial, err := config.ProxyDialer()
	switch {
	case err != nil:
		return err
	case cmdutil.DialNode != nil:
		dial = cmdutil.DialNode
	case dial == nil:
		dial = new(net.Dialer).DialContext
	}
	raw, err := dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer raw.Close()
	return tls.Client(raw, &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, //nolint:gosec // verified below, without a host name
		VerifyConnection: func(cs tls.ConnectionState) error {
			_, err := cs.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots})
			return err
		}}).HandshakeContext(ctx)
}
