//go:build clients && linux

package failover

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// balancerConfig has HAProxy frontends for the API port, from 8000, and the public port, from 9000.
// Port 0 is round robin. Ports 1 to 3 hash the source address over each rotation of the nodes, so
// one of them sticks to the replacement. Ports 11 to 13 add the health check to those.
func balancerConfig(nodes ...int) string {
	var b strings.Builder
	b.WriteString("global\n maxconn 200\n nbthread 1\ndefaults\n mode tcp\n timeout connect 2s\n timeout client 70s\n timeout server 70s\n")
	frontend := func(offset int, balance, check string, nodes []int) {
		for base, port := range map[int]int{8000: 7600, 9000: 7601} {
			fmt.Fprintf(&b, "listen port%[1]d\n bind 127.0.0.1:%[1]d\n balance %s\n option httpchk GET %s\n", base+offset, balance, check)
			for _, n := range nodes {
				fmt.Fprintf(&b, " server n%d %s:%d check port 7601 inter 2s\n", n, ip(n), port)
			}
		}
	}
	frontend(0, "roundrobin", "/readyz", nodes)
	for i := range nodes {
		frontend(1+i, "source", "/readyz", slices.Concat(nodes[i:], nodes[:i]))
		frontend(11+i, "source", "/readyz?for=traffic", slices.Concat(nodes[i:], nodes[:i]))
	}
	return b.String()
}

