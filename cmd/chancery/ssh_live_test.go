//go:build extended && !clientonly && !windows

package main

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
)

// TestOpenSSH lets Debian's ssh, sshd and git work with certificates of a cluster: logins and
// signed commits by each node's certificates, through a proxy that spreads requests, and with a
// node killed; a revocation, a rotation, and a host's certificate with its renewal.
func TestOpenSSH(t *testing.T) {
	if os.Getenv("CHANCERY_TEST_NO_SSH") == "1" {
		t.Skip("CHANCERY_TEST_NO_SSH=1")
	}
	t.Parallel()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	s := &sshShell{T: t, dir: t.TempDir(), env: append(os.Environ(), startCluster(t)...)}
	for _, kv := range s.env {
		k, v, _ := strings.Cut(kv, "=")
		switch k {
		case "DEV":
			s.env = append(s.env, "PATH="+filepath.Dir(v)+":"+os.Getenv("PATH")+":/usr/sbin")
		case "CHANCERY_ADDRS":
			s.nodes = strings.Split(v, ",")
		}
	}
	s.env = append(s.env, "ME="+me.Username, "HOME="+s.dir, "SSH_AUTH_SOCK=")
	s.run(`echo '{"lead": "1s"}' > policy
chancery key create people --custody distributed --purpose ssh --owner it@example.com --reason logins --policy policy
chancery key create hosts --custody distributed --purpose ssh --alg EdDSA --owner it@example.com --reason 'host keys'
chancery consumer register servers --owner it@example.com --key people --out enrolment
chancery consumer enrol servers --enrolment enrolment --out token
ssh-keygen -q -t ed25519 -N '' -f id
ssh-keygen -q -t ed25519 -N '' -f host
chancery ssh sign hosts --public-key host.pub --host localhost
chancery key export hosts --format ssh | sed 's/^/@cert-authority localhost /' > known_hosts`)
	s.follow()
	s.serve()

	for i, node := range s.nodes {
		s.run(fmt.Sprintf(`chancery ssh sign people --addr %s --public-key id.pub --login "$ME" --out n%d-cert.pub`, node, i+1))
		s.login(fmt.Sprintf("n%d-cert.pub", i+1))
		s.git(node)
	}
	proxy := spreadAPI(t, s.env)
	for range s.nodes {
		s.run(`chancery ssh sign people --addr ` + proxy + ` --public-key id.pub --login "$ME" --out spread-cert.pub`)
		s.login("spread-cert.pub")
	}
	s.renewHost("spread-cert.pub")
	s.run(counted("people", "admin"))
	s.run(`chancery key rotate people --wait active --timeout 1m
chancery ssh sign people --public-key id.pub --login "$ME" --out next-cert.pub`)
	s.login("next-cert.pub") // by the next version, which the server trusts already

	s.run(`chancery dev kill 1 --dir "$DEV"
chancery ssh sign people --addr ` + proxy + ` --public-key id.pub --login "$ME" --out later-cert.pub`)
	s.login("later-cert.pub")
	s.git(proxy)
	s.login("n1-cert.pub") // by the former version, on a node that is gone

	s.run(`chancery ssh revoke n2-cert.pub
chancery ssh revoke git-cert.pub
until ssh-keygen -Q -f ca.krl n2-cert.pub | grep REVOKED && ssh-keygen -Q -f ca.krl git-cert.pub | grep REVOKED; do sleep 0.1; done`)
	if out, err := s.try(s.sshTo("n2-cert.pub")); err == nil {
		t.Errorf("a revoked certificate opens the account: %s", out)
	}
	s.run("grep 'revoked by file' sshd.log")
	if out, err := s.try("git -C work verify-commit HEAD && git -C work -c gpg.ssh.revocationFile=../ca.krl verify-commit HEAD"); err == nil || !strings.HasSuffix(out, "\nCould not verify signature.\n") {
		t.Errorf("a commit signed by a revoked certificate: %v\n%s", err, out)
	}
	s.refuses()
}

type sshShell struct {
	*testing.T
	dir   string
	env   []string
	nodes []string
	port  int
}

