package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// DemoIssuer is the issuing CA that Options.Demo creates.
	DemoIssuer = "dev"
	// DemoTimeout is the time that Options.Demo may add to the start of a cluster.
	DemoTimeout = 3 * time.Minute
)

// createDemoCA creates a root and an issuing CA, and waits until every node can use them. Their keys
// are shared, so that any node may be killed. It leaves an existing CA as it is.
func (c *Cluster) createDemoCA(ctx context.Context, admin *client.Client) error {
	switch _, err := admin.Issuer(ctx, DemoIssuer); {
	case err == nil:
		return c.waitForIssuer(ctx, admin, DemoIssuer)
	case wire.CodeOf(err) != wire.IssuerNotFound:
		return err
	}
	c.Say("creating the certificate authority %s", DemoIssuer)
	cluster, err := admin.Cluster(ctx)
	if err != nil {
		return err
	}
	hasKit := cluster.Kit != nil && len(cluster.Kit.EscrowKey) > 0
	const root = DemoIssuer + "-root"
	for _, issuer := range []wire.CreateIssuer{
		{Name: root, Kind: lifecycle.RootIssuer},
		{Name: DemoIssuer, Kind: lifecycle.IssuingIssuer, Parent: root},
	} {
		issuer.Owner, issuer.Reason, issuer.Sharing = "dev", "development", &wire.Sharing{NoEscrow: !hasKit}
		op, err := admin.CreateIssuer(ctx, issuer)
		switch {
		case wire.CodeOf(err) == wire.AlreadyExists: // an interrupted start has created the root
		case err != nil:
			return err
		case op.Status == wire.PendingApproval:
			return errors.New("the cluster requires approval for it")
		}
		if err := c.waitForIssuer(ctx, admin, issuer.Name); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) waitForIssuer(ctx context.Context, admin *client.Client, name string) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for i, conf := range c.configs {
		for {
			issuer, err := admin.Issuer(ctx, name, client.At(conf.Advertise.API))
			if err == nil && !isStarting(issuer) {
				break
			}
			if wire.CodeOf(err) == wire.IssuerNotFound {
				return err
			}
			select {
			case <-ctx.Done():
				return errors.Join(fmt.Errorf("%s cannot use %s yet", nodeName(i+1), name), err)
			case <-tick.C:
			}
		}
	}
	return nil
}

// isStarting reports whether the node that described an issuer is still preparing to issue with it.
// An issuer that the user has suspended or revoked is not starting.
func isStarting(issuer *wire.Issuer) bool {
	if i := slices.IndexFunc(issuer.Instances, func(i wire.IssuerInstance) bool { return i.State == lifecycle.Active.String() }); i >= 0 {
		active := issuer.Instances[i]
		isPending := func(r wire.Readiness) bool { return r.Version == active.Version && len(r.Pending) > 0 }
		return active.Revocation == nil && slices.ContainsFunc(issuer.Readiness, isPending)
	}
	wasUsed := func(i wire.IssuerInstance) bool { return i.State != lifecycle.PreActivation.String() }
	return !slices.ContainsFunc(issuer.Instances, wasUsed)
}
