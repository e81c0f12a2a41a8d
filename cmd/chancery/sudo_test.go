//go:build extended && linux && !clientonly

package main

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// TestRootActsAsServiceUser needs root. TestPackage covers the other commands and PKCS#11.
func TestRootActsAsServiceUser(t *testing.T) {
	const service, caller = 12345, 12346
	for name, keyOwner := range map[string]int{"service user": service, "node runs as root": 0} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			t.Chdir(dir)
			t.Setenv("SUDO_UID", strconv.Itoa(caller))
			t.Setenv("SUDO_GID", strconv.Itoa(caller))
			t.Setenv("CHANCERY_CONFIG", "node.toml")
			run := func(args ...string) {
				t.Helper()
				if out, err := exec.Command("chancery", args...).CombinedOutput(); err != nil {
					t.Fatalf("%v: %v\n%s", args, err, out)
				}
			}
			const config = `node_name = "n1"
data_dir = "data"
keystore.key_file = "seal.key"
advertise = {api = "127.0.0.1:7600", public = "127.0.0.1:7601", node = "127.0.0.1:7602", gossip = "127.0.0.1:7603"}
`
			run("keystore", "create-key-file", "seal.key")
			// Only root and the caller can write to dir.
			err := errors.Join(os.Chmod("..", 0o755), os.Chmod(".", 0o755), os.Chown(".", caller, caller),
				os.Chown("seal.key", keyOwner, keyOwner), os.WriteFile("node.toml", []byte(config), 0o600))
			if err != nil {
				t.Fatal(err)
			}
			run("init", "--admin-out", "admin")
			run("keystore", "check")
			checkOwner(t, "data", keyOwner)
			checkOwner(t, "admin", caller)
		})
	}
}

func checkOwner(t *testing.T, dir string, uid int) {
	t.Helper()
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != uid {
			t.Errorf("%s does not belong to user %d", path, uid)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
