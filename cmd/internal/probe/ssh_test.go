package probe

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

type sshCA struct{ key *ecdsa.PrivateKey }

func newSSHCA() sshCA { return sshCA{newKey()} }

func (ca sshCA) issue(logins ...string) wire.Sample {
	serial := newSerial()
	c := &ssh.Certificate{Key: must(ssh.NewPublicKey(newKey().Public())), Serial: serial.SSH(), CertType: ssh.UserCert, ValidPrincipals: logins,
		ValidAfter: uint64(time.Now().Add(-time.Hour).Unix()), ValidBefore: uint64(time.Now().Add(time.Hour).Unix())}
	if err := c.SignCert(rand.Reader, must(ssh.NewSignerFromKey(ca.key))); err != nil {
		panic(err)
	}
	return wire.Sample{SampleID: wire.SampleID{KID: kidOf(ca.key.Public()), Serial: serial.String()}, Certificate: c.Marshal()}
}

// sshd has the account root. Every staleEvery-th query ignores the revocation.
func sshd(revoked wire.Sample, staleEvery int32) *ssh.ServerConfig {
	var queries atomic.Int32
	checker := ssh.CertChecker{IsUserAuthority: func(ssh.PublicKey) bool { return true }, IsRevoked: func(c *ssh.Certificate) bool {
		n := queries.Add(1)
		return c.Serial == must(lifecycle.ParseSerial(revoked.Serial)).SSH() && (staleEvery == 0 || n%staleEvery != 0)
	}}
	return &ssh.ServerConfig{MaxAuthTries: 2, PublicKeyCallback: func(c ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
		if c.User() != "root" {
			return nil, errors.New("no such account")
		}
		return checker.Authenticate(c, key)
	}}
}

func serveSSH(t *testing.T, config *ssh.ServerConfig) (address string) {
	config.AddHostKey(must(ssh.NewSignerFromKey(newKey())))
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_, _, _, _ = ssh.NewServerConn(conn, config)
			_ = conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestSSH(t *testing.T) {
	ca := newSSHCA()
	sample, control, ada, both := ca.issue("root"), ca.issue("root"), ca.issue("ada"), ca.issue("ada", "root")
	oneTry := sshd(sample, 0)
	// OpenSSH counts a rejected query toward MaxAuthTries, but package ssh does not.
	oneTry.AuthLogCallback = func(c ssh.ConnMetadata, method string, err error) {
		if method == "publickey" && err != nil {
			_ = c.(ssh.Conn).Close()
		}
	}
	for name, c := range map[string]struct {
		server  *ssh.ServerConfig
		user    string
		samples *wire.Samples
		want    string
	}{
		"current":              {sshd(sample, 0), "", certificates(sample, control), "tested"},
		"stale":                {sshd(sample, 1), "", certificates(sample, control), "accepted"},
		"one stale worker":     {sshd(sample, 5), "", certificates(sample, control), "accepted"},
		"the control's login":  {sshd(both, 1), "", certificates(both, control), "accepted"},
		"the URL's login":      {sshd(both, 0), "root@", certificates(both, ca.issue("ada", "root")), "tested"},
		"no control for login": {sshd(ada, 1), "", certificates(ada, control), "controls"},
		"no such account":      {sshd(ada, 1), "", certificates(ada, control, ca.issue("ada")), "controls"},
		"rejects everything":   {sshd(ada, 1), "", certificates(ada, ca.issue("ada")), "refuses every valid certificate"},
		"accepts everything":   {&ssh.ServerConfig{NoClientAuth: true}, "", certificates(sample, control), "lets anyone log in"},
		"disconnects":          {oneTry, "", certificates(sample, control), "MaxAuthTries"},
	} {
		t.Run(name, func(t *testing.T) {
			check(t, newProber(t, Config{URL: "ssh://" + c.user + serveSSH(t, c.server)}).Run(t.Context(), c.samples), c.want)
		})
	}
}

func TestSSHAvoidsPenalties(t *testing.T) {
	ca := newSSHCA()
	samples := certificates(ca.issue("root"), ca.issue("root"))
	for version, want := range map[string]time.Duration{"9.7p1 Debian-2": 0, "9.8": repeats * authFailPenalty, "10.0p2": repeats * authFailPenalty} {
		config := sshd(samples.Samples[0], 0)
		config.ServerVersion = "SSH-2.0-OpenSSH_" + version
		p := newProber(t, Config{URL: "ssh://" + serveSSH(t, config)})
		var slept time.Duration
		p.sleep = func(_ context.Context, d time.Duration) { slept += d }
		if check(t, p.Run(t.Context(), samples), "tested"); slept != want {
			t.Errorf("OpenSSH %s: paused for %s, want %s", version, slept, want)
		}
	}
}

func TestSSHWithATestIdentity(t *testing.T) {
	ca := newSSHCA()
	revoked, stranger := asTest(ca.issue("root")), ca.issue("ada")
	samples := certificates(stranger, ca.issue("ada"), asTest(ca.issue("root")))
	samples.Samples, samples.TestIdentity = append(samples.Samples, revoked), "root"
	config := sshd(revoked, 0)
	config.ServerVersion = "SSH-2.0-OpenSSH_9.8"
	p := newProber(t, Config{URL: "ssh://ada@" + serveSSH(t, config)})
	connections := 0
	p.sleep = func(context.Context, time.Duration) { connections++ }
	r := p.Run(t.Context(), samples)
	if len(r.Rejected) != 1 || r.Rejected[0] != revoked.SampleID {
		t.Errorf("got %+v, want only the test certificate rejected", r)
	}
	if want := 2 + sshTestRepeats + 1; connections != want { // the control twice, and the stranger's sample once
		t.Errorf("%d connections, want %d", connections, want)
	}
}
