//go:build clients

package verifiers

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
)

// A service is a running server that is configured as in the guide.
type service struct {
	login  protocol
	probe  []string     // flags of consumer run
	reload func() error // nil if the server needs none

	sessionLifetime time.Duration // for which the guide allows resumption
	resumesSessions bool          // and its probe logs in
}

func signal(p *os.Process, sig syscall.Signal) func() error {
	return func() error { return p.Signal(sig) }
}

func handshakeProbe(port int) []string {
	return []string{"--probe", fmt.Sprint("tls://127.0.0.1:", port)}
}

func (f *fixture) loginProbe(port int) []string {
	return []string{"--probe", fmt.Sprintf("https://127.0.0.1:%d/", port), "--probe-keys", f.file("keys")}
}

// commandProbe logs in with a client command, and the keys of the leaked and the valid certificate.
func (f *fixture) commandProbe(command string) []string {
	return []string{"--probe-exec", "cd $CHANCERY_TEST && " + command, "--probe-keys", f.file("keys")}
}

var services = map[string]func(t *testing.T, f *fixture, port int) service{
	"nginx": func(t *testing.T, f *fixture, port int) service {
		p := f.nginx(t, port, f.section(t, "nginx with OCSP").block("nginx", 0)+f.recipe(t, "nginx").block("nginx", 0))
		return service{login: httpGet("/"), probe: f.loginProbe(port), reload: signal(p, syscall.SIGHUP)}
	},
	"apache": func(t *testing.T, f *fixture, port int) service {
		f.write(t, "index.html", "ok")
		ticketKey := f.write(t, "ticket.key", strings.Repeat("k", 48)) // survives a reload
		p := f.apache(t, port, "SSLSessionTicketKeyFile "+ticketKey+"\n"+f.section(t, "Apache").block("apache", 0))
		return service{login: httpGet("/"), probe: handshakeProbe(port), reload: signal(p, syscall.SIGUSR1)}
	},
	"haproxy": func(t *testing.T, f *fixture, port int) service {
		f.join(t, "both.pem", "server.pem", "server.key")
		ticketKeys := f.write(t, "ticket.keys", strings.Repeat(strings.Repeat("k", 64)+"\n", 3)) // likewise
		p := f.haproxy(t, port, strings.Replace(f.recipe(t, "HAProxy").block("haproxy", 0), "\n", " tls-ticket-keys "+ticketKeys+"\n", 1))
		return service{login: httpGet("/"), probe: handshakeProbe(port), reload: signal(p, syscall.SIGUSR2)}
	},
	"postgresql": func(t *testing.T, f *fixture, port int) service {
		server := f.startPostgreSQL(t, port, f.recipe(t, "PostgreSQL"))
		psql := fmt.Sprintf("psql -Xwc '' 'host=127.0.0.1 port=%d user=alice dbname=postgres sslmode=require sslcert=cert.pem sslkey=key.pem'", port)
		return service{login: postgresLogin, probe: f.commandProbe(psql), reload: signal(server, syscall.SIGHUP)}
	},
	"etcd": func(t *testing.T, f *fixture, port int) service {
		f.startEtcd(t, port, f.recipe(t, "etcd").block("text", 0))
		etcdctl := fmt.Sprintf("etcdctl --endpoints https://%s:%d --cacert %s --command-timeout 1s --cert cert.pem --key key.pem endpoint health",
			serverName, port, f.file("root.pem"))
		return service{login: httpGet("/version"), probe: f.commandProbe(etcdctl)}
	},
	"java": func(t *testing.T, f *fixture, port int) service {
		f.startJava(t, port)
		return service{login: httpGet("/"), probe: f.loginProbe(port), sessionLifetime: time.Second, resumesSessions: true}
	},
	"go": func(t *testing.T, f *fixture, port int) service {
		f.startGo(t, port)
		return service{login: httpGet("/"), probe: handshakeProbe(port)}
	},
	"python": func(t *testing.T, f *fixture, port int) service {
		f.startPython(t, port)
		return service{login: httpGet("/"), probe: handshakeProbe(port)}
	},
	"node": func(t *testing.T, f *fixture, port int) service {
		f.startNode(t, port)
		return service{login: httpGet("/"), probe: f.loginProbe(port), resumesSessions: true}
	},
}