// TestLoadBalancer puts HAProxy in front of two nodes and a replacement, which may not sign for a
// day and holds no shared key. The clients cannot reach the nodes' advertised addresses.
func TestLoadBalancer(t *testing.T) {
	c := newCluster(t)
	c.hidden, c.config = true, "[tls]\nhosts = ['127.0.0.1']\n"
	c.initialize()
	c.join(2, "--voter", "--signer")
	c.join(3, "--voter", "--signer")
	c.admin("cluster", "ca", "--out", "admin/ca.pem")
	c.admin(append([]string{"key", "create", "ci", "--purpose", "artifact"}, ownerFlags...)...)
	c.admin(append([]string{"key", "create", "web", "--purpose", "token"}, ownerFlags...)...)
	c.admin(append([]string{"key", "create", "hosts", "--purpose", "ssh"}, ownerFlags...)...)
	c.admin(append([]string{"key", "create", "shared", "--purpose", "artifact", "--custody", "shared", "--no-escrow", "--node", "n1,n2"}, ownerFlags...)...)
	c.admin(append([]string{"issuer", "create", "corp", "--custody", "shared", "--no-escrow", "--node", "n1,n2", "--permit-dns", "corp.test"}, ownerFlags...)...)
	c.write("web.toml", "usage = ['digitalSignature']\nextended_usage = ['serverAuth']\ndefault_validity = '24h'\nmax_validity = '7d'\n[[names]]\nrequester = 'bot'\ndns = ['*.corp.test']\n")
	c.admin("profile", "set", "web", "--file", "web.toml")
	c.admin("issuer", "set", "corp", "--acme", "web")
	c.admin("principal", "add", "bot", "--role", "signer")
	c.admin("acme", "bind", "bot", "--issuer", "corp", "--uses", "20", "--out", "bot.eab")
	c.admin("token", "create", "bot", "--out", "bot.token")
	c.admin("cert", "issue", "--issuer", "corp", "--dns", "db.corp.test", "--out", "db.pem", "--key-out", "db.key")
	c.must(c.command("", "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "id"))
	c.write("bot.header", "Authorization: Bearer "+strings.TrimSpace(c.read("bot.token")))
	c.replace(3, 4)
	c.admin("cluster", "ca", "--out", "admin/ca.pem")
	c.admin("cluster", "set", "signed_changes=required")

	c.write("haproxy.cfg", balancerConfig(1, 2, 4))
	c.background("haproxy", c.command("", "haproxy", "-db", "-f", "haproxy.cfg"))
	reaches := func(offset int) string {
		out, _ := run(c.command("", "curl", "-sSf", fmt.Sprintf("http://127.0.0.1:%d/livez", 9000+offset))) // "" until HAProxy listens
		return out
	}
	sticky := 0
	c.eventually("a sticky frontend reaches the replacement", func() error {
		for sticky = 1; sticky <= 3; sticky++ {
			if strings.Contains(reaches(sticky), `"n4"`) {
				return nil
			}
		}
		return errors.New("none does")
	})
	c.eventually("the health check excludes the replacement", func() error {
		if strings.Contains(reaches(10+sticky), `"n4"`) {
			return errors.New("it does not")
		}
		return nil
	})

	const tries = 6
	for _, lb := range []struct {
		name   string
		offset int
	}{{"round robin", 0}, {"sticky", sticky}, {"sticky, for=traffic", 10 + sticky}} {
		for _, client := range c.balancedClients(lb.offset) {
			failed, last := 0, error(nil)
			for range tries {
				if err := client.try(); err != nil {
					failed, last = failed+1, err
				}
			}
			want := 0
			if lb.offset < 10 {
				want = client.failures(lb.offset == 0, tries)
			}
			t.Logf("%-20s %-40s %d of %d failed", lb.name, client.name, failed, tries)
			if failed != want {
				t.Errorf("%s, %s: got %d failures, want %d: %v", lb.name, client.name, failed, want, last)
			}
		}
	}

	// One signer is down.
	c.stop[2]()
	for _, client := range c.balancedClients(sticky) {
		if client.failures(false, 1) == 0 && !strings.HasPrefix(client.name, "lego") {
			c.eventually(client.name, client.try) // n2 may have been the leader
		}
	}

	// The last node passes the health check.
	c.stop[1]()
	c.eventually("n4 is ready", func() error {
		_, err := run(c.command("", "curl", "-sSf", "http://"+ip(4)+":7601/readyz?for=traffic"))
		return err
	})
}

// manualConfig returns the manual's HAProxy example, with the addresses of the test's nodes.
func (c *cluster) manualConfig() string {
	page, err := os.ReadFile("../../docs/operations/network.md")
	if err != nil {
		c.Fatal(err)
	}
	_, config, _ := strings.Cut(string(page), "```haproxy\n")
	config, _, _ = strings.Cut(config, "```")
	addresses := strings.NewReplacer("bind :", "bind 127.0.0.1:", "mode tcp", "mode tcp\n    balance roundrobin", "n1.example.com", ip(1), "n2.example.com", ip(2), "n3.example.com", ip(3))
	return "global\n maxconn 200\n nbthread 1\n" + addresses.Replace(config)
}

// TestManualsLoadBalancer runs the manual's example with a node that cannot sign, and without a quorum.
func TestManualsLoadBalancer(t *testing.T) {
	c := newCluster(t)
	c.initialize()
	c.join(2, "--voter", "--signer")
	c.join(3, "--voter", "--signer")
	c.write("haproxy.cfg", c.manualConfig())
	c.background("haproxy", c.command("", "haproxy", "-db", "-f", "haproxy.cfg"))
	const api, public = "https://127.0.0.1:7600/livez", "http://127.0.0.1:7601/livez"
	leadsTo := func(url string, want ...string) error {
		reached := map[string]bool{}
		for range 6 {
			out, err := run(c.command("", "curl", "-sSfk", "--max-time", "2", url))
			var health wire.Health
			if err := cmp.Or(err, json.Unmarshal([]byte(out), &health)); err != nil {
				return err
			}
			reached[health.Node] = true
		}
		got := slices.Sorted(maps.Keys(reached))
		return failIf(!slices.Equal(got, want), fmt.Sprintf("%s leads to %v", url, got))
	}
	c.eventually("all nodes are in the pools", func() error {
		return cmp.Or(leadsTo(api, "n1", "n2", "n3"), leadsTo(public, "n1", "n2", "n3"))
	})

	c.admin("node", "drain", "n3")
	c.eventually("a node that cannot sign leaves the API's pool", func() error {
		return cmp.Or(leadsTo(api, "n1", "n2"), leadsTo(public, "n1", "n2", "n3"))
	})

	c.stop[1]()
	c.stop[2]()
	c.eventually("n3 notices that the quorum is lost", func() error {
		_, err := run(c.command("", "curl", "-sSf", "http://"+ip(3)+":7601/readyz?for=fresh"))
		return failIf(err == nil, "it is still fresh")
	})
	c.eventually("the fallback pools serve without a quorum", func() error {
		return cmp.Or(failIf(!strings.Contains(c.read("haproxy.log"), "'chancery-public' has no server available"), "the main pool is not empty"),
			leadsTo(api, "n3"), leadsTo(public, "n3"))
	})
}

type balancedClient struct {
	name string
	try  func() error
	// failures returns how many tries fail if the balancer sends traffic to the replacement.
	failures func(roundRobin bool, tries int) int
}

func (c *cluster) balancedClients(offset int) []balancedClient {
	addr := fmt.Sprint("127.0.0.1:", 8000+offset)
	cert, token := []string{"--cert", "admin/admin.crt", "--cert-key", "admin/admin.key"}, []string{"--token-file", "bot.token"}
	try := func(cmd func() *exec.Cmd) func() error { return func() error { _, err := run(cmd()); return err } }
	cli := func(credential []string, args ...string) func() error {
		return try(func() *exec.Cmd {
			return c.as("user", slices.Concat([]string{"--addr", addr, "--ca", "admin/ca.pem", "--timeout", "10s"}, credential, args)...)
		})
	}
	curl := func(path, body string, flags ...string) func() error {
		return try(func() *exec.Cmd {
			return c.command("", "curl", append(flags, "-sSf", "--cacert", "admin/ca.pem", "--json", body, "https://"+addr+path)...)
		})
	}
	sdk := func(cfg client.Config) func() error {
		cfg.Addrs, cfg.CAFile = []string{addr}, c.path("admin/ca.pem")
		sdk, err := client.New(cfg)
		if err != nil {
			c.Fatal(err)
		}
		return func() error {
			defer sdk.Close() // each try starts with a new connection
			_, err := sdk.Sign(c.Context(), "ci", wire.SignRequest{Message: []byte("hello")})
			return err
		}
	}
	lego := try(func() *exec.Cmd {
		c.must(c.command("", "rm", "-rf", "lego"))
		return c.command("", "sh", "-ec", fmt.Sprintf(`. ./bot.eab; LEGO_CA_CERTIFICATES=admin/ca.pem lego --path lego --kid="$ACME_EAB_KID" --hmac="$ACME_EAB_HMAC_KEY" \
			 --accept-tos --email web@example.test --eab --server https://127.0.0.1:%d/acme/corp/directory --http -d web.corp.test run`, 9000+offset))
	})
	never := func(bool, int) int { return 0 }
	whenSticky := func(roundRobin bool, tries int) int {
		if roundRobin {
			return 0
		}
		return tries
	}
	atReplacement := func(roundRobin bool, tries int) int { return max(tries/3, whenSticky(roundRobin, tries)) }
	const sign, message = "/v1/keys/ci/sign", `{"message":"aGk="}`
	return []balancedClient{
		{"CLI sign, certificate", cli(cert, "sign", "ci", "--in", "message", "--out", "-"), never},
		{"CLI sign, token", cli(token, "sign", "ci", "--in", "message", "--out", "-"), never},
		{"CLI sign with a shared key, certificate", cli(cert, "sign", "shared", "--in", "message", "--out", "-"), never},
		{"CLI ssh sign, certificate", cli(cert, "ssh", "sign", "hosts", "--public-key", "id.pub", "--host", "db.corp.test"), never},
		{"CLI cert renew", cli(nil, "cert", "renew", "db.pem", "--key-file", "db.key"), never},
		{"CLI signed change, certificate", cli(cert, "token", "create", "bot"), never},
		{"SDK sign, certificate", sdk(client.Config{CertFile: c.path("admin/admin.crt"), KeyFile: c.path("admin/admin.key")}), never},
		{"SDK sign, token", sdk(client.Config{TokenFile: c.path("bot.token")}), never},
		{"curl sign, token", curl(sign, message, "-H", "@bot.header"), never},
		{"curl JWT, token", curl("/v1/keys/web/jwt", `{"claims":{"sub":"bot","aud":"test"}}`, "-H", "@bot.header"), never},
		{"curl sign, certificate", curl(sign, message, "--cert", "admin/admin.crt", "--key", "admin/admin.key"), atReplacement},
		{"curl --retry sign, certificate", curl(sign, message, "--retry", "1", "--cert", "admin/admin.crt", "--key", "admin/admin.key"), whenSticky},
		{"lego", lego, never},
	}
}
