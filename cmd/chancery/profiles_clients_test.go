//go:build extended && clients && linux && !clientonly

package main

import (
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
)

// TestKubernetesClientCertificate has RBAC authorize a request by the group in a certificate.
func TestKubernetesClientCertificate(t *testing.T) {
	k := newKubernetes(t)
	k.run(`chancery issuer create corp --owner pki@example.com --reason test
chancery issuer show corp --roots root.pem
chancery principal add carol --role signer:corp
chancery token create carol --out carol.token
chancery profile set kubernetes --file - <<END
extended_usage = ["clientAuth"]
names_optional = true
subject        = ["CN={requester}"]
[[names]]
requester = "*"
subject   = ["O=developers"]
END`)
	k.start("--client-ca-file=root.pem")
	k.run(`kube /apis/rbac.authorization.k8s.io/v1/clusterrolebindings -H "Authorization: Bearer $KUBE_ADMIN_TOKEN" -d '{"metadata": {"name": "developers"},
  "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"}, "subjects": [{"kind": "Group", "name": "developers"}]}'
export CHANCERY_CERT= CHANCERY_CERT_KEY= CHANCERY_TOKEN_FILE=carol.token
chancery cert issue --issuer corp --profile kubernetes --out plain.pem --key-out plain.key
chancery cert issue --issuer corp --profile kubernetes --subject O=developers --out carol.pem --key-out carol.key
chancery cert renew carol.pem --key-file carol.key
kube /apis/authentication.k8s.io/v1/selfsubjectreviews --cert carol.pem --key carol.key -d '{}' |
  jq -e '.status.userInfo | .username == "carol" and .groups == ["developers", "system:authenticated"]'
kube /api/v1/namespaces --cert carol.pem --key carol.key --retry 10 --retry-all-errors
kube /api/v1/namespaces --cert plain.pem --key plain.key | jq -e '.code == 403'`)
}

// newClientShell starts a cluster, and a shell in which chancery is its admin.
func newClientShell(t *testing.T) *sshShell {
	t.Helper()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	s := &sshShell{T: t, dir: t.TempDir(), env: append(os.Environ(), startCluster(t)...)}
	for _, kv := range s.env {
		if dev, ok := strings.CutPrefix(kv, "DEV="); ok {
			s.env = append(s.env, "PATH="+filepath.Dir(dev)+":"+os.Getenv("PATH")+":/usr/sbin")
		}
	}
	s.env = append(s.env, "ME="+me.Username, "HOME="+s.dir, "SSH_AUTH_SOCK=")
	return s
}

func TestProfilesSubordinateCA(t *testing.T) {
	s := newClientShell(t)
	s.run(`chancery issuer create corp --owner pki@example.com --reason test
chancery issuer show corp --roots root.pem
chancery profile set mesh --file - <<END
common_name = "request"
[ca.constraints]
permitted_dns = ["cluster.local"]
[[names]]
requester = "role:admin"
subject   = ["O=Istio", "CN=*"]
END
request() { openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $1.key -out $1.csr -subj "$2" -addext "$3"; }
sign() { openssl x509 -req -in $1.csr -CA $2.pem -CAkey $2.key -copy_extensions copyall -days 1 -out $1.pem; }
request mesh '/O=Istio/CN=Intermediate CA' basicConstraints=critical,CA:TRUE
chancery cert sign --issuer corp-root --profile mesh --csr mesh.csr --out mesh.pem
request inside /O=mesh subjectAltName=DNS:web.cluster.local && sign inside mesh
request outside /O=mesh subjectAltName=DNS:www.example.com && sign outside mesh
request deeper /O=deeper basicConstraints=critical,CA:TRUE && sign deeper mesh
request below /O=mesh subjectAltName=DNS:web.cluster.local && sign below deeper
openssl verify -x509_strict -CAfile root.pem mesh.pem
openssl verify -CAfile root.pem -untrusted mesh.pem inside.pem
openssl verify -CAfile root.pem -crl_check -crl_download mesh.pem
chancery cert revoke mesh.pem --ca-cert --reason cessationOfOperation --wait published`)
	for args, want := range map[string]string{
		"-untrusted mesh.pem outside.pem":                     "permitted subtree violation",
		"-untrusted mesh.pem -untrusted deeper.pem below.pem": "path length constraint exceeded",
		"-crl_check -crl_download mesh.pem":                   "certificate revoked",
	} {
		if out, err := s.try("openssl verify -CAfile root.pem " + args); err == nil || !strings.Contains(out, want) {
			t.Errorf("openssl verify %s: got %v, want %q\n%s", args, err, want, out)
		}
	}
}

func TestProfilesSSHCriticalOptions(t *testing.T) {
	s := newClientShell(t)
	s.run(`chancery key create people --purpose ssh --owner it@example.com --reason test
ssh-keygen -q -t ed25519 -N '' -f id
ssh-keygen -q -t ed25519 -N '' -f host
chancery ssh sign people --public-key host.pub --host localhost
chancery key export people --format ssh > ca
chancery key export people --format krl --out ca.krl
sed 's/^/@cert-authority localhost /' ca > known_hosts
certify() {
  chancery profile set $1 --file - <<END
usage            = ["ssh-login"]
extended_usage   = ["no-touch-required"]
critical_options = {force_command = "echo forced instead of \$SSH_ORIGINAL_COMMAND", source_address = ["$2"], verify_required = true}
names            = [{requester = "admin", logins = ["$ME"]}]
END
  chancery ssh sign people --profile $1 --public-key id.pub --login "$ME" --out $1-cert.pub
}
certify here 127.0.0.0/8
certify elsewhere 192.0.2.0/24`)
	s.serve()
	if out := s.run(s.sshTo("here-cert.pub")); !strings.HasSuffix(out, "forced instead of echo in\n") {
		t.Errorf("got %q, want the output of the forced command", out)
	}
	if out, err := s.try(s.sshTo("elsewhere-cert.pub")); err == nil {
		t.Errorf("sshd ignored source-address: %s", out)
	}
	s.run("grep 'not from a permitted source address' sshd.log")
}
