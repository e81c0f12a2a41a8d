package daemon

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/tlsmux"
)

// recoverDialTimeout is enough for a running machine in another region.
const recoverDialTimeout = 3 * time.Second

// runningMembers returns "NAME at ADDRESS" for each node whose address may lead to a member of the
// cluster. Recovering or restoring while a member runs would split the cluster.
func runningMembers(ctx context.Context, clusterID string, nodes []*lifecycle.Node) []string {
	running, _ := probeMembers(ctx, clusterID, nodes, dialMember)
	return running
}

// probeMembers returns the result of runningMembers, and the names of the nodes that neither accept
// nor refuse a connection. Those may be running behind a partition.
func probeMembers(ctx context.Context, clusterID string, nodes []*lifecycle.Node, dial func(ctx context.Context, addr string) error) (running, silent []string) {
	running, silent = make([]string, len(nodes)), make([]string, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			switch err := dial(ctx, n.Addrs.Node); {
			case errors.Is(err, syscall.ECONNREFUSED):
			case err != nil:
				silent[i] = n.Name
			case !provesNonMember(ctx, clusterID, n.Addrs.Node):
				running[i] = nameAndAddress(n)
			}
		})
	}
	wg.Wait()
	slices.Sort(running)
	slices.Sort(silent)
	empty := func(s string) bool { return s == "" }
	return slices.DeleteFunc(running, empty), slices.DeleteFunc(silent, empty)
}

func nameAndAddress(n *lifecycle.Node) string { return n.Name + " at " + n.Addrs.Node }

// runningMembersError refuses a recovery on self. running is the result of runningMembers.
func runningMembersError(voters []*lifecycle.Node, self lifecycle.NodeID, running []string) error {
	available, needed := 0, len(voters)/2+1
	for _, n := range voters {
		if n.ID == self || slices.Contains(running, nameAndAddress(n)) {
			available++
		}
	}
	who := running[0] + " answers"
	if others := running[1:]; len(others) > 0 {
		who += ", and " + withVerb(others, "does", "do") + " too"
	}
	if available >= needed {
		return fmt.Errorf("recover: %s. Start this node: with a majority there is nothing to recover. If another node must not come back, switch its machine off first", who)
	}
	return fmt.Errorf("recover: %s, but with this node only %d of %d voters would run, and %d are needed. Start more voters if you can. "+
		"If they are lost for good, stop every node that runs, and repeat this command", who, available, len(voters), needed)
}

// withVerb returns a clause such as "n2 belongs" or "n2, n3 and n4 belong". subjects must not be empty.
func withVerb(subjects []string, singular, plural string) string {
	last := len(subjects) - 1
	if last == 0 {
		return subjects[0] + " " + singular
	}
	return strings.Join(subjects[:last], ", ") + " and " + subjects[last] + " " + plural
}

func dialMember(ctx context.Context, addr string) error {
	conn, err := (&net.Dialer{Timeout: recoverDialTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	_ = conn.Close() // nothing was sent
	return nil
}

// provesNonMember reports whether the server at addr is waiting for a cluster, or belongs to a
// different one. A failed handshake proves nothing, because a member may be frozen or starting. Nor
// does an unknown key, because a node may have been replaced after the backup.
func provesNonMember(ctx context.Context, clusterID, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, recoverDialTimeout)
	defer cancel()
	var leaf *x509.Certificate
	conn, err := tlsmux.DialJoin(ctx, addr, func(chain []*x509.Certificate) error {
		leaf = chain[0] // a TLS 1.3 server always sends one
		return nil
	})
	if err != nil {
		return false
	}
	_ = conn.Close() // nothing was sent
	if subject, err := identity.SubjectOf(leaf); err == nil {
		return subject.Kind == identity.Node && subject.Cluster != clusterID
	}
	return len(leaf.URIs) == 0 && slices.Equal(leaf.DNSNames, []string{"bootstrap.invalid"}) // see temporaryCertificate
}
