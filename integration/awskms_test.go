//go:build devices

package integration

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
)

const kmsRegion = "eu-west-1"

// kmsEnv keeps the SDK away from real credentials and from the instance metadata service.
var kmsEnv = []string{"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_SESSION_TOKEN=", "AWS_PROFILE=", "AWS_EC2_METADATA_DISABLED=true",
	"AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull}

// localKMS is the emulator, as the administrator of its AWS account uses it.
type localKMS struct {
	t   *testing.T
	url string
}

type kmsResponse struct {
	KeyMetadata struct{ Arn, KeyState, Description string }
	PublicKey   []byte
	Keys        []struct{ KeyArn string }
}

func (k localKMS) call(operation string, in map[string]string) (out kmsResponse) {
	k.t.Helper()
	body, err := json.Marshal(in)
	if err != nil {
		k.t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(ctx(k.t), http.MethodPost, k.url, bytes.NewReader(body))
	if err != nil {
		k.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-amz-json-1.1")
	req.Header.Set("X-Amz-Target", "TrentService."+operation)
	resp, err := prober.Do(req)
	if err != nil {
		k.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		k.t.Fatalf("%s: %s", operation, resp.Status)
	}
	if resp.ContentLength != 0 {
		if err := json.NewDecoder(resp.Body).Decode(&out); err != nil {
			k.t.Fatalf("%s: %v", operation, err)
		}
	}
	return out
}

// keys returns the ARNs of the keys in a state whose description contains all the texts.
func (k localKMS) keys(state string, texts ...string) (arns []string) {
	k.t.Helper()
	for _, entry := range k.call("ListKeys", map[string]string{}).Keys {
		m := k.call("DescribeKey", map[string]string{"KeyId": entry.KeyArn}).KeyMetadata
		matches := m.KeyState == state
		for _, text := range texts {
			matches = matches && strings.Contains(m.Description, text)
		}
		if matches {
			arns = append(arns, m.Arn)
		}
	}
	return arns
}

// TestLocalKMSCluster runs the scenario of TestDevices on three nodes that have the same
// [keystore] section and one AWS account, and then the commands that differ for AWS KMS.
func TestLocalKMSCluster(t *testing.T) {
	kms := localKMS{t, hsmtest.StartLocalKMS(t, kmsRegion)}
	target, err := url.Parse(kms.url)
	if err != nil {
		t.Fatal(err)
	}
	var denied atomic.Bool
	forward := httputil.NewSingleHostReverseProxy(target)
	gate := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if denied.Load() {
			http.Error(w, `{"__type":"AccessDeniedException","message":"not authorized"}`, http.StatusBadRequest)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(gate.Close)
	store := hsm.Config{Driver: hsm.DriverAWSKMS, AWSKMS: hsm.AWSKMSConfig{Region: kmsRegion, Endpoint: gate.URL}}
	d := device{tokens: []hsm.Config{store, store, store}, env: kmsEnv,
		away: func(*node) { denied.Store(true) }, back: func() { denied.Store(false) }}
	c := d.play(t)

	env := []string{"CHANCERY_ADDRS=" + c.nodes[0].api + "," + c.nodes[1].api, "CHANCERY_CA=" + c.path("ca.pem"),
		"CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	create := func(args ...string) []string { return append(args, "--owner", "lab@example.com", "--reason", "test") }
	shows := func(want string, count int, args ...string) {
		t.Helper()
		eventually(t, patience, fmt.Sprintf("%s shows %q", args, want), func() string {
			if r := run(t, env, args...); strings.Count(r.stdout, want) < count {
				return "got " + r.stdout + r.stderr
			}
			return ""
		})
	}
	shows("awskms ok", 3, "status") // so no node counts the keys of another as orphans
	for _, n := range c.nodes {
		if strings.Contains(n.Text(), "instance reported lost") {
			t.Errorf("%s reported a lost key pair", n.name)
		}
	}

	t.Log("copying an EdDSA key is rejected")
	if r := run(t, env, create("key", "create", "copied", "--purpose", "artifact", "--alg", "EdDSA", "--custody", "shared", "--no-escrow")...); r.code == 0 || !strings.Contains(r.stderr, "key adopt") {
		t.Errorf("key create --custody shared: %+v", r)
	}

	t.Log("all nodes adopt one key")
	arn := kms.call("CreateKey", map[string]string{"KeySpec": "RSA_2048", "KeyUsage": "SIGN_VERIFY"}).KeyMetadata.Arn
	public := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: kms.call("GetPublicKey", map[string]string{"KeyId": arn}).PublicKey})
	if err := os.WriteFile(c.path("public.pem"), public, 0o600); err != nil {
		t.Fatal(err)
	}
	adopt := func(arn string) []string {
		return create("key", "adopt", "bought", "--purpose", "artifact", "--object", arn, "--public-key", c.path("public.pem"))
	}
	if r := run(t, env, adopt(arn[:len(arn)-12]+"000000000000")...); r.code == 0 || !strings.Contains(r.stdout+r.stderr, "did not find") {
		t.Errorf("key adopt with a wrong ARN: %+v", r)
	}
	must(t, env, adopt(arn)...)
	d.verified(c, "bought")

	t.Log("destruction schedules the deletion")
	c.createKey("old", `{"destroy_wait":"0s"}`)
	d.verified(c, "old")
	must(t, env, "key", "revoke", "old", "--reason", "superseded", "--yes")
	must(t, env, "key", "destroy", "old", "--version", "1", "--yes")
	shows("deletion scheduled for", 3, "key", "show", "old", "-o", "json")
	if all, old := kms.keys("PendingDeletion"), kms.keys("PendingDeletion", `"old/1"`); len(all) != 3 || len(old) != 3 {
		t.Errorf("pending deletion: %v, want only the three key pairs of old/1", all)
	}

	t.Log("a disabled key is reported, and returns")
	n3, disabled := c.nodes[2], map[string]string{"KeyId": kms.keys("Enabled", `"ci/2"`, "/lab/n3/")[0]}
	n3.stop(t)
	kms.call("DisableKey", disabled)
	if out := n3.must("keystore", "check", "--config", n3.config).stdout; !strings.Contains(out, "the signature verifies") ||
		!strings.Contains(out, "has the state Disabled") || !strings.Contains(out, "encrypted with a key from this key store") {
		t.Errorf("keystore check:\n%s", out)
	}
	n3.start(t)
	shows("has the state Disabled", 1, "key", "show", "ci", "-o", "json")
	n3.stop(t)
	kms.call("EnableKey", disabled)
	n3.start(t)
	d.verified(c, "ci")
}

// TestLocalKMSSharedConfiguration: three nodes form a cluster from one configuration file. After a
// node has lost its volume, it notices its keys in KMS, and its replacement takes them over.
func TestLocalKMSSharedConfiguration(t *testing.T) {
	kms := localKMS{t, hsmtest.StartLocalKMS(t, kmsRegion)}
	c := &lab{t: t, dir: t.TempDir()}
	t.Cleanup(c.end)
	var peers []string
	for range 3 {
		n := c.layOut()
		n.config = c.path("chancery.toml")
		n.env = slices.Concat(kmsEnv, []string{"CHANCERY_NODE_NAME=" + n.name, "CHANCERY_DATA_DIR=" + n.data(),
			"CHANCERY_LISTEN_API=" + n.api, "CHANCERY_LISTEN_PUBLIC=" + n.public, "CHANCERY_LISTEN_NODE=" + n.peer, "CHANCERY_LISTEN_GOSSIP=" + n.gossip,
			"CHANCERY_CLUSTER_JOIN_TOKEN_FILE=" + filepath.Join(n.dir, "join.token")})
		peers = append(peers, n.peer)
	}
	setup := exec.Command("sh", "-ec", `umask 077; mkdir admin; openssl rand -hex 32 >secret; cat >chancery.toml
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=admin -addext basicConstraints=CA:false -keyout admin/admin.key -out admin/admin.crt`)
	setup.Dir, setup.Stdin = c.dir, strings.NewReader(fmt.Sprintf(`listen.metrics = "off"
		tls.plain_public = true
		cluster = {peers = [%q, %q, %q], secret_file = "secret", admin_cert = "admin/admin.crt"}
		keystore = {driver = "awskms", region = %q, endpoint = %q, protect_identity = true}`, peers[0], peers[1], peers[2], kmsRegion, kms.url))
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	connect := func() {
		t.Helper()
		for _, n := range c.nodes {
			c.waitReady(n, "?for=sign")
		}
		if c.admin != nil {
			c.admin.Close()
		}
		c.writeBundle()
		c.admin = c.client()
	}
	for _, n := range c.nodes {
		n.start(t)
	}
	connect()
	c.createKey("ci", "")
	device{}.verified(c, "ci")

	n1 := c.nodes[0]
	kid, keys := c.mustSign(n1, "ci").KID, kms.keys("Enabled")
	n1.Kill()
	if err := os.RemoveAll(n1.data()); err != nil {
		t.Fatal(err)
	}
	n1.start(t)
	eventually(t, patience, "n1 notices its keys", func() string {
		if !strings.Contains(n1.Text(), "key pair of an earlier cluster") {
			return n1.Tail(3)
		}
		return ""
	})
	must(t, []string{"CHANCERY_ADDRS=" + c.nodes[1].api + "," + c.nodes[2].api, "CHANCERY_CA=" + c.path("ca.pem"),
		"CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")},
		"node", "token", "--adopt", "n1", "--out", filepath.Join(n1.dir, "join.token"))
	connect()
	device{}.verified(c, "ci")
	if got := c.mustSign(n1, "ci").KID; got != kid {
		t.Errorf("the replacement signs with %s, want %s", got, kid)
	}
	if got := kms.keys("Enabled"); !slices.Equal(got, keys) {
		t.Errorf("KMS has the keys %v, want %v", got, keys)
	}
}
