package daemon

import (
	"cmp"
	"fmt"
	"syscall"

	"github.com/chancery-project/chancery/transport"
)

// maxScrapers is the limit of connections to the metrics listener.
const maxScrapers = 64

// maxConnections returns the limit of connections to the API listener, and the same for the
// public one: the configured value, but at most so many that a quarter of the process's file
// descriptors remains for Raft, the state, the journal and the key store. Otherwise anybody
// could stop the node with many connections to the public listener.
func (d *Daemon) maxConnections() (int, error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return 0, fmt.Errorf("ask how many files this process may open: %w", err)
	}
	wanted := cmp.Or(d.config.Limits.Connections, transport.DefaultConnections)
	listeners := uint64(2)
	if d.config.Listen.servesVault() {
		listeners++
	}
	if d.config.Listen.servesEST() {
		listeners++
	}
	n := connectionsOf(wanted, files.Cur/listeners*2) // together, they get what two would
	if n < wanted {
		d.log.Warn("fewer connections than wanted: raise the limit of open files (LimitNOFILE)", "open_files", files.Cur, "connections", n, "wanted", wanted)
	}
	return n, nil
}

// connectionsOf returns the limit for one of the two listeners.
func connectionsOf(wanted int, files uint64) int {
	return int(min(uint64(wanted), max(1, files/8*3)))
}
