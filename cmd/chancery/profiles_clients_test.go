//go:build extended && clients && linux && !clientonly

package main

import "testing"

func TestKubernetesClientCertificate(t *testing.T) {
	k := newKubernetes(t)
	k.run(`chancery issuer create corp --owner pki@example.com --reason test
chancery issuer show corp --roots root.pem`)
	k.start("--client-ca-file=root.pem")
	k.run(`chancery cert issue --issuer corp --profile client --cn carol --out carol.pem --key-out carol.key
kube /apis/authentication.k8s.io/v1/selfsubjectreviews --cert carol.pem --key carol.key -d '{}' | jq -e '.status.userInfo.username == "carol"'`)
}
