//go:build !clientonly && !windows && cgo && !nopkcs11

package main

import (
	"bytes"
	"crypto/ecdsa"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// noSecretsInBackups looks for every secret of a cluster in what its backups contain: the
// decrypted files, and the audit journals of which they will have the closed parts. dir has
// the backup key.
func noSecretsInBackups(t *testing.T, dir, cluster string) {
	t.Helper()
	contents := map[string][]byte{}
	key, err := os.Open(filepath.Join(dir, "backup.key"))
	if err != nil {
		t.Fatal(err)
	}
	defer key.Close() // read only
	identities, err := age.ParseIdentities(key)
	if err != nil {
		t.Fatal(err)
	}
	identities = append(identities, devKitIdentity(t, cluster)) // for the files that predate the backup key
	files, err := filepath.Glob(filepath.Join(cluster, "n*", "backup*", "*.age"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no backups in %s: %v", dir, err)
	}
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		r, err := age.Decrypt(f, identities...)
		if err == nil {
			contents[name], err = io.ReadAll(r)
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		_ = f.Close() // read only
	}
	journals, err := filepath.Glob(filepath.Join(cluster, "n*", "data", "audit", "*.jsonl"))
	if err != nil || len(journals) == 0 {
		t.Fatalf("no journals in %s: %v", cluster, err)
	}
	for _, name := range journals {
		if contents[name], err = os.ReadFile(name); err != nil {
			t.Fatal(err)
		}
	}
	secrets := secretsIn(t, cluster)
	for _, of := range []string{"admin.key", "node.key", "ca.key", "gossip.keys", "alice.token", "pin"} {
		if secrets[of] == nil {
			t.Errorf("no secret was found in a file %s: the search is broken", of)
		}
	}
	for file, all := range secrets {
		for _, secret := range all {
			for where, b := range contents {
				for _, form := range [][]byte{secret, []byte(hex.EncodeToString(secret)), []byte(base64.StdEncoding.EncodeToString(secret)), []byte(base64.RawURLEncoding.EncodeToString(secret))} {
					if bytes.Contains(b, form) {
						t.Errorf("%s contains a secret of %s", where, file)
					}
				}
			}
		}
	}
	hash, found := authority.HashToken(string(secrets["alice.token"][0])), false
	for _, b := range contents {
		found = found || bytes.Contains(b, hash[:])
	}
	if !found {
		t.Error("the hash of a token is in no backup: the search is broken")
	}
}

// devKitIdentity returns the backup key in the kit of a development cluster.
func devKitIdentity(t *testing.T, cluster string) age.Identity {
	t.Helper()
	file, err := kit.Parse(kit.FileName, []byte(readPage(t, filepath.Join(cluster, kit.FileName))))
	if err != nil {
		t.Fatal(err)
	}
	opened, _, err := file.Open(strings.TrimSpace(readPage(t, filepath.Join(cluster, kit.PassphraseFileName))))
	if err != nil {
		t.Fatal(err)
	}
	identities, err := age.ParseIdentities(bytes.NewReader(opened.BackupIdentity()))
	if err != nil {
		t.Fatal(err)
	}
	return identities[0]
}

// foreignBundleIsNoticed checks a backup with the CA bundle of another cluster.
func foreignBundleIsNoticed(t *testing.T, p *pageRun) {
	t.Helper()
	ca, err := identity.NewAuthority(strings.Repeat("0", 32), lifecycle.NodeID(strings.Repeat("0", 64)), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	bundle, err := identity.NewBundle(ca.Certificate())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(p.dir, "other.pem"), bundle.PEM(), 0o600); err != nil {
		t.Fatal(err)
	}
	p.run(t, step{command: `chancery restore --check --identity backup.key --ca other.pem state-*.age`, exit: 5, shown: []string{"...It may be forged..."}})
}

// secretsIn returns the secrets of a cluster by the name of their file.
func secretsIn(t *testing.T, cluster string) map[string][][]byte {
	t.Helper()
	out := map[string][][]byte{}
	err := filepath.WalkDir(cluster, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil // a file that the running nodes have removed
		}
		name := e.Name()
		if ext := filepath.Ext(name); ext != ".key" && ext != ".keys" && ext != ".token" && name != "pin" {
			return nil
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		private, err := userinput.PrivateKey(name, b)
		var keys [][]byte
		switch ec, is := private.(*ecdsa.PrivateKey); {
		case err == nil && is:
			d, err := ec.Bytes()
			if err != nil {
				return err
			}
			out[name] = append(out[name], d)
		case json.Unmarshal(b, &keys) == nil:
			out[name] = append(out[name], keys...)
		default:
			if text := strings.TrimSpace(string(b)); len(text) >= 8 {
				out[name] = append(out[name], []byte(text))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
