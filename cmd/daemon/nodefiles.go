package daemon

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
)

// nodeFiles is a node's data directory with its identity and its membership. It does not
// change while the node runs, so every goroutine can read it.
type nodeFiles struct {
	dir    *disk.Dir
	store  identity.Store
	key    *identity.Key
	ca     *identity.Authority
	member membership // as it was when the process started
}

// membership is membership.json: which cluster the directory belongs to. It is
// written last by init and join, so a directory without it was never finished.
type membership struct {
	ClusterID   string                            `json:"cluster_id"`
	ClusterName string                            `json:"cluster_name"`
	NodeName    string                            `json:"node_name"`
	Seeds       map[lifecycle.NodeID]cluster.Seed `json:"seeds"`
	Anchor      *snapshot.Anchor                  `json:"anchor,omitempty"` // set under signed_changes=required
	Lineage     backup.Lineage                    `json:"lineage,omitempty"`
}

const membershipFile = "membership.json"

var errNotMember = errors.New("the data directory belongs to no cluster yet: run `chancery init` or set cluster.peers for a new cluster, or run `chancery join` with a token from `chancery node token`; a node that lost its disk and kept its HSM gets its place back with one from `chancery node token --adopt NAME`")

// openNodeFiles locks the directory of a member and loads its identity, for an offline command.
func openNodeFiles(c Config) (*nodeFiles, error) {
	p, err := lockNodeFiles(c)
	if err != nil {
		return nil, err
	}
	if err = p.unlockOffline(c, p.member.ClusterID); err == nil {
		err = p.loadIdentity()
	}
	if err != nil {
		return nil, errors.Join(err, p.close())
	}
	return p, nil
}

// lockNodeFiles locks the directory of a member. It reads no secret.
func lockNodeFiles(c Config) (*nodeFiles, error) {
	dir, err := disk.Open(c.DataDir, disk.Options{})
	if err != nil {
		return nil, err
	}
	p := &nodeFiles{dir: dir, store: identity.NewStore(dir.Identity())}
	if err := p.loadMembership(c); err != nil {
		return nil, errors.Join(err, dir.Abandon())
	}
	return p, nil
}

func (p *nodeFiles) loadMembership(c Config) error {
	b, err := os.ReadFile(p.path(membershipFile))
	if notExist(err) {
		return errNotMember
	}
	if err != nil {
		return fmt.Errorf("read the membership: %w", err)
	}
	if err := json.Unmarshal(b, &p.member); err != nil {
		return fmt.Errorf("read the membership: %w", err)
	}
	if p.member.NodeName != c.NodeName {
		return fmt.Errorf("node_name is %q, but this data directory is %q's: a node cannot be renamed, so set node_name = %[2]q", c.NodeName, p.member.NodeName)
	}
	return nil
}

func (p *nodeFiles) loadIdentity() (err error) {
	if p.key, err = p.store.LoadKey(); err != nil {
		return fmt.Errorf("read the identity: %w", err)
	}
	if p.ca, err = p.store.LoadAuthority(p.member.ClusterID); err != nil {
		return fmt.Errorf("read the CA instance: %w", err)
	}
	return nil
}

func (p *nodeFiles) path(name string) string { return filepath.Join(p.dir.Identity(), name) }

// newNodeFiles prepares a directory for init or join, with an identity and a CA instance. It
// can be repeated after an error.
func newNodeFiles(c Config, clusterID string, now time.Time) (*nodeFiles, error) {
	dir, err := disk.Open(c.DataDir, disk.Options{})
	if err != nil {
		return nil, err
	}
	p := &nodeFiles{dir: dir, store: identity.NewStore(dir.Identity())}
	if err := p.begin(c, clusterID, now); err != nil {
		return nil, errors.Join(err, dir.Abandon())
	}
	return p, nil
}

// founded reports whether init or join has finished in a data directory.
func founded(root string) bool {
	_, err := os.Stat(filepath.Join(root, "identity", membershipFile))
	return err == nil
}

// storedNodeName returns the name of the member that owns a data directory. It returns "" if there is
// none or the file is unusable, which loadMembership reports.
func storedNodeName(root string) string {
	var m membership
	text, err := readText(filepath.Join(root, "identity", membershipFile), maxConfigBytes)
	if err != nil || json.Unmarshal([]byte(text), &m) != nil {
		return ""
	}
	return m.NodeName
}

func inCluster(root string) error {
	return fmt.Errorf("the data directory %s belongs to a cluster already: start it with `chancery server`", root)
}

func (p *nodeFiles) begin(c Config, clusterID string, now time.Time) (err error) {
	if founded(p.dir.Root()) {
		return inCluster(p.dir.Root())
	}
	if err := p.unlockOffline(c, clusterID); err != nil {
		return err
	}
	if p.key, err = p.store.LoadOrCreateKey(); err != nil {
		return err
	}
	p.ca, err = p.store.LoadAuthority(clusterID)
	if notExist(err) {
		if p.ca, err = identity.NewAuthority(clusterID, p.key.NodeID(), now); err != nil {
			return err
		}
		err = p.store.CreateAuthority(p.ca)
	}
	return err
}

// record returns what the node reports about itself to the cluster.
func (p *nodeFiles) record(c Config, version string) command.NodeRecord {
	return command.NodeRecord{ID: p.key.NodeID(), Name: c.NodeName, Incarnation: p.dir.Incarnation(), Addrs: c.addrs(),
		CACert: p.ca.Certificate().Raw, MaxFormat: command.MaxFormat, Version: version, Driver: c.KeyStore.Driver}
}

// finish stores certificate, bundle and gossip keys, then the membership.
func (p *nodeFiles) finish(leaf *x509.Certificate, bundle *identity.Bundle, gossip [][]byte, m membership) error {
	if err := p.store.SaveBundle(bundle); err != nil {
		return err
	}
	if err := p.store.SaveLeaf(p.key, leaf); err != nil {
		return err
	}
	if err := keyring.Gossip.Save(p.store, gossip); err != nil {
		return err
	}
	return p.writeMembership(m)
}

func (p *nodeFiles) writeMembership(m membership) error {
	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the membership: %w", err)
	}
	if err := disk.WriteFileAtomic(p.path(membershipFile), append(b, '\n'), disk.FileMode); err != nil {
		return fmt.Errorf("write the membership: %w", err)
	}
	return nil
}

func (c Log) level() (level slog.Level, err error) {
	if err := level.UnmarshalText([]byte(c.Level)); err != nil {
		return 0, fmt.Errorf("log.level: %q is unknown: choose debug, info, warn or error", c.Level)
	}
	return level, nil
}

// newLogger makes the process's logger.
func newLogger(c Log) (*slog.Logger, error) {
	level, err := c.level()
	if err != nil {
		return nil, err
	}
	o := &slog.HandlerOptions{Level: level}
	if c.Format == "json" {
		return slog.New(slog.NewJSONHandler(os.Stderr, o)), nil
	}
	return slog.New(slog.NewTextHandler(os.Stderr, o)), nil
}

// writeOwn replaces one of the node's own files durably.
func writeOwn(path string, b []byte) error { return disk.WriteFileAtomic(path, b, disk.FileMode) }
