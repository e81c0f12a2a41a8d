package renewalfleet

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/authority/acme/prove"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/webhook"
	"github.com/chancery-project/chancery/cmd/internal/est"
	"github.com/chancery-project/chancery/cmd/internal/inproc/inproctest"
	"github.com/chancery-project/chancery/cmd/internal/vault"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	acmehttp "github.com/chancery-project/chancery/transport/acme"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/public"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	baseURL   = "https://127.0.0.1:1"
	principal = "web"
	issuer    = "corp"
)

var quiet = slog.New(slog.DiscardHandler)

// A cluster is one node with every listener, on the clock of a synctest bubble.
type cluster struct {
	t       *testing.T
	log     *ledgertest.Ledger
	keys    hsm.KeyStore
	started time.Time
	tokens  int
	admin   string // a token

	service *authority.Service
	issuing *issuing.Service
	acme    *acme.Service
	crls    *crl.Maker

	apiHandler, acmeHandler, estHandler, vaultHandler http.Handler
}

func newCluster(t *testing.T, slackURL string) *cluster {
	// Request IDs contain their time, and the uuid package never lets that go back. A test therefore
	// starts where the one before it has ended, and the tests must not run in parallel.
	clock := ledgertest.NewClock()
	time.Sleep(time.Until(clock.Now()))
	time.Sleep(time.Until(time.Unix(uuid.Must(uuid.NewV7()).Time().UnixTime())))
	clock.Advance(time.Since(clock.Now()))
	t.Cleanup(func() { time.Sleep(time.Second) }) // lets the batchers' goroutines exit

	c := &cluster{t: t, log: ledgertest.New(t, ledgertest.WithClock(clock)), keys: hsmtest.Soft(t), started: time.Now()}
	ledgertest.GenesisIn(t, c.log, command.MaxFormat, "n1")
	c.startServices()
	c.createIssuer("root", lifecycle.RootIssuer, "")
	c.createIssuer(issuer, lifecycle.IssuingIssuer, "root")
	c.configure(slackURL)
	c.crls.RunDue(t.Context())

	sender := webhook.New(webhook.Config{Ledger: c.log, Clock: c.log.Clock().Now, Log: quiet,
		Timing: webhook.Timing{Commit: step, First: step, Longest: step}})
	var running sync.WaitGroup
	running.Go(func() { sender.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return c
}

func (c *cluster) startServices() {
	l, journal := c.log, new(inproctest.Journal)
	clock, elapsed := l.Clock().Now, func() time.Duration { return 0 }
	propose := func(ctx context.Context, body command.Body) (state.Outcome, error) {
		return l.Propose(ctx, l.Command(body))
	}
	signer := signing.New(signing.Config{Ledger: l, Lease: l, Store: c.keys, Audit: journal, Clock: clock, Elapsed: elapsed, MaxAge: time.Minute,
		Record: func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
			return propose(ctx, &command.RecordSignatures{Node: l.NodeID(), Groups: groups})
		}})
	c.issuing = issuing.New(issuing.Config{Ledger: l, Signer: signer, Journal: journal, Logger: quiet, Clock: clock, Elapsed: elapsed,
		Propose: propose, Bases: func() []string { return []string{"http://127.0.0.1:1"} }})
	c.check(c.issuing.Recover(c.t.Context()))
	store, err := crl.OpenStore(c.t.TempDir(), replaceFile)
	c.check(err)
	c.crls = crl.NewMaker(crl.Config{Ledger: l, Store: store, Clock: clock, Logger: quiet, Sign: crl.SignWith(signer, "n1", elapsed, propose)})
	c.service = authority.New(authority.Config{Ledger: l, Audit: journal, Clock: clock, Logger: quiet})
	c.apiHandler = api.New(api.Config{Node: "n1", Service: c.service, Signer: signer, Issuing: c.issuing, CRLs: store, Clock: clock, Logger: quiet}).Handler()

	secrets := func() ([][]byte, error) { return [][]byte{bytes.Repeat([]byte{7}, 32)}, nil }
	c.acme = acme.New(acme.Config{Ledger: l, Authority: c.service, Issuing: c.issuing, Secrets: secrets, Prover: new(prove.Prover), Clock: clock, Elapsed: elapsed})
	c.acmeHandler = acmehttp.New(acmehttp.Config{Service: c.acme, Logger: quiet, Leading: func() bool { return true }})

	labels, err := est.ParseLabels([]string{issuer + "." + estProfile})
	c.check(err)
	c.estHandler = est.New(est.Config{Labels: labels, Ledger: l, Clock: clock, Logger: quiet, API: c.apiHandler})
	c.vaultHandler = vault.New(vault.Config{Ledger: l, Logins: inproctest.NewVaultLogins(l), Clock: clock, Logger: quiet, API: c.apiHandler,
		Public: public.New(public.Config{Ledger: l, Clock: clock, Logger: quiet, CRLs: store})})
}

// replaceFile leaves the old content to its readers, and does not wait for the disk.
func replaceFile(path string, content []byte) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

// createIssuer creates a CA with one key pair, which a Vault mount requires.
func (c *cluster) createIssuer(name lifecycle.KeyID, kind lifecycle.IssuerKind, parent lifecycle.KeyID) {
	node, id := c.log.NodeID(), ledgertest.CKAID(string(name))
	key := command.CreateKey{Name: name, Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Singleton, Node: node,
		Owner: "platform", Reason: "certificates", Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256),
		Instances: []command.Intent{{Node: node, CKAID: id}}}
	c.log.Must(c.t, &command.CreateIssuer{Key: key, Of: kind, Parent: parent, Terms: lifecycle.DefaultIssuerTerms(kind, string(name)+" CA")})
	object, err := c.keys.Generate(c.t.Context(), hsm.Spec{ID: hsm.ObjectID(id), Alg: lifecycle.ES256})
	c.check(err)
	kid, err := publish.Thumbprint(object.SPKI)
	c.check(err)
	c.log.Must(c.t, &command.BindInstance{Key: name, Version: 1, Node: node, CKAID: id, SPKI: object.SPKI, KID: kid, Driver: hsm.DriverSoft})
	c.log.Must(c.t, &command.ActivateVersion{Key: name, Version: 1, Early: true, Comment: "test"})
	for _, task := range issuing.Plan(c.log.View(), node, c.log.Clock().At()) {
		c.check(c.issuing.Do(c.t.Context(), c.log.View(), task))
	}
}

