package clustercmd

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	_ "embed"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"strings"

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
	var err error
	if spec.Kit, err = custody.ReadPublicKit(s, s.String("kit")); err != nil {
		return err
	}
	if spec.Kit.Root != nil && len(spec.TLSNames()) == 0 {
		return cmdutil.Usagef("--kit requires --tls-host with a DNS name that resolves to all nodes, because certificates contain it as their CRL address")
	}
	for _, host := range spec.TLSNames() {
		if !spec.Kit.Permits(host) {
			return cmdutil.Usagef("the kit's root permits only names under %s, so it cannot certify --tls-host %s", strings.Join(spec.Kit.PermitDNS, ", "), host)
		}
	}
	return nil
}

// hasLayout reports whether the command writes pki.toml and the files that belong to it.
func (spec bootstrapSpec) hasLayout() bool { return spec.Kit != nil && len(spec.TLSNames()) > 0 }

// installKit puts the public kit file among the nodes' files, and returns its content. chosen is the kit
// from --kit. If it is nil, the kit of an earlier run stays, or else a new one is created. The result is
// nil if the directory has only the escrow key of its kit.
func (d bootstrapDir) installKit(s *cmdutil.Session, chosen *kit.Public) (*kit.Public, error) {
	if chosen != nil {
		return chosen, chosen.WriteFile(d.path(nodeKitFile))
	}
	public, err := kit.ReadPublic(d.path(nodeKitFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return public, err
	}
	if _, err := os.Stat(d.path(escrowFile)); err == nil {
		s.Notef("warning: %s was created with a kit, which the nodes do not get unless you pass --kit again", string(d))
		return nil, nil
	}
	founders, err := d.founders()
	if err != nil {
		return nil, err
	}
	if public, err = custody.EnsureKit(s, string(d), founders); err != nil {
		return nil, err
	}
	return public, public.WriteFile(d.path(nodeKitFile))
}

// founders returns the key that will endorse the cluster's first node.
func (d bootstrapDir) founders() (kit.Founders, error) {
	secret, err := d.readSecret()
	if err != nil {
		return kit.Founders{}, err
	}
	spki, err := x509.MarshalPKIXPublicKey(secret.FounderKey().Public())
	if err != nil {
		return kit.Founders{}, err
	}
	hash := sha256.Sum256(spki)
	return kit.Founders{Keys: []lifecycle.NodeID{lifecycle.NodeID(hex.EncodeToString(hash[:]))}}, nil
}

// confirmKit gives the kit to a cluster whose nodes did not have its public file when they formed it.
// Only --kit replaces another kit.
func (spec bootstrapSpec) confirmKit(s *cmdutil.Session) error {
	if spec.Kit == nil {
		return nil
	}
	custody.ExtendTimeout(s)
	_, err := setKit(s, spec.Kit, func() error {
		if s.IsSet("kit") {
			return nil
		}
		return errors.New("it has another kit: pass that kit's public file with --kit")
	})
	return err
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
