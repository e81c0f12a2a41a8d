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
func (f *fixture) startPostgreSQL(t *testing.T, port int) (reload func() error) {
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
	dir, err := os.MkdirTemp("", "postgres")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // a folder for temporary files
	as := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(bin, name), args...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid)}}
		return cmd
	}
	config := f.page.block("postgresql", 0)
	for _, name := range []string{"server.pem", "server.key", "root.pem", "crls.pem"} {
		b, err := os.ReadFile(f.file(name))
		if err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), b, 0o600), os.Chown(filepath.Join(dir, name), uid, -1)); err != nil {
			t.Fatal(err)
		}
		config = strings.ReplaceAll(config, f.file(name), filepath.Join(dir, name))
	}
	if err := os.Chown(dir, uid, -1); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(dir, "data")
	if out, err := as("initdb", "--no-sync", "--username=alice", "-D", data).CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	config += fmt.Sprintf("listen_addresses = '127.0.0.1'\nport = %d\nunix_socket_directories = '%s'\nfsync = off\n", port, dir)
	err = errors.Join(os.WriteFile(filepath.Join(data, "postgresql.conf"), []byte(config), 0o644),
		os.WriteFile(filepath.Join(data, "pg_hba.conf"), []byte(f.page.block("pg_hba", 0)), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	server := f.start(t, as("postgres", "-D", data))
	return func() error {
		crls, err := os.ReadFile(f.file("crls.pem"))
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "crls.pem"), crls, 0o600), server.Signal(syscall.SIGHUP))
	}
}

func (f *fixture) testPostgreSQL(t *testing.T) {
	port := freePort(t, "127.0.0.1")
	f.startPostgreSQL(t, port)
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