func (c *cluster) configure(slackURL string) {
	settings := c.log.View().Cluster().Settings
	settings.VaultMounts = []string{"pki=" + issuer}
	settings.MaxTokenTTL = 365 * lifecycle.Day
	settings.Webhooks = []lifecycle.Webhook{{Name: "team", URL: slackURL, Format: lifecycle.WebhookSlack, Kinds: []string{"reminder"}}}
	c.log.Must(c.t, &command.SetSettings{Settings: settings})

	for name, days := range map[string]lifecycle.Milliseconds{acmeProfile: 90, vaultProfile: 30, estProfile: 30, daemonProfile: 10} {
		terms := pki.Builtin("server").Terms
		terms.DefaultValidity, terms.MaxValidity = days*lifecycle.Day, days*lifecycle.Day
		terms.Names = []lifecycle.NameRule{{Requester: principal, DNS: []string{"*.corp.test"}}}
		c.log.Must(c.t, &command.SetProfile{Name: name, Terms: terms})
	}
	forCode := c.log.View().Profile(daemonProfile).ProfileTerms
	forCode.DefaultValidity, forCode.ExtendedUsage = 3*lifecycle.Hour, []string{"codeSigning"}
	c.log.Must(c.t, &command.SetProfile{Name: signingProfile, Terms: forCode})
	terms := c.log.View().Issuer(issuer).IssuerTerms
	terms.ACME = []string{acmeProfile}
	c.log.Must(c.t, &command.SetIssuer{Issuer: issuer, Terms: terms})
	c.log.Must(c.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: principal, Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: issuer}}}})
	c.admin = c.newToken(ledgertest.Admin)
}

// newToken returns a token that expires shortly after the run, within the notice period of reminders,
// but has not been used for most of its lifetime by then.
func (c *cluster) newToken(principal string) string {
	c.tokens++
	id := fmt.Sprintf("%016d", c.tokens)
	token := "chy_" + id + "_secretsecretsecret"
	hash := authority.HashToken(token)
	c.log.Must(c.t, &command.AddToken{ID: id, Principal: principal, Hash: hash[:], ExpiresAt: c.log.Clock().At().Add(126 * lifecycle.Day)})
	return token
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("after %s: %v", c.age(), err)
	}
}

