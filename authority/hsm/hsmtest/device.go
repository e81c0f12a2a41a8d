package hsmtest

import (
	"os"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
)

// The token that the conformance suite is to judge beside those that tests make
// themselves. It has to hold no key pair, and holds none afterwards.
const (
	EnvModule   = "CHANCERY_TEST_PKCS11_MODULE"    // path of the PKCS#11 library
	EnvToken    = "CHANCERY_TEST_PKCS11_TOKEN"     // label
	EnvPINFile  = "CHANCERY_TEST_PKCS11_PIN_FILE"  // as pin_file
	EnvInitArgs = "CHANCERY_TEST_PKCS11_INIT_ARGS" // as init_args, if the module wants some
)

// Device says how to open the token that the environment names, and skips the test when
// it names none.
func Device(t testing.TB) hsm.Config {
	t.Helper()
	cfg := hsm.Config{
		Driver: hsm.DriverPKCS11, Module: os.Getenv(EnvModule), TokenLabel: os.Getenv(EnvToken),
		PINFile: os.Getenv(EnvPINFile), InitArgs: os.Getenv(EnvInitArgs), ClusterID: "test-cluster", NodeName: "n1",
	}
	if cfg.Module == "" {
		t.Skip(EnvModule + " names no device to test")
	}
	if cfg.TokenLabel == "" || cfg.PINFile == "" {
		t.Fatalf("%s is set: set %s and %s as well", EnvModule, EnvToken, EnvPINFile)
	}
	return cfg
}

// MLDSAModule returns the path of the module that scripts/test/mldsa-module has built, or fails
// the test.
func MLDSAModule(t testing.TB) string {
	t.Helper()
	const variable = "CHANCERY_TEST_MLDSA_MODULE"
	module := os.Getenv(variable)
	if module == "" {
		t.Fatalf("%s is not set; run make hsm-mldsa", variable)
	}
	return module
}
