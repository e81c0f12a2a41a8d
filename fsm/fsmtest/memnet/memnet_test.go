package memnet

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expect := func(what string, err, want error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Fatalf("%s: got %v, want %v", what, err, want)
			}
		}
		l := Listen()
		client, err := Dial(t.Context(), "tcp", l.Addr().String())
		expect("dial", err, nil)
		_, err = io.WriteString(client, "hello")
		expect("write before accept", err, nil)
		server, err := l.Accept()
		expect("accept", err, nil)

		deadline := time.Now().Add(time.Hour)
		expect("set deadline", client.SetDeadline(deadline), nil)
		_, err = client.Read(make([]byte, 1))
		expect("read without data", err, os.ErrDeadlineExceeded)
		if !time.Now().Equal(deadline) {
			t.Errorf("read returned at %v, want %v", time.Now(), deadline)
		}

		expect("close", client.Close(), nil)
		if got, err := io.ReadAll(server); err != nil || string(got) != "hello" {
			t.Errorf("read from a closed peer: %q, %v", got, err)
		}
		_, err = io.WriteString(server, "late")
		expect("write to a closed peer", err, syscall.EPIPE)

		expect("close listener", l.Close(), nil)
		_, err = l.Accept()
		expect("accept after close", err, net.ErrClosed)
		_, err = Dial(t.Context(), "tcp", l.Addr().String())
		expect("dial after close", err, syscall.ECONNREFUSED)
	})
}
