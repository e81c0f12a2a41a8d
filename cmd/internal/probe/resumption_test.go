package probe

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A resumingServer rejects a certificate on new connections once it is revoked.
type resumingServer struct {
	url, keyDir     string
	leaked, control wire.Sample
	isRevoked       atomic.Bool
	checksSessions  atomic.Bool
}

func newResumingServer(t *testing.T, edit func(*tls.Config)) *resumingServer {
	ca := newCA()
	s := &resumingServer{keyDir: t.TempDir()}
	issued := ca.withKeys(t, s.keyDir, "client", "client")
	s.leaked, s.control = issued[0], issued[1]
	config := &tls.Config{ClientCAs: ca.pool, ClientAuth: tls.RequireAndVerifyClientCert, VerifyConnection: func(c tls.ConnectionState) error {
		isChecked := !c.DidResume || s.checksSessions.Load()
		if isChecked && s.isRevoked.Load() && bytes.Equal(c.PeerCertificates[0].Raw, s.leaked.Certificate) {
			return errors.New("revoked")
		}
		return nil
	}}
	edit(config)
	s.url = "https://" + serveTLS(t, config, func(http.ResponseWriter, *http.Request) {})
	return s
}

func (s *resumingServer) prober(t *testing.T) *Prober {
	return newProber(t, Config{URL: s.url, KeyDir: s.keyDir})
}

// probeAndRevoke runs a round in which both certificates are valid.
func (s *resumingServer) probeAndRevoke(t *testing.T, p *Prober) {
	check(t, p.Run(t.Context(), &wire.Samples{Purpose: lifecycle.ForCertificate, Controls: []wire.Sample{s.leaked, s.control}}), "controls")
	s.isRevoked.Store(true)
}

func (s *resumingServer) require(t *testing.T, p *Prober, result string, resumption lifecycle.Resumption) {
	t.Helper()
	samples := certificates(s.leaked, s.control)
	samples.TakesResumption = true
	e := p.Probe(t.Context(), samples, Hooks{})
	check(t, &e.Result, result)
	if e.Resumption != resumption || (len(e.WithoutSession) > 0) != (resumption == lifecycle.ResumptionUndecided) {
		t.Errorf("resumption is %q, and %v had no session; want %q", e.Resumption, e.WithoutSession, resumption)
	}
}

func TestResumedSessionIsAnAcceptance(t *testing.T) {
	for name, edit := range map[string]func(*tls.Config){
		"only TLS 1.3": func(c *tls.Config) { c.MinVersion = tls.VersionTLS13 },
		"only TLS 1.2": func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 },
		"both versions, and tickets only with TLS 1.2": func(c *tls.Config) {
			c.Certificates = []tls.Certificate{*must(selfSigned())}
			withoutTickets := c.Clone()
			withoutTickets.SessionTicketsDisabled = true
			c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
				if slices.Contains(hello.SupportedVersions, tls.VersionTLS13) {
					return withoutTickets, nil
				}
				return nil, nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newResumingServer(t, edit)
			p := s.prober(t)
			s.probeAndRevoke(t, p)
			s.require(t, p, "accepted", lifecycle.ResumptionAccepted)
			s.require(t, p, "accepted", lifecycle.ResumptionAccepted)
			s.checksSessions.Store(true)
			s.require(t, p, "tested", lifecycle.ResumptionRefused)
			s.checksSessions.Store(false)
			s.require(t, p, "accepted", lifecycle.ResumptionAccepted)
		})
	}
}

func TestSessionsOutlastARestart(t *testing.T) {
	s := newResumingServer(t, func(*tls.Config) {})
	var file []byte
	start := func() *Prober {
		p := s.prober(t)
		p.sessions.Persist(file, func(data []byte) error {
			file = data
			return nil
		})
		return p
	}
	s.probeAndRevoke(t, start())
	s.require(t, start(), "accepted", lifecycle.ResumptionAccepted)
}

