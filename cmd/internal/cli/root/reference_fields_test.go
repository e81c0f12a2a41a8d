//go:build !clientonly && !windows

package root

import (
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
	"github.com/chancery-project/chancery/transport/wire"
)

type documented struct{ name, text string }

// fieldTexts describes the fields of key policies.
var fieldTexts = map[string]string{
	"rotate_every":     "Interval between automatic rotations. 0 disables them, and is the default for singleton and shared keys.",
	"max_age":          "Age at which the active version is reported as overdue. 0 means the value of `rotate_every`.",
	"lead":             "Pre-publication period: how long a new version is in the trust set before it signs.",
	"verify_window":    "How long a deactivated version stays in the trust set. 0 keeps it until you remove it.",
	"jwks_max_age":     "Maximum `Cache-Control` lifetime of the published keys.",
	"max_ttl":          "Maximum lifetime of a JWT or SSH certificate.",
	"destroy_wait":     "Delay between `key destroy` and the erasure of the private keys.",
	"min_ready":        "Number of nodes that must have their key pair ready before a new version can be activated. With 0, Chancery waits for every node to create its key pair; after a timeout, one key pair is enough.",
	"publish":          "Include the public keys in `/.well-known/jwks.json`.",
	"inputs":           "Input types that the key signs, such as `message`, `digest` and `jws`.",
	"types":            "Allowed JWT `typ` headers, or policy OIDs for a timestamp key. The first is the default.",
	"audiences":        "Allowed JWT `aud` claims. An empty list allows any.",
	"issuer":           "Required JWT `iss` claim. It is added if the request omits it.",
	"verify_one_in":    "How often a node verifies its own signature against the key's public key before returning it: 1 checks every signature, and N checks one in N.",
	"strict":           "Record each signature in the cluster's replicated log before returning it to the caller.",
	"approvals":        "Approval rules for this key. If empty, the cluster's rules apply.",
	"allowed_callers":  "Restrict signing to principals that match these names or patterns. They still need a role that can sign.",
	"confirm_activate": "Activate a version only after all required consumers (registered verifiers) confirm that they have loaded its public keys.",
	"confirm_withdraw": "Allow a deactivated version to leave the trust set before `verify_window` ends. It is removed as soon as all required consumers (registered verifiers) confirm that they have dropped its public keys.",
	"destroy_retired":  "When a rotation removes a version from the trust set, wait for `destroy_wait` and then erase the version's private keys.",
	"require":          "Attributes that the HSM must report for each key pair: `non-extractable`, `generated-inside`. The software key store satisfies neither.",
	"hashes":           "Hash functions allowed for submitted digests: `SHA-256`, `SHA-384`, `SHA-512`. An empty list allows all three, or only SHA-256 for PS256. Messages and JWTs always use the hash of the key's algorithm.",
	"after_recovery":   "Set to `sign` to resume signing after a [recovery](../operations/disaster-recovery.md#lost-quorum) without `cluster confirm-recovery`. After a restore from a backup, the key cannot sign until an admin runs that command, regardless of this field.",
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
	"data_dir":                      "Directory for this node's log, state and identity. Each node needs its own directory.",
	"write_ahead":                   "Sync new Raft entries to `raft/log.wal` and copy them to `raft/log.db` later. `false` writes directly to `raft/log.db`, which is slower.",
	"region":                        "Region of this node, such as `eu-west`. The `leader_regions` and `region_urls` settings refer to it.",
	"guard":                         "Location of the [rollback guard](../operations/backups.md#rollback-guard): `token`, `file:DIR` on another volume, or `off`. The guard detects a `data_dir` that was restored from an old copy. By default, it is stored in the PKCS#11 token if the token supports that.",
	"console":                       "Serve the [console](../guides/console.md) on the API listener.",
	"pprof":                         "Serve the Go profiles `profile` (CPU), `heap`, `allocs` and `goroutine` under `/debug/pprof/` on the metrics listener. They contain call stacks and counts, but no memory contents.",
	"listen.api":                    "TLS listener for the command line and API clients.",
	"listen.public":                 "Listener for public keys, CRLs, OCSP, signed key and certificate status responses, and health probes.",
	"listen.node":                   "Listener for Raft and other traffic between nodes.",
	"listen.gossip":                 "TCP and UDP listener for address discovery between nodes.",
	"listen.metrics":                "Plain HTTP listener for `/metrics`, or `off`.",
	"advertise.api":                 "Address at which clients reach `listen.api`.",
	"advertise.public":              "Address at which verifiers reach `listen.public`. It appears in certificates unless the `public_url` cluster setting is set.",
	"advertise.node":                "Address at which other nodes reach `listen.node`.",
	"advertise.gossip":              "Address at which other nodes reach `listen.gossip`.",
	"tls.hosts":                     "Additional DNS names and IP addresses for the node's TLS certificate.",
	"tls.plain_public":              "Disable TLS on the public listener. The listener then serves root certificates and public keys only to loopback clients, unless the `insecure_trust_anchors` cluster setting is on.",
	"tls.browser_cert":              "PEM file with a certificate chain that browsers trust. The API listener presents it to clients that connect to a host name in that certificate.",
	"tls.browser_key":               "Private key for `tls.browser_cert`. Both files are reloaded when they change.",
	"tls.api_min_version":           "Oldest TLS version that the API listener accepts: `1.2` or `1.3`. TLS 1.2 sends client certificates unencrypted.",
	"trusted_proxies.api":           "IP addresses and networks of the [proxies](proxies.md) that may report a client's address to the API listener.",
	"trusted_proxies.api_header":    "How the proxies in `trusted_proxies.api` report a client's address: `x-forwarded-for` or `proxy-protocol`.",
	"trusted_proxies.public":        "IP addresses and networks of the proxies that may report a client's address to the public listener.",
	"trusted_proxies.public_header": "How the proxies in `trusted_proxies.public` report a client's address: `x-forwarded-for` or `proxy-protocol`.",
	"idp.proxy":                     "HTTP proxy for fetching the keys of identity providers, such as `http://proxy.example.com:3128`. `HTTPS_PROXY` is ignored.",
	"idp.no_proxy":                  "Identity provider hosts that bypass `idp.proxy`: IP addresses, or DNS names including their subdomains.",
	"cluster.name":                  "Name of the cluster that `chancery init` creates.",
	"keystore.driver":               "`pkcs11` for an HSM, or `soft` for files encrypted with a key file or passphrase.",
	"keystore.process":              "Where the PKCS#11 module runs. `child` uses a separate process, so that a crash in the module does not stop the node. `inside` uses the node's process.",
	"keystore.module":               "Path to the PKCS#11 module.",
	"keystore.token_label":          "Label of the PKCS#11 token. If several have this label, also set `token_serial`.",
	"keystore.token_serial":         "Serial number of the PKCS#11 token. It can be used instead of the label.",
	"keystore.token_uri":            "RFC 7512 URI of the PKCS#11 token. It may also specify the module and the PIN file.",
	"keystore.pin_file":             "File that contains the PKCS#11 PIN. It must have mode 0600 or be a systemd credential.",
	"keystore.init_args":            "Parameters for `C_Initialize`, if the PKCS#11 module needs any.",
	"keystore.key_file":             "Encryption key for the `soft` driver, from `chancery keystore create-key-file`. It must be outside `data_dir`.",
	"keystore.passphrase_file":      "File with a passphrase to use instead of `key_file`. It must be outside `data_dir`.",
	"keystore.concurrency":          "Maximum number of concurrent key store operations. 0 chooses automatically.",
	"keystore.queue_max":            "Maximum number of queued key store operations; further requests are rejected. 0 derives it from `concurrency`.",
	"keystore.protect_identity":     "Encrypt the node's secrets in `data_dir` with a key from the key store. See [Identity protection](identity-protection.md).",
	"backup.dir":                    "Directory for [backups](../operations/backups.md), outside `data_dir`. If unset, this node writes no backups.",
	"backup.hook":                   "Command to run after a backup, for example to upload it. It runs without a shell, with the new files appended as arguments.",
	"backup.hook_seconds":           "Timeout for the hook, in seconds. A hook that times out is stopped and retried after a minute.",
	"limits.connections":            "Maximum number of connections to each of the API and public listeners. 0 derives it from the open file limit.",
	"limits.requests_per_second":    "Rate limit per principal. 0 means no limit.",
	"limits.anonymous_per_second":   "Rate limit per client address on the public listener. 0 means no limit.",
	"limits.timestamps_per_minute":  "Rate limit for timestamps per client address. Each node also limits the total for all clients to four times this value. 0 means no limit.",
	"limits.acme_accounts_per_hour": "Rate limit for new ACME accounts without external account binding, per client address. The total for all clients is limited to four times this value. Whichever node is the leader enforces both limits, so use the same value on every node. 0 means no limit.",
	"log.format":                    "Format of the server log on stderr: `text` or `json`.",
	"log.level":                     "Minimum log level: `debug`, `info`, `warn` or `error`.",
}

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
			if strings.HasPrefix(name, "advertise.") {
				normal = "the listen address, if it includes a host"
			}
			rows = append(rows, []string{inCode(name), "`CHANCERY_" + strings.ToUpper(strings.ReplaceAll(name, ".", "_")) + "`", configTexts[name], normal})
		}
	}
	walk("", reflect.ValueOf(c))
	var b strings.Builder
	writeParagraph(&b, "# Node configuration")
	writeParagraph(&b, "A node reads `/etc/chancery/chancery.toml`, or the file given by `--config` or "+
		"`CHANCERY_CONFIG`. Environment variables override the file. To validate it, run `chancery "+
		"server --check-config`.")
	writeParagraph(&b, "In the table, `listen.api` means the key `api` in the `[listen]` section. Options that apply "+
		"to all nodes are [cluster settings](settings.md).")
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
		[]string{"`CHANCERY_CONFIG_DIR`", "the directory for contexts and saved logins (default `~/.config/chancery`)"})
	markdownTable(&b, []string{"Variable", "Sets"}, rows)
	return b.String()
}

