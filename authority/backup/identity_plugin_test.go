package backup

import (
	"bytes"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/age/plugin"
)

func TestSpareKeyAfterMissingHardwareKey(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	spare, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if _, err := encrypt(&file, []age.Recipient{spare.Recipient()}, Note{}); err != nil {
		t.Fatal(err)
	}
	identities, err := readIdentities(strings.NewReader(plugin.EncodeIdentity("absent", nil) + "\n" + spare.String()))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := decrypt(&file, identities); err != nil {
		t.Error(err)
	}
}
