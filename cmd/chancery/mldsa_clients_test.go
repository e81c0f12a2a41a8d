//go:build extended && clients && linux && !clientonly

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// startMLDSA starts a cluster with signed changes. Its shell has the tools of scripts/test/client-mldsa.
func startMLDSA(t *testing.T) (s *acmeShell, env map[string]string) {
	t.Helper()
	tools := os.Getenv("MLDSA_TOOLS")
	if tools == "" {
		t.Fatal("MLDSA_TOOLS is not set: run make clients-mldsa")
	}
	s, env = &acmeShell{T: t, dir: t.TempDir(), env: append(os.Environ(), startSignedCluster(t)...)}, map[string]string{}
	for _, kv := range s.env {
		k, v, _ := strings.Cut(kv, "=")
		env[k] = v
	}
	s.env = append(s.env, "CHANCERY_CONFIG_DIR="+filepath.Join(s.dir, "config"), "PATH="+tools+"/bin:"+filepath.Dir(env["DEV"])+":"+env["PATH"])
	return s, env
}

func TestMLDSAWithOpenSSL(t *testing.T) {
	s, _ := startMLDSA(t)
	s.run(`head -c 3000000 /dev/urandom >large; echo release >small; echo secret >password
why='--purpose artifact --no-escrow --owner pq@example.com --reason test'
for n in 44 65 87; do
	chancery key create made$n --alg ML-DSA-$n --custody shared $why
	chancery key export made$n --out made$n.pem
	openssl genpkey -algorithm ML-DSA-$n -out $n.key
done
openssl pkey -in 65.key -aes256 -passout file:password -out 65.file
openssl pkey -in 87.key -provparam ml-dsa.output_formats=seed-only -out 87.file
cp 44.key 44.file
for n in 44 65 87; do
	chancery key import theirs$n --file $n.file --password-file password $why
	for file in small large; do
		chancery sign made$n --in $file --out ours.sig
		openssl pkeyutl -verify -pubin -inkey made$n.pem -rawin -in $file -sigfile ours.sig
		openssl pkeyutl -sign -inkey $n.key -rawin -in $file -out theirs.sig
		chancery verify theirs$n --in $file --sig theirs.sig
	done
done
openssl pkey -in 44.key -provparam ml-dsa.output_formats=priv-only -out expanded.key
chancery key import expanded --file expanded.key $why 2>&1 | grep 'without its seed'`)
}

// goVerifier is a service that verifies with go-jose, which rejects a whole JWKS for one ML-DSA key.
// Its upgrade replaces go-jose with the SDK.
type goVerifier struct {
	jwks     atomic.Pointer[[]byte]
	upgraded atomic.Bool
}

func (v *goVerifier) verify(token string) error {
	if v.upgraded.Load() {
		set, err := client.ParseKeySet(*v.jwks.Load())
		if err == nil {
			_, err = set.VerifyJWT(token, time.Now())
		}
		return err
	}
	return verifyWithGoJOSE(*v.jwks.Load(), token)
}

func verifyWithGoJOSE(jwks []byte, token string) error {
	var set jose.JSONWebKeySet
	if err := json.Unmarshal(jwks, &set); err != nil {
		return err
	}
	sig, err := jose.ParseSignedCompact(token, []jose.SignatureAlgorithm{jose.ES256})
	if err == nil {
		_, err = sig.Verify(set)
	}
	return err
}

// startNodeVerifier runs jose as a service that reads the file node.jwks.
func startNodeVerifier(s *acmeShell) (verify func(token string) string) {
	s.Helper()
	node := exec.CommandContext(s.Context(), "sh", "-c", `exec node "$MLDSA_TOOLS/jose/verify.mjs" node.jwks`)
	node.Dir, node.Env = s.dir, s.env
	in, err := node.StdinPipe()
	if err != nil {
		s.Fatal(err)
	}
	out, err := node.StdoutPipe()
	if err == nil {
		err = node.Start()
	}
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = node.Wait() }) // the context has killed it
	lines := bufio.NewScanner(out)
	return func(token string) string {
		if _, err := fmt.Fprintln(in, token); err != nil || !lines.Scan() {
			return "the verifier has exited"
		}
		return lines.Text()
	}
}

