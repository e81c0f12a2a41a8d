//go:build clients

package verifiers

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fixture is a cluster whose signer is dead, and the files that a server needs.
type fixture struct {
	cluster *cluster
	files   string
	alive   int      // a node that is, when the signer is dead
	tokens  []string // of key "web", each with a key pair of its own
}

func (f *fixture) file(name string) string { return filepath.Join(f.files, name) }

// publicDir is like t.TempDir, but servers that run as other users can read it.
func publicDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestVerifiers: the node that signed the certificates and that holds the root's key dies;
// whoever asks the others, by the addresses in the certificates, must still be told right.
func TestVerifiers(t *testing.T) {
	f := build(t)
	t.Run("nginx", f.testNginx)
	t.Run("Apache", f.testApache)
	t.Run("HAProxy", f.testHAProxy)
	t.Run("PostgreSQL", f.testPostgreSQL)
	t.Run("tools", f.testTools)
	t.Run("languages", f.testLanguages)
	t.Run("jwks-rsa", f.testKeyCache)
	t.Run("late node", f.testLateNode)
}

func build(t *testing.T) *fixture {
	c := startCluster(t)
	f := &fixture{cluster: c, files: publicDir(t)}
	c.until("issuer", "create", "edge", "--owner", "pki@example.com", "--reason", "servers and their clients")
	c.until("issuer", "show", "edge", "--roots", f.file("root.pem"))
	signer := f.rootHolder(t)
	f.alive = signer%3 + 1
	f.signTokens(t)
	f.issueCertificates(t, signer)
	c.kill(signer)
	if err := f.fetchLists(t, f.alive); err != nil {
		t.Fatal(err)
	}
	return f
}

// TestOfflineRoot uses the production layout, in which no OCSP responder covers the issuing CA.
func TestOfflineRoot(t *testing.T) {
	c := startCluster(t)
	f := &fixture{cluster: c, files: t.TempDir()}
	passphrase := "--password-file=" + f.write(t, "passphrase", "a passphrase for tests\n")
	c.run("ceremony", "init", "kit", "--name", "Example Root CA", passphrase)
	c.run("cluster", "bootstrap", "prod", "--kit", "kit.pub", "--peers", address(1), "--tls-host", clusterName, "--no-wait") // for escrow.pub
	c.until("issuer", "create", "edge", "--external", "--custody", "shared", "--escrow", "prod/escrow.pub", "--owner", "pki@example.com", "--reason", "servers and their clients")
	c.run("ceremony", "request", "--out", "request")
	c.run("ceremony", "run", "request", "--kit", "kit", "--out", "response", "--yes", passphrase)
	c.run("ceremony", "deliver", "response")
	c.until("issuer", "show", "edge", "--roots", f.file("root.pem"))
	f.issueCertificates(t, 1)
	t.Run("nginx", f.testNginx)
	t.Run("Apache", f.testApache)
	t.Run("tools", f.testTools)
}

// issueCertificates has one node issue the good and revoked certificates. It saves the CRLs from
// before the revocations in old-crls.pem.
func (f *fixture) issueCertificates(t *testing.T, signer int) {
	c := f.cluster
	var revoked []string
	for name, args := range map[string][]string{
		"server": {"--dns", serverName}, "revoked-server": {"--dns", serverName},
		"good": {"--profile", "client", "--cn", "alice"}, "revoked": {"--profile", "client", "--cn", "alice"},
	} {
		c.until(append([]string{"cert", "issue", "--addr", c.api(signer), "--issuer", "edge", "--out", f.file(name + ".pem"), "--key-out", f.file(name + ".key")}, args...)...)
		if strings.HasPrefix(name, "revoked") {
			revoked = append(revoked, f.file(name+".pem"))
		}
	}
	eventually(t, func() error {
		if err := f.fetchLists(t, signer); err != nil {
			return err
		}
		return f.checkCRLs("revoked.pem")
	})
	f.join(t, "old-crls.pem", "crls.pem")
	for _, path := range revoked {
		c.until("cert", "revoke", path, "--reason", "keyCompromise")
	}
	f.join(t, "both.pem", "server.pem", "server.key")
	chain, err := os.ReadFile(f.file("good.pem"))
	if err != nil {
		t.Fatal(err)
	}
	const begin = "-----BEGIN"
	f.write(t, "ca.pem", begin+strings.Split(string(chain), begin)[2])
	f.write(t, "index.html", "ok")
	for i := 1; i <= 3; i++ {
		f.waitForLists(t, i)
	}
}

// checkCRLs verifies a certificate against crls.pem.
func (f *fixture) checkCRLs(name string) error {
	return command(": OK", "openssl", func(c string) []string {
		return []string{"verify", "-crl_check_all", "-CRLfile", f.file("crls.pem"), "-CAfile", f.file("root.pem"), "-untrusted", c, c}
	})(f.file(name))
}

// testLateNode: a node that joins after the signer's death has its CRL all the same.
func (f *fixture) testLateNode(t *testing.T) {
	f.cluster.join(4)
	f.waitForLists(t, 4)
}

// rootHolder is the node with the root's only key pair.
func (f *fixture) rootHolder(t *testing.T) (node int) {
	t.Helper()
	var root struct {
		Instances []struct {
			Node string `json:"node"`
		} `json:"instances"`
	}
	if err := json.Unmarshal([]byte(f.cluster.until("issuer", "show", "edge-root", "-o", "json")), &root); err != nil || len(root.Instances) != 1 {
		t.Fatalf("the root's instances: %+v, %v", root, err)
	}
	if _, err := fmt.Sscanf(root.Instances[0].Node, "n%d", &node); err != nil {
		t.Fatal(err)
	}
	return node
}

func (f *fixture) join(t *testing.T, name string, parts ...string) {
	t.Helper()
	var all bytes.Buffer
	for _, part := range parts {
		b, err := os.ReadFile(f.file(part))
		if err != nil {
			t.Fatal(err)
		}
		all.Write(b)
	}
	f.write(t, name, all.String())
}

// waitForLists waits until a node has the CRLs of all: three instances and the root, with
// what was revoked on the signer's.
func (f *fixture) waitForLists(t *testing.T, node int) {
	t.Helper()
	eventually(t, func() error {
		if err := f.fetchLists(t, node); err != nil {
			return err
		}
		revoked := f.checkCRLs("revoked.pem")
		if revoked == nil || !strings.Contains(revoked.Error(), "certificate revoked") {
			return fmt.Errorf("the CRLs of n%d do not have the revocation yet: %v", node, revoked)
		}
		return nil
	})
}

// fetchLists gets the file that servers load from one node.
func (f *fixture) fetchLists(t *testing.T, node int) error {
	t.Helper()
	resp, err := http.Get(fmt.Sprintf("http://%s:%d/crl/edge.pem", nodeName(node), f.cluster.port+1))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("n%d: %s: %s", node, resp.Status, b)
	}
	if err != nil {
		return err
	}
	f.write(t, "crls.pem", string(b))
	return nil
}
