package daemon

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Cluster says how a node with an empty data directory gets its cluster. Without Peers and
// JoinTokenFile, an admin must run init or join.
type Cluster struct {
	Name          string   `toml:"name"`
	Peers         PeerList `toml:"peers"`
	SecretFile    string   `toml:"secret_file"`
	AdminCert     string   `toml:"admin_cert"`
	JoinTokenFile string   `toml:"join_token_file"`
}

// PeerList is a comma-separated list of node addresses, written in TOML as an array. It is not a
// slice because Cluster must stay comparable.
type PeerList string

// UnmarshalTOML implements toml.Unmarshaler.
func (l *PeerList) UnmarshalTOML(value any) error {
	errType := errors.New(`expected a list of addresses, such as ["n1.example.com:7602"]`)
	array, ok := value.([]any)
	if !ok {
		return errType
	}
	items := make([]string, len(array))
	for i, item := range array {
		if items[i], ok = item.(string); !ok {
			return errType
		}
	}
	*l = PeerList(strings.Join(items, ","))
	return nil
}

// unattended reports whether the server creates or joins a cluster by itself.
func (c Cluster) unattended() bool { return c.Peers != "" || c.JoinTokenFile != "" }

func (c Cluster) parsePeers() (bootstrap.Peers, error) {
	if c.Peers == "" {
		if c.SecretFile != "" || c.AdminCert != "" {
			return nil, errors.New("cluster.secret_file and cluster.admin_cert have no effect without cluster.peers: list the nodes, or remove them")
		}
		return nil, nil
	}
	peers, err := bootstrap.ParsePeers(string(c.Peers))
	if err != nil {
		return nil, fmt.Errorf("cluster.peers: %w", err)
	}
	if c.SecretFile == "" || c.AdminCert == "" {
		return nil, errors.New("cluster.peers requires cluster.secret_file and cluster.admin_cert: create them with `chancery cluster bootstrap`")
	}
	return peers, nil
}

func (c Cluster) readSecret() (bootstrap.Secret, error) {
	const key = "cluster.secret_file"
	// ReadSecret checks the permissions, but also cuts a line end, which would damage UTF-16.
	if _, err := hsm.ReadSecret(key, c.SecretFile); err != nil {
		return bootstrap.Secret{}, err
	}
	content, err := os.ReadFile(c.SecretFile)
	if err != nil {
		return bootstrap.Secret{}, fmt.Errorf("%s: %w", key, err)
	}
	defer clear(content)
	return bootstrap.ParseSecret(key+" "+c.SecretFile, content)
}

func (c Cluster) readAdminCert(now time.Time) (*x509.Certificate, error) {
	f, err := os.Open(c.AdminCert)
	if err != nil {
		return nil, fmt.Errorf("cluster.admin_cert: %w", userinput.Unopened(c.AdminCert, err))
	}
	content, err := userinput.Read(c.AdminCert, f, userinput.MaxKeyFile)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("cluster.admin_cert: %w", err)
	}
	cert, err := userinput.Leaf(c.AdminCert, content)
	switch {
	case errors.Is(err, userinput.ErrOnlyCA):
		return nil, fmt.Errorf("cluster.admin_cert: %w; with openssl req -x509, add -addext basicConstraints=CA:false", err)
	case err != nil:
		return nil, fmt.Errorf("cluster.admin_cert: %w", err)
	case userinput.HoldsPrivateKey(content):
		return nil, fmt.Errorf("cluster.admin_cert: %s also contains a private key, which must not be on a node: keep only the certificate", c.AdminCert)
	case now.After(cert.NotAfter):
		return nil, fmt.Errorf("cluster.admin_cert: %s expired at %s, so nobody could administer the cluster: create a new certificate", c.AdminCert, cert.NotAfter.UTC().Format(time.RFC3339))
	case !sshsign.Supports(cert.PublicKey):
		return nil, fmt.Errorf("cluster.admin_cert: the key of %s cannot sign changes, so nobody could administer the cluster: create a certificate with a P-256 or Ed25519 key", c.AdminCert)
	}
	return cert, nil
}

// applyPeerDefaults derives node_name and the advertised addresses from this machine's entry in
// cluster.peers, so that all nodes can share one configuration file. A member keeps its name when its
// address changes.
func (c *Config) applyPeerDefaults() error {
	peers, err := c.Cluster.parsePeers()
	if err != nil || peers == nil {
		return err
	}
	hostname, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("get the host name: %w", err)
	}
	self, err := c.ownAddress(peers, hostname)
	if err != nil {
		return err
	}
	short, _, _ := strings.Cut(strings.ToLower(hostname), ".")
	c.NodeName = cmp.Or(c.NodeName, storedNodeName(c.DataDir), self.ShortName(), short)
	c.Advertise.Node = string(self)
	for advertise, listen := range map[*string]string{&c.Advertise.API: c.Listen.API, &c.Advertise.Public: c.Listen.Public, &c.Advertise.Gossip: c.Listen.Gossip} {
		if host, port, err := net.SplitHostPort(listen); *advertise == "" && err == nil && unspecified(host) { // check reports a bad address
			*advertise = net.JoinHostPort(self.Host(), port)
		}
	}
	return nil
}

// ownAddress returns the address at which the peers reach this node.
func (c *Config) ownAddress(peers bootstrap.Peers, hostname string) (bootstrap.Address, error) {
	configured := cmp.Or(c.Advertise.Node, c.Listen.Node)
	if host, _, err := net.SplitHostPort(configured); err != nil || !unspecified(host) {
		self, err := bootstrap.ParseAddress(configured)
		if err != nil {
			return "", fmt.Errorf("advertise.node: %w", err)
		}
		return self, nil
	}
	// A failure only means that peers cannot be matched by IP address.
	interfaces, listErr := net.InterfaceAddrs()
	var ips []netip.Addr
	for _, a := range interfaces {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			ips = append(ips, prefix.Addr())
		}
	}
	if self, ok := peers.FindLocal(hostname, ips); ok {
		return self, nil
	}
	return "", errors.Join(fmt.Errorf("cannot tell which entry of cluster.peers is this machine (%s): set advertise.node to this node's address", hostname), listErr)
}

func unspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}
