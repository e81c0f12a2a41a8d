package clustercmd

import (
	"bytes"
	_ "embed"
	"encoding/pem"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Files that a bootstrapDir has only with --kit.
const (
	pkiFile    = "pki.toml"
	escrowFile = "escrow.pub"
	rootFile   = "root.pem"
)

const defaultPublicPort = "7601"

//go:embed bootstrap_pki.toml
var pkiTemplate string

// readKit reads --kit into spec, and checks that the cluster's names suit the kit.
func (spec *bootstrapSpec) readKit(s *cmdutil.Session) error {
	name := s.String("kit")
	spec.Kit = new(kit.Public)
	fingerprint, err := custody.ReadDocument(s, name, spec.Kit)
	if err != nil {
		return err
	}
	if err := spec.Kit.Check(time.Now()); err != nil {
		return &userinput.Error{Name: name, Cause: "is not a valid public kit file", Remedy: err.Error()}
	}
	if len(spec.TLSNames()) == 0 {
		return cmdutil.Usagef("--kit requires --tls-host with a DNS name that resolves to all nodes, because certificates contain it as their CRL address")
	}
	for _, host := range spec.TLSNames() {
		if !spec.Kit.Permits(host) {
			return cmdutil.Usagef("the kit's root permits only names under %s, so it cannot certify --tls-host %s", strings.Join(spec.Kit.PermitDNS, ", "), host)
		}
	}
	s.Notef("kit fingerprint: %s", fingerprint)
	return nil
}

// recordKit records the kit in a cluster that has formed. It does nothing without --kit.
func (spec bootstrapSpec) recordKit(s *cmdutil.Session) error {
	if spec.Kit == nil {
		return nil
	}
	conn, err := s.Client()
	if err != nil {
		return err
	}
	record, err := spec.Kit.Record()
	if err != nil {
		return err
	}
	return custody.RecordKit(s, conn, record, func(*lifecycle.Kit) error { return nil })
}

// TLSNames returns the DNS names among TLSHosts.
func (spec bootstrapSpec) TLSNames() (names []string) {
	for _, host := range spec.TLSHosts {
		if _, err := netip.ParseAddr(host); err != nil {
			names = append(names, host)
		}
	}
	return names
}

// PublicURL returns the value of the setting public_url.
func (spec bootstrapSpec) PublicURL() string {
	return "http://" + net.JoinHostPort(spec.TLSNames()[0], defaultPublicPort)
}

// RecoveryAdmin returns the name of the principal that has the kit's key.
func (bootstrapSpec) RecoveryAdmin() string { return kit.RecoveryAdminName }

// createLayout writes the files of the production layout that do not exist yet.
func (d bootstrapDir) createLayout(spec bootstrapSpec) error {
	for _, f := range []struct {
		name  string
		block pem.Block
	}{
		{escrowFile, pem.Block{Type: "PUBLIC KEY", Bytes: spec.Kit.EscrowKey}},
		{rootFile, pem.Block{Type: "CERTIFICATE", Bytes: spec.Kit.Root}},
	} {
		if f.block.Bytes == nil {
			continue
		}
		content, err := d.ensureFile(f.name, cmdutil.ReplacePublicFile, func() ([]byte, error) { return pem.EncodeToMemory(&f.block), nil })
		if err != nil {
			return err
		}
		if blocks, err := userinput.Blocks(f.name, content); err != nil || len(blocks) != 1 || !bytes.Equal(blocks[0].DER, f.block.Bytes) {
			return cmdutil.Usagef("%s is not from this kit: to replace a kit, move %s, %s and %s away, or choose another --dir", d.path(f.name), escrowFile, rootFile, pkiFile)
		}
	}
	_, err := d.ensureFile(pkiFile, cmdutil.ReplacePublicFile, func() ([]byte, error) { return spec.render(pkiTemplate) })
	return err
}