func (s *sshShell) try(script string) (string, error) {
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir, cmd.Env = s.dir, s.env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *sshShell) run(script string) string {
	s.Helper()
	out, err := s.try(script)
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(s.dir, "sshd.log")) // best effort
		s.Fatalf("%s\n%v\n%s\nsshd:\n%s", script, err, out, log[max(0, len(log)-3000):])
	}
	return out
}

// background runs a program until the test ends.
func (s *sshShell) background(log, name string, args ...string) {
	s.Helper()
	path := name
	if found, err := s.try("command -v " + name); err == nil {
		path = strings.TrimSpace(found)
	}
	out, err := os.Create(filepath.Join(s.dir, log))
	if err != nil {
		s.Fatal(err)
	}
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = s.dir, s.env, out, out
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		_ = cmd.Wait() // it was told to end
		_ = out.Close()
	})
}

// follow keeps sshd's two files.
func (s *sshShell) follow() {
	s.Helper()
	s.background("consumer.log", "env", "CHANCERY_CERT=", "CHANCERY_CERT_KEY=", "CHANCERY_TOKEN_FILE=token",
		"chancery", "consumer", "run", "servers", "--instance", "web-1", "--format", "ssh", "--out", "ca", "--every", "200ms")
	s.run("until test -s ca && test -s ca.krl; do sleep 0.1; done")
}

// serve starts sshd on loopback. As root it wants a directory for its unprivileged half.
func (s *sshShell) serve() {
	s.Helper()
	s.port = int(netip.MustParseAddrPort(testport.Reserve(s.T)).Port())
	s.run(fmt.Sprintf(`test $(id -u) != 0 || mkdir -p /run/sshd
cat > sshd_config <<END
ListenAddress 127.0.0.1:%d
HostKey $PWD/host
HostCertificate $PWD/host-cert.pub
TrustedUserCAKeys $PWD/ca
RevokedKeys $PWD/ca.krl
AuthorizedKeysFile none
PasswordAuthentication no
KbdInteractiveAuthentication no
PidFile $PWD/sshd.pid
StrictModes no
END`, s.port))
	s.background("sshd.log", "/usr/sbin/sshd", "-D", "-e", "-f", filepath.Join(s.dir, "sshd_config"))
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		c, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", s.port))
		if err == nil {
			_ = c.Close()
			return
		}
		if time.Since(began) > patience {
			log, _ := os.ReadFile(filepath.Join(s.dir, "sshd.log")) // best effort
			s.Fatalf("sshd does not answer: %v\n%s", err, log)
		}
	}
}

// sshTo logs in with a certificate. The server is known by its own certificate alone.
func (s *sshShell) sshTo(certificate string) string {
	return fmt.Sprintf(`ssh -F none -p %d -i id -o CertificateFile=%s -o IdentitiesOnly=yes -o BatchMode=yes -o UserKnownHostsFile=known_hosts -o GlobalKnownHostsFile=none \
  -o StrictHostKeyChecking=yes "$ME"@localhost echo in`, s.port, certificate)
}

func (s *sshShell) login(certificate string) {
	s.Helper()
	if out := s.run(s.sshTo(certificate)); !strings.HasSuffix(out, "in\n") {
		s.Errorf("with %s: %q", certificate, out)
	}
}

