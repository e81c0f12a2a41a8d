package clustercmd

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	_ "embed"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
	"time"

	"github.com/BurntSushi/toml"

	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Files in a bootstrapDir. Only nodeDir is copied to the nodes.
const (
	adminKeyFile   = "admin.key"
	adminCertFile  = "admin.crt"
	caFile         = "ca.pem"
	nodeDir        = "node"
	nodeCertFile   = "node/admin.crt"
	nodeSecretFile = "node/cluster.secret" //nolint:gosec // a file name
	nodeConfigFile = "node/chancery.toml"
	nodeKitFile    = "node/" + kit.PublicFileName
)

const firstAdminLifetime = 365 * 24 * time.Hour

//go:embed bootstrap_node.toml
var nodeConfigTemplate string

// bootstrapSpec describes a new cluster.
type bootstrapSpec struct {
	Name     string
	Peers    bootstrap.Peers
	TLSHosts []string
	Kit      *kit.Public // from --kit; installKit supplies the default
}

// bootstrapDir is the directory of the files that cluster bootstrap creates.
type bootstrapDir string

func (d bootstrapDir) path(name string) string { return filepath.Join(string(d), name) }

// create writes the files that do not exist yet, and checks the others.
func (d bootstrapDir) create(spec bootstrapSpec, now time.Time) error {
	config, err := d.ensure(nodeConfigFile, func() ([]byte, error) { return spec.render(nodeConfigTemplate) })
	if err != nil {
		return err
	}
	if err := spec.checkNodeConfig(d.path(nodeConfigFile), config); err != nil {
		return err
	}
	key, err := d.ensure(adminKeyFile, func() ([]byte, error) {
		if _, err := os.Stat(d.path(nodeCertFile)); err == nil {
			return nil, fmt.Errorf("%s is missing, and %s is the certificate for it: put the key back", d.path(adminKeyFile), d.path(nodeCertFile))
		}
		return newAdminKey()
	})
	if err != nil {
		return err
	}
	cert, err := d.ensure(adminCertFile, func() ([]byte, error) {
		signer, err := userinput.PrivateKey(d.path(adminKeyFile), key)
		if err != nil {
			return nil, err
		}
		return custody.NewClientCert("admin", signer, now, firstAdminLifetime)
	})
	if err != nil {
		return err
	}
	if _, err := userinput.KeyPair(d.path(adminCertFile), cert, d.path(adminKeyFile), key); err != nil {
		return err
	}
	if _, err := d.ensure(nodeCertFile, func() ([]byte, error) { return cert, nil }); err != nil {
		return err
	}
	_, err = d.ensure(nodeSecretFile, func() ([]byte, error) { return bootstrap.NewSecretFile(), nil })
	if err != nil || !spec.hasLayout() {
		return err
	}
	return d.createLayout(spec)
}

// ensure returns the content of a file. It creates a missing file with mode 0600.
func (d bootstrapDir) ensure(name string, generate func() ([]byte, error)) ([]byte, error) {
	return d.ensureFile(name, func(path string, content []byte) error {
		return cmdutil.ReplacePrivateFile(path, content, osfile.SyncIfSupported)
	}, generate)
}

func (d bootstrapDir) ensureFile(name string, write func(path string, content []byte) error, generate func() ([]byte, error)) ([]byte, error) {
	content, err := d.read(name)
	if !errors.Is(err, fs.ErrNotExist) {
		return content, err
	}
	if content, err = generate(); err != nil {
		return nil, err
	}
	return content, write(d.path(name), content)
}

func (d bootstrapDir) read(name string) ([]byte, error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	content, err := userinput.Read(f.Name(), f, userinput.MaxKeyFile)
	return content, errors.Join(err, f.Close())
}

func (d bootstrapDir) readSecret() (bootstrap.Secret, error) {
	content, err := d.read(nodeSecretFile)
	if err != nil {
		return bootstrap.Secret{}, err
	}
	return bootstrap.ParseSecret(d.path(nodeSecretFile), content)
}

func (spec bootstrapSpec) render(text string) ([]byte, error) {
	t, err := template.New("").Parse(text)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = t.Execute(&b, spec)
	return b.Bytes(), err
}

// checkNodeConfig fails if an existing configuration contradicts the command line.
func (spec bootstrapSpec) checkNodeConfig(path string, content []byte) error {
	text, err := userinput.Text(path, content)
	if err != nil {
		return err
	}
	var file struct {
		Cluster struct {
			Name  string
			Peers []string
		}
		TLS struct{ Hosts []string }
	}
	if _, err := toml.Decode(text, &file); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	peers, err := bootstrap.ParsePeers(strings.Join(file.Cluster.Peers, ","))
	if err != nil {
		return fmt.Errorf("%s: cluster.peers: %w", path, err)
	}
	if file.Cluster.Name != spec.Name || !slices.Equal(peers, spec.Peers) {
		return cmdutil.Usagef("%s is for the cluster %q with the peers %s: edit that file, or choose another --dir", path, file.Cluster.Name, peers)
	}
	for _, host := range spec.TLSHosts {
		if !slices.Contains(file.TLS.Hosts, host) {
			return cmdutil.Usagef("%s already exists and does not have %s in tls.hosts: edit that file, or choose another --dir", path, host)
		}
	}
	return nil
}

func newAdminKey() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}