func (c *cluster) age() time.Duration { return time.Since(c.started) }

// runDue lets the machines renew what is due, and then passes one step.
func (c *cluster) runDue(fleet []*machine) {
	for _, m := range fleet {
		if m.isDue() {
			m.cert = m.request(m.cert)
			c.pass(time.Second) // so that replicas' certificates do not expire together
		}
	}
	c.pass(step)
}

func (c *cluster) pass(d time.Duration) {
	c.log.Pass(c.t, d)
	c.crls.RunDue(c.t.Context())
	time.Sleep(d)
	synctest.Wait()
}

// serve returns the body of a successful response.
func (c *cluster) serve(h http.Handler, r *http.Request) []byte {
	c.t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code >= http.StatusMultipleChoices {
		c.t.Fatalf("after %s, %s %s: %d %s", c.age(), r.Method, r.URL, w.Code, w.Body)
	}
	return w.Body.Bytes()
}

func get[T any](c *cluster, path string) (response T) {
	c.t.Helper()
	r := httptest.NewRequest(http.MethodGet, baseURL+path, nil)
	r.Header.Set("Authorization", wire.BearerScheme+c.admin)
	c.check(json.Unmarshal(c.serve(c.apiHandler, r), &response))
	return response
}

func (c *cluster) lateRenewals() []wire.DueRenewal {
	return get[wire.List[wire.DueRenewal]](c, wire.PathRenewalReport+"?state=late").Items
}

// renewalFindings returns the problems and notices of status that are about certificates.
func (c *cluster) renewalFindings() []wire.Problem {
	status := get[wire.Status](c, wire.PathStatus)
	return slices.DeleteFunc(slices.Concat(status.Problems, status.Notices), func(p wire.Problem) bool {
		return !strings.HasPrefix(p.Code, "certificate")
	})
}

// wantLateEverywhere requires that every view has the same late certificates.
func (c *cluster) wantLateEverywhere(want ...string) {
	c.t.Helper()
	if got := c.serials(wire.CertificateLate); !slices.Equal(got, want) {
		c.t.Errorf("after %s, the late certificates are %q, want %q", c.age(), got, want)
	}
	report, calendar := c.lateRenewals(), get[wire.Calendar](c, wire.PathCalendar)
	if findings := c.renewalFindings(); len(report) != len(want) || calendar.Late != len(want) || len(findings) != len(want) {
		c.t.Errorf("after %s, the report has %+v, the calendar %d, and status %+v, want %q", c.age(), report, calendar.Late, findings, want)
	}
}

func (c *cluster) revoke(serial string) {
	c.t.Helper()
	r := newPost(c, wire.Path(wire.PathRevokeCertificate, serial)+"?wait=committed", wire.RevokeCertificate{Reason: lifecycle.CessationOfOperation})
	r.Header.Set("Authorization", wire.BearerScheme+c.admin)
	r.Header.Set(wire.HeaderRequestID, newRequestID())
	c.serve(c.apiHandler, r)
}

// serials returns the sorted serial numbers of the fleet's certificates in a state.
func (c *cluster) serials(certState string) (serials []string) {
	for _, cert := range get[wire.List[wire.Certificate]](c, wire.PathCertificates+"?state="+certState).Items {
		if cert.Requester == principal {
			serials = append(serials, cert.Serial)
		}
	}
	slices.Sort(serials)
	return serials
}

// A slackServer collects messages. It runs outside the synctest bubble, and closes each connection,
// because the bubble's clock stands still while a goroutine waits for the network.
type slackServer struct {
	url string

	mu       sync.Mutex // guards messages
	messages []string
}

func startSlack(t *testing.T) *slackServer {
	s := new(slackServer)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Errorf("read a Slack message: %v", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.messages = append(s.messages, string(body))
	}))
	server.Config.SetKeepAlivesEnabled(false)
	server.Start()
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

// take returns the messages since its last call.
func (s *slackServer) take() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	messages := s.messages
	s.messages = nil
	return messages
}
