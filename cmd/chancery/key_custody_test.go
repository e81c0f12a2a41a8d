//go:build extended && cgo && !nopkcs11 && !clientonly && !windows

package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/userinput"
)

func init() { commands["findkey"] = findKey }

// TestKeyCustody runs the custody commands, with good and bad input, on three SoftHSM nodes.
func TestKeyCustody(t *testing.T) {
	hsmtest.Module(t)
	liveStories(t, "testdata/keycustody", "--keystore", "pkcs11")
}

// TestSSHImport cannot share the cluster of TestKeyCustody, which requires approval for imports.
func TestSSHImport(t *testing.T) {
	hsmtest.Module(t)
	liveStories(t, "testdata/sshimport", "--keystore", "pkcs11")
}

// findKey is "[!] findkey KEY PATH": it searches every file under PATH for the secret part of a
// private key, in binary, hex and base64.
func findKey(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: [!] findkey KEY PATH")
	}
	key, err := userinput.PrivateKey(args[0], []byte(ts.ReadFile(args[0])))
	ts.Check(err)
	var secret []byte
	switch key := key.(type) {
	case *ecdsa.PrivateKey:
		secret, err = key.Bytes()
		ts.Check(err)
	case *rsa.PrivateKey:
		secret = key.Primes[0].Bytes()
	case ed25519.PrivateKey:
		secret = key.Seed()
	}
	var patterns [][]byte
	for offset := range 3 { // base64 depends on the alignment
		part := secret[offset:][:24]
		patterns = append(patterns, part, hex.AppendEncode(nil, part), bytes.ToUpper(hex.AppendEncode(nil, part)),
			base64.StdEncoding.AppendEncode(nil, part), base64.URLEncoding.AppendEncode(nil, part))
	}
	var found []string
	files := 0
	ts.Check(filepath.WalkDir(ts.MkAbs(args[1]), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) { // a running node's temporary file
			return nil
		}
		files++
		unwrapped := bytes.ReplaceAll(data, []byte("\n"), nil)
		if slices.ContainsFunc(patterns, func(p []byte) bool { return bytes.Contains(data, p) || bytes.Contains(unwrapped, p) }) {
			found = append(found, path)
		}
		return err
	}))
	if files == 0 || neg != (len(found) == 0) {
		ts.Fatalf("searched %d files and found %s in %q", files, args[0], found)
	}
}
