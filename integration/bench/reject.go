//go:build linux && cgo

package main

import (
	"crypto/ed25519"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"
)

// followingServer is a server that follows the cluster through chancery consumer run.
type followingServer struct {
	name    string
	issue   func(credential string) error
	revoke  func(credential string) []string // arguments of the CLI
	accepts func(credential string) (bool, error)
}

// rejections measures the time from the start of a revoke command until a server rejects a new connection.
func (f *fleet) rejections() error {
	var running servers
	defer running.stop()
	for _, start := range []func(*servers) (followingServer, error){f.startNginx, f.startSSHD} {
		v, err := start(&running)
		if err != nil {
			return err
		}
		if err := v.issue("control"); err != nil {
			return err
		}
		var seconds []float64
		for round := range f.rounds {
			took, err := f.timeRejection(v, fmt.Sprint("revoked", round))
			if err != nil {
				return fmt.Errorf("%s: %w", v.name, err)
			}
			f.say("%s rejects after %s", v.name, took)
			seconds = append(seconds, took.Seconds())
		}
		f.table.atMost("revoke until "+v.name+" rejects: slowest", slices.Max(seconds), 3, "s", fmt.Sprintf("median %.2f s of %d", median(seconds), len(seconds)))
	}
	return nil
}

func (f *fleet) timeRejection(v followingServer, credential string) (time.Duration, error) {
	accepted := func(credential string) error {
		if ok, err := v.accepts(credential); ok || err != nil {
			return err
		}
		return errors.New("a valid certificate is rejected")
	}
	if err := v.issue(credential); err != nil {
		return 0, err
	}
	if err := eventually(f.ctx, func() error { return accepted(credential) }); err != nil {
		return 0, err
	}
	start, revoked := time.Now(), make(chan error, 1)
	go func() { revoked <- f.runCLI(append(v.revoke(credential), "--reason", "keyCompromise")...) }()
	for {
		ok, err := v.accepts(credential)
		took := time.Since(start)
		if !ok && err == nil { // a reload can break a connection, which is no rejection
			return took, errors.Join(<-revoked, eventually(f.ctx, func() error { return accepted("control") }))
		}
		if took > fleetTimeout || f.ctx.Err() != nil {
			return 0, errors.Join(errors.New("the revoked certificate is not rejected"), err, <-revoked)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

const mutualTLSConfig = `daemon off; pid nginx.pid; events {}
http {
	access_log off;
	client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	ssl_certificate web.pem; ssl_certificate_key web.key;
	ssl_verify_client on; ssl_verify_depth 2; ssl_client_certificate root.pem; ssl_crl crls.pem;
	server { listen %s ssl; return 200; }
}`

func (f *fleet) startNginx(running *servers) (followingServer, error) {
	address, err := freeAddress()
	if err != nil {
		return followingServer{}, err
	}
	issue := func(name string, flags ...string) error {
		return f.runCLI(append([]string{"cert", "issue", "--issuer", "corp", "--out", f.file(name + ".pem"), "--key-out", f.file(name + ".key")}, flags...)...)
	}
	if err := errors.Join(
		f.runCLI("issuer", "create", "corp-root", "--root", "--node", "n1", "--owner", "bench@example.com", "--reason", "measure"),
		f.runCLI("issuer", "create", "corp", "--parent", "corp-root", "--owner", "bench@example.com", "--reason", "measure"),
		f.runCLI("issuer", "show", "corp", "--roots", f.file("root.pem")),
		issue("web", "--ip", "127.0.0.1"),
		os.WriteFile(f.file("nginx.conf"), fmt.Appendf(nil, mutualTLSConfig, address), 0o600),
	); err != nil {
		return followingServer{}, err
	}
	if err := f.startConsumer(running, "corp", "crls.pem", "--format", "crl", "--roots", f.file("root.pem"),
		"--exec", fmt.Sprintf("test ! -s '%s' || kill -HUP $(cat '%[1]s')", f.file("nginx.pid"))); err != nil {
		return followingServer{}, err
	}
	web := &http.Client{Timeout: 5 * time.Second}
	roots := f.roots.Clone()
	root, err := os.ReadFile(f.file("root.pem"))
	if err != nil || !roots.AppendCertsFromPEM(root) {
		return followingServer{}, errors.Join(errors.New("cannot read root.pem"), err)
	}
	return followingServer{
		name:   "nginx",
		issue:  func(name string) error { return issue(name, "--profile", "client", "--dns", name+".example.com") },
		revoke: func(name string) []string { return []string{"cert", "revoke", f.file(name + ".pem")} },
		accepts: func(name string) (bool, error) {
			cert, err := tls.LoadX509KeyPair(f.file(name+".pem"), f.file(name+".key"))
			if err != nil {
				return false, err
			}
			web.Transport = &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}}}
			resp, err := web.Get("https://" + address)
			if err != nil {
				return false, err
			}
			return resp.StatusCode == http.StatusOK, resp.Body.Close()
		},
	}, running.start(exec.Command(sbin("nginx"), "-p", f.file(""), "-c", "nginx.conf", "-e", "stderr"))
}

