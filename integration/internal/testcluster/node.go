package testcluster

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
)

// Addresses are a node's listeners, each as host:port.
type Addresses struct{ API, Public, Node, Gossip string }

// AddressesAt returns four consecutive ports of an IPv4 address or a host name.
func AddressesAt(host string, firstPort int) Addresses {
	at := func(i int) string { return fmt.Sprintf("%s:%d", host, firstPort+i) }
	return Addresses{API: at(0), Public: at(1), Node: at(2), Gossip: at(3)}
}

func (a Addresses) toml() string {
	return fmt.Sprintf("api = %q\npublic = %q\nnode = %q\ngossip = %q\n", a.API, a.Public, a.Node, a.Gossip)
}

// KeyFile is the file in a node's directory that the default key store needs. The caller creates it.
const KeyFile = "keystore.key"

// A Config describes a node's configuration file.
type Config struct {
	Name      string
	Listen    Addresses
	Advertise Addresses // zero = Listen
	Metrics   string    // "" = off
	KeyStore  string    // body of [keystore]; "" = the soft driver with KeyFile
	Extra     string    // other sections
}

// Write creates the node's directory and its configuration file.
func (c Config) Write(dir string) error {
	text := fmt.Sprintf("node_name = %q\ndata_dir = \"data\"\n[listen]\n%smetrics = %q\n[keystore]\n%s\n", c.Name, c.Listen.toml(),
		cmp.Or(c.Metrics, "off"), cmp.Or(c.KeyStore, fmt.Sprintf("driver = \"soft\"\nkey_file = %q", KeyFile)))
	if c.Advertise != (Addresses{}) {
		text += "[advertise]\n" + c.Advertise.toml()
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(ConfigFile(dir), []byte(text+c.Extra), 0o600)
}

// ConfigFile returns the path of the configuration file in a node's directory.
func ConfigFile(dir string) string { return filepath.Join(dir, "chancery.toml") }

// ServerArgs returns the arguments of a server that exits when the caller of Process.Start does.
func ServerArgs(configFile string) []string {
	return []string{"server", "--config", configFile, "--end-with-stdin"}
}
