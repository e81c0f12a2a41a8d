package daemon

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/remote"
	_ "github.com/chancery-project/chancery/authority/hsm/softkey" // registers the driver
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cmd/guard"
)

// noCluster replaces the cluster id for a directory that belongs to no cluster. Ids are
// hexadecimal, so a key that was encrypted with this one could never be opened.
const noCluster = hsm.NoCluster

// OpenKeyStore opens the key store of a node that is not running. The directory need not
// belong to a cluster yet.
func OpenKeyStore(ctx context.Context, c Config, log *slog.Logger) (hsm.KeyStore, error) {
	return c.openKeyStoreOfDataDir(ctx, remote.Open, log)
}

func (c *Config) openKeyStoreOfDataDir(ctx context.Context, open openRemote, log *slog.Logger) (hsm.KeyStore, error) {
	dir, err := disk.Open(c.DataDir, disk.Options{})
	if err != nil {
		return nil, err
	}
	p := &nodeFiles{dir: dir, store: identity.NewStore(dir.Identity())}
	id := noCluster
	if err := p.loadMembership(*c); err == nil {
		id = p.member.ClusterID
	} else if !errors.Is(err, errNotMember) {
		return nil, errors.Join(err, dir.Close())
	}
	ks, err := c.openKeyStore(ctx, dir.Keys(), id, open, log)
	return ks, errors.Join(err, dir.Close())
}

// awsKMSConfig derives the namespace from the node's name, so that all nodes can share one
// [keystore] section and still see only their own keys.
func (c *Config) awsKMSConfig() hsm.AWSKMSConfig {
	k := c.KeyStore
	return hsm.AWSKMSConfig{Region: strings.ToLower(k.Region), Endpoint: k.Endpoint, Namespace: cmp.Or(k.Namespace, c.Cluster.Name+"/"+c.NodeName)}
}

// openRemote is remote.Open or remote.OpenLater.
type openRemote func(context.Context, hsm.Config, *slog.Logger) (*remote.Store, error)

// openKeyStore opens the configured key store. It loads a PKCS#11 library in a separate
// process, unless the configuration says otherwise.
func (c *Config) openKeyStore(ctx context.Context, dir, clusterID string, open openRemote, log *slog.Logger) (hsm.KeyStore, error) {
	conf := c.keyStoreConfig(dir, clusterID)
	if conf.Driver != hsm.DriverPKCS11 || c.KeyStore.Process == processInside || !slices.Contains(hsm.Drivers(), conf.Driver) {
		return hsm.Open(ctx, conf, log)
	}
	ks, err := open(ctx, conf, log)
	if err != nil {
		return nil, err // a KeyStore with a nil pointer would not be nil
	}
	return ks, nil
}

// ServeKeyStore runs the process that holds a node's PKCS#11 library, for `chancery keystore
// serve`. Any other program that runs a node must call it when it is started with these two
// arguments.
func ServeKeyStore() error {
	if err := guard.Secrets(); err != nil {
		return err
	}
	return remote.Serve(hsm.Open)
}

// restarts returns how often the key store's process was restarted; 0 without one.
func restarts(ks hsm.KeyStore) uint64 {
	if r, ok := ks.(interface{ Restarts() uint64 }); ok {
		return r.Restarts()
	}
	return 0
}
