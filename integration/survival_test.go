//go:build ageing

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
)

// TestSurvivalOfSharedKeys replaces every node and its PKCS#11 token while verifiers keep the
// trust anchors of the first day. Run it with `make survival`.
func TestSurvivalOfSharedKeys(t *testing.T) {
	s := startSurvivalCluster(t)
	s.sh(`openssl genrsa -out escrow.key 3072; openssl pkey -in escrow.key -pubout -out escrow.pub
		shared='--custody shared --escrow escrow.pub --owner pki@example.com --reason test --timeout 5m'
		chancery issuer create corp --permit-dns corp.test $shared
		chancery key create people --purpose ssh $shared
		chancery key create release --purpose artifact $shared
		chancery issuer show corp --roots root.pem
		chancery key export people --format ssh >people.pub
		chancery key export release >release.pub
		echo release >blob`)
	for _, lost := range slices.Clone(s.nodes) {
		s.issueAll(lost, "kept-"+lost.name)
		s.issueAll(lost, "revoked-"+lost.name)
		s.destroy(lost)
		s.revokeLatest()
		s.issueAll(s.nodes[0], "without-"+lost.name)
		s.verifyAll()

		s.replaceNode(lost)
		s.followShareAdvice()
		s.verifyAll()
		s.advance(20 * oneDay)
		s.issueAll(s.nodes[2], "replacing-"+lost.name)
		s.revokeOldest()
		s.verifyAll()
		s.advance(20 * oneDay)
		s.verifyAll()
		for _, p := range s.problems() {
			if slices.Contains(health.Codes, health.Code(p.Code)) {
				t.Errorf("problem remains after replacing %s: %+v", lost.name, p)
			}
		}
	}
	s.issueAll(s.nodes[2], "last-kept")
	s.issueAll(s.nodes[2], "last-revoked")
	s.revokeLatest()
	s.verifyAll()

	// A pinned key has no revocation channel, so revocation can only stop new signatures.
	s.sh(`chancery key revoke release --reason keyCompromise`)
	for _, n := range s.nodes {
		s.expect("compromised", `CHANCERY_ADDRS=https://%s `+cosignSign+` --key chancery://release --bundle late blob`, n.api)
	}
}

func (s *survivalCluster) issueCert(n *node, name string) {
	s.sh(`chancery cert issue --addr https://%s --issuer corp --profile client --dns %[2]s.corp.test --ttl 89d --out %[2]s.pem --key-out %[2]s.key`, n.api, name)
	s.certs = append(s.certs, issuedCredential{name: name, expires: time.Now().Round(0).Add(89 * oneDay)})
}

// issueAll has one node use all three keys.
func (s *survivalCluster) issueAll(n *node, name string) {
	s.issueCert(n, name)
	s.sh(`export CHANCERY_ADDRS=https://%s
		ssh-keygen -q -t ed25519 -N '' -f %[2]s
		chancery ssh sign people --public-key %[2]s.pub --login root --ttl 8h
		`+cosignSign+` --key chancery://release --bundle %[2]s.bundle blob`, n.api, name)
	s.sshCerts = append(s.sshCerts, issuedCredential{name: name, expires: time.Now().Round(0).Add(8 * time.Hour)})
	s.bundles = append(s.bundles, name+".bundle")
}

func (s *survivalCluster) revokeLatest() {
	cert, ssh := &s.certs[len(s.certs)-1], &s.sshCerts[len(s.sshCerts)-1]
	s.sh(`chancery cert revoke %s.pem --reason keyCompromise --wait published; chancery ssh revoke %s-cert.pub --reason keyCompromise`, cert.name, ssh.name)
	cert.revoked, ssh.revoked = true, true
}

// revokeOldest revokes a certificate of an issuer version that has been rotated since.
func (s *survivalCluster) revokeOldest() {
	i := slices.IndexFunc(s.certs, func(c issuedCredential) bool { return !c.revoked && time.Now().Before(c.expires) })
	s.sh(`chancery cert revoke %s.pem --reason superseded --wait published`, s.certs[i].name)
	s.certs[i].revoked = true
}