// portsPage is what a firewall, a load balancer and a client must know.
func portsPage(t *testing.T) string {
	var b strings.Builder
	b.WriteString("# Ports, probes and limits\n\n## Ports\n\n")
	markdownTable(&b, []string{"Port", "Configuration key", "Clients", "Protocol"}, [][]string{
		{"7600", "`listen.api`", "the command line, services that sign, the SDK", "HTTPS, with a client certificate, API token or JWT"},
		{"7601", "`listen.public`", "verifiers, browsers, load balancers", "HTTPS and HTTP, without credentials"},
		{"7602", "`listen.node`", "the other nodes", "mutual TLS with node certificates"},
		{"7603", "`listen.gossip`", "the other nodes", "TCP and UDP, encrypted with the gossip key"},
		{"7604", "`listen.metrics`", "Prometheus (loopback only by default)", "HTTP"}})
	writeParagraph(&b, "The public port accepts TLS 1.2 and 1.3. The API port requires TLS 1.3 unless you set `tls.api_min_version = \"1.2\"`. "+
		"With TLS 1.2, only ECDHE suites with AES-GCM or ChaCha20-Poly1305 are accepted. For load balancers, see [Proxies](proxies.md).")
	writeParagraph(&b, "## Probes")
	writeParagraph(&b, "Health probes are served on the public port and need no credentials. They return 200 on "+
		"success, or 503 with the reason in the body. GET, HEAD and OPTIONS return the same status.")
	markdownTable(&b, []string{"Path", "Meaning of 200"}, [][]string{
		{inCode(wire.PathLive), "The process is running and does not need a restart."},
		{inCode(wire.PathReady), "The node is ready for traffic. The probe fails while the node is catching up with the leader's log. It passes without a quorum, so that CRLs and public keys stay reachable. Without a quorum, a node serves a JWKS or KRL until its cache lifetime ends or the node restarts. After that, it serves them only to clients that accept outdated data by sending the header `Chancery-Consistency: stale`."},
		{inCode(wire.PathReady + "?for=fresh"), "A quorum has recently confirmed the node's state, and the node's clock is accurate."},
		{inCode(wire.PathReady + "?for=sign"), "The node can sign."}})
	b.WriteString("## Limits\n\n")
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
