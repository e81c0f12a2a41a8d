package integration

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// awaitListed returns the CRL that n serves for cert, once that CRL lists cert.
func awaitListed(t *testing.T, n *node, cert *x509.Certificate) (crl *x509.RevocationList) {
	t.Helper()
	u, err := url.Parse(cert.CRLDistributionPoints[0])
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, patience, n.name+" serves the revocation", func() string {
		status, der, err := fetchBody(n.public, u.Path)
		if err == nil {
			crl, err = x509.ParseRevocationList(der)
		}
		if err != nil || len(crl.RevokedCertificateEntries) != 1 || crl.RevokedCertificateEntries[0].SerialNumber.Cmp(cert.SerialNumber) != 0 {
			return fmt.Sprint("not listed: ", status, err)
		}
		return ""
	})
	return crl
}

// TestRevocationsSurviveOnOneNode revokes while one node is down. One of the other two then loses
// power, and the last is rolled back together with its guard.
func TestRevocationsSurviveOnOneNode(t *testing.T) {
	t.Parallel()
	guards, dir := t.TempDir(), t.TempDir()
	c := (&lab{env: []string{"CHANCERY_GUARD=file:" + guards}}).startHardened(t, 3)
	witness, old, away := c.nodes[0], c.nodes[1], c.nodes[2]
	env := append(c.adminEnvFor(c.nodes...), "XDG_CONFIG_HOME="+dir)
	cli := func(args string, want ...string) {
		t.Helper()
		r := must(t, env, strings.Fields(strings.ReplaceAll(args, "DIR", dir))...)
		for _, text := range want {
			if !strings.Contains(r.stdout, text) {
				t.Errorf("%s does not print %q:\n%s", args, text, r.stdout)
			}
		}
	}
	c.createKey("ci", "")
	cli("principal add former --role admin")
	cli("issuer create corp --node n1 --owner pki@example.test --reason integration-test")
	cli("cert issue --issuer corp --dns web.corp.test --out DIR/web.pem --key-out DIR/web.key --addr " + witness.api)
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "web.pem"), filepath.Join(dir, "web.key"))
	if err != nil {
		t.Fatal(err)
	}
	c.agree()
	away.Kill()
	old.stop(t)
	copyDisk(t, old.data(), filepath.Join(dir, "data"))
	copyDisk(t, filepath.Join(guards, old.name+".guard"), dir)
	old.start(t)

	cli("principal revoke former")
	if _, err := c.admin.Revoke(ctx(t), "ci", wire.Revoke{Reason: lifecycle.KeyCompromise}); err != nil {
		t.Fatal(err)
	}
	cli("cert revoke DIR/web.pem --reason keyCompromise")
	before := awaitListed(t, witness, pair.Leaf)
	log, err := c.admin.Log(ctx(t), client.At(witness.api), client.Query(wire.QueryLimit, "1000"))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, patience, "the guard covers the certificate revocation and its CRL", func() string {
		b, loadErr := guard.File{Dir: guards, Name: old.name}.Load(ctx(t))
		r, err := guard.Decode(b)
		if err != nil {
			return fmt.Sprint(loadErr, err)
		}
		for _, e := range log.Items {
			_, index, err := wire.ParseEventID(e.Event.ID)
			if err != nil || index > r.Index && (e.Event.Kind == "cert.revoked" || e.Event.Kind == "crl.allocated") {
				return fmt.Sprint("it lacks ", e.Leaf, err)
			}
		}
		return ""
	})
	witness.Kill()
	old.Kill()

	t.Log("a power failure without a quorum")
	if err := os.WriteFile(witness.data("boot"), []byte("another-boot open sound\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	witness.start(t)
	c.waitReady(witness, "")
	if c.probe(witness, "?for=fresh") == "" {
		t.Error("the node is fresh without a quorum")
	}
	awaitListed(t, witness, pair.Leaf)
	cli("key show ci --stale", "compromised")
	witness.Kill()

	t.Log("a survivor that missed the last changes")
	away.start(t)
	c.waitReady(away, "")
	cli("status", "1 of 3 voters", "n3 is missing changes")
	cli("snapshot save DIR/state.snap --stale")

	t.Log("a quorum without the revocations")
	if err := os.RemoveAll(old.data()); err != nil {
		t.Fatal(err)
	}
	copyDisk(t, filepath.Join(dir, "data"), old.data())
	copyDisk(t, filepath.Join(dir, old.name+".guard"), guards)
	old.start(t)
	c.waitReady(old, "?for=fresh")
	witness.start(t)
	eventually(t, patience, "the other nodes report the loss", func() string {
		s, err := c.admin.Status(ctx(t), client.At(old.api), client.Consistency(wire.Stale))
		if err != nil || len(s.Problems) == 0 || s.Problems[0].Code != string(health.EntriesLost) || s.Problems[0].Subject != witness.name {
			return fmt.Sprint(s, err)
		}
		return ""
	})
	cli("status", "CRITICAL", "version-revoked ci/1", "chancery node reapply n1")
	eventually(t, patience, "the witness reports the cause", func() string {
		r := run(t, c.adminEnvFor(witness), "status")
		if !strings.Contains(r.stdout, "has lost committed changes") || strings.Contains(r.stdout, "nothing can be changed") {
			return r.stdout + r.stderr
		}
		return ""
	})
	witness.stop(t)
	if r := run(t, c.env, "node", "rebuild", "--config", witness.config); r.code == 0 || !strings.Contains(r.stderr, "node reapply") {
		t.Fatalf("rebuild before reapply: exit %d: %s", r.code, r.stderr)
	}
	witness.start(t)
	eventually(t, patience, "the restarted node is not ready", func() string {
		if why := c.probe(witness, ""); !strings.Contains(why, "the leader lacks entries") {
			return "the probe returned " + why
		}
		return ""
	})
	awaitListed(t, witness, pair.Leaf)
	cli("node reapply n1 --plan", "principal-revoked former", "version-revoked ci/1", "certificate-revoked")
	// Until the leader has contacted the restarted node, the command asks to be run again.
	var reapplied ended
	var printed string
	eventually(t, patience, "the restarted node knows the leader", func() string {
		reapplied = run(t, env, "node", "reapply", "n1", "--yes")
		printed += reapplied.stdout
		if strings.Contains(reapplied.stdout, "is not the leader that this node knows") {
			return reapplied.stdout
		}
		return ""
	})
	if reapplied.code != 0 || !strings.Contains(printed, "version-revoked ci/1") || !strings.Contains(reapplied.stdout, "node rebuild") {
		t.Fatalf("node reapply: exit %d:\n%s%s", reapplied.code, printed, reapplied.stderr)
	}
	cli("key show ci", "compromised")
	witness.stop(t)
	must(t, c.env, "node", "rebuild", "--config", witness.config)
	witness.start(t)
	after := awaitListed(t, away, pair.Leaf)
	if was, is := before.RevokedCertificateEntries[0], after.RevokedCertificateEntries[0]; after.Number.Cmp(before.Number) <= 0 || !is.RevocationTime.Equal(was.RevocationTime) {
		t.Errorf("CRL %d with date %s follows CRL %d with date %s", after.Number, is.RevocationTime, before.Number, was.RevocationTime)
	}
}
