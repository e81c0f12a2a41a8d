//go:build clients

package verifiers

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// start runs a server of somebody else until the test ends, with what it says in a file.
func (f *fixture) start(t *testing.T, cmd *exec.Cmd) *os.Process {
	t.Helper()
	log, err := os.CreateTemp(f.files, "server-*.log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // the server has its own
	cmd.Stdout, cmd.Stderr = log, log
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Setpgid = true // servers have children of their own
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v (scripts/test/deps-clients installs it)", err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // it may have ended by itself
		_ = cmd.Wait()                                      // killed: that is its error
		if b, err := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s: %v\n%s", cmd.Args[:min(2, len(cmd.Args))], err, b)
		}
	})
	return cmd.Process
}

// write makes a file beside the certificates.
func (f *fixture) write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(f.files, name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// get asks a server as the holder of a client certificate.
func (f *fixture) get(port int, holder string) error {
	pair, err := tls.LoadX509KeyPair(f.file(holder+".pem"), f.file(holder+".key"))
	if err != nil {
		return err
	}
	root, err := os.ReadFile(f.file("root.pem"))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	web := &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}}}
	resp, err := web.Get("https://" + net.JoinHostPort(serverName, strconv.Itoa(port)) + "/")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, b)
	}
	return err
}

// judges wants a web server to accept the good client and to refuse the revoked one.
func (f *fixture) judges(t *testing.T, port int) {
	t.Helper()
	eventually(t, func() error { return f.get(port, "good") })
	err := f.get(port, "revoked")
	if err == nil {
		t.Error("the revoked client was let in")
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("the server has gone: %v", err)
	}
	t.Logf("refused: %v", err)
	if err := f.get(port, "good"); err != nil {
		t.Errorf("the good client, again: %v", err)
	}
}

func (f *fixture) nginx(t *testing.T, port int, lines string) *os.Process {
	t.Helper()
	dir := t.TempDir()
	config := "daemon off; pid " + dir + "/pid; error_log stderr info;\nevents {}\nhttp { access_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += kind + "_temp_path " + dir + "/" + kind + ";\n"
	}
	config += fmt.Sprintf("server { listen 127.0.0.1:%d ssl;\n%s\nlocation / { return 200 ok; } } }\n", port, lines)
	return f.start(t, exec.Command("/usr/sbin/nginx", "-p", dir, "-c", f.write(t, fmt.Sprintf("nginx-%d.conf", port), config)))
}

func (f *fixture) testNginx(t *testing.T) {
	stapling := f.section(t, "nginx with OCSP").block("nginx", 0)
	own := strings.Join(strings.SplitAfter(stapling, "\n")[:2], "") // certificate and key
	t.Run("stapling", func(t *testing.T) {
		good, revoked := freePort(t, "127.0.0.1"), freePort(t, "127.0.0.1")
		f.nginx(t, good, stapling)
		f.nginx(t, revoked, strings.ReplaceAll(stapling, "/server.", "/revoked-server."))
		ask := func(port int) error {
			out, err := exec.Command("curl", "-sS", "--cert-status", "--cacert", f.file("root.pem"), fmt.Sprintf("https://%s:%d/", serverName, port)).CombinedOutput()
			if err != nil {
				return fmt.Errorf("curl: %w: %s", err, out)
			}
			return nil
		}
		eventually(t, func() error { // retries only until nginx listens: a later connection has a staple
			err := ask(good)
			if err == nil {
				return errors.New("the first connection had a staple")
			}
			if strings.Contains(err.Error(), "No OCSP response") {
				return nil
			}
			return err
		})
		eventually(t, func() error { return ask(good) }) // nginx fetches the answer behind the first handshake
		for range 3 {
			if err := ask(revoked); err == nil {
				t.Error("the revoked server has an answer that curl takes")
			}
			time.Sleep(200 * time.Millisecond)
		}
	})
	for name, recipe := range recipes(f.recipe(t, "nginx").block("nginx", 0), f.section(t, "nginx with OCSP").block("nginx", 1)) {
		t.Run(name, func(t *testing.T) {
			port := freePort(t, "127.0.0.1")
			f.nginx(t, port, own+recipe)
			f.judges(t, port)
		})
	}
}

// recipes returns a server's configuration without and with OCSP. The latter gets outdated CRLs,
// so that only OCSP can reject the revoked client.
func recipes(crl, ocsp string) map[string]string {
	return map[string]string{"CRL": crl, "OCSP": strings.ReplaceAll(crl, "/crls.pem", "/old-crls.pem") + ocsp}
}

func (f *fixture) testApache(t *testing.T) {
	for name, recipe := range recipes(f.section(t, "Apache").block("apache", 0), f.section(t, "Apache").block("apache", 1)) {
		t.Run(name, func(t *testing.T) {
			port := freePort(t, "127.0.0.1")
			f.apache(t, port, recipe)
			f.judges(t, port)
		})
	}
}

func (f *fixture) apache(t *testing.T, port int, recipe string) *os.Process {
	dir := t.TempDir()
	config := fmt.Sprintf("ServerRoot %s\nServerName %s\nPidFile pid\nDefaultRuntimeDir %[1]s\nErrorLog /dev/stderr\nMutex file:%[1]s default\nListen 127.0.0.1:%[3]d\n", dir, serverName, port)
	for _, m := range []string{"mpm_event", "authz_core", "ssl", "dir"} {
		config += fmt.Sprintf("LoadModule %s_module /usr/lib/apache2/modules/mod_%[1]s.so\n", m)
	}
	config += fmt.Sprintf("DocumentRoot %s\nSSLEngine on\nSSLCertificateFile %s\nSSLCertificateKeyFile %s\n", f.files, f.file("server.pem"), f.file("server.key"))
	return f.start(t, exec.Command("/usr/sbin/apache2", "-DFOREGROUND", "-f", f.write(t, fmt.Sprintf("apache-%d.conf", port), config+recipe)))
}

func (f *fixture) testHAProxy(t *testing.T) {
	port := freePort(t, "127.0.0.1")
	f.haproxy(t, port, f.recipe(t, "HAProxy").block("haproxy", 0))
	f.judges(t, port)
}

func (f *fixture) haproxy(t *testing.T, port int, lines string) *os.Process {
	config := "global\n  maxconn 100\ndefaults\n  mode http\n  timeout connect 5s\n  timeout client 20s\n  timeout server 20s\nfrontend web\n" +
		strings.Replace(lines, "bind :8443", fmt.Sprintf("bind 127.0.0.1:%d", port), 1) +
		"http-request return status 200 content-type text/plain string ok\n"
	return f.start(t, exec.Command("/usr/sbin/haproxy", "-W", "-db", "-f", f.write(t, "haproxy.cfg", config)))
}
