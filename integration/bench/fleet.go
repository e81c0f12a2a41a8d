//go:build linux && cgo

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"
)

// fleetTimeout limits each wait of the fleet benchmarks. It is far beyond their targets, so that a
// miss is still measured.
const fleetTimeout = 2 * time.Minute

// fleet is a cluster that many verifiers use.
type fleet struct {
	*bench
	*pkiCluster
	cli      string // path of the binary
	replaced uint64 // the last version of watchRevokedKey that was revoked
}

// onFleet runs a part of the fleet benchmark on a new cluster, so that it inherits no memory or
// backlog from another part.
func (b *bench) onFleet(name string, measure func(*fleet) error) func() error {
	return func() (err error) {
		if err := b.end(); err != nil {
			return err
		}
		c, err := b.startCluster(name, "soft")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.stop()) }()
		for _, key := range []string{watchSigningKey, watchRevokedKey} {
			if err := c.key(b.ctx, key, ""); err != nil {
				return err
			}
		}
		return measure(&fleet{bench: b, pkiCluster: &pkiCluster{cluster: c}})
	}
}

// file returns a path in the cluster's directory.
func (f *fleet) file(name string) string { return filepath.Join(f.pkiCluster.dir, name) }

// runCLI runs a command as the admin.
func (f *fleet) runCLI(args ...string) (err error) {
	if f.cli == "" {
		if f.cli, err = f.buildChancery(f.dir); err != nil {
			return err
		}
	}
	cmd := exec.CommandContext(f.ctx, f.cli, args...)
	cmd.Env = []string{"HOME=" + f.file("home"), "CHANCERY_ADDR=" + f.api(1).address, "CHANCERY_CA=" + f.file("ca.pem"),
		"CHANCERY_CERT=" + f.file("admin/admin.crt"), "CHANCERY_CERT_KEY=" + f.file("admin/admin.key")}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("chancery %v: %w: %s", args, err, out)
	}
	return nil
}

// anonymousAPI is a node's API listener, without a credential.
func (f *fleet) anonymousAPI(node int) *target {
	t := f.api(node)
	t.header = ""
	return t
}

// eventually retries try until it succeeds, or returns its error after fleetTimeout.
func eventually(ctx context.Context, try func() error) error {
	for deadline := time.Now().Add(fleetTimeout); ; time.Sleep(250 * time.Millisecond) {
		if err := try(); err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}
