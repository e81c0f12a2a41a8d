//go:build clients

package verifiers

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A recipe is a section of the verifier guide, with what the test needs to run its server.
type recipe struct {
	heading  string
	consumer string
	key      string // that it verifies
	port     string // in the guide
	file     string // that the server needs from the agent

	// revocationSetting is the text in the configuration that makes the server check revocations.
	// withoutSetting replaces it.
	revocationSetting, withoutSetting string

	// reloadSignal is what Debian's unit sends for systemctl reload, if the recipe uses that.
	reloadSignal string

	start func(t *testing.T, m *machine) *os.Process
	// prepare creates the accounts, once the server runs. It is retried, and may be nil.
	prepare func(m *machine) error
	// login uses the service with its own client, and needs the privileges of a real user.
	login func(m *machine, c credential) error
}

var guideRecipes = []recipe{
	{
		heading: "nginx", consumer: "nginx", key: x509CA, port: "8443", file: "crls.pem",
		revocationSetting: "ssl_crl", withoutSetting: "# ssl_crl", reloadSignal: "HUP",
		start: func(t *testing.T, m *machine) *os.Process {
			own := fmt.Sprintf("ssl_certificate %s; ssl_certificate_key %s;\n", m.file("server.pem"), m.file("server.key"))
			return m.nginx(t, m.port, own+m.page.block("nginx", 0))
		},
		login: curlLogin,
	},
	{
		heading: "HAProxy", consumer: "haproxy", key: x509CA, port: "8443", file: "crls.pem",
		revocationSetting: "crl-file", withoutSetting: "# crl-file", reloadSignal: "USR2",
		start: func(t *testing.T, m *machine) *os.Process {
			m.join(t, "both.pem", "server.pem", "server.key")
			return m.haproxy(t, m.port, strings.Replace(m.page.block("haproxy", 0), "bind :", "bind 127.0.0.1:", 1))
		},
		login: curlLogin,
	},
	{
		heading: "sshd", consumer: "sshd", key: sshCA, port: "22", file: "people.krl",
		revocationSetting: "RevokedKeys", withoutSetting: "# RevokedKeys",
		start: startSSHD,
		login: func(m *machine, c credential) error {
			return m.expect("ok", "ssh", "-n", "-F", "/dev/null", "-i", c.key, "-p", fmt.Sprint(m.port), "-o", "BatchMode=yes", "-o", "IdentitiesOnly=yes",
				"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-o", "KexAlgorithms=curve25519-sha256", c.name+"@127.0.0.1", "echo ok")
		},
	},
	{
		heading: "PostgreSQL", consumer: "postgresql", key: x509CA, port: "5432", file: "crls.pem",
		revocationSetting: "ssl_crl_file", withoutSetting: "# ssl_crl_file", reloadSignal: "HUP",
		start: func(t *testing.T, m *machine) *os.Process { return m.startPostgreSQL(t, m.port, m.page) },
		prepare: func(m *machine) error {
			return psql(m, m.admin, m.page.block("sql", 0)+"SELECT 'ok'")
		},
		login: func(m *machine, c credential) error { return psql(m, c, "SELECT 'ok'") },
	},
	{
		heading: "MariaDB", consumer: "mariadb", key: x509CA, port: "3306", file: "crls.pem",
		revocationSetting: "ssl_crl", withoutSetting: "# ssl_crl",
		start: startMariaDB,
		prepare: func(m *machine) error {
			return m.expect("", "mariadb", "-e", m.page.block("sql", 0)+
				"CREATE DATABASE app; CREATE USER alice@'127.0.0.1' REQUIRE SUBJECT '/CN=alice'; GRANT ALL ON app.* TO alice@'127.0.0.1'")
		},
		login: func(m *machine, c credential) error {
			return m.expect("ok", "mariadb", "--no-defaults", "-h", "127.0.0.1", "-P", fmt.Sprint(m.port), "-u", c.name,
				"--ssl-cert", c.file, "--ssl-key", c.key, "--skip-ssl-verify-server-cert", "-e", "SELECT 'ok'", "app")
		},
	},
	{
		heading: "OpenVPN", consumer: "openvpn", key: x509CA, port: "1194", file: "crls.pem",
		revocationSetting: "crl-verify", withoutSetting: "# crl-verify",
		start: startOpenVPN,
		login: openVPNLogin,
	},
	{
		heading: "etcd", consumer: "etcd", key: x509CA, port: "2379", file: "crls.pem",
		revocationSetting: "--client-crl-file", withoutSetting: "--name", // which takes any value
		start: func(t *testing.T, m *machine) *os.Process { return m.startEtcd(t, m.port, m.page.block("text", 0)) },
		prepare: func(m *machine) error {
			if err := etcdctl(m, m.admin, "endpoint", "health"); err != nil {
				return err
			}
			var errs []error
			for _, user := range []string{"root", "alice"} {
				errs = append(errs, etcdctl(m, m.admin, "user", "add", user, "--no-password"), etcdctl(m, m.admin, "user", "grant-role", user, "root"))
			}
			return errors.Join(append(errs, etcdctl(m, m.admin, "auth", "enable"))...)
		},
		login: func(m *machine, c credential) error { return etcdctl(m, c, "get", "greeting") },
	},
	{
		heading: "A JWT service", consumer: "api", key: jwtKey, port: "9001", file: "jwks.json",
		revocationSetting: `").read_text()`, withoutSetting: `.first").read_text()`,
		start: startJWTService,
		login: func(m *machine, c credential) error {
			token, err := os.ReadFile(c.file)
			if err != nil {
				return err
			}
			return m.expect("ok", "curl", "-fsS", "--noproxy", "*", "--oauth2-bearer", strings.TrimSpace(string(token)), fmt.Sprintf("http://127.0.0.1:%d/", m.port))
		},
	},
}

