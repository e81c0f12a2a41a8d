package daemon

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/cmd/internal/sudo"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// adminLifetime is the lifetime of the first admin's certificate. It is for adding
// principals, not for daily work.
const adminLifetime = 365 * 24 * time.Hour

// AdminName is the first principal of every cluster.
const AdminName = "admin"

// CheckInit returns the error with which Init would refuse to start. It creates adminOut.
func CheckInit(c Config, adminOut string) error {
	switch blank, err := disk.Blank(c.DataDir); {
	case err != nil:
		return fmt.Errorf("found a cluster: %w", err)
	case !blank && founded(c.DataDir):
		return fmt.Errorf("found a cluster: %w", inCluster(c.DataDir))
	case !blank:
		return fmt.Errorf("found a cluster: %s is not empty: choose another data_dir, or, if an earlier init failed in it, remove it first", c.DataDir)
	}
	return sudo.AsCaller(func() error { return checkAdminOut(adminOut) })
}

// Init is InitWithKit for a cluster without a kit.
func Init(ctx context.Context, c Config, adminOut, version string, log *slog.Logger) (clusterID string, err error) {
	return InitWithKit(ctx, c, nil, adminOut, version, log)
}

// InitWithKit founds a cluster in an empty data directory and writes the first admin's credential to
// adminOut: ca.pem, admin.crt, and admin.key with mode 0600. It returns the cluster id.
//
// It runs the node for a moment without connections, because the first entry is committed to
// the log like any other. Unless source is nil, that entry has its kit and turns backups on.
func InitWithKit(ctx context.Context, c Config, source kit.Source, adminOut, version string, log *slog.Logger) (clusterID string, err error) {
	if err := CheckInit(c, adminOut); err != nil {
		return "", err
	}
	clusterID = newClusterID()
	now := time.Now()
	p, err := newNodeFiles(c, clusterID, now)
	if err != nil {
		return "", fmt.Errorf("found a cluster: %w", err)
	}
	defer func() { err = errors.Join(err, p.close()) }()
	admin, key, err := newAdmin(p.ca, now)
	if err != nil {
		return "", err
	}
	genesis := newGenesis(c, p, clusterID, version, admin)
	if source != nil {
		public, err := source(kit.Founders{Keys: []lifecycle.NodeID{p.key.NodeID()}})
		if err != nil {
			return "", err
		}
		if err := addKit(genesis, public); err != nil {
			return "", err
		}
	}
	if err := commitGenesis(ctx, c, p, log, genesis); err != nil {
		return "", fmt.Errorf("found a cluster: %w", err)
	}
	bundle, err := identity.NewBundle(p.ca.Certificate())
	if err != nil {
		return "", err
	}
	if err := sudo.AsCaller(func() error { return writeAdmin(adminOut, bundle, admin, key) }); err != nil {
		return "", err
	}
	return clusterID, p.finishInit(c, clusterID, nil)
}

func newClusterID() string {
	var raw [16]byte
	rand.Read(raw[:]) // never fails: crypto/rand ends the process instead
	return hex.EncodeToString(raw[:])
}

func newGenesis(c Config, p *nodeFiles, clusterID, version string, admin *x509.Certificate) *command.Init {
	settings := lifecycle.DefaultSettings()
	settings.SignedChanges = lifecycle.SignaturesRequired
	return &command.Init{ClusterID: clusterID, Name: c.Cluster.Name, Node: p.record(c, version), Settings: settings, Format: command.MaxFormat,
		Admin: command.PrincipalRecord{Name: AdminName, Kind: lifecycle.Person, Certs: []string{identity.SPKIHashOf(admin)},
			Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}, {Role: lifecycle.Operator, Keys: "*"}, {Role: lifecycle.Signer, Keys: "*"}, {Role: lifecycle.Auditor, Keys: "*"}}}}
}

