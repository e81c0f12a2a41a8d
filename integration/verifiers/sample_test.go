//go:build clients

package verifiers

import (
	"encoding/base64"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// sampleToken returns the JWT sample of a trusted key pair of an RSA key, as a consumer reads it.
func (c *cluster) sampleToken(key string) (token string) {
	c.t.Helper()
	c.until("consumer", "register", "partner", "--key", key, "--owner", "partner@example.com", "--out", "partner.enrol")
	c.until("consumer", "enrol", "partner", "--enrolment", "partner.enrol", "--out", "partner.token")
	secret, err := os.ReadFile(c.path("partner.token"))
	if err != nil {
		c.t.Fatal(err)
	}
	partner, err := client.New(client.Config{Addrs: []string{c.api(1)}, CAFile: c.path("admin", "ca.pem"), Token: strings.TrimSpace(string(secret))})
	if err != nil {
		c.t.Fatal(err)
	}
	eventually(c.t, func() error {
		samples, err := partner.Samples(c.t.Context(), "partner", key)
		if err != nil || len(samples.Controls) == 0 {
			return errors.Join(err, errors.New("the key has no sample"))
		}
		s := samples.Controls[0]
		token = string(lifecycle.SampleMessage(samples.Purpose, s.Alg, s.VerifierKID)) + "." + base64.RawURLEncoding.EncodeToString(s.Signature)
		return nil
	})
	return token
}

// sampleScript prints what each library makes of a token with its default options, and what remains
// for a verifier that checks neither exp nor aud.
const sampleScript = `import { createRemoteJWKSet, jwtVerify } from 'jose';
import jwksClient from 'jwks-rsa';
import jwt from 'jsonwebtoken';
const [jwksUri, token] = process.argv.slice(2);
const key = (await jwksClient({ jwksUri }).getSigningKey(jwt.decode(token, { complete: true }).header.kid)).getPublicKey();
for (const verify of [
  () => jwtVerify(token, createRemoteJWKSet(new URL(jwksUri))),
  () => jwt.verify(token, key),
  () => jwt.verify(token, key, { ignoreExpiration: true, audience: 'shop' }),
  () => jwt.verify(token, key, { ignoreExpiration: true }),
]) {
  try { console.log(JSON.stringify(await verify())); } catch (e) { console.log(e.message); }
}
`

// checkSampleIsNoCredential gives the sample of a trusted key to each library. dir has the npm
// packages, and oidc is the program of integration/oidc.
func (c *cluster) checkSampleIsNoCredential(t *testing.T, dir, oidc, base string) {
	token, tokenFile, script := c.sampleToken("cloud"), filepath.Join(dir, "sample.jwt"), filepath.Join(dir, "sample.mjs")
	if err := errors.Join(os.WriteFile(tokenFile, []byte(token), 0o600), os.WriteFile(script, []byte(sampleScript), 0o600)); err != nil {
		t.Fatal(err)
	}
	ca := c.path("admin", "ca.pem")
	// Even a verifier that expects the sample's audience rejects it.
	common := []string{"-ca", ca, "-token", tokenFile, "-audience", lifecycle.SampleAudience}
	for want, cmd := range map[string]*exec.Cmd{
		"go-oidc: oidc: id token issued by a different provider": exec.Command(oidc, append(common, "-issuer", base+"/cloud")...),
		"go-spiffe, token: jwtsvid: token missing subject claim": exec.Command(oidc, append(common, "-bundle", base+"/issuers/prod/spiffe.json?jwt=cloud", "-domain", "prod.example.com")...),
		`missing required "iss" claim`:                           exec.Command("node", filepath.Join(dir, "verify.mjs"), base+"/cloud", tokenFile),
		`"exp" claim timestamp check failed
jwt expired
jwt audience invalid. expected: shop
{"aud":"chancery-sample","exp":946684800}`: exec.Command("node", script, base+"/keys/cloud/jwks.json", token),
	} {
		cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS="+ca)
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("%s with a sample: %v\n%s\nwant %s", cmd, err, out, want)
		}
	}
}
