package consumercmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// A pemFile lists public keys. The active one is first, because most programs read only one key.
type pemFile struct {
	follower *client.Follower
	out      string
	status   wire.StatusClaims // the last one that was not indeterminate
}

// encode requests the key's status each time, because an activation does not change the trust set.
// If the file exists, no error keeps it from removing a revoked key.
func (p *pemFile) encode(ctx context.Context, set *client.KeySet, _ []byte) ([]byte, error) {
	status, err := p.follower.Client.KeyStatus(ctx, p.follower.Key)
	if err == nil && status.Freshness == wire.Stale {
		err = errors.New("no node has a current state")
	}
	if err == nil {
		p.status = status.StatusClaims
	} else if err = fmt.Errorf("find the active key: %w", err); !p.exists() {
		return nil, err
	}
	text, problem := p.encodeFor(set)
	return text, errors.Join(err, problem)
}

func (p *pemFile) exists() bool {
	_, err := os.Stat(p.out)
	return !errors.Is(err, fs.ErrNotExist)
}

func (p *pemFile) encodeFor(set *client.KeySet) (text []byte, problem error) {
	var active []string
	for _, v := range p.status.Versions {
		trusted := slices.DeleteFunc(slices.Clone(v.KIDs), func(kid string) bool { return set.PublicKey(kid) == nil })
		if v.Version == p.status.ActiveVersion {
			active = trusted
		}
		if v.Version >= p.status.ActiveVersion && len(trusted) > 1 {
			problem = fmt.Errorf("a PEM file requires one key pair, but version %d of %s has one per node: use --format=jwks, or run: chancery key rotate %[2]s --custody shared",
				v.Version, p.follower.Key)
		}
	}
	if problem != nil && !p.exists() {
		return nil, cmdutil.Usagef("%v", problem)
	}
	old, _ := readRegularFile(p.out, maxKeySetFile) // without it, the keys are in the set's order
	text = []byte{}
	others := slices.DeleteFunc(set.KIDs(), func(kid string) bool { return slices.Contains(active, kid) })
	for _, kid := range slices.Concat(active, others) {
		spki, err := pqx509.MarshalPKIXPublicKey(set.PublicKey(kid))
		if err != nil {
			return nil, fmt.Errorf("encode key %s: %w", kid, err)
		}
		if key := publish.EncodePEM(spki); len(active) == 0 && bytes.HasPrefix(old, key) {
			text = append(key, text...) // it was active at the last update
		} else {
			text = append(text, key...)
		}
	}
	return text, problem
}
