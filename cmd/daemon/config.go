package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/cmd/internal/spelling"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Config is the content of chancery.toml: the settings of one node. Settings of the whole
// cluster are in the log; see `chancery cluster set`.
type Config struct {
	NodeName   string         `toml:"node_name"`
	DataDir    string         `toml:"data_dir"`
	Region     string         `toml:"region"`      // where the node is, such as eu-west
	WriteAhead bool           `toml:"write_ahead"` // see cluster.Config.SyncBolt
	Guard      string         `toml:"guard"`       // where the rollback guard is: "token", "file:DIR" or "off"
	Console    bool           `toml:"console"`     // pages for browsers on the API listener
	Pprof      bool           `toml:"pprof"`       // Go profiles on the metrics listener
	HoldFormat bool           `toml:"hold_format"` // see reportedFormat
	Listen     Listen         `toml:"listen"`
	Advertise  Advertise      `toml:"advertise"`
	TLS        TLS            `toml:"tls"`
	Proxies    TrustedProxies `toml:"trusted_proxies"`
	Cluster    Cluster        `toml:"cluster"`
	KeyStore   KeyStore       `toml:"keystore"`
	Backup     Backup         `toml:"backup"`
	IDP        IDP            `toml:"idp"`
	EST        EST            `toml:"est"`
	Limits     Limits         `toml:"limits"`
	Log        Log            `toml:"log"`

	pin          []byte    // read by SwitchUser if only root can read pin_file
	idpProxy     idp.Proxy // parsed from IDP
	discardLost  bool      // see DiscardLostEntries
	withoutGuard bool
	acceptLeader lifecycle.NodeID

	development      bool // the file was written by chancery dev
	identityUnset    bool // neither the file nor the environment sets protect_identity
	defaultBackupDir bool // likewise for backup.dir
}

// Listen has the addresses on which the node listens.
type Listen struct {
	API     string `toml:"api"`
	Public  string `toml:"public"`
	Node    string `toml:"node"`
	Gossip  string `toml:"gossip"`
	Metrics string `toml:"metrics"` // "off" = none
	Vault   string `toml:"vault"`   // "off" or "" = none
	EST     string `toml:"est"`     // "off" or "" = none
}

func (l Listen) servesVault() bool { return l.Vault != "" && l.Vault != "off" }
func (l Listen) servesEST() bool   { return l.EST != "" && l.EST != "off" }

// Advertise has the addresses that others use. A missing one is the listen address, which
// must then contain a host name.
type Advertise struct {
	API    string `toml:"api"`
	Public string `toml:"public"`
	Node   string `toml:"node"`
	Gossip string `toml:"gossip"`
}

// TLS adjusts certificates and the public listener.
type TLS struct {
	Hosts       []string `toml:"hosts"`        // further DNS names and IP addresses in the node's certificate
	PlainPublic bool     `toml:"plain_public"` // the public listener speaks HTTP; trust anchors are then served on loopback only
	BrowserCert string   `toml:"browser_cert"` // for the host names in it; see browserCert
	BrowserKey  string   `toml:"browser_key"`

	BrowserAPIOnly bool `toml:"browser_api_only"` // the public listener does not present BrowserCert

	APIMinVersion string `toml:"api_min_version"` // "1.2" or "1.3"
}

// KeyStore configures the key store with this node's private keys.
type KeyStore struct {
	Driver         string `toml:"driver"`
	Process        string `toml:"process"` // where a PKCS#11 library is loaded: processChild or processInside
	Module         string `toml:"module"`
	TokenLabel     string `toml:"token_label"`
	TokenSerial    string `toml:"token_serial"`
	TokenURI       string `toml:"token_uri"`
	PINFile        string `toml:"pin_file"`
	InitArgs       string `toml:"init_args"`
	KeyFile        string `toml:"key_file"`
	PassphraseFile string `toml:"passphrase_file"`
	Region         string `toml:"region"`
	Endpoint       string `toml:"endpoint"`
	Namespace      string `toml:"namespace"`
	Concurrency    int    `toml:"concurrency"`
	QueueMax       int    `toml:"queue_max"`

	ProtectIdentity  bool `toml:"protect_identity"`   // encrypt the secrets in data_dir with a key from the key store
	GenerateInMemory bool `toml:"generate_in_memory"` // for shared keys, if the token cannot wrap
}

