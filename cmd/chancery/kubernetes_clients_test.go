//go:build extended && clients && linux && !clientonly

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// kubeIssuer is the issuer of the API server's service account tokens.
const kubeIssuer = "https://kubernetes.default.svc"

// kubernetes is a Chancery cluster and, after start, kube-apiserver with etcd.
//
// Its shell has the command "kube PATH [CURL ARGUMENTS]", which sends a JSON request to the API
// server and fails on an HTTP error. The token $KUBE_ADMIN_TOKEN is in the group system:masters.
type kubernetes struct {
	*acmeShell
}

// newKubernetes starts the Chancery cluster. The servers use fixed ports and Kubernetes' default
// host names, so it requires a network namespace that has only loopback.
func newKubernetes(t *testing.T) *kubernetes {
	t.Helper()
	requireLoopbackOnly(t, "clients-kubernetes")
	k := &kubernetes{&acmeShell{T: t, dir: t.TempDir(), env: append(os.Environ(), startCluster(t)...)}}
	for _, kv := range k.env {
		if dev, ok := strings.CutPrefix(kv, "DEV="); ok {
			k.env = append(k.env, "PATH="+k.dir+":"+filepath.Dir(dev)+":"+os.Getenv("PATH"))
		}
	}
	k.env = append(k.env, "KUBE_ADMIN_TOKEN=test-admin-token")
	k.run(`cat > kube <<'END'
#!/bin/sh
path=$1
shift
exec curl -sS --fail-with-body --noproxy '*' --cacert kube-certs/apiserver.crt -H 'Content-Type: application/json' "$@" "https://127.0.0.1:6443$path"
END
chmod +x kube
echo "$KUBE_ADMIN_TOKEN,admin,1,system:masters" > kube-tokens.csv
openssl genrsa -out kube-sa.key 2048`)
	return k
}

// start runs etcd and kube-apiserver with additional flags, and waits until they are ready.
func (k *kubernetes) start(flags ...string) {
	k.Helper()
	k.background("ETCD", "--data-dir=etcd", "--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379",
		"--listen-peer-urls=http://127.0.0.1:2380")
	k.background("KUBE_APISERVER", append([]string{
		"--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		"--cert-dir=kube-certs", "--token-auth-file=kube-tokens.csv", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-issuer=" + kubeIssuer, "--service-account-key-file=kube-sa.key", "--service-account-signing-key-file=kube-sa.key",
	}, flags...)...)
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
		out, err := k.try(`for path in /readyz /api/v1/namespaces/default; do kube $path -H "Authorization: Bearer $KUBE_ADMIN_TOKEN"; done`)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			k.Fatalf("kube-apiserver is not ready: %v\n%s", err, out)
		}
	}
}

// background runs the program that an environment variable names until the test ends.
func (k *kubernetes) background(variable string, args ...string) {
	k.Helper()
	program := os.Getenv(variable)
	if program == "" {
		k.Fatalf("%s is not set: run make clients-kubernetes", variable)
	}
	log, err := os.Create(filepath.Join(k.dir, variable+".log"))
	if err != nil {
		k.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = k.dir, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		k.Fatal(err)
	}
	k.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited already
		_ = cmd.Wait()         // reports the kill
		if text, err := os.ReadFile(log.Name()); err == nil && k.Failed() {
			k.Logf("the end of %s:\n%s", log.Name(), text[max(0, len(text)-3000):])
		}
	})
}
