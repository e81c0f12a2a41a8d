//go:build unix

package servercmd

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// TestSurviveSignals starts this test binary again: the signals would end it otherwise.
func TestSurviveSignals(t *testing.T) {
	const child = "CHANCERY_TEST_SIGNALS"
	if os.Getenv(child) != "" {
		defer surviveSignals()()
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, os.Stdin); err != nil { // until the log's reader is gone
			t.Fatal(err)
		}
		if _, err := os.Stderr.WriteString("a line that nobody reads\n"); err == nil {
			t.Error("somebody reads the log")
		}
		return
	}
	again := exec.Command(os.Args[0], "-test.run=^TestSurviveSignals$", "-test.v")
	again.Env = append(os.Environ(), child+"=1")
	log, err := again.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	in, err := again.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	again.Stdout = &out
	if err := again.Start(); err != nil {
		t.Fatal(err)
	}
	// A signal is delivered asynchronously. The child must not remove its handler before that.
	if line, err := bufio.NewReader(log).ReadString('\n'); !strings.Contains(line, "SIGHUP ignored") {
		t.Errorf("first log line is %q (%v), want the message for SIGHUP", line, err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	if err := again.Wait(); err != nil {
		t.Errorf("%v\n%s", err, &out)
	}
}