// Where a PKCS#11 library can be loaded.
const (
	processChild  = "child"  // in its own process, so that the node survives a crash
	processInside = "inside" // in the node
)

// Backup says where this node writes backups. How often, and for whom they are encrypted, is
// a setting of the cluster.
type Backup struct {
	Dir  string   `toml:"dir"`  // "" = nowhere; see installedBackupDir for the default
	Hook []string `toml:"hook"` // program and arguments; new files are its last arguments

	HookSeconds int `toml:"hook_seconds"` // after which it is stopped
}

// IDP configures requests to identity providers.
type IDP struct {
	Proxy   string   `toml:"proxy"`    // "" = connect directly
	NoProxy []string `toml:"no_proxy"` // hosts that bypass it
}

// Limits of the listeners. A rate of 0 means no limit.
type Limits struct {
	Connections        int     `toml:"connections"`
	RequestsPerSecond  float64 `toml:"requests_per_second"`  // per principal
	AnonymousPerSecond float64 `toml:"anonymous_per_second"` // per remote address, public listener

	// Quotas per remote address; see transport.Quota.
	TimestampsPerMinute int `toml:"timestamps_per_minute"`
	ACMEAccountsPerHour int `toml:"acme_accounts_per_hour"`
}

// Log configures the log, which goes to stderr.
type Log struct {
	Format string `toml:"format"` // text or json
	Level  string `toml:"level"`  // debug, info, warn, error
}

// developmentMark is in every configuration file of a development cluster.
const developmentMark = "# made by chancery dev"

// DevelopmentBackupDir is the default of backup.dir in such a file, relative to it.
const DevelopmentBackupDir = "backup"

// maxConfigBytes is the longest configuration file.
const maxConfigBytes = 1 << 20

// clusterWide are settings that people expect in this file, although they are in the log.
var clusterWide = []string{"lease", "public_url", "checkpoint_every", "max_token_ttl", "insecure_trust_anchors", "webhooks", "approval", "retention", "policy", "timing", "leader_regions", "region_urls", "audit_retention", "certificate_retention", "tls_issuer", "tls_names"}

// LoadConfig reads the file, applies the environment and checks the result. Errors name the
// key and suggest a correct value.
func LoadConfig(path string, environ []string) (Config, error) {
	c := Config{
		WriteAhead: true,
		Console:    true,
		Listen:     Listen{API: ":7600", Public: ":7601", Node: ":7602", Gossip: ":7603", Metrics: "127.0.0.1:7604", Vault: "off", EST: "off"},
		TLS:        TLS{APIMinVersion: "1.3"},
		KeyStore:   KeyStore{Driver: hsm.DriverSoft, Process: processChild, ProtectIdentity: true},
		Backup:     Backup{HookSeconds: 600},
		Limits:     Limits{TimestampsPerMinute: 6000, ACMEAccountsPerHour: 1000},
		Log:        Log{Format: "text", Level: "info"},
	}
	text, err := readText(path, maxConfigBytes)
	if err != nil {
		return c, fmt.Errorf("read the configuration: %w", err)
	}
	meta, err := toml.Decode(text, &c)
	if err != nil {
		if p, ok := errors.AsType[toml.ParseError](err); ok {
			return c, fmt.Errorf("read the configuration %s: %s", path, p.ErrorWithPosition())
		}
		return c, fmt.Errorf("read the configuration %s: %w", path, err)
	}
	if unknown := meta.Undecoded(); len(unknown) > 0 {
		return c, fmt.Errorf("read the configuration %s: %w", path, unknownKey(unknown[0].String()))
	}
	if err := override(reflect.ValueOf(&c).Elem(), "CHANCERY", environ); err != nil {
		return c, err
	}
	c.spell()
	base, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return c, fmt.Errorf("read the configuration: %w", err)
	}
	c.absolute(base)
	isSet := func(section, key string) bool {
		variable := strings.ToUpper("CHANCERY_" + section + "_" + key + "=")
		inFile := func(k toml.Key) bool { return strings.EqualFold(k.String(), section+"."+key) } // as the decoder matches
		return slices.ContainsFunc(meta.Keys(), inFile) || slices.ContainsFunc(environ, func(e string) bool { return strings.HasPrefix(e, variable) })
	}
	c.development = strings.Contains(text, developmentMark)
	c.identityUnset = !isSet("keystore", "protect_identity")
	if c.defaultBackupDir = !isSet("backup", "dir"); c.defaultBackupDir {
		c.Backup.Dir = installedBackupDir(base, c.DataDir)
		if c.development {
			c.Backup.Dir = filepath.Join(base, DevelopmentBackupDir)
		}
	}
	if err := c.applyPeerDefaults(); err != nil {
		return c, err
	}
	return c, c.check()
}

