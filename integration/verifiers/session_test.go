//go:build clients

package verifiers

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"
)

// A protocol logs in over a new connection, and returns nil if the server accepts the client.
type protocol func(net.Conn, *tls.Config) error

func httpGet(path string) protocol {
	return func(plain net.Conn, config *tls.Config) error {
		conn := tls.Client(plain, config)
		defer conn.Close()
		if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", path, serverName); err != nil {
			return err
		}
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		return nil
	}
}

// postgresLogin stands in for psql, which never resumes a session.
func postgresLogin(plain net.Conn, config *tls.Config) error {
	exchange := func(conn net.Conn, message, want string) error {
		if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(4+len(message))), message...)); err != nil {
			return err
		}
		got := make([]byte, len(want))
		if _, err := io.ReadFull(conn, got); err != nil {
			return err
		}
		if string(got) != want {
			return fmt.Errorf("got the response %q, want %q", got, want)
		}
		return nil
	}
	const (
		sslRequest       = "\x04\xd2\x16\x2f"
		startup          = "\x00\x03\x00\x00user\x00alice\x00database\x00postgres\x00\x00"
		authenticationOK = "R\x00\x00\x00\x08\x00\x00\x00\x00"
	)
	if err := exchange(plain, sslRequest, "S"); err != nil {
		return err
	}
	return exchange(tls.Client(plain, config), startup, authenticationOK)
}

// A holder has a client certificate, and presents it with TLS 1.2 and 1.3, with and without resumption.
type holder struct {
	addr    string
	login   protocol
	configs map[string]*tls.Config
}

func (f *fixture) newHolder(t *testing.T, name string, port int, login protocol) *holder {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(f.file(name+".pem"), f.file(name+".key"))
	root, errRoot := os.ReadFile(f.file("root.pem"))
	if err := errors.Join(err, errRoot); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	h := &holder{addr: fmt.Sprint("127.0.0.1:", port), login: login, configs: map[string]*tls.Config{}}
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		config := &tls.Config{RootCAs: roots, ServerName: serverName, Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12, MaxVersion: version}
		resuming := config.Clone()
		resuming.ClientSessionCache = tls.NewLRUClientSessionCache(1)
		h.configs[tls.VersionName(version)] = config
		h.configs[tls.VersionName(version)+" with resumption"] = resuming
	}
	return h
}

// connect returns the ways in which the server accepted the holder, and the errors of the others.
func (h *holder) connect(ctx context.Context) (accepted []string, rejected error) {
	for name, config := range h.configs {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", h.addr)
		if err == nil {
			err = errors.Join(conn.SetDeadline(time.Now().Add(time.Minute)), h.login(conn, config))
			_ = conn.Close() // login may have closed it
		}
		if err != nil {
			rejected = errors.Join(rejected, fmt.Errorf("%s: %w", name, err))
		} else {
			accepted = append(accepted, name)
		}
	}
	return accepted, rejected
}

func (h *holder) awaitAccepted(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		_, rejected := h.connect(t.Context())
		return rejected
	})
}

// keepSessionsAlive reconnects until stop is called, because each connection can extend a session.
func (h *holder) keepSessionsAlive(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			_, _ = h.connect(ctx) // the caller checks the result afterwards
			time.Sleep(200 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
