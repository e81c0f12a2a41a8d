package api

import (
	"crypto/x509"
	"encoding/pem"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// The RoamingSigner of released SDKs fails unless crypto/x509 parses every public key in the response.
func TestClassicalKeyShowsNoMLDSAPublicKey(t *testing.T) {
	n := start(t)
	n.create(createCI)
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRotate, "ci"), wire.Rotate{Alg: lifecycle.MLDSA65}))
	n.bind("ci", 2)
	show := func() (newer, older wire.Instance) {
		k := get[wire.Key](t, n.ask("admin", "GET", wire.Path(wire.PathKey, "ci"), nil))
		return k.Versions[0].Instances[0], k.Versions[1].Instances[0]
	}
	newer, older := show()
	if newer.PEM != "" || newer.KID == "" {
		t.Errorf("the waiting version has the kid %q and %d bytes of PEM, want only a kid", newer.KID, len(newer.PEM))
	}
	if block, _ := pem.Decode([]byte(older.PEM)); block == nil {
		t.Error("the active version has no public key")
	} else if _, err := x509.ParsePKIXPublicKey(block.Bytes); err != nil {
		t.Error(err)
	}
	n.ledger.Must(t, &command.ActivateVersion{Key: "ci", Version: 2, Early: true, Comment: "now"})
	if newer, older = show(); newer.PEM == "" || older.PEM == "" {
		t.Error("a version of an ML-DSA key has no public key")
	}
}