// spell corrects the case of known words: INFO becomes info. check refuses unknown ones.
func (c *Config) spell() {
	for _, of := range []struct {
		value *string
		words []string
	}{{&c.KeyStore.Driver, []string{hsm.DriverSoft, hsm.DriverPKCS11, hsm.DriverAWSKMS}}, {&c.KeyStore.Process, []string{processChild, processInside}}, {&c.Log.Format, []string{"text", "json"}}, {&c.Log.Level, []string{"debug", "info", "warn", "error"}}, {&c.Listen.Metrics, []string{"off"}}, {&c.Listen.Vault, []string{"off"}}, {&c.Listen.EST, []string{"off"}}} {
		if word, is := userinput.Word(*of.value, of.words...); is {
			*of.value = word
		}
	}
}

// absolute resolves relative paths from the directory of the file.
func (c *Config) absolute(base string) {
	for _, p := range []*string{&c.DataDir, &c.KeyStore.PINFile, &c.KeyStore.KeyFile, &c.KeyStore.PassphraseFile, &c.TLS.BrowserCert, &c.TLS.BrowserKey, &c.Backup.Dir,
		&c.Cluster.SecretFile, &c.Cluster.AdminCert, &c.Cluster.JoinTokenFile} {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(base, *p)
		}
	}
}

// override applies environment variables: CHANCERY_LISTEN_API for [listen] api.
func override(v reflect.Value, prefix string, environ []string) error {
	for i := range v.NumField() {
		f := v.Field(i)
		if !v.Type().Field(i).IsExported() {
			continue
		}
		name := prefix + "_" + strings.ToUpper(v.Type().Field(i).Tag.Get("toml"))
		if f.Kind() == reflect.Struct {
			if err := override(f, name, environ); err != nil {
				return err
			}
			continue
		}
		for _, e := range environ {
			if value, ok := strings.CutPrefix(e, name+"="); ok {
				if err := set(f, value); err != nil {
					return fmt.Errorf("environment variable %s: %w", name, err)
				}
			}
		}
	}
	return nil
}

func set(f reflect.Value, value string) error {
	switch f.Kind() {
	case reflect.String:
		f.SetString(value)
	case reflect.Int:
		n, err := strconv.Atoi(value)
		if err != nil {
			return fmt.Errorf("%q is not a number", value)
		}
		f.SetInt(int64(n))
	case reflect.Float64:
		n, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return fmt.Errorf("%q is not a number", value)
		}
		f.SetFloat(n)
	case reflect.Bool:
		b, err := strconv.ParseBool(value)
		if err != nil {
			return fmt.Errorf("%q is neither true nor false", value)
		}
		f.SetBool(b)
	case reflect.Slice:
		var list []string
		for _, item := range strings.Split(value, ",") {
			list = append(list, strings.TrimSpace(item))
		}
		f.Set(reflect.ValueOf(list))
	}
	return nil
}