func TestRejectionWithoutARecentSession(t *testing.T) {
	age := func(p *Prober, serial string) {
		stored := p.sessions.get(p.Target(), serial)
		stored.At = time.Now().Add(-maxSessionAge)
		p.sessions.put(p.Target(), serial, stored)
	}
	t.Run("the server resumes no sessions", func(t *testing.T) {
		s := newResumingServer(t, func(c *tls.Config) { c.SessionTicketsDisabled = true })
		s.isRevoked.Store(true)
		p := s.prober(t)
		s.require(t, p, "tested", lifecycle.ResumptionRefused)
		if p.ResumesSessions() {
			t.Error("the server would be probed more often than hourly")
		}
	})
	t.Run("the probe has no session", func(t *testing.T) {
		s := newResumingServer(t, func(*tls.Config) {})
		s.isRevoked.Store(true)
		s.require(t, s.prober(t), "tested", lifecycle.ResumptionUndecided)
	})
	t.Run("the cluster cannot record that", func(t *testing.T) {
		s := newResumingServer(t, func(*tls.Config) {})
		s.isRevoked.Store(true)
		check(t, s.prober(t).Run(t.Context(), certificates(s.leaked, s.control)), "controls")
	})
	t.Run("the session may have expired", func(t *testing.T) {
		s := newResumingServer(t, func(*tls.Config) {})
		s.checksSessions.Store(true)
		p := s.prober(t)
		s.probeAndRevoke(t, p)
		age(p, s.leaked.Serial)
		s.require(t, p, "tested", lifecycle.ResumptionUndecided)
	})
	t.Run("the session was refused while it was recent", func(t *testing.T) {
		s := newResumingServer(t, func(*tls.Config) {})
		s.checksSessions.Store(true)
		p := s.prober(t)
		s.probeAndRevoke(t, p)
		s.require(t, p, "tested", lifecycle.ResumptionRefused)
		age(p, s.leaked.Serial)
		s.require(t, p, "tested", lifecycle.ResumptionRefused)
	})
}

// crypto/tls has no server that resumes a session by its ID.
func TestResumptionByID(t *testing.T) {
	openssl := testenv.Tool(t, "openssl")
	ca, dir, serverKey := newCA(), t.TempDir(), newKey()
	client := must(verifyAll(lifecycle.ForCertificate, ca.withKeys(t, dir, "client")))[0]
	server := ca.issue(serverKey, func(c *x509.Certificate) { c.ExtKeyUsage, c.IPAddresses = nil, []net.IP{net.IPv4(127, 0, 0, 1)} })
	serverFile := filepath.Join(t.TempDir(), "server.pem")
	content := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(serverKey))}))
	if err := os.WriteFile(serverFile, content, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, flags := range map[string][]string{"with tickets": nil, "without tickets": {"-no_ticket"}} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), openssl, append([]string{"s_server", "-accept", "127.0.0.1:0", "-www", "-cert", serverFile, "-Verify", "1"}, flags...)...)
			output := bufio.NewScanner(must(cmd.StdoutPipe()))
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = cmd.Wait() }) // it is killed
			address, isListening := "", false
			for !isListening && output.Scan() {
				address, isListening = strings.CutPrefix(output.Text(), "ACCEPT ")
			}

			p := newProber(t, Config{URL: "https://" + address, KeyDir: dir})
			p.isLocal = func(net.Addr) bool { return false } // the session must have the verified chain
			login := p.sessionLogins(ca.pool, must(p.keys(t.Context())))
			first := must(login(t.Context(), client, tls12ID, nil))
			if !first.admitted || first.resumed || first.session == nil {
				t.Fatalf("the first login: %+v", first)
			}
			for range 2 {
				if again := must(login(t.Context(), client, tls12ID, first.session)); !again.admitted || !again.resumed {
					t.Errorf("a later login: %+v", again)
				}
			}
		})
	}
}
