//go:build extended && clients && linux && !clientonly

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// startTools starts a cluster for the scripts in testdata/tools. They use fixed ports and run
// programs that may look for updates, so the network namespace must have only loopback.
func startTools(t *testing.T) *acmeShell {
	t.Helper()
	requireLoopbackOnly(t, "clients-tools")
	if os.Getenv("CONDA_TOOLS") == "" {
		t.Fatal("CONDA_TOOLS is not set: run make clients-tools")
	}
	s := startACME(t)
	writeSamples(t, s.dir)
	return s
}

// runToolScript runs a script in a subtest, with additional environment variables.
func (s *acmeShell) runToolScript(name, script string, env ...string) {
	s.Run(name, func(t *testing.T) {
		path, err := filepath.Abs(filepath.Join("testdata", "tools", script))
		if err != nil {
			t.Fatal(err)
		}
		sub := &acmeShell{T: t, dir: s.dir, env: append(append([]string{"SCRIPT=" + path}, s.env...), env...)}
		sub.run(`bash -euxo pipefail "$SCRIPT"`)
	})
}

func TestToolsSign(t *testing.T) {
	s := startTools(t)
	s.run(`chancery key create rsa --purpose code --alg RS256 --bits 4096 --timeout 10m --issuer corp --owner o --reason r
chancery key create ec --purpose code --alg ES256 --issuer corp --owner o --reason r
openssl genrsa 2048 | openssl pkey -pubout -out escrow.pub
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=android -days 10000 -addext basicConstraints=CA:false -keyout android.key -out android.pem
cat android.key android.pem > android.both
chancery key import imported --purpose code --file android.both --owner o --reason r`)
	debian, err := filepath.Glob("/usr/lib/*/pkcs11/p11-kit-client.so")
	if err != nil || len(debian) == 0 {
		t.Fatal("p11-kit-client.so is missing: run scripts/deps")
	}
	conda := os.Getenv("CONDA_TOOLS")
	for name, env := range map[string]string{
		"debian":      "BIN=/usr/bin\nMODULE=" + debian[0],
		"conda-forge": "BIN=" + conda + "/bin\nMODULE=" + conda + "/lib/pkcs11/p11-kit-client.so",
	} {
		for _, script := range []string{"java-sign", "java-server", "pkcs11-tool", "apt", "rpm"} {
			s.runToolScript(name+"/"+script, script+".sh", strings.Split(env, "\n")...)
		}
	}
}

// TestToolsJavaFiles needs only Debian's programs.
func TestToolsJavaFiles(t *testing.T) {
	requireLoopbackOnly(t, "clients-tools")
	s := startACME(t)
	s.runToolScript("jdbc", "jdbc.sh")
	s.runToolScript("truststore", "java-truststore.sh")
}

func TestToolsBehindNginx(t *testing.T) {
	startTools(t).runToolScript("nginx", "nginx.sh")
}

// TestToolsInventory needs only Debian's programs.
func TestToolsInventory(t *testing.T) {
	requireLoopbackOnly(t, "clients-tools")
	startACME(t).runToolScript("scan", "inventory.sh")
}