func unknownKey(key string) error {
	last := key[strings.LastIndexByte(key, '.')+1:]
	if slices.Contains(clusterWide, last) {
		return fmt.Errorf("%q must agree on every node and is not set in a file: chancery cluster set %s=VALUE", key, last)
	}
	best := spelling.Nearest(key, keys(reflect.TypeFor[Config](), ""))
	if best == "" {
		return fmt.Errorf("unknown key %q", key)
	}
	return fmt.Errorf("unknown key %q (did you mean %q?)", key, best)
}

func keys(t reflect.Type, prefix string) (out []string) {
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() {
			continue
		}
		name := prefix + f.Tag.Get("toml")
		if f.Type.Kind() == reflect.Struct {
			out = append(out, keys(f.Type, name+".")...)
		}
		out = append(out, name)
	}
	return out
}

func (c *Config) check() error {
	if err := lifecycle.CheckName("node", c.NodeName); err != nil {
		return fmt.Errorf("node_name: %w", err)
	}
	if c.Region != "" {
		if err := lifecycle.CheckRegion(c.Region); err != nil {
			return fmt.Errorf("region: %w", err)
		}
	}
	if c.DataDir == "" {
		return errors.New("data_dir is missing: name the directory that is this node's alone")
	}
	c.Cluster.Name = cmp.Or(c.Cluster.Name, "chancery")
	if err := lifecycle.CheckName("cluster", c.Cluster.Name); err != nil {
		return fmt.Errorf("cluster.name: %w", err)
	}
	if err := c.Listen.check(); err != nil {
		return err
	}
	for _, a := range []struct {
		key    string
		listen string
		adv    *string
	}{{"api", c.Listen.API, &c.Advertise.API}, {"public", c.Listen.Public, &c.Advertise.Public}, {"node", c.Listen.Node, &c.Advertise.Node}, {"gossip", c.Listen.Gossip, &c.Advertise.Gossip}} {
		*a.adv = cmp.Or(*a.adv, a.listen)
		host, _, err := splitAddr(*a.adv)
		if err != nil {
			return fmt.Errorf("advertise.%s: %w", a.key, err)
		}
		if unspecified(host) {
			return fmt.Errorf("advertise.%s is missing: others cannot reach %q; write the host they use, for example %s%s", a.key, *a.adv, c.NodeName, *a.adv)
		}
	}
	if (c.TLS.BrowserCert == "") != (c.TLS.BrowserKey == "") {
		return errors.New("tls: browser_cert and browser_key belong together: name both files, or none")
	}
	if v := c.TLS.APIMinVersion; v != "" && v != "1.2" && v != "1.3" {
		return fmt.Errorf(`tls.api_min_version: %q must be "1.2" or "1.3"`, v)
	}
	if _, _, err := c.Proxies.parse(); err != nil {
		return err
	}
	if _, err := c.Proxies.parseVault(); err != nil {
		return err
	}
	if _, _, err := c.parseEST(); err != nil {
		return err
	}
	if c.Pprof && c.Listen.Metrics == "off" {
		return errors.New("pprof requires the metrics listener: set listen.metrics to an address")
	}
	if c.Limits.TimestampsPerMinute < 0 || c.Limits.ACMEAccountsPerHour < 0 {
		return errors.New("limits: timestamps_per_minute and acme_accounts_per_hour must not be negative; use 0 for no limit")
	}
	if c.Log.Format != "text" && c.Log.Format != "json" {
		return fmt.Errorf("log.format: %q is neither text nor json", c.Log.Format)
	}
	if _, err := c.Log.level(); err != nil {
		return err
	}
	var err error
	if c.idpProxy, err = idp.ParseProxy(c.IDP.Proxy, c.IDP.NoProxy); err != nil {
		return fmt.Errorf("idp: %w", err)
	}
	return cmp.Or(c.checkKeyStore(), c.checkBackup(), c.checkGuard())
}