// renewHost renews the host certificate without a credential, once and then with --daemon. It checks
// that ssh receives each new certificate from sshd.
func (s *sshShell) renewHost(login string) {
	s.Helper()
	const anonymous = "export CHANCERY_CERT= CHANCERY_CERT_KEY=\n"
	const reload = `--exec "kill -HUP $(cat sshd.pid)"`
	awaitServed := func() {
		s.Helper()
		s.run(`id=$(ssh-keygen -L -f host-cert.pub | sed -n 's/.*Key ID: //p')
test "$id" != "$(ssh-keygen -L -f old-cert.pub | sed -n 's/.*Key ID: //p')"
until ` + strings.Replace(s.sshTo(login), "ssh ", "ssh -v ", 1) + ` >ssh.log 2>&1 && grep 'Server host certificate' ssh.log | grep -F "$id"; do sleep 0.1; done`)
	}
	s.run(anonymous + `chmod 640 host-cert.pub; cp host-cert.pub old-cert.pub
chancery ssh renew host-cert.pub --renew-at 2/3 2>&1 | grep 'not due'
chancery ssh renew host-cert.pub --ttl 5m ` + reload + `
ls -l host-cert.pub | grep '^-rw-r-----'`)
	awaitServed()
	s.run(anonymous + `cp host-cert.pub old-cert.pub
sshd=$(cat sshd.pid) # sshd removes the file while it restarts
chancery ssh renew host-cert.pub --daemon --renew-at 1% --ttl 30d ` + reload + ` >renew.log 2>&1 &
until grep renewed renew.log; do kill -0 $!; sleep 0.1; done
kill -INT $!; wait $!
kill -HUP $sshd`)
	awaitServed()

	s.run(`for type in rsa ecdsa; do
ssh-keygen -q -t $type -N '' -f $type
chancery ssh sign hosts --public-key $type.pub --host localhost
CHANCERY_CERT= CHANCERY_CERT_KEY= chancery ssh renew $type-cert.pub
done
chancery ssh revoke rsa-cert.pub --reason superseded
until ! chancery ssh renew rsa-cert.pub --renew-at 2/3; do sleep 0.1; done
ssh-keygen -q -s id -I other -h -n localhost ecdsa.pub`)
	for args, want := range map[string]string{
		"ssh renew " + login:                             "is a user certificate",
		"ssh renew rsa-cert.pub --renew-at 2/3":          "was revoked",
		"ssh renew rsa-cert.pub --daemon":                "was revoked",
		"ssh renew ecdsa-cert.pub":                       "not issued by Chancery",
		"ssh renew host-cert.pub --key-file id --daemon": "is not the key of",
		"cert renew host-cert.pub --key-file host":       "chancery ssh renew host-cert.pub",
	} {
		if out, err := s.try(anonymous + "chancery " + args); err == nil || !strings.Contains(out, want) {
			s.Errorf("%s: got %v, want %q:\n%s", args, err, want, out)
		}
	}
}

// refuses wants the reason of what cannot be certified, and no word of a private key.
func (s *sshShell) refuses() {
	s.Helper()
	s.run("chancery principal add guest --role signer:people && chancery token create guest --out guest.token")
	for args, why := range map[string]string{
		"--public-key id.pub --login root-of-all":                 "guest may not log in as root-of-all",
		"--public-key id.pub --login 'a b'":                       "blank",
		"--public-key id.pub --login 'a*'":                        "wildcard",
		"--public-key id.pub --login ''":                          "empty",
		"--public-key id --login guest":                           "is a private key",
		"--public-key n1-cert.pub --login guest":                  "is a certificate already",
		"--public-key id.pub":                                     "specify --login",
		"--public-key id.pub --login " + strings.Repeat("a", 300): "300 characters",
	} {
		out, err := s.try("env CHANCERY_CERT= CHANCERY_CERT_KEY= CHANCERY_TOKEN_FILE=guest.token chancery ssh sign people --out refused " + args)
		if err == nil || !strings.Contains(out, why) || strings.Contains(out, "b3BlbnNzaC1rZXkt") {
			s.Errorf("%.80s: %v\n%s", args, err, out)
		}
	}
	if out, err := s.try(`export CHANCERY_CERT= CHANCERY_CERT_KEY= CHANCERY_TOKEN_FILE=guest.token
eval "$(chancery agent --ssh people --login root-of-all)"
git -C work commit -q -S --allow-empty -m refused`); err == nil || !strings.Contains(out, "guest may not log in as root-of-all") {
		s.Errorf("git with an agent for another account: %v\n%s", err, out)
	}
}

// git signs a commit through an agent that asks one address, and knows the signer by the
// cluster's keys.
func (s *sshShell) git(addr string) {
	s.Helper()
	if out := s.run(`eval "$(chancery agent --ssh people --login "$ME" --addr ` + addr + `)"
trap 'kill $SSH_AGENT_PID' EXIT
ssh-add -L > git-cert.pub
chancery key export people --format ssh | sed 's/^/* cert-authority,namespaces="git" /' > signers
git init -q work && cd work
git config user.name Ada && git config user.email ada@example.com
git config gpg.format ssh && git config gpg.ssh.defaultKeyCommand 'ssh-add -L' && git config gpg.ssh.allowedSignersFile ../signers
git commit -q -S --allow-empty -m change
git verify-commit HEAD`); !strings.Contains(out, `Good "git" signature for `) {
		s.Errorf("git says %q", out)
	}
}
