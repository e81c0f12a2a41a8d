//go:build extended && clients && linux && !clientonly

package main

import (
	"net"
	"path/filepath"
	"testing"
)

// TestKubernetesExternalSigner moves kube-apiserver's service account key to Chancery, and takes it
// through a rotation, a new API token, a policy change, an outage and revocations.
func TestKubernetesExternalSigner(t *testing.T) {
	k := newKubernetes(t)
	script, err := filepath.Abs("testdata/kubernetes/signer.sh")
	if err != nil {
		t.Fatal(err)
	}
	blackHole, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0") // never responds
	if err != nil {
		t.Fatal(err)
	}
	defer blackHole.Close()
	k.env = append(k.env, "SCRIPT="+script, "ISSUER="+kubeIssuer, "BLACK_HOLE="+blackHole.Addr().String())
	k.background("ETCD", "--data-dir=etcd", "--unsafe-no-fsync", "--listen-client-urls=http://127.0.0.1:2379",
		"--advertise-client-urls=http://127.0.0.1:2379", "--listen-peer-urls=http://127.0.0.1:2380")
	k.run(`bash "$SCRIPT"`)
}