// followShareAdvice runs each `key share` command that status suggests, and completes it.
func (s *survivalCluster) followShareAdvice() {
	s.do("the intermediate rotates by itself", func() error {
		_, err := s.try(`chancery key show corp -o json | jq -e '.versions[0] | .published_at and (.shared.holders | length == 3)'`)
		return err
	})
	var shared []string
	for _, p := range s.problems() {
		if health.Code(p.Code) != health.HolderMissing {
			continue
		}
		var key, node, request string
		var version int
		if _, err := fmt.Sscanf(p.Hint, "chancery key share %s --version %d --node %s --request %s", &key, &version, &node, &request); err != nil {
			s.t.Fatalf("hint %q: %v", p.Hint, err)
		}
		s.t.Log(p.Hint)
		s.sh(`%[1]s --timeout 5m
			chancery key export %[2]s --version %[3]d --format escrow --out key.escrow
			chancery key rewrap %[5]s --file key.escrow --escrow-key escrow.key --out key.env
			chancery key share %[2]s --version %[3]d --node %[4]s --envelope key.env
			rm %[5]s key.escrow key.env`, p.Hint, key, version, node, request)
		shared = append(shared, key)
	}
	if got := strings.Join(shared, " "); !strings.HasSuffix(got, "corp-root people release") {
		s.t.Fatalf("status suggested sharing %q, want the root and both pinned keys", got)
	}
}

// TestSurvivalStatusOfDefaultCustody loses nodes under a single-node root. Here verifiers do
// fail, and the cluster must report it.
func TestSurvivalStatusOfDefaultCustody(t *testing.T) {
	s := startSurvivalCluster(t)
	root, lost := s.nodes[0], s.nodes[2]
	s.sh(`chancery issuer create corp --node n1 --permit-dns corp.test --owner pki@example.com --reason test
		chancery issuer show corp --roots root.pem`)
	for _, name := range []string{"renewed", "forgotten", "revoked"} {
		s.issueCert(lost, name)
	}
	const renew = `CHANCERY_CERT= CHANCERY_CERT_KEY= chancery cert renew %[1]s.pem --key-file %[1]s.key --renew-at 2/3 --ttl 89d --addr https://%[2]s`
	s.destroy(lost)
	s.expect("no running node can sign the CRL", `chancery cert revoke revoked.pem --reason keyCompromise`)
	s.expect("exit code 3", `chancery cert revoke revoked.pem --reason keyCompromise || echo "exit code $?"`)
	s.wantCritical("revocation_unpublished corp")
	s.checkNginx(root, map[string]string{"revoked": nginxAccepts})

	s.replaceNode(lost)
	s.expect("stop verifying in 2d23h", `chancery status`)
	s.sh(renew, "renewed", s.nodes[1].api)
	s.advance(4 * oneDay)
	s.do("the lost CA is revoked", func() error {
		_, err := s.try(`grep -E '^status: +revoked' <<<"$(chancery cert status forgotten.pem --public http://%s)"`, root.public)
		return err
	})
	s.expect("unverifiable", `chancery cert list --name forgotten.corp.test`)
	s.awaitCRLs()
	s.wantCritical("certificates_unverifiable corp")
	s.checkNginx(root, map[string]string{"renewed": nginxAccepts, "forgotten": "FAILED", "revoked": "FAILED"})
	s.sh(renew, "forgotten", s.nodes[1].api)
	s.wantCritical()

	s.destroy(root)
	s.replaceNode(root)
	s.advance(28 * oneDay)
	s.wantCritical("no_key_pair corp-root", "revocation_unpublished corp-root") // of the issuing CA on n1
	s.expect("stop verifying in 1d23h", `chancery status`)
	s.checkNginx(s.nodes[0], map[string]string{"renewed": nginxAccepts, "forgotten": nginxAccepts})
	s.advance(3 * oneDay)
	s.wantCritical("crl_expired corp-root", "no_key_pair corp-root")
	s.checkNginx(s.nodes[0], map[string]string{"renewed": nginxCRLExpired})
	s.expect("is unverifiable", `chancery cert status renewed.pem --public http://%s`, s.nodes[0].public)

	// Under a new root, servers must renew to pick up the new chain.
	s.sh(`chancery issuer create root2 --root --node n2 --owner pki@example.com --reason test
		chancery issuer move corp --parent root2
		rm root.pem
		chancery issuer show root2 --roots root.pem`)
	s.sh(renew, "renewed", s.nodes[0].api)
	s.awaitCRLs()
	s.checkNginx(s.nodes[0], map[string]string{"renewed": nginxAccepts})
}
