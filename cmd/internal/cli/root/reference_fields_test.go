//go:build !clientonly && !windows

package root

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/daemon"
)

type documented struct{ name, text string }

// fieldTexts describes the fields of key policies.
var fieldTexts = map[string]string{
	"rotate_every":     "Interval between automatic rotations; 0 disables them. Singleton and shared keys default to 0, because verifiers may pin them.",
	"max_age":          "Age at which `chancery report rotation` lists the active version as overdue. 0 means `rotate_every`.",
	"lead":             "How long a new version is published before it signs.",
	"verify_window":    "How long a version stays published after it stops signing. 0 means no limit.",
	"jwks_max_age":     "How long verifiers may cache the public keys (`Cache-Control`).",
	"max_ttl":          "Maximum lifetime of a JWT or SSH certificate. 0 means one hour for a JWT, and the profile's limit for SSH.",
	"destroy_wait":     "Delay between `key destroy` and the erasure of the private keys.",
	"min_ready":        "Nodes that must have their key pair before a version is activated. With 0, one suffices after a wait of 10 seconds for all, or longer for RSA and shared keys. A first version that is not shared waits 45 seconds for a node that responds.",
	"publish":          "Include the public keys in `/.well-known/jwks.json`.",
	"inputs":           "Input types that the key signs, such as `message`, `digest` and `jws`.",
	"types":            "Allowed JWT `typ` headers, or a timestamp key's policy OIDs. The first is the default.",
	"audiences":        "Allowed JWT `aud` claims. An empty list allows any audience.",
	"issuer":           "Required JWT `iss` claim, added if a request omits it. Write `none` to remove it.",
	"verify_one_in":    "Verify one signature in N before returning it, to detect a faulty key store.",
	"strict":           "Record each signature in the Raft log before returning it.",
	"approvals":        "Approval rules for this key. Each rule overrides the cluster's rule for the same permission.",
	"allowed_callers":  "Names or patterns of the principals that may sign, if they also have the `signer` role. An empty list allows all.",
	"confirm_activate": "Activate a version only after all required consumers have loaded it. Advisory consumers (`--class`) do not count.",
	"confirm_withdraw": "Unpublish an old version as soon as all required consumers have dropped it, even before `verify_window` ends.",
	"erase_superseded": "[Erase](#erase-superseded-keys) a version's private keys `destroy_wait` after a later version is activated. Its signatures still verify. Not for X.509 CAs.",
	"destroy_retired":  "Erase a rotated version's private keys `destroy_wait` after it is unpublished.",
	"require":          "Attributes that the HSM must report for each key pair: `non-extractable`, `generated-inside`. Nodes with the software key store cannot meet either requirement.",
	"hashes":           "Allowed hashes for submitted digests: `SHA-256`, `SHA-384`, `SHA-512`. An empty list allows all, or only SHA-256 for PS256. Messages and JWTs always use the algorithm's hash.",
	"after_recovery":   "`sign` lets the key sign [without confirmation](reference/recovery.md#signing-without-confirmation) after `recover`, but not after `restore`.",
}

// documentedFields returns the JSON fields of the struct T with their descriptions.
func documentedFields[T any](t *testing.T) (out []documented) {
	t.Helper()
	for _, f := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if fieldTexts[name] == "" {
			t.Errorf("fieldTexts does not describe %s", f.Name)
		}
		out = append(out, documented{name, fieldTexts[name]})
	}
	return out
}

func jsonFields(t *testing.T, v any) (out map[string]any) {
	t.Helper()
	b, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// defaultText is a value of a policy as people write it.
func defaultText(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		if v == "0s" || v == "0" {
			return "0"
		}
		return v
	case []any:
		var parts []string
		for _, p := range v {
			parts = append(parts, fmt.Sprint(p))
		}
		return strings.Join(parts, ", ")
	}
	return fmt.Sprint(v)
}

