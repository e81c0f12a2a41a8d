package dev

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/fsm/shell"
)

var errStopped = errors.New("it was stopped")

// restart starts the server, and waits until it accepts connections. It does not wait until the
// node is ready, which may need other nodes or a command from the user.
func (p *process) restart() error {
	// The user may have edited the file since the cluster started.
	conf, err := daemon.LoadConfig(p.options.config(p.number), nil)
	if err != nil {
		return err
	}
	if err := p.start(); err != nil {
		return err
	}
	name, log := nodeName(p.number), shell.Quote(p.options.log(p.number))
	for deadline := time.Now().Add(setupTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		listening := isListening(conf)
		if ended, exit := p.ended(); ended {
			return fmt.Errorf("%s exited during startup (%w); to see why: tail %s", name, cmp.Or(exit, errStopped), log)
		}
		if listening {
			return nil
		}
	}
	return fmt.Errorf("%s does not accept connections after %v; to see why: tail %s", name, setupTimeout, log)
}

// isListening reports whether the node itself, and not another program, has its public port. That
// port opens after the API port, and also while the node waits for its HSM or for a join token.
func isListening(conf daemon.Config) bool {
	addr := conf.Listen.Public
	if conf.TLS.PlainPublic {
		if !acceptsConnections(addr) {
			return false
		}
		addr = conf.Listen.API
	}
	dialer := &net.Dialer{Timeout: time.Second}
	conn, err := tls.DialWithDialer(dialer, "tcp", addr, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the certificate is compared below
	if err != nil {
		return false
	}
	defer conn.Close()
	return daemon.IsOwnCertificate(conf, conn.ConnectionState().PeerCertificates[0])
}

func acceptsConnections(addr string) bool {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	return err == nil && conn.Close() == nil
}
