//go:build clients

package verifiers

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// testLanguages runs servers made of the page's lines in Go, Python and JavaScript.
func (f *fixture) testLanguages(t *testing.T) {
	for name, start := range map[string]func(*testing.T, int){"Go": f.startGo, "Python": f.startPython, "Node": f.startNode} {
		t.Run(name, func(t *testing.T) {
			port := freePort(t, "127.0.0.1")
			start(t, port)
			f.judges(t, port)
			f.checkLaterRevocation(t, port)
		})
	}
}

func (f *fixture) startGo(t *testing.T, p int) {
	source := f.write(t, "server.go", fmt.Sprintf(`package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/chancery-project/chancery/client"
)

func main() {
	root, _ := os.ReadFile(%[1]q)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	config, err := serverConfig(roots)
	if err != nil {
		panic(err)
	}
	server := &http.Server{Addr: "127.0.0.1:%[4]d", TLSConfig: config,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "ok") })}
	fmt.Println(server.ListenAndServeTLS(%[2]q, %[3]q))
}

`, f.file("root.pem"), f.file("server.pem"), f.file("server.key"), p)+f.section(t, "A Go server").block("go", 0))
	if out, err := exec.Command("go", "build", "-o", f.file("server"), source).CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	c, server := f.cluster, exec.Command(f.file("server"))
	var api, public []string
	for i := 1; i <= 3; i++ {
		api, public = append(api, c.api(i)), append(public, fmt.Sprintf("%s:%d", nodeName(i), c.port+1))
	}
	server.Env = append(os.Environ(), "CHANCERY_ADDRS="+strings.Join(api, ","), "CHANCERY_PUBLIC="+strings.Join(public, ","),
		"CHANCERY_CA="+c.path("admin", "ca.pem"), "CHANCERY_CONFIG_DIR="+t.TempDir())
	f.start(t, server)
}

func (f *fixture) startPython(t *testing.T, p int) {
	f.start(t, exec.Command("python3", "-c", "import functools, http.server, os, ssl\n"+f.section(t, "Python").block("python", 0)+fmt.Sprintf(`
class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
class Server(http.server.HTTPServer):
    def get_request(self):
        connection, address = super().get_request()
        return wrap(connection), address
Server(("127.0.0.1", %d), Answer).serve_forever()
`, p)))
}

func (f *fixture) startNode(t *testing.T, p int) {
	f.start(t, exec.Command("node", "-e", "const fs = require('fs'), https = require('https');\n"+
		"const app = (request, response) => response.end('ok');\n"+f.section(t, "Node.js").block("js", 0)+
		fmt.Sprintf("server.listen(%d, '127.0.0.1');\n", p)))
}

const javaServer = `import java.io.*;
import java.net.*;
import javax.net.ssl.*;

class Server {
    public static void main(String[] args) throws Exception {
        var listener = (SSLServerSocket) SSLServerSocketFactory.getDefault().createServerSocket(Integer.parseInt(args[0]), 50, InetAddress.getLoopbackAddress());
        listener.setNeedClientAuth(true);
        while (true) {
            try (var socket = listener.accept()) {
                socket.getInputStream().read(new byte[4096]);
                socket.getOutputStream().write("HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n".getBytes());
            } catch (IOException e) {
                System.err.println(e);
            }
        }
    }
}
`

func (f *fixture) startJava(t *testing.T, port int) {
	const password = "for-tests"
	for _, args := range [][]string{
		{"openssl", "pkcs12", "-export", "-in", f.file("server.pem"), "-inkey", f.file("server.key"), "-out", f.file("server.p12"), "-passout", "pass:" + password},
		{"keytool", "-importcert", "-noprompt", "-file", f.file("root.pem"), "-keystore", f.file("root.p12"), "-storepass", password},
	} {
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args[0], err, out)
		}
	}
	args := append(strings.Fields(f.section(t, "Java").block("text", 0)),
		"-Djava.security.properties="+f.write(t, "java.security", "ocsp.enable=true\n"),
		"-Djavax.net.ssl.keyStore="+f.file("server.p12"), "-Djavax.net.ssl.keyStorePassword="+password,
		"-Djavax.net.ssl.trustStore="+f.file("root.p12"), "-Djavax.net.ssl.trustStorePassword="+password,
		f.write(t, "Server.java", javaServer), fmt.Sprint(port))
	f.start(t, exec.CommandContext(t.Context(), "java", args...))
}

// checkLaterRevocation revokes a certificate that a running server has accepted, and only updates crls.pem.
func (f *fixture) checkLaterRevocation(t *testing.T, port int) {
	t.Helper()
	name := fmt.Sprint("client-", port)
	f.cluster.until("cert", "issue", "--addr", f.cluster.api(f.alive), "--issuer", "edge", "--profile", "client", "--cn", "bob",
		"--out", f.file(name+".pem"), "--key-out", f.file(name+".key"))
	eventually(t, func() error { return f.get(port, name) })
	f.cluster.until("cert", "revoke", f.file(name+".pem"), "--reason", "keyCompromise")
	eventually(t, func() error {
		if err := f.fetchLists(t, f.alive); err != nil {
			return err
		}
		if f.get(port, name) == nil {
			return errors.New("the server still accepts the revoked certificate")
		}
		return nil
	})
	if err := f.get(port, "good"); err != nil {
		t.Errorf("the good client, after the revocation: %v", err)
	}
}
