package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/tlsmux"
)

// peerIPsFile passes the members' last IP addresses from a clean stop to the next start. In a rolling
// restart, DNS may still return the former address of every node that restarted before this one.
const peerIPsFile = "peer-ips.json"

func (d *Daemon) peerIPsPath() string { return filepath.Join(d.files.dir.Root(), peerIPsFile) }

// savePeerIPs writes the file. The addresses are only a fallback, so errors are only logged.
func (d *Daemon) savePeerIPs() {
	b, err := json.Marshal(d.mux.LastIPs())
	if err == nil {
		err = writeOwn(d.peerIPsPath(), b)
	}
	if err != nil {
		d.log.Warn("cannot store the IP addresses of the other nodes", "err", err)
	}
}

// takePeerIPs reads and deletes the file, so that a start after a crash uses no outdated addresses.
func (d *Daemon) takePeerIPs() (ips map[lifecycle.NodeID]netip.Addr) {
	b, err := os.ReadFile(d.peerIPsPath())
	if err == nil {
		err = errors.Join(json.Unmarshal(b, &ips), os.Remove(d.peerIPsPath()))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn("cannot load the IP addresses of the other nodes", "err", err)
	}
	return ips
}

// memberDialer returns the dial function for the API and public ports of other nodes.
func (d *Daemon) memberDialer(timeout time.Duration) tlsmux.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if n := ownerOf(d.node.View().Nodes(), address); n != nil {
			return d.mux.DialPort(ctx, address, n.Addrs.Node, n.ID)
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}

// ownerOf returns the only member that advertises address for its API or public port, or nil. A
// compromised node could advertise the leader's address to attract the requests for it.
func ownerOf(nodes []*lifecycle.Node, address string) (owner *lifecycle.Node) {
	for _, n := range nodes {
		if n.Status == lifecycle.Removed || n.Addrs.API != address && n.Addrs.Public != address {
			continue
		}
		if owner != nil {
			return nil
		}
		owner = n
	}
	return owner
}