// finishInit issues the first node's certificate and makes the directory a member.
func (p *nodeFiles) finishInit(c Config, clusterID string, lineage backup.Lineage) error {
	bundle, err := identity.NewBundle(p.ca.Certificate())
	if err != nil {
		return err
	}
	leaf, err := p.ca.IssueNode(p.key.Public(), c.hosts(), time.Now())
	if err != nil {
		return err
	}
	return p.finish(leaf, bundle, [][]byte{keyring.NewKey()}, membership{ClusterID: clusterID, ClusterName: c.Cluster.Name, NodeName: c.NodeName, Lineage: lineage})
}

func newAdmin(ca *identity.Authority, now time.Time) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("make the admin's key: %w", err)
	}
	cert, err := ca.IssuePrincipal(AdminName, key.Public(), adminLifetime, now)
	return cert, key, err
}

// commitGenesis starts a Raft cluster with this one server and commits the first entry.
func commitGenesis(ctx context.Context, c Config, p *nodeFiles, log *slog.Logger, genesis *command.Init) (err error) {
	node, err := cluster.Start(cluster.Config{ID: p.key.NodeID(), Dir: p.dir, Address: c.Advertise.Node, SyncBolt: !c.WriteAhead, Logger: log, Elapsed: elapsed,
		Streams: cluster.Streams{Listener: newClosedListener(), Identify: func(net.Conn) lifecycle.NodeID { return "" },
			Dial: func(string, lifecycle.NodeID, time.Duration) (net.Conn, error) {
				return nil, errors.New("init talks to nobody")
			}}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	if err := node.Bootstrap(); err != nil {
		return err
	}
	for !node.Leadership().Ready {
		select {
		case <-node.LeadershipChanged():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	o, err := node.Propose(ctx, &command.Command{Body: genesis, Header: command.Header{At: lifecycle.Instant(time.Now().UnixMilli()), Actor: "init", Node: p.key.NodeID()}})
	if err != nil {
		return err
	}
	return o.Err()
}

// elapsed reads the clock for leases.
func elapsed() time.Duration { return clock.Boot() }

// checkAdminOut checks before the cluster is founded whether the first credential can be
// written, because without it nobody could use the cluster.
func checkAdminOut(dir string) error {
	for _, name := range []string{"admin.key", "admin.crt", "ca.pem"} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return fmt.Errorf("found a cluster: %s holds %s already: choose another --admin-out", dir, name)
		}
	}
	if err := sudo.MkdirAll(dir, disk.DirMode); err != nil {
		return fmt.Errorf("found a cluster: --admin-out takes no files: %w", err)
	}
	trial, err := os.CreateTemp(dir, ".trial-*")
	if err != nil {
		return fmt.Errorf("found a cluster: --admin-out takes no files: %w", err)
	}
	return errors.Join(trial.Close(), os.Remove(trial.Name()))
}

func writeAdmin(dir string, bundle *identity.Bundle, cert *x509.Certificate, key *ecdsa.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fmt.Errorf("encode the admin's key: %w", err)
	}
	for _, f := range []struct {
		name string
		data []byte
		mode os.FileMode
	}{
		{"ca.pem", bundle.PEM(), 0o644},
		{"admin.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}), 0o644},
		{"admin.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600},
	} {
		if err := disk.WriteFileAtomic(filepath.Join(dir, f.name), f.data, f.mode); err != nil {
			return fmt.Errorf("write the admin's credential: %w", err)
		}
		if err := sudo.ChownToCaller(filepath.Join(dir, f.name)); err != nil {
			return fmt.Errorf("write the admin's credential: %w", err)
		}
	}
	return nil
}

// closedListener accepts no connections.
type closedListener struct {
	done chan struct{}
	once sync.Once
}

func newClosedListener() *closedListener { return &closedListener{done: make(chan struct{})} }

func (l *closedListener) Accept() (net.Conn, error) {
	<-l.done
	return nil, net.ErrClosed
}

func (l *closedListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *closedListener) Addr() net.Addr { return &net.TCPAddr{} }
