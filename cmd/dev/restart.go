package dev

import (
	"cmp"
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
		// The public port opens after the API port. It also opens while a node waits for its HSM.
		listening := acceptsConnections(conf.Listen.Public)
		if ended, exit := p.ended(); ended {
			return fmt.Errorf("%s exited during startup (%w); to see why: tail %s", name, cmp.Or(exit, errStopped), log)
		}
		if listening {
			return nil
		}
	}
	return fmt.Errorf("%s does not accept connections after %v; to see why: tail %s", name, setupTimeout, log)
}

func acceptsConnections(addr string) bool {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	return err == nil && conn.Close() == nil
}
