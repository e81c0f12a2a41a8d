//go:build linux && cgo

package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	vaultSetupTimeout = 90 * time.Second
	// vaultFirstPort is free because the network namespace is new. Chancery's ports are higher.
	vaultFirstPort = 8200
)

const vaultConfig = `api_addr = "https://%[1]s"
cluster_addr = "https://%[2]s"
disable_mlock = true
storage "raft" {
  path = %[3]q
  node_id = "n%[4]d"
}
listener "tcp" {
  address = %[1]q
  cluster_address = %[2]q
  tls_cert_file = %[5]q
  tls_key_file = %[5]q
}
`

// A vaultCluster is three Vault voters with Raft storage and a file audit device.
type vaultCluster struct {
	ctx     context.Context
	version string
	servers []*exec.Cmd
	addrs   []string
	tls     *tls.Config
	root    string // token
}

// vaultObject is the body of a request to Vault.
type vaultObject map[string]any

func startVault(ctx context.Context, program, dir string) (_ *vaultCluster, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	tlsFile := filepath.Join(dir, "tls.pem")
	certPEM, err := writeLoopbackCertificate(tlsFile)
	if err != nil {
		return nil, fmt.Errorf("create Vault's TLS certificate: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certPEM)
	v := &vaultCluster{ctx: ctx, tls: &tls.Config{RootCAs: roots, ServerName: "127.0.0.1", MinVersion: tls.VersionTLS13}}
	defer func() {
		if err != nil {
			v.stop()
			log, _ := os.ReadFile(filepath.Join(dir, "n0", "log")) // there is none if it did not start
			err = fmt.Errorf("start Vault: %w\n%s", err, log[max(0, len(log)-2000):])
		}
	}()
	for i := range nodes {
		if err := v.startNode(program, filepath.Join(dir, fmt.Sprint("n", i)), tlsFile); err != nil {
			return nil, err
		}
	}
	return v, v.bootstrap(string(certPEM), filepath.Join(dir, "audit.log"))
}

// writeLoopbackCertificate writes a self-signed certificate with its key, and returns the certificate.
func writeLoopbackCertificate(path string) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{IPAddresses: []net.IP{{127, 0, 0, 1}}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, 1)}
	cert, err := x509.CreateCertificate(rand.Reader, t, t, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	return certPEM, os.WriteFile(path, slices.Concat(certPEM, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})), 0o600)
}

func (v *vaultCluster) startNode(program, dir, tlsFile string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	i := len(v.servers)
	api, raft := fmt.Sprint("127.0.0.1:", vaultFirstPort+2*i), fmt.Sprint("127.0.0.1:", vaultFirstPort+2*i+1)
	config := filepath.Join(dir, "config.hcl")
	if err := os.WriteFile(config, fmt.Appendf(nil, vaultConfig, api, raft, dir, i, tlsFile), 0o600); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(program, "server", "-config", config)
	// Keep the user's Vault settings out, and stop Vault's libraries from probing for cloud,
	// update and desktop services.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "AWS_EC2_METADATA_DISABLED=true", "CHECKPOINT_DISABLE=1",
		"SNOWFLAKE_DISABLE_PLATFORM_DETECTION=true", "DBUS_SESSION_BUS_ADDRESS=disabled:"}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	v.servers, v.addrs = append(v.servers, cmd), append(v.addrs, api)
	return nil
}

// bootstrap initializes the first node, joins the others and waits until all three vote.
func (v *vaultCluster) bootstrap(caPEM, auditFile string) error {
	var secrets struct {
		Keys      []string `json:"keys"`
		RootToken string   `json:"root_token"`
	}
	if err := v.admin(0, "POST", "sys/init", vaultObject{"secret_shares": 1, "secret_threshold": 1}, &secrets); err != nil {
		return err
	}
	v.root = secrets.RootToken
	var status struct{ Version string }
	for i := range nodes {
		if i > 0 {
			if err := v.admin(i, "POST", "sys/storage/raft/join", vaultObject{"leader_api_addr": "https://" + v.addrs[0], "leader_ca_cert": caPEM}, nil); err != nil {
				return err
			}
		}
		if err := v.admin(i, "POST", "sys/unseal", vaultObject{"key": secrets.Keys[0]}, &status); err != nil {
			return err
		}
	}
	v.version = status.Version
	if err := v.admin(0, "POST", "sys/audit/file", vaultObject{"type": "file", "options": vaultObject{"file_path": auditFile}}, nil); err != nil {
		return err
	}
	return v.retry(func() error {
		var config json.RawMessage
		if err := v.admin(0, "GET", "sys/storage/raft/configuration", nil, &config); err != nil {
			return err
		}
		if n := strings.Count(string(config), `"voter":true`); n != nodes {
			return fmt.Errorf("%d of %d nodes are voters", n, nodes)
		}
		return nil
	})
}

func (v *vaultCluster) stop() {
	for _, s := range v.servers {
		_ = s.Process.Kill() // its data is discarded
		_ = s.Wait()         // reports the signal
	}
}

func (v *vaultCluster) cpu() (sum time.Duration, err error) {
	for _, s := range v.servers {
		used, err := cpuOf(s.Process.Pid)
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

func (v *vaultCluster) target(node int, token string) *target {
	t := &target{address: v.addrs[node], tls: v.tls}
	if token != "" {
		t.header = "X-Vault-Token: " + token + "\r\n"
	}
	return t
}

// afterLeader selects the active node for offset 0 and a standby for offset 1.
func (v *vaultCluster) afterLeader(offset int, token string) func() (*target, error) {
	return func() (*target, error) {
		var leader struct {
			Address string `json:"leader_address"`
		}
		if err := v.admin(0, "GET", "sys/leader", nil, &leader); err != nil {
			return nil, err
		}
		i := slices.Index(v.addrs, strings.TrimPrefix(leader.Address, "https://"))
		if i < 0 {
			return nil, errors.New("cannot find the active node")
		}
		return v.target((i+offset)%nodes, token), nil
	}
}

// admin sends a request with the root token, retries it until Vault is ready, and decodes the
// response into out unless that is nil.
func (v *vaultCluster) admin(node int, method, path string, body, out any) error {
	t := v.target(node, v.root)
	c := call{t.jsonRequest(method, "/v1/"+path, body), func(b []byte) error {
		if out == nil {
			return nil
		}
		return json.Unmarshal(b, out)
	}}
	if err := v.retry(func() error { return t.send(c) }); err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	return nil
}

func (v *vaultCluster) retry(f func() error) error {
	for deadline := time.Now().Add(vaultSetupTimeout); ; time.Sleep(250 * time.Millisecond) {
		if err := f(); err == nil || time.Now().After(deadline) || v.ctx.Err() != nil {
			return err
		}
	}
}
