//go:build clients

package verifiers

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestTokenIssuer has go-oidc, go-spiffe and openid-client find the keys of a token issuer by
// its URL and verify what the cluster gave out: with the URL leading to each node in turn, to all
// of them, and to a proxy that spreads connections, while a node is dead too. Once the key is
// replaced in an emergency, they refuse the token.
func TestTokenIssuer(t *testing.T) {
	c, dir := startCluster(t), t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	base := fmt.Sprintf("https://%s:%d", clusterName, c.port+1)
	c.until("key", "create", "cloud", "--purpose", "token", "--alg", "RS256", "--owner", "auth@example.com", "--reason", "workloads log in elsewhere",
		"--policy", write("policy.json", `{"publish": true, "issuer": "`+base+`/cloud"}`))
	c.until("issuer", "create", "prod", "--owner", "pki@example.com", "--reason", "workloads")
	token := write("token.jwt", c.until("jwt", "sign", "cloud", "--claims", write("claims.json", `{"sub": "spiffe://prod.example.com/web", "aud": "shop"}`), "--ttl", "15m"))
	c.until("cert", "issue", "--issuer", "prod", "--profile", "client", "--uri", "spiffe://prod.example.com/web", "--out", filepath.Join(dir, "svid.pem"), "--key-out", filepath.Join(dir, "svid.key"))
	var svid string
	for _, part := range []string{"svid.pem", "svid.key"} {
		b, err := os.ReadFile(filepath.Join(dir, part))
		if err != nil {
			t.Fatal(err)
		}
		svid += string(b)
	}
	program := filepath.Join(dir, "oidc")
	build := exec.Command("go", "build", "-o", program, ".")
	build.Dir = filepath.Join("..", "oidc")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := exec.Command("npm", "install", "--prefix", dir, "--no-audit", "--no-fund", "openid-client@6", "jwks-rsa@4.1.0", "jsonwebtoken@9").CombinedOutput(); err != nil {
		t.Fatalf("npm install: %v\n%s", err, out)
	}
	script := write("verify.mjs", `import * as client from 'openid-client';
import { createRemoteJWKSet, jwtVerify } from 'jose';
import { readFileSync } from 'node:fs';
const found = await client.discovery(new URL(process.argv[2]), 'shop');
const server = found.serverMetadata();
const { payload } = await jwtVerify(readFileSync(process.argv[3], 'utf8').trim(), createRemoteJWKSet(new URL(server.jwks_uri)),
  { issuer: server.issuer, audience: 'shop', algorithms: server.id_token_signing_alg_values_supported });
console.log('token of', payload.sub);
`)
	ca := c.path("admin", "ca.pem")
	const who = "spiffe://prod.example.com/web"
	clients := func() map[string]*exec.Cmd { // by what they say
		all := map[string]*exec.Cmd{
			"token of " + who: exec.Command("node", script, base+"/cloud", token),
			"token of " + who + "\ntoken of " + who + "\ncertificate of " + who: exec.Command(program, "-ca", ca, "-issuer", base+"/cloud", "-audience", "shop", "-token", token,
				"-bundle", base+"/issuers/prod/spiffe.json?jwt=cloud", "-domain", "prod.example.com", "-svid", write("workload.pem", svid)),
		}
		for _, cmd := range all {
			cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS="+ca)
		}
		return all
	}
	verify := func(when string) {
		t.Helper()
		for says, cmd := range clients() {
			if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != says {
				t.Errorf("%s: %s: %v\n%s", when, filepath.Base(cmd.Path), err, out)
			}
		}
	}
	verify("all nodes")
	c.checkSampleIsNoCredential(t, dir, program, base)
	for i := 1; i <= 3; i++ {
		leadTo(t, address(i))
		verify(nodeName(i))
	}
	c.spread(address(5))
	leadTo(t, address(5))
	for range 3 {
		verify("proxy")
	}
	c.kill(1)
	for range 3 {
		verify("proxy, two nodes")
	}
	c.until("key", "replace", "cloud", "--emergency", "--reason", "keyCompromise", "--comment", "drill", "--wait", "active")
	for _, cmd := range clients() {
		out, err := cmd.CombinedOutput()
		if err == nil || !strings.Contains(string(out), "no applicable key found in the JSON Web Key Set") && !strings.Contains(string(out), "failed to verify signature") {
			t.Errorf("%s with a token of a revoked key: %v\n%s", filepath.Base(cmd.Path), err, out)
		}
	}
}

// leadTo has the cluster's name resolve to one address, in the hosts file that these processes
// have for themselves, until the test ends.
func leadTo(t *testing.T, address string) {
	t.Helper()
	b, err := os.ReadFile("/etc/hosts")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.WriteFile("/etc/hosts", b, 0o644); err != nil {
			t.Error(err)
		}
	})
	hosts := strings.ReplaceAll(string(b), " "+clusterName, "") + address + " " + clusterName + "\n"
	if err := os.WriteFile("/etc/hosts", []byte(hosts), 0o644); err != nil {
		t.Fatal(err)
	}
}

// spread runs HAProxy, which takes the next node for each connection to the public port.
func (c *cluster) spread(address string) {
	c.t.Helper()
	config := fmt.Sprintf("defaults\n  mode tcp\n  timeout connect 2s\n  timeout client 20s\n  timeout server 20s\n  option redispatch 1\nlisten nodes\n  bind %s:%d\n  balance roundrobin\n", address, c.port+1)
	for i := range 3 {
		config += fmt.Sprintf("  server n%d %s:%d\n", i+1, nodeName(i+1), c.port+1)
	}
	file := c.path("haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		c.t.Fatal(err)
	}
	cmd := exec.Command("/usr/sbin/haproxy", "-db", "-f", file)
	if err := cmd.Start(); err != nil {
		c.t.Fatalf("%v (scripts/test/deps-clients installs it)", err)
	}
	c.t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	eventually(c.t, func() error {
		conn, err := net.Dial("tcp", net.JoinHostPort(address, strconv.Itoa(c.port+1)))
		if err == nil {
			_ = conn.Close()
		}
		return err
	})
}
