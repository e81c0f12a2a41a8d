package consumercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// A pemFile lists public keys. The active one is first, because most programs read only one key.
type pemFile struct {
	follower  *client.Follower
	status    *wire.StatusClaims // the last one that was not indeterminate
	installed bool
}

// encode requests the key's status each time, because an activation does not change the trust set.
// Once it has installed the file, no error keeps it from removing a revoked key.
func (p *pemFile) encode(ctx context.Context, set *client.KeySet, _ []byte) ([]byte, error) {
	status, err := p.follower.Client.KeyStatus(ctx, p.follower.Key)
	if err == nil && status.Freshness == wire.Stale {
		err = errors.New("no node has a current state")
	}
	if err == nil {
		p.status = &status.StatusClaims
	} else if err = fmt.Errorf("find the active key: %w", err); p.status == nil {
		return nil, err
	}
	text, problem := p.encodeFor(set)
	return text, errors.Join(err, problem)
}

func (p *pemFile) encodeFor(set *client.KeySet) (text []byte, problem error) {
	var active []string
	for _, v := range p.status.Versions {
		trusted := slices.DeleteFunc(slices.Clone(v.KIDs), func(kid string) bool { return set.PublicKey(kid) == nil })
		if v.Version == p.status.ActiveVersion {
			active = trusted
		}
		if v.Version >= p.status.ActiveVersion && len(trusted) > 1 {
			problem = fmt.Errorf("--format=pem requires one key pair, but version %d of %s has one per node: use --format=jwks, or run: chancery key rotate %[2]s --custody shared --escrow FILE",
				v.Version, p.follower.Key)
		}
	}
	if problem != nil && !p.installed {
		return nil, cmdutil.Usagef("%v", problem)
	}
	text = []byte{}
	others := slices.DeleteFunc(set.KIDs(), func(kid string) bool { return slices.Contains(active, kid) })
	for _, kid := range slices.Concat(active, others) {
		spki, err := pqx509.MarshalPKIXPublicKey(set.PublicKey(kid))
		if err != nil {
			return nil, fmt.Errorf("encode key %s: %w", kid, err)
		}
		text = append(text, publish.EncodePEM(spki)...)
	}
	p.installed = true
	return text, problem
}
