package integration

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// plaintextIdentity is the environment of a node whose secrets a test reads from its data directory.
const plaintextIdentity = "CHANCERY_KEYSTORE_PROTECT_IDENTITY=false"

// startPlaintext is startCluster for nodes with plaintextIdentity.
func startPlaintext(t *testing.T, n int) *lab {
	t.Helper()
	return (&lab{env: []string{plaintextIdentity}}).startWith(t, n)
}

// startHardened is startWith for a cluster with protect_identity and signed_changes=required.
func (c *lab) startHardened(t *testing.T, n int) *lab {
	t.Helper()
	for range n {
		c.keystores = append(c.keystores, "driver = \"soft\"\nkey_file = \"keystore.key\"\nprotect_identity = true")
	}
	c.startWith(t, n).requireSignedChanges()
	return c
}

func (c *lab) requireSignedChanges() {
	c.t.Helper()
	must(c.t, c.adminEnvFor(c.nodes...), "cluster", "set", "signed_changes=required")
	c.agree()
}

// checkHardened verifies on n that both settings are in effect, and that no honest entry was rejected.
func (c *lab) checkHardened(n *node) {
	c.t.Helper()
	if key, err := os.ReadFile(n.data("identity", "node.key")); err != nil || !bytes.Contains(key, []byte("ENCRYPTED")) {
		c.t.Errorf("the identity key of %s is not encrypted (error: %v)", n.name, err)
	}
	if cluster, err := c.admin.Cluster(ctx(c.t)); err != nil || !cluster.Settings.RequiresSignatures() {
		c.t.Errorf("signed_changes is not required: %+v, %v", cluster, err)
	}
	if r := must(c.t, c.adminEnvFor(n), "events", "--kind", "cluster.change_rejected", "-o", "name"); strings.TrimSpace(r.stdout) != "" {
		c.t.Errorf("entries were rejected for a missing signature:\n%s", r.stdout)
	}
}