// check requires different addresses for all listeners.
func (l Listen) check() error {
	taken := map[string]string{}
	off := map[string]bool{"metrics": l.Metrics == "off", "vault": !l.servesVault(), "est": !l.servesEST()}
	for _, a := range [][2]string{{"api", l.API}, {"public", l.Public}, {"node", l.Node}, {"gossip", l.Gossip}, {"metrics", l.Metrics}, {"vault", l.Vault}, {"est", l.EST}} {
		key, addr := a[0], a[1]
		if off[key] {
			continue
		}
		_, port, err := splitAddr(addr)
		if err != nil {
			return fmt.Errorf("listen.%s: %w", key, err)
		}
		if other, found := taken[addr]; found && port != 0 {
			return fmt.Errorf("listen.%s and listen.%s are both %s: each needs a port of its own", other, key, addr)
		}
		taken[addr] = key
	}
	return nil
}

// splitAddr reads host:port; the port may have a name.
func splitAddr(addr string) (host string, port int, err error) {
	host, name, err := net.SplitHostPort(addr)
	if err != nil || name == "" {
		return "", 0, fmt.Errorf("%q is not host:port", addr)
	}
	if port, err = net.LookupPort("tcp", name); err != nil {
		return "", 0, fmt.Errorf("%q: there is no port %q: choose one from 1 to 65535", addr, name)
	}
	return host, port, nil
}

func (c *Config) checkKeyStore() error {
	k := c.KeyStore
	switch k.Driver {
	case hsm.DriverSoft:
		if (k.KeyFile == "") == (k.PassphraseFile == "") {
			return errors.New("keystore: the soft driver needs key_file or passphrase_file, one of them, outside data_dir")
		}
	case hsm.DriverPKCS11:
		named, _, err := hsm.Config{Module: k.Module, TokenLabel: k.TokenLabel, TokenSerial: k.TokenSerial, TokenURI: k.TokenURI, PINFile: k.PINFile}.Resolve()
		if err != nil {
			return fmt.Errorf("keystore: %w", err)
		}
		if named.Module == "" || named.PINFile == "" || named.TokenLabel == "" && named.TokenSerial == "" && named.TokenURI == "" {
			return errors.New("keystore: the pkcs11 driver needs module, pin_file, and token_label, token_serial or token_uri, which may name all of them")
		}
		if k.Process != processChild && k.Process != processInside {
			return fmt.Errorf("keystore.process: %q is unknown: choose %s, a process of its own for the module, or %s the node", k.Process, processChild, processInside)
		}
	case hsm.DriverAWSKMS:
		return c.awsKMSConfig().Validate()
	default:
		return fmt.Errorf("keystore.driver: %q is unknown: choose pkcs11, awskms or soft", k.Driver)
	}
	return nil
}

// hosts returns the names in the node's certificate: those that clients connect to.
func (c *Config) hosts() []string {
	var out []string
	for _, a := range []string{c.Advertise.API, c.Advertise.Public, c.Advertise.Node} {
		if host, _, err := net.SplitHostPort(a); err == nil && !slices.Contains(out, host) {
			out = append(out, host)
		}
	}
	for _, h := range c.TLS.Hosts {
		if !slices.Contains(out, h) {
			out = append(out, h)
		}
	}
	return out
}

func (c *Config) addrs() lifecycle.Addrs {
	return lifecycle.Addrs{Node: c.Advertise.Node, API: c.Advertise.API, Public: c.Advertise.Public, Gossip: c.Advertise.Gossip}
}

// keyStoreConfig completes the local part with what init or join decided.
func (c *Config) keyStoreConfig(dir, clusterID string) hsm.Config {
	k := c.KeyStore
	return hsm.Config{Driver: k.Driver, Module: k.Module, TokenLabel: k.TokenLabel, TokenSerial: k.TokenSerial, TokenURI: k.TokenURI,
		PINFile: k.PINFile, PIN: slices.Clone(c.pin), InitArgs: k.InitArgs,
		Dir: dir, DataDir: c.DataDir, KeyFile: k.KeyFile, PassphraseFile: k.PassphraseFile, ClusterID: clusterID, NodeName: c.NodeName,
		AWSKMS: c.awsKMSConfig(), Concurrency: k.Concurrency, QueueMax: k.QueueMax}
}

func notExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