func (f *fleet) startSSHD(running *servers) (followingServer, error) {
	address, addressErr := freeAddress()
	me, userErr := user.Current()
	_, hostKey, keyErr := ed25519.GenerateKey(nil)
	if err := errors.Join(addressErr, userErr, keyErr); err != nil {
		return followingServer{}, err
	}
	host, signerErr := ssh.NewSignerFromKey(hostKey)
	block, marshalErr := ssh.MarshalPrivateKey(hostKey, "")
	if err := errors.Join(signerErr, marshalErr); err != nil {
		return followingServer{}, err
	}
	if os.Geteuid() == 0 {
		if err := os.MkdirAll("/run/sshd", 0o755); err != nil { // its privilege separation directory
			return followingServer{}, err
		}
	}
	if err := errors.Join(
		os.WriteFile(f.file("host"), pem.EncodeToMemory(block), 0o600),
		os.WriteFile(f.file("logins.toml"), fmt.Appendf(nil, "usage = [\"ssh-login\"]\nnames = [{ requester = \"admin\", logins = [%q] }]\n", me.Username), 0o600),
		f.runCLI("profile", "set", "ssh-login", "--file", f.file("logins.toml")),
		f.runCLI("key", "create", "people", "--purpose", "ssh", "--custody", "shared", "--no-escrow", "--owner", "bench@example.com", "--reason", "measure"),
	); err != nil {
		return followingServer{}, err
	}
	if err := f.startConsumer(running, "people", "people.pub", "--format", "ssh", "--revoked-out", f.file("people.krl")); err != nil {
		return followingServer{}, err
	}
	logins := map[string]ssh.Signer{}
	return followingServer{
			name:   "sshd",
			issue:  func(name string) (err error) { logins[name], err = f.issueSSH(name, me.Username); return err },
			revoke: func(name string) []string { return []string{"ssh", "revoke", f.file(name + "-cert.pub")} },
			accepts: func(name string) (bool, error) {
				conn, err := ssh.Dial("tcp", address, &ssh.ClientConfig{User: me.Username, Auth: []ssh.AuthMethod{ssh.PublicKeys(logins[name])},
					HostKeyCallback: ssh.FixedHostKey(host.PublicKey()), Timeout: 5 * time.Second})
				if err == nil {
					return true, conn.Close()
				}
				if strings.Contains(err.Error(), "unable to authenticate") { // x/crypto has no type for it
					return false, nil
				}
				return false, err
			},
		}, running.start(exec.Command(sbin("sshd"), "-D", "-e", "-f", os.DevNull, "-h", f.file("host"), "-o", "ListenAddress="+address, "-o", "LogLevel=QUIET",
			"-o", "PidFile=none", "-o", "AuthorizedKeysFile=none", "-o", "AuthenticationMethods=publickey", "-o", "ForceCommand=true", "-o", "DisableForwarding=yes",
			"-o", "TrustedUserCAKeys="+f.file("people.pub"), "-o", "RevokedKeys="+f.file("people.krl")))
}

func (f *fleet) issueSSH(name, login string) (ssh.Signer, error) {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	key, err := ssh.NewSignerFromKey(private)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.WriteFile(f.file(name+".pub"), ssh.MarshalAuthorizedKey(key.PublicKey()), 0o600),
		f.runCLI("ssh", "sign", "people", "--public-key", f.file(name+".pub"), "--login", login)); err != nil {
		return nil, err
	}
	line, err := os.ReadFile(f.file(name + "-cert.pub"))
	if err != nil {
		return nil, err
	}
	parsed, _, _, _, err := ssh.ParseAuthorizedKey(line)
	cert, ok := parsed.(*ssh.Certificate)
	if !ok {
		return nil, errors.Join(errors.New("ssh sign wrote no certificate"), err)
	}
	return ssh.NewCertSigner(cert, key)
}

// startConsumer registers a consumer of key, runs its agent with the default timing, and waits for the file out.
func (f *fleet) startConsumer(running *servers, key, out string, flags ...string) error {
	name := key + "-verifier"
	enrolment, token := f.file(name+".enrolment"), f.file(name+".token")
	if err := errors.Join(f.runCLI("consumer", "register", name, "--key", key, "--owner", "bench@example.com", "--out", enrolment),
		f.runCLI("consumer", "enrol", name, "--enrolment", enrolment, "--out", token)); err != nil {
		return err
	}
	agent := exec.Command(f.cli, append([]string{"consumer", "run", name, "--token-file", token, "--out", f.file(out)}, flags...)...)
	agent.Env = []string{"HOME=" + f.file(name), "PATH=" + os.Getenv("PATH"), "CHANCERY_CA=" + f.file("ca.pem"),
		"CHANCERY_ADDR=" + f.api(2).address, "CHANCERY_PUBLIC=" + f.public(2).address}
	if !f.verbose {
		agent.Stderr = io.Discard
	}
	if err := running.start(agent); err != nil {
		return err
	}
	return eventually(f.ctx, func() error { _, err := os.Stat(f.file(out)); return err })
}

// servers are child processes that run until they are stopped.
type servers []*exec.Cmd

func (s *servers) start(cmd *exec.Cmd) error {
	if cmd.Stderr == nil {
		cmd.Stderr = os.Stderr
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s (make deps installs it): %w", cmd.Path, err)
	}
	*s = append(*s, cmd)
	return nil
}

func (s *servers) stop() {
	for _, cmd := range *s {
		_, _ = cmd.Process.Signal(syscall.SIGTERM), cmd.Wait() // it may have exited
	}
}

// sbin finds a server, whose directory is not in a Debian user's PATH.
func sbin(name string) string {
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	return "/usr/sbin/" + name
}

func freeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}