// TestMLDSAMigration moves a token key from ES256 to ML-DSA-65 while two services verify its tokens.
func TestMLDSAMigration(t *testing.T) {
	s, env := startMLDSA(t)
	const confirmNode = `chancery consumer run node --token-file node.token --out node.jwks --once \
--test-exec 'node "$MLDSA_TOOLS/jose/verify.mjs" "$CHANCERY_TEST/jwks" <"$CHANCERY_TEST/token"'`
	s.run(`echo '{"lead": "1s"}' >policy.json
chancery key create tokens --purpose token --policy policy.json --owner auth@example.com --reason test
for c in node go; do
	chancery consumer register $c --key tokens --owner $c@example.com --out $c.enrolment
	chancery consumer enrol $c --enrolment $c.enrolment --out $c.token
done
` + confirmNode)
	connect := func(c client.Config) *client.Client {
		c.Addrs, c.CAFile = strings.Split(env["CHANCERY_ADDRS"], ","), env["CHANCERY_CA"]
		conn, err := client.New(c)
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	service, verifyInNode := new(goVerifier), startNodeVerifier(s)
	var failedTests atomic.Int64
	follower := client.Follower{Client: connect(client.Config{TokenFile: filepath.Join(s.dir, "go.token")}), Consumer: "go", Key: "tokens", Instance: "go-1",
		Every:   100 * time.Millisecond,
		Install: func(_ context.Context, _ *client.KeySet, jwks []byte) error { service.jwks.Store(&jwks); return nil },
		TestAlgorithm: func(ctx context.Context, test *wire.AlgorithmTest, item wire.AlgorithmTestItem) error {
			if service.upgraded.Load() {
				return client.TestWithKeySet(ctx, test, item)
			}
			failedTests.Add(1)
			return verifyWithGoJOSE(test.JWKS, item.Token)
		}}
	if _, err := follower.Step(t.Context()); err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { _ = follower.Run(ctx) }) // it returns only nil
	signer := connect(client.Config{CertFile: env["ADMIN_CERT"], KeyFile: env["ADMIN_KEY"]})
	var classical, postQuantum atomic.Int64
	running.Go(func() {
		for ctx.Err() == nil {
			jwt, err := signer.SignJWT(ctx, "tokens", wire.JWTRequest{Claims: json.RawMessage(`{"sub":"web"}`)})
			if err != nil { // a signature that races with the activation is withheld
				continue
			}
			if inNode, inGo := verifyInNode(jwt.Token), service.verify(jwt.Token); inNode != "valid" || inGo != nil {
				t.Errorf("a valid %s token was rejected: jose: %s; Go: %v", jwt.Alg, inNode, inGo)
				stop()
			}
			map[lifecycle.Algorithm]*atomic.Int64{lifecycle.ES256: &classical, lifecycle.MLDSA65: &postQuantum}[jwt.Alg].Add(1)
		}
	})
	awaitMore := func(count *atomic.Int64, n int64) {
		t.Helper()
		for want := count.Load() + n; count.Load() < want; {
			if ctx.Err() != nil {
				t.FailNow()
			}
			s.run(confirmNode)
		}
	}

	awaitMore(&classical, 100)
	s.run("chancery key rotate tokens --alg ML-DSA-65")
	awaitMore(&failedTests, 10)
	awaitMore(&classical, 100)
	s.run(`chancery rotation show tokens >waits
grep 'go@example.com.*0 of 1 instances have proven that they verify ML-DSA-65' waits
test -z "$(grep node@example.com waits)" && test -z "$(grep AKP node.jwks)"`)
	if n := postQuantum.Load(); n > 0 {
		t.Fatalf("%d tokens had ML-DSA before the upgrade", n)
	}
	service.upgraded.Store(true)
	awaitMore(&postQuantum, 100)
	t.Logf("both verifiers accepted %d ES256 and %d ML-DSA-65 tokens", classical.Load(), postQuantum.Load())
}
