package identity

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

func withKeys(t *testing.T, s Store, encrypt bool, seeds ...byte) Store {
	t.Helper()
	var keys [][]byte
	for _, seed := range seeds {
		keys = append(keys, bytes.Repeat([]byte{seed}, 32))
	}
	s, err := s.WithKeys(keys, encrypt)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func writeSecrets(t *testing.T, s Store, names []SecretFile) {
	t.Helper()
	for _, name := range names {
		if err := s.WriteSecret(name, []byte("secret of "+name)); err != nil {
			t.Fatal(err)
		}
	}
}

// A crash leaves any number of files converted. The next start may have either setting.
func TestConvertSecretsResumesAfterCrash(t *testing.T) {
	for done := range len(secretFiles) + 1 {
		for _, encrypt := range []bool{true, false} {
			plain := NewStore(t.TempDir())
			writeSecrets(t, withKeys(t, plain, true, 1), secretFiles[:done])
			writeSecrets(t, plain, secretFiles[done:])
			s := withKeys(t, plain, encrypt, 2, 1)
			if _, err := s.ConvertSecrets(); err != nil {
				t.Fatal(err)
			}
			for _, name := range secretFiles {
				want := []byte("secret of " + name)
				if got, err := withKeys(t, plain, encrypt, 2).ReadSecret(name); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%d done, encrypt=%t: ReadSecret(%s) = %q, %v", done, encrypt, name, got, err)
				}
				if raw, err := os.ReadFile(s.secretPath(name)); err != nil || bytes.Contains(raw, want) == encrypt {
					t.Errorf("%d done, encrypt=%t: %s contains %q, %v", done, encrypt, name, raw, err)
				}
			}
			if again, err := s.ConvertSecrets(); err != nil || len(again) > 0 {
				t.Errorf("second conversion rewrote %v, %v", again, err)
			}
		}
	}
}

func TestEncryptedKeyIsNotReplacedWithoutItsKey(t *testing.T) {
	plain := NewStore(t.TempDir())
	s := withKeys(t, plain, true, 1)
	key, err := s.LoadOrCreateKey()
	if err != nil {
		t.Fatal(err)
	}
	for _, other := range []Store{plain, withKeys(t, plain, true, 2)} {
		if _, err := other.LoadOrCreateKey(); !errors.Is(err, ErrEncrypted) {
			t.Errorf("LoadOrCreateKey = %v, want ErrEncrypted", err)
		}
	}
	if again, err := s.LoadKey(); err != nil || again.NodeID() != key.NodeID() {
		t.Errorf("the identity changed: %v", err)
	}
}

func TestReadSecretRejectsDamage(t *testing.T) {
	s := withKeys(t, NewStore(t.TempDir()), true, 1)
	writeSecrets(t, s, []SecretFile{caKeyFile})
	good, err := os.ReadFile(s.secretPath(caKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	for name, data := range map[SecretFile][]byte{keyFile: good, caKeyFile: good[:len(good)/2]} {
		if err := os.WriteFile(s.secretPath(name), data, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := s.ReadSecret(name); err == nil || errors.Is(err, ErrEncrypted) {
			t.Errorf("ReadSecret(%s) = %v, want damage", name, err)
		}
	}
}

func TestReadSecretOpensStoredFormat(t *testing.T) {
	s := withKeys(t, NewStore("testdata"), false, 1)
	if got, err := s.ReadSecret(GossipKeysFile); err != nil || string(got) != "stored" {
		t.Errorf("ReadSecret = %q, %v", got, err)
	}
}