// configTexts describes the keys of the configuration file.
var configTexts = map[string]string{
	"node_name":                     "Name of this node. It must be unique in the cluster.",
	"data_dir":                      "Directory for this node's Raft log, data and credentials. Each node needs its own directory.",
	"write_ahead":                   "Speed up writes with a write-ahead log. The node syncs new Raft entries to `raft/log.wal`, and copies them to `raft/log.db` later. With `false`, the node writes directly to `raft/log.db`.",
	"region":                        "Region of this node, such as `eu-west`. Use the same region names in the cluster settings `leader_regions` and `region_urls`.",
	"guard":                         "Where to store the [rollback guard](../operations/backups.md#rollback-guard). The node uses this record to detect that `data_dir` was restored from an old copy. Use `token` for the HSM, `file:DIR` for a directory on another volume, or `off`. The node does not start with a new directory that it cannot write. By default, the node uses the HSM, or else a directory beside `data_dir`.",
	"console":                       "Serve the [console](../guides/monitoring.md#use-the-web-console) on the API listener.",
	"hold_format":                   "Prevent the cluster from [finishing an upgrade](../operations/upgrading.md#hold-the-format), so that you can still downgrade. It is enough to set this on one node.",
	"pprof":                         "Serve the Go profiles `profile` (CPU), `heap`, `allocs` and `goroutine` under `/debug/pprof/` on the metrics listener. The profiles contain call stacks and counts, but no memory contents.",
	"listen.api":                    "TLS listener for the command line and API clients.",
	"listen.public":                 "Listener for requests that need no credentials: public keys, CRLs, OCSP, revocation status and health probes.",
	"listen.node":                   "Listener for Raft and other traffic between nodes.",
	"listen.gossip":                 "TCP and UDP listener that nodes use to discover each other's addresses.",
	"listen.metrics":                "Plain HTTP listener for `/metrics`, or `off`.",
	"est.labels":                    "Issuers and profiles that the EST listener serves, each as `ISSUER.PROFILE`. The first also serves paths without a label.",
	"listen.est":                    "Listener for devices that enroll with EST, such as `:8443`, or `off`. It requires `est.labels`.",
	"listen.vault":                  "Listener for Vault's clients, such as `:8200`, or `off`. It serves the cluster setting `vault_mounts`.",
	"advertise.api":                 "Address at which clients reach `listen.api`.",
	"advertise.public":              "Address at which verifiers reach `listen.public`. Unless you set the cluster setting `public_url`, certificates use this address in their CRL and OCSP URLs.",
	"advertise.node":                "Address at which other nodes reach `listen.node`.",
	"advertise.gossip":              "Address at which other nodes reach `listen.gossip`.",
	"tls.hosts":                     "Additional DNS names and IP addresses for the node's TLS certificate.",
	"tls.plain_public":              "Disable TLS on the public listener. The listener then serves root certificates and public keys only to loopback clients. To serve them to all clients, turn on the cluster setting `insecure_trust_anchors`.",
	"tls.browser_cert":              "PEM file with a certificate chain that browsers trust. If a client connects to a host name in that certificate, the API, public and Vault listeners present this chain instead of the node's own.",
	"tls.browser_key":               "Private key for `tls.browser_cert`. The node reloads the key and the certificate when their files change.",
	"tls.browser_api_only":          "Present `tls.browser_cert` only on the API and Vault listeners, so that clients of the public listener do not need its CA.",
	"tls.api_min_version":           "Oldest TLS version that the API listener accepts: `1.2` or `1.3`. With TLS 1.2, an eavesdropper can read client certificates.",
	"trusted_proxies.api":           "IP addresses and networks of the [proxies](../operations/network.md#record-client-addresses) that may report a client's address to the API listener.",
	"trusted_proxies.api_header":    "How the proxies in `trusted_proxies.api` report a client's address: `x-forwarded-for` or `proxy-protocol`.",
	"trusted_proxies.public":        "IP addresses and networks of the proxies that may report a client's address to the public listener.",
	"trusted_proxies.public_header": "How the proxies in `trusted_proxies.public` report a client's address: `x-forwarded-for` or `proxy-protocol`.",
	"trusted_proxies.est":           "IP addresses and networks of the proxies that report a client's address to the EST listener. They must use the PROXY protocol.",
	"trusted_proxies.vault":         "IP addresses and networks of the proxies that may report a client's address to the listener for Vault's clients.",
	"trusted_proxies.vault_header":  "How the proxies in `trusted_proxies.vault` report a client's address: `x-forwarded-for` or `proxy-protocol`.",
	"idp.proxy":                     "HTTP proxy for fetching the keys of identity providers, such as `http://proxy.example.com:3128`. The node does not read `HTTPS_PROXY`.",
	"idp.no_proxy":                  "IP addresses and DNS names of identity providers that the node contacts without `idp.proxy`. A DNS name also matches its subdomains.",
	"cluster.name":                  "Name that the cluster gets when it is created.",
	"cluster.peers":                 "Addresses of the nodes that [form the cluster](#bootstrap) on their first start. Write each as `host:port`, with the port of `listen.node`. List an odd number of nodes, in the same order everywhere.",
	"cluster.secret_file":           "File with a secret of at least 32 bytes. The nodes in `cluster.peers` use it to authenticate each other while they form the cluster.",
	"cluster.admin_cert":            "File with the client certificate of the new cluster's first admin. The certificate may be self-signed.",
	"cluster.join_token_file":       "File from which a node with an empty data directory reads a join token. The server waits until the file exists.",
	"keystore.driver":               "`pkcs11` for an HSM, `awskms` for [AWS KMS](../operations/aws-kms.md), or `soft` for files encrypted with a key file or passphrase.",
	"keystore.process":              "Where the PKCS#11 module runs. `child` uses a separate process, so that a crash in the module does not stop the node. `inside` uses the node's process.",
	"keystore.module":               "Path to the PKCS#11 module.",
	"keystore.token_label":          "Label of the PKCS#11 token. If several tokens have this label, also set `token_serial`.",
	"keystore.token_serial":         "Serial number of the PKCS#11 token. You can set it instead of `token_label`.",
	"keystore.token_uri":            "RFC 7512 URI of the PKCS#11 token. It may also specify the module and the PIN file.",
	"keystore.pin_file":             "File that contains the PKCS#11 PIN. It must have mode 0600 or be a systemd credential.",
	"keystore.init_args":            "Parameters for `C_Initialize`, if the PKCS#11 module needs any.",
	"keystore.key_file":             "File with the encryption key for the `soft` driver. Create the file with `chancery keystore create-key-file`, and store it outside `data_dir`.",
	"keystore.passphrase_file":      "File with a passphrase to use instead of `key_file`. It must be outside `data_dir`.",
	"keystore.region":               "AWS Region in which the `awskms` driver stores keys, such as eu-west-1. That driver requires it.",
	"keystore.endpoint":             "URL of a VPC or FIPS endpoint for the `awskms` driver. If it is empty, the node uses the public endpoint of `keystore.region`.",
	"keystore.namespace":            "The `CLUSTER/NODE` part of the [aliases](key-stores.md#key-names) of this node's AWS KMS keys. If it is empty, the node uses `cluster.name` and `node_name`.",
	"keystore.concurrency":          "Maximum number of concurrent key store operations. With 0, the node finds how many its device can use, up to 64.",
	"keystore.queue_max":            "Maximum number of operations that may wait for the key store. When the queue is full, the node rejects further requests. With 0, only the expected wait of about one second limits the queue. A small value also limits the concurrency that the node chooses.",
	"keystore.generate_in_memory":   "If the token cannot wrap a private key, generate shared keys in the node's memory. See [Shared keys](key-stores.md#shared-keys).",
	"keystore.protect_identity":     "Encrypt the node's secrets in `data_dir` with a key from the key store. If unset, the node does so whenever its key store can. See [Protect the node's identity](../operations/hsm.md#protect-the-nodes-identity).",
	"backup.dir":                    "Directory for [backups](../operations/backups.md), outside `data_dir`. The default applies if `data_dir` is in `/var/lib/chancery`, or this file is in `/etc/chancery`. Otherwise, or if it is empty, this node writes no backups.",
	"backup.hook":                   "Command to run after a backup, for example to upload it. It runs without a shell, with the new files appended as arguments.",
	"backup.hook_seconds":           "Timeout for `backup.hook`, in seconds. If the command times out, the node stops it and runs it again after a minute.",
	"limits.connections":            "Maximum number of open connections. The API listener and the public listener each allow this many. With 0, the node derives the number from its open file limit.",
	"limits.requests_per_second":    "Rate limit for each authenticated user or service. 0 means no limit.",
	"limits.anonymous_per_second":   "Rate limit per client address on the public listener. 0 means no limit.",
	"limits.timestamps_per_minute":  "Rate limit for timestamps per client address. All clients of a node together may request four times this number. 0 means no limit.",
	"limits.acme_accounts_per_hour": "Maximum number of ACME accounts that one client address may register per hour without an external account binding. All clients together may register four times this number. The current leader enforces both limits, so set the same value on every node. 0 means no limit.",
	"log.format":                    "Format of the server log on stderr: `text` or `json`.",
	"log.level":                     "Minimum log level: `debug`, `info`, `warn` or `error`.",
}

