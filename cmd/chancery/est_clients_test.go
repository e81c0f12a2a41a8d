//go:build extended && clients && linux && !clientonly

package main

import (
	"os"
	"testing"
)

func TestESTWithStrongSwan(t *testing.T) {
	requireLoopbackOnly(t, "clients-est")
	steps, err := parseSteps(readPage(t, "../../docs/guides/"+estPage))
	if err != nil {
		t.Fatal(err)
	}
	p := &pageRun{name: estPage, dir: t.TempDir(), env: os.Environ()}
	p.useCluster(startSignedCluster(t, "--demo", "--est", "dev.devices"))
	p.startShell(t)
	for _, s := range steps {
		p.run(t, s)
	}
	for _, command := range []string{"check_common_name_only", "check_rotated_ca", "check_large_cacerts", "check_lost_node", "check_revoked_certificate"} {
		p.run(t, step{command: command, hidden: true})
	}
}
