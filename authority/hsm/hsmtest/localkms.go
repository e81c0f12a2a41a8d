//go:build devices

package hsmtest

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
)

// StartLocalKMS runs the AWS KMS emulator that $LOCAL_KMS names until the test ends, and returns its
// URL. The emulator listens on all interfaces, so the test fails unless loopback is the only one.
func StartLocalKMS(t *testing.T, region string) string {
	t.Helper()
	interfaces, err := net.Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			t.Fatalf("interface %s is up: run this test with make aws-kms", i.Name)
		}
	}
	addr, dir := testport.Reserve(t), t.TempDir()
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Getenv("LOCAL_KMS"))
	cmd.Env = []string{"PORT=" + port, "KMS_REGION=" + region, "KMS_DATA_PATH=" + filepath.Join(dir, "data"),
		"KMS_SEED_PATH=" + filepath.Join(dir, "no-seed.yaml"), "AWS_EC2_METADATA_DISABLED=true"}
	if err := cmd.Start(); err != nil {
		t.Fatalf("start $LOCAL_KMS: %v", err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed, so this is always an error
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			_ = conn.Close() // nothing was written
			return "http://" + addr
		}
		if time.Now().After(deadline) {
			t.Fatalf("local-kms did not start: %v", err)
		}
	}
}
