//go:build clients

package verifiers

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// startPostgreSQL runs a server of its own: as the package's user, because it refuses root.
func (f *fixture) startPostgreSQL(t *testing.T, port int, recipe *page) *os.Process {
	programs, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if err != nil || len(programs) == 0 {
		t.Fatal("there is no PostgreSQL: scripts/test/deps-clients installs it")
	}
	bin := filepath.Dir(programs[len(programs)-1])
	account, err := user.Lookup("postgres")
	if err != nil {
		t.Fatal(err)
	}
	uid, err := strconv.Atoi(account.Uid)
	if err != nil {
		t.Fatal(err)
	}
	dir := publicDir(t)
	as := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(bin, name), args...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid)}}
		return cmd
	}
	if err := errors.Join(os.Chown(dir, uid, -1), os.Chown(f.file("server.key"), uid, -1)); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(dir, "data")
	if out, err := as("initdb", "--no-sync", "--username=alice", "-D", data).CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	config := recipe.block("postgresql", 0) + fmt.Sprintf("listen_addresses = '127.0.0.1'\nport = %d\nunix_socket_directories = '%s'\nfsync = off\n", port, dir)
	err = errors.Join(os.WriteFile(filepath.Join(data, "postgresql.conf"), []byte(config), 0o644),
		os.WriteFile(filepath.Join(data, "pg_hba.conf"), []byte(recipe.block("pg_hba", 0)), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	return f.start(t, as("postgres", "-D", data))
}

func (f *fixture) testPostgreSQL(t *testing.T) {
	port := freePort(t, "127.0.0.1")
	f.startPostgreSQL(t, port, f.recipe(t, "PostgreSQL"))
	query := func(holder string) error {
		out, err := exec.Command("psql", "-XAtc", "select 'in'", fmt.Sprintf("host=%s port=%d user=alice dbname=postgres sslmode=verify-full sslrootcert=%s sslcert=%s sslkey=%s",
			serverName, port, f.file("root.pem"), f.file(holder+".pem"), f.file(holder+".key"))).CombinedOutput()
		if err != nil {
			return fmt.Errorf("psql: %w: %s", err, out)
		}
		return nil
	}
	eventually(t, func() error { return query("good") })
	if err := query("revoked"); err == nil || !strings.Contains(err.Error(), "certificate revoked") {
		t.Errorf("with the revoked certificate: %v", err)
	}
}
