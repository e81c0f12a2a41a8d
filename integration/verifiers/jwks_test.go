//go:build clients

package verifiers

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"
)

// signTokens makes a token with each key pair of two versions on each node: as many keys
// as verifiers see while a key rotates.
func (f *fixture) signTokens(t *testing.T) {
	t.Helper()
	c := f.cluster
	claims := f.write(t, "claims.json", `{"sub":"alice"}`)
	c.until("key", "create", "web", "--purpose", "token", "--alg", "ES256", "--owner", "auth@example.com", "--reason", "session tokens")
	sign := func() {
		for i := 1; i <= 3; i++ {
			f.tokens = append(f.tokens, c.until("jwt", "sign", "web", "--claims", claims, "--ttl", "15m", "--addr", c.api(i)))
		}
	}
	sign()
	c.until("key", "rotate", "web")
	c.until("key", "activate", "web", "--early", "--comment", "nobody has the old set yet")
	eventually(t, func() error { // every node signs with the new version
		f.tokens = f.tokens[:3]
		sign()
		for i, token := range f.tokens[3:] {
			if kidOf(token) == kidOf(f.tokens[i]) {
				return fmt.Errorf("n%d signs with its old key", i+1)
			}
		}
		return nil
	})
}

// kidOf is the header of a token: all that differs in it is the kid.
func kidOf(token string) string {
	for i, c := range token {
		if c == '.' {
			return token[:i]
		}
	}
	return token
}

// testKeyCache has jwks-rsa verify tokens of six keys, set up as the page says.
func (f *fixture) testKeyCache(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("npm", "install", "--prefix", dir, "--no-audit", "--no-fund", "jwks-rsa@4.1.0").CombinedOutput(); err != nil {
		t.Fatalf("npm install: %v\n%s", err, out)
	}
	program := fmt.Sprintf(`const { createRequire } = require('module');
const jwksClient = createRequire(%q)('jwks-rsa');
const crypto = require('crypto');
const jwksUri = 'https://%s:%d/keys/web/jwks.json';
`, dir+"/", nodeName(f.alive), f.cluster.port+1) + f.section(t, "JWKS caches").block("js", 0) + `
(async () => {
  const kids = new Set();
  for (let round = 0; round < 10; round++) {
    for (const token of process.argv.slice(1)) {
      const [header, claims, signature] = token.trim().split('.');
      const { kid } = JSON.parse(Buffer.from(header, 'base64url'));
      const key = await client.getSigningKey(kid);
      kids.add(kid);
      if (!crypto.verify('sha256', Buffer.from(header + '.' + claims), { key: key.getPublicKey(), dsaEncoding: 'ieee-p1363' }, Buffer.from(signature, 'base64url')))
        throw new Error('a good token does not verify');
    }
  }
  console.log(kids.size);
})().catch((error) => { console.error(error); process.exit(1); });
`
	cmd := exec.Command("node", append([]string{"-e", program}, f.tokens...)...)
	cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS="+f.cluster.path("admin", "ca.pem"))
	began := time.Now()
	out, err := cmd.CombinedOutput()
	if err != nil || string(out) != strconv.Itoa(len(f.tokens))+"\n" {
		t.Errorf("after %s: %v\n%s", time.Since(began), err, out)
	}
}