// configurationSections is the handwritten part of configuration.md.
//
//go:embed testdata/configuration-sections.md
var configurationSections string

func configurationPage(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "chancery.toml")
	const host = "n1.example.com"
	text := fmt.Sprintf("node_name = \"n1\"\ndata_dir = \"/var/lib/chancery\"\n[advertise]\napi = \"%[1]s:7600\"\npublic = \"%[1]s:7601\"\nnode = \"%[1]s:7602\"\ngossip = \"%[1]s:7603\"\n[keystore]\nkey_file = \"/etc/chancery/keystore.key\"\n", host)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := daemon.LoadConfig(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	var rows [][]string
	var walk func(prefix string, v reflect.Value)
	walk = func(prefix string, v reflect.Value) {
		for i := range v.NumField() {
			if !v.Type().Field(i).IsExported() {
				continue
			}
			name := prefix + v.Type().Field(i).Tag.Get("toml")
			if v.Field(i).Kind() == reflect.Struct {
				walk(name+".", v.Field(i))
				continue
			}
			if configTexts[name] == "" {
				t.Errorf("configTexts does not explain %s", name)
			}
			normal := strings.Trim(fmt.Sprint(v.Field(i)), "[]")
			if name == "node_name" || name == "data_dir" || name == "keystore.key_file" {
				normal = "" // they were given
			}
			if listener, ok := strings.CutPrefix(name, "advertise."); ok {
				normal = "The value of `listen." + listener + "`. If that value has no host, the node adds its own host from `cluster.peers`."
			}
			rows = append(rows, []string{inCode(name), "`CHANCERY_" + strings.ToUpper(strings.ReplaceAll(name, ".", "_")) + "`", configTexts[name], normal})
		}
	}
	walk("", reflect.ValueOf(c))
	var b strings.Builder
	writeParagraph(&b, "# Node configuration")
	writeParagraph(&b, "A node reads `/etc/chancery/chancery.toml`, or the file given by `--config` or "+
		"`CHANCERY_CONFIG`. Environment variables override the file. To validate the configuration, run `chancery "+
		"server --check-config`.")
	writeParagraph(&b, "In the table, `listen.api` means the key `api` in the `[listen]` section. Each key affects "+
		"only the node that reads it. For options that apply to all nodes, see [Cluster settings](settings.md).")
	writeParagraph(&b, "After the table come the [environment variables of clients](#client-environment-variables), "+
		"[how nodes form a cluster](#bootstrap), and the [supported platforms](#platforms).")
	markdownTable(&b, []string{"Key", "Environment variable", "Description", "Default"}, rows)
	writeParagraph(&b, "## Client environment variables")
	rows = nil
	for _, f := range newCmdRoot().Flags {
		for _, m := range regexp.MustCompile(`\$(CHANCERY_[A-Z_]+)`).FindAllStringSubmatch(f.Help(), -1) {
			rows = append(rows, []string{inCode(m[1]), "`--" + f.Names()[0] + "`"})
		}
	}
	rows = append(rows, []string{"`CHANCERY_PUBLIC`", "`--public`"},
		[]string{"`CHANCERY_CONFIRM`", "`--confirm` for `key revoke` and `key replace`, when set to `1`"},
		[]string{"`CHANCERY_PROXY`", "the URL of an [HTTP proxy](../operations/network.md#connect-through-a-proxy) for all connections to nodes"},
		[]string{"`CHANCERY_CONFIG_DIR`", "the directory for contexts and saved logins (default `~/.config/chancery`)"})
	markdownTable(&b, []string{"Variable", "Sets"}, rows)
	b.WriteString(configurationSections)
	return b.String()
}

