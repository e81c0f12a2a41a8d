package dev

import (
	"os"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
)

// The command that `dev stop` prints has no --keystore, so a restart gets the default driver.
func TestRestartedNodeFindsItsToken(t *testing.T) {
	options := Options{Dir: t.TempDir(), KeyStore: hsm.DriverSoft}
	if err := os.Mkdir(options.node(1), 0o700); err != nil {
		t.Fatal(err)
	}
	variable := "SOFTHSM2_CONF=" + options.softHSMConf(1)
	if slices.Contains(options.childEnv(1), variable) {
		t.Errorf("a node without a token gets %s", variable)
	}

	if err := os.WriteFile(options.softHSMConf(1), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(options.childEnv(1), variable) {
		t.Errorf("a node with a token does not get %s", variable)
	}
}
