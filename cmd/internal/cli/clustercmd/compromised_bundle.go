package clustercmd

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	probeTimeout   = time.Second
	renewalTimeout = 30 * time.Second // nodes check their certificates every two seconds
)

// checkCallerBundle fails if the caller could not verify the certificates that the other nodes are
// about to get. That would stop this run and every rerun.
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
	if stale, _, err := in.probeCertificates(); err != nil || len(stale) == 0 {
		return err
	}
	return wire.Errorf(wire.NotReady, "%s lacks the CAs of other voters, so you would lose access when the nodes renew their certificates", file).
		WithHint("update it, then run this command again: chancery cluster ca --out %s", file)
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
	}
}

// probeCertificates connects to every other node, trusting only the CAs of the other voters.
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
		probe, err := client.New(client.Config{Addrs: []string{n.Addrs.API}, CA: pool, Timeout: probeTimeout, Dial: cmdutil.DialNode})
		if err != nil {
			return nil, nil, err
		}
		_, err = probe.WhoAmI(in.s.Ctx)
		probe.Close()
		if _, is := errors.AsType[x509.UnknownAuthorityError](err); is {
			stale = append(stale, n.Name)
		} else if wire.CodeOf(err) != wire.Unauthenticated { // the probe has no credentials
			unreachable = append(unreachable, n.Name)
		}
	}
	return stale, unreachable, nil
}