// limitsTable lists the limits that the API puts on requests.
func limitsTable(t *testing.T) string {
	var b strings.Builder
	var rows [][]string
	for _, l := range constants(t, "../../../../transport/wire/limits.go") {
		rows = append(rows, []string{inCode(l.name), l.value, sentence(l.text)})
	}
	markdownTable(&b, []string{"SDK constant", "Limit", "Applies to"}, rows)
	return b.String()
}

type constant struct{ name, value, text string }

// constants reads the constants of a file with their comments.
func constants(t *testing.T, path string) (out []constant) {
	t.Helper()
	source, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range file.Decls {
		group, ok := d.(*ast.GenDecl)
		if !ok || group.Tok != token.CONST {
			continue
		}
		for _, s := range group.Specs {
			spec := s.(*ast.ValueSpec)
			value := string(source[spec.Values[0].Pos()-file.FileStart : spec.Values[0].End()-file.FileStart])
			for _, unit := range [][2]string{{" << 10", " KiB"}, {" << 20", " MiB"}, {" * time.Second", " s"}, {"time.Minute", "1 min"}} {
				value = strings.Replace(value, unit[0], unit[1], 1)
			}
			out = append(out, constant{spec.Names[0].Name, value, strings.TrimSpace(spec.Comment.Text())})
		}
	}
	return out
}