func curlLogin(m *machine, c credential) error {
	return m.expect("ok", "curl", "-fsS", "--noproxy", "*", "--cacert", m.file("root.pem"), "--cert", c.file, "--key", c.key, fmt.Sprintf("https://%s:%d/", serverName, m.port))
}

// openVPNLogin connects from an address of its own, as a real client does. The server would mistake it for
// an earlier client that had the same address and port.
func openVPNLogin(m *machine, c credential) error {
	n := m.connections.Add(1)
	local := fmt.Sprintf("127.255.%d.%d", n/250, 1+n%250)
	const connected = "Initialization Sequence Completed"
	return m.expect(connected, "sh", "-c", `openvpn --writepid "$0" "$@" | { grep -m 1 '`+connected+`' && kill "$(cat "$0")"; }`, m.file(local+".pid"),
		"--client", "--dev", "null", "--local", local, "--lport", "0", "--remote", "127.0.0.1", fmt.Sprint(m.port),
		"--ca", m.file("root.pem"), "--cert", c.file, "--key", c.key, "--hand-window", "20", "--remap-usr1", "SIGTERM")
}

func psql(m *machine, c credential, statement string) error {
	return m.expect("ok", "psql", "-XwAtc", statement, fmt.Sprintf("host=%s port=%d user=%s dbname=template1 sslmode=verify-full sslrootcert=%s sslcert=%s sslkey=%s",
		serverName, m.port, c.name, m.file("root.pem"), c.file, c.key))
}

func etcdctl(m *machine, c credential, args ...string) error {
	return m.expect("", "etcdctl", append([]string{"--endpoints", fmt.Sprintf("https://%s:%d", serverName, m.port), "--cacert", m.file("root.pem"),
		"--cert", c.file, "--key", c.key, "--dial-timeout", "20s", "--command-timeout", "20s"}, args...)...)
}

func (f *fixture) startEtcd(t *testing.T, port int, flags string) *os.Process {
	clients, peers := fmt.Sprint("https://127.0.0.1:", port), fmt.Sprint("http://127.0.0.1:", port+1)
	args := append(strings.Fields(flags), "--name", "default", "--data-dir", t.TempDir(), "--listen-client-urls", clients, "--advertise-client-urls", clients,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers)
	return f.start(t, exec.Command("etcd", args...))
}

// startSSHD gives sshd its own accounts, in a mount namespace.
func startSSHD(t *testing.T, m *machine) *os.Process {
	useradd := strings.Replace(m.page.block("sh", 1), "sudo useradd", `useradd --prefix "$PWD"`, 1)
	m.shell(t, `mkdir etc && cp /etc/passwd /etc/group etc && touch etc/shadow
useradd --prefix "$PWD" --shell /bin/sh --password '*' alice
ssh-keygen -q -t ed25519 -N '' -f host
`+useradd)
	config := m.write(t, "sshd_config", m.page.block("sshd_config", 0)+
		fmt.Sprintf("ListenAddress 127.0.0.1:%d\nHostKey %s\nPidFile none\nAuthorizedKeysFile none\n", m.port, m.file("host")))
	return m.start(t, m.command("unshare", "--mount", "sh", "-ec", `mount --bind etc/passwd /etc/passwd; mount --bind etc/shadow /etc/shadow
mount -t tmpfs tmpfs /run; mkdir /run/sshd; exec /usr/sbin/sshd -Def "$0"`, config))
}

func startMariaDB(t *testing.T, m *machine) *os.Process {
	socket := filepath.Join(t.TempDir(), "s")
	m.write(t, ".my.cnf", "[client]\nsocket = "+socket+"\n")
	config := m.write(t, "my.cnf", m.page.block("cnf", 0)+fmt.Sprintf(
		"user = root\ndatadir = %s\nsocket = %s\nbind_address = 127.0.0.1\nport = %d\ninnodb_log_file_size = 4M\n", m.file("data"), socket, m.port))
	m.shell(t, `mariadb-install-db --no-defaults --user=root --datadir="$PWD/data" --skip-test-db --innodb-log-file-size=4M`)
	return m.start(t, m.command("mariadbd", "--defaults-file="+config))
}

// startOpenVPN runs a server whose network device has no address, and so carries no traffic.
func startOpenVPN(t *testing.T, m *machine) *os.Process {
	m.shell(t, "mkdir clients\n"+strings.Replace(m.page.block("sh", 0), "sudo ", "", 1))
	config := m.write(t, "openvpn.conf", m.page.block("openvpn", 0)+fmt.Sprintf(
		"mode server\ntls-server\ndev tun\nlocal 127.0.0.1\nport %d\ndh none\ncert server.pem\nkey server.key\nduplicate-cn\nkeepalive 10 30\n", m.port))
	return m.start(t, m.command("openvpn", "--config", config))
}

// startJWTService runs a service whose 401s all look alike.
func startJWTService(t *testing.T, m *machine) *os.Process {
	m.join(t, "jwks.json.first", "jwks.json")
	return m.start(t, m.command("/usr/bin/python3", "-c", "import http.server, jwt, pathlib\n"+m.page.block("python", 0)+fmt.Sprintf(`
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            authenticate(self.headers.get("Authorization", "").removeprefix("Bearer "), self.path)
            status, body = 200, b"ok"
        except (jwt.PyJWTError, KeyError):
            status, body = 401, b""
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)
    def log_message(self, *args):
        pass
http.server.ThreadingHTTPServer(("127.0.0.1", %d), Handler).serve_forever()
`, m.port)))
}
