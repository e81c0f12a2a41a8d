//go:build !clientonly && !windows

package main

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/idp/idptest"
)

// TestJobsOfAnIdentityProvider has jobs sign at each node, with a key that the provider
// published a moment ago, while the provider is down, and after the leader was killed.
func TestJobsOfAnIdentityProvider(t *testing.T) {
	t.Parallel()
	dir, p := t.TempDir(), idptest.New(t)
	env := append(os.Environ(), startCluster(t)...)
	for _, kv := range env {
		if cluster, ok := strings.CutPrefix(kv, "DEV="); ok {
			env = append(env, "PATH="+filepath.Dir(cluster)+":"+os.Getenv("PATH"))
		}
	}
	try := func(script string) (string, error) {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir, cmd.Env = dir, env
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	run := func(script string) {
		t.Helper()
		if out, err := try(script); err != nil {
			t.Fatalf("%s\n%v\n%s", script, err, out)
		}
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const sign = "export CHANCERY_CERT= CHANCERY_CERT_KEY= CHANCERY_TOKEN_FILE=token\n"
	write("idp.pem", p.CA)
	write("file", "hello")
	run(`chancery key create ci --purpose artifact --alg ES256 --owner ci@example.com --reason test
chancery idp add forge --issuer ` + p.URL + ` --audience chancery --ca idp.pem
chancery principal add job --role signer:ci --jwt 'forge repository_id=1'`)

	p.Rotate("k1", "k2")
	write("token", p.Token("chancery", "repository_id", "1"))
	run(sign + "for node in $N3 $N2 $N1; do chancery sign ci --in file --addr $node > signature; done")
	p.Hide(http.NotFoundHandler())
	run(`chancery dev kill 1 --dir "$DEV"`)
	run(sign + "for node in $N2 $N3; do chancery sign ci --in file --addr $node > signature; done")
	run(`chancery idp remove forge`)
	if out, err := try(sign + "chancery sign ci --in file --addr $N2"); err == nil || !strings.Contains(out, "no identity provider") {
		t.Errorf("after the provider was removed: %v\n%s", err, out)
	}
}
