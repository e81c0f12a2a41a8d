package daemon

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
)

const testClusterSecret = "0123456789abcdef0123456789abcdef"

func writeTemp(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// selfSigned returns a certificate and its private key in PEM.
func selfSigned(t *testing.T, template *x509.Certificate) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

func TestClusterConfig(t *testing.T) {
	const files = "secret_file = 's'\nadmin_cert = 'a'\n"
	const three = "peers = ['A.example.test', 'b.example.test:7602', 'c.example.test:9']\n"
	load := func(cluster string, environ ...string) (Config, error) {
		return LoadConfig(writeTemp(t, "data_dir = 'd'\n[keystore]\nkey_file = 'k'\n[cluster]\n"+cluster), environ)
	}

	c, err := load(three+files, "CHANCERY_ADVERTISE_NODE=B.example.test", "CHANCERY_LISTEN_API=:8600")
	want := Advertise{API: "b.example.test:8600", Public: "b.example.test:7601", Node: "b.example.test:7602", Gossip: "b.example.test:7603"}
	if err != nil || c.NodeName != "b" || c.Advertise != want || !filepath.IsAbs(c.Cluster.SecretFile) {
		t.Errorf("got node %q, %+v, %+v, %v", c.NodeName, c.Advertise, c.Cluster, err)
	}
	c, err = load(files, "CHANCERY_CLUSTER_PEERS=192.0.2.200, 127.0.0.1:7602, 192.0.2.201", "CHANCERY_NODE_NAME=n2")
	if err != nil || c.NodeName != "n2" || c.Advertise.API != "127.0.0.1:7600" {
		t.Errorf("got node %q, %+v, %v", c.NodeName, c.Advertise, err)
	}

	for cluster, want := range map[string]string{
		three:                               "requires cluster.secret_file",
		files:                               "no effect without cluster.peers",
		"peers = 'a.example.test'\n":        "expected a list",
		"peers = [1]\n":                     "expected a list",
		"peers = ['a', 'b']\n" + files:      "odd number",
		"peers = ['192.0.2.200']\n" + files: "set advertise.node",
	} {
		if _, err := load(cluster); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", cluster, err, want)
		}
	}
}

func TestMemberKeepsItsNameAtANewAddress(t *testing.T) {
	dataDir := t.TempDir()
	config := writeTemp(t, "[keystore]\nkey_file = 'k'\n[advertise]\nnode = 'ca3.dc2.example.test'\n"+
		"[cluster]\npeers = ['n3.example.test']\nsecret_file = 's'\nadmin_cert = 'a'\n")
	check := func(want string, environ ...string) {
		t.Helper()
		c, err := LoadConfig(config, append(environ, "CHANCERY_DATA_DIR="+dataDir))
		if err != nil || c.NodeName != want || c.Advertise.API != "ca3.dc2.example.test:7600" {
			t.Errorf("got node %q at %s, %v; want %s at the new address", c.NodeName, c.Advertise.API, err, want)
		}
	}
	check("ca3")
	if err := os.Mkdir(filepath.Join(dataDir, "identity"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dataDir, "identity", membershipFile), []byte(`{"node_name": "n3"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	check("n3")
	check("other", "CHANCERY_NODE_NAME=other") // loadMembership rejects it
}

func TestReadClusterSecret(t *testing.T) {
	utf16File := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(testClusterSecret + "\r\n")) {
		utf16File = append(utf16File, byte(unit), byte(unit>>8))
	}
	want, err := bootstrap.ParseSecret("secret", []byte(testClusterSecret))
	if err != nil {
		t.Fatal(err)
	}
	for _, content := range []string{testClusterSecret + "\n", "\ufeff" + testClusterSecret + "\r\n", string(utf16File)} {
		got, err := Cluster{SecretFile: writeTemp(t, content)}.readSecret()
		if err != nil || got.JoinSecret("c", "a:1") != want.JoinSecret("c", "a:1") {
			t.Errorf("%q is a different secret: %v", content, err)
		}
	}
	readable := writeTemp(t, testClusterSecret)
	if err := os.Chmod(readable, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := (Cluster{SecretFile: readable}).readSecret(); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("a world-readable secret: %v", err)
	}
}

func TestReadAdminCert(t *testing.T) {
	now := time.Now()
	valid, key := selfSigned(t, &x509.Certificate{NotAfter: now.Add(time.Hour)})
	expired, _ := selfSigned(t, &x509.Certificate{NotAfter: now.Add(-time.Hour)})
	ca, _ := selfSigned(t, &x509.Certificate{NotAfter: now.Add(time.Hour), IsCA: true, BasicConstraintsValid: true})
	if _, err := (Cluster{AdminCert: writeTemp(t, "\ufeff"+strings.ReplaceAll(valid, "\n", "\r\n"))}).readAdminCert(now); err != nil {
		t.Error(err)
	}
	for content, want := range map[string]string{valid + key: "private key", expired: "expired", ca: "CA:false", "": "empty"} {
		if _, err := (Cluster{AdminCert: writeTemp(t, content)}).readAdminCert(now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