// TestReportAgreesWithServers presents a revoked certificate to each server of the guide, also on
// resumed sessions, and compares the result with the verifier report.
func TestReportAgreesWithServers(t *testing.T) {
	shared := startCluster(t)
	for name, start := range services {
		t.Run(name, func(t *testing.T) {
			c := *shared
			c.t = t
			f := newConsumerFixture(t, &c, name)
			port := freePort(t, "127.0.0.1")
			s := start(t, f, port)
			thief, bystander := f.newHolder(t, "keys/leaked", port, s.login), f.newHolder(t, "keys/control", port, s.login)
			thief.awaitAccepted(t)
			if s.resumesSessions { // the probe needs a session from before the revocation
				eventually(t, func() error { return f.runAgent(t, name, s.probe...) })
			}
			c.until("cert", "revoke", f.file("keys/leaked.pem"), "--reason", "keyCompromise")

			if s.reload != nil {
				eventually(t, func() error {
					if err := f.runAgent(t, name, s.probe...); f.checkCRLs("keys/leaked.pem") == nil {
						return errors.Join(errors.New("the CRL lacks the revocation"), err)
					}
					return nil
				})
				thief.awaitAccepted(t)
				if err := f.checkState(lifecycle.VerifierTrusts); err != nil {
					t.Errorf("before the reload, the server accepts the certificate: %v", err)
				}
				if err := s.reload(); err != nil {
					t.Fatal(err)
				}
			}

			stop := thief.keepSessionsAlive(t.Context())
			eventually(t, func() error {
				return errors.Join(f.runAgent(t, name, s.probe...), f.checkState(lifecycle.VerifierTested))
			})
			time.Sleep(s.sessionLifetime)
			stop()
			if accepted, _ := thief.connect(t.Context()); len(accepted) > 0 {
				t.Errorf("the report says tested, but the server accepts the certificate with %q", accepted)
			}
			bystander.awaitAccepted(t)
		})
	}
}

// newConsumerFixture creates an issuer and its consumer with one name, and installs the CRLs.
func newConsumerFixture(t *testing.T, c *cluster, name string) *fixture {
	f := &fixture{cluster: c, files: publicDir(t)}
	if err := os.Mkdir(f.file("keys"), 0o700); err != nil {
		t.Fatal(err)
	}
	c.until("issuer", "create", name, "--custody", "shared", "--no-escrow", "--owner", "pki@example.com", "--reason", "one service")
	c.until("issuer", "show", name, "--roots", f.file("root.pem"))
	for file, args := range map[string][]string{
		"server":       {"--dns", serverName},
		"keys/leaked":  {"--profile", "client", "--cn", "alice"},
		"keys/control": {"--profile", "client", "--cn", "alice"},
	} {
		c.until(append([]string{"cert", "issue", "--issuer", name, "--out", f.file(file + ".pem"), "--key-out", f.file(file + ".key")}, args...)...)
	}
	c.until("consumer", "register", name, "--key", name, "--expect", "1", "--owner", "ops@example.com", "--out", f.file("enrolment"))
	c.until("consumer", "enrol", name, "--enrolment", f.file("enrolment"), "--out", f.file("token"))
	eventually(t, func() error { return errors.Join(f.runAgent(t, name), f.checkCRLs("keys/leaked.pem")) })
	return f
}

func (f *fixture) runAgent(t *testing.T, consumer string, probe ...string) error {
	c := f.cluster
	cmd := exec.CommandContext(t.Context(), c.program, append([]string{"consumer", "run", consumer, "--once", "--timeout", "5m", "--token-file", f.file("token"),
		"--format", "crl", "--roots", f.file("root.pem"), "--out", f.file("crls.pem")}, probe...)...)
	cmd.Env = append(os.Environ(), "CHANCERY_ADDR="+c.api(1), "CHANCERY_CONFIG_DIR="+c.dir, "CHANCERY_CA="+c.path("admin", "ca.pem"))
	_, err := testcluster.Output(cmd, nil)
	return err
}

// checkState compares the state of the only machine for the leaked certificate.
func (f *fixture) checkState(want lifecycle.VerifierState) error {
	out, err := f.cluster.try("report", "revocations", "--cert", f.file("keys/leaked.pem"), "--verifiers", "-o", "csv")
	if err == nil && !strings.Contains(out, ","+string(want)+",") {
		err = fmt.Errorf("want the state %s, got:\n%s", want, out)
	}
	return err
}
