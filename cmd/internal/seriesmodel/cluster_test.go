package seriesmodel

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/authority/acme/prove"
	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/cmd/internal/est"
	"github.com/chancery-project/chancery/cmd/internal/inproc/inproctest"
	"github.com/chancery-project/chancery/cmd/internal/vault"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	acmehttp "github.com/chancery-project/chancery/transport/acme"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	baseURL = "https://127.0.0.1:1"

	distributedCA = "corp"  // has a key pair on each node
	singletonCA   = "lab"   // has one key pair, which EST and Vault's API require
	sshCA         = "hosts" // has one key pair
	sshProfile    = "servers"
)

var (
	principals   = []string{"shop", "billing"}
	x509Profiles = []string{"web", "db"}
	quiet        = slog.New(slog.DiscardHandler)
)

// A cluster is the product's services on one log. The first node leads.
type cluster struct {
	t        *testing.T
	dir      string
	clock    *ledgertest.Clock
	log      *ledgertest.Ledger
	nodes    []*node
	keys     keyStore
	kids     []string // of every CA key pair
	admin    apiToken
	tokens   int
	requests atomic.Int64

	// beforeCommit is called with each command that a node proposes. It may point to nil.
	beforeCommit atomic.Pointer[func(command.Body)]
}

// A node is its own view of the log, and its services.
type node struct {
	*ledgertest.Ledger
	cluster *cluster
	id      lifecycle.NodeID
	name    string

	service *authority.Service
	signer  *signing.Signer
	issuing *issuing.Service
	acme    *acme.Service

	apiHandler, acmeHandler, estHandler, vaultHandler http.Handler
}

type setup struct {
	format         uint64
	strictIssuance bool
}

// A template is the state of a configured cluster. Histories share it, because creating the CAs takes long.
type template struct {
	rows      state.Reader
	keys      keyStore
	kids      []string
	createdAt time.Time
}

// templateLifetime ends long before the CAs' certificates are due for renewal.
const templateLifetime = 100 * 24 * time.Hour

var (
	nodeNames = []string{"node1", "node2"}
	templates = map[setup]*template{}
)

func newCluster(t *testing.T, dir string, s setup) *cluster {
	if templates[s] == nil || time.Since(templates[s].createdAt) > templateLifetime {
		templates[s] = newTemplate(t, s)
	}
	from := templates[s]
	c := &cluster{t: t, dir: dir, clock: newClock(), keys: from.keys, kids: slices.Clone(from.kids)}
	c.log = ledgertest.New(t, ledgertest.WithClock(c.clock), ledgertest.WithNode(ledgertest.NodeID(nodeNames[0])), ledgertest.WithState(from.rows))
	c.log.Pass(t, 0) // brings the state's clock up to date
	c.startNodes()
	c.admin = c.newToken(ledgertest.Admin)
	return c
}

// newClock returns a clock with the time of the synctest bubble.
func newClock() *ledgertest.Clock {
	clock := ledgertest.NewClock()
	clock.Advance(time.Since(clock.Now()))
	return clock
}

func newTemplate(t *testing.T, s setup) *template {
	c := &cluster{t: t, clock: newClock(), keys: keyStore{keys: new(sync.Map)}}
	c.log = ledgertest.New(t, ledgertest.WithClock(c.clock), ledgertest.WithNode(ledgertest.NodeID(nodeNames[0])))
	ledgertest.GenesisIn(t, c.log, s.format, nodeNames...)
	c.startNodes()

	c.createIssuer("root", lifecycle.Singleton, "", false)
	c.createIssuer(distributedCA, lifecycle.Distributed, "root", s.strictIssuance)
	c.createIssuer(singletonCA, lifecycle.Singleton, "root", s.strictIssuance)
	sshKey := c.newKeySpec(sshCA, lifecycle.ForSSH, lifecycle.Singleton)
	c.log.Must(t, &sshKey)
	c.activate(sshCA, 1, sshKey.Instances)
	c.configure()
	return &template{rows: c.log.Rows(), keys: c.keys, kids: c.kids, createdAt: time.Now()}
}

func (c *cluster) startNodes() {
	for _, name := range nodeNames {
		c.startNode(ledgertest.NodeID(name), name)
	}
}

func (c *cluster) leader() *node { return c.nodes[0] }

func noTime() time.Duration { return 0 }

func (c *cluster) startNode(id lifecycle.NodeID, name string) {
	n := &node{Ledger: c.log, cluster: c, id: id, name: name}
	now, journal := c.clock.Now, new(inproctest.Journal)
	n.signer = signing.New(signing.Config{Ledger: n, Lease: n, Store: c.keys, Audit: journal, Clock: now, Elapsed: noTime, MaxAge: time.Minute,
		Record: func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
			return n.report(ctx, &command.RecordSignatures{Node: id, Groups: groups})
		}})
	n.service = authority.New(authority.Config{Ledger: n, Members: members{}, Audit: journal, Clock: now, Logger: quiet})
	n.issuing = issuing.New(issuing.Config{Ledger: n, Signer: n.signer, Propose: n.report, Journal: journal, Logger: quiet, Clock: now, Elapsed: noTime,
		Bases: func() []string { return []string{"http://127.0.0.1:1"} }})
	config := api.Config{Node: name, Service: n.service, Signer: n.signer, Issuing: n.issuing, Clock: now, Logger: quiet}
	config.Limits.Failures.PerSecond = 1e6
	config.Limits.Failures.Burst = 1e6
	n.apiHandler = api.New(config).Handler()

	secrets := func() ([][]byte, error) { return [][]byte{bytes.Repeat([]byte{7}, 32)}, nil }
	n.acme = acme.New(acme.Config{Ledger: n, Authority: n.service, Issuing: n.issuing, Secrets: secrets, Prover: new(prove.Prover), Clock: now, Elapsed: noTime})
	n.acmeHandler = acmehttp.New(acmehttp.Config{Service: n.acme, Logger: quiet, Leading: func() bool { return true }, Relay: c.relayACME})
	labels := must(est.ParseLabels([]string{singletonCA + "." + x509Profiles[0], singletonCA + "." + x509Profiles[1]}))
	n.estHandler = est.New(est.Config{Labels: labels, Ledger: n, Clock: now, Logger: quiet, API: n.apiHandler})
	n.vaultHandler = vault.New(vault.Config{Ledger: n, Clock: now, Logger: quiet, API: n.apiHandler})

	c.nodes = append(c.nodes, n)
	check(n.issuing.Recover(c.t.Context()))
}

func (c *cluster) newKeySpec(name lifecycle.KeyID, purpose lifecycle.Purpose, custody lifecycle.Custody) command.CreateKey {
	spec := command.CreateKey{Name: name, Purpose: purpose, Alg: lifecycle.ES256, Custody: custody, Owner: "platform", Reason: "certificates",
		Policy: lifecycle.DefaultPolicy(purpose, lifecycle.ES256), Instances: c.newIntents(custody)}
	if custody == lifecycle.Singleton {
		spec.Node = c.leader().id
	}
	return spec
}

func (c *cluster) newIntents(custody lifecycle.Custody) (intents []command.Intent) {
	for _, n := range c.nodes {
		if custody == lifecycle.Distributed || n == c.leader() {
			intents = append(intents, command.Intent{Node: n.id, CKAID: ledgertest.CKAID(rand.Text())})
		}
	}
	slices.SortFunc(intents, func(a, b command.Intent) int { return bytes.Compare([]byte(a.Node), []byte(b.Node)) })
	return intents
}

func (c *cluster) createIssuer(name lifecycle.KeyID, custody lifecycle.Custody, parent lifecycle.KeyID, strictIssuance bool) {
	kind := lifecycle.IssuingIssuer
	if parent == "" {
		kind = lifecycle.RootIssuer
	}
	terms := lifecycle.DefaultIssuerTerms(kind, string(name)+" CA")
	terms.StrictIssuance = strictIssuance
	spec := c.newKeySpec(name, lifecycle.ForCertificate, custody)
	c.log.Must(c.t, &command.CreateIssuer{Key: spec, Of: kind, Parent: parent, Terms: terms})
	c.activate(name, 1, spec.Instances)
}

// activate generates the key pairs of a version, and lets it sign.
func (c *cluster) activate(name lifecycle.KeyID, version uint64, intents []command.Intent) {
	for _, intent := range intents {
		private := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		spki := must(x509.MarshalPKIXPublicKey(private.Public()))
		c.keys.keys.Store(string(spki), private)
		c.kids = append(c.kids, c.bind(&lifecycle.Instance{Key: name, Version: version, CKAID: intent.CKAID, SPKI: spki}, intent.Node))
	}
	c.certifyCAs()
	c.log.Must(c.t, &command.ActivateVersion{Key: name, Version: version, Early: true, Comment: "model"})
	c.certifyCAs()
}

func (c *cluster) bind(i *lifecycle.Instance, node lifecycle.NodeID) (kid string) {
	kid = must(publish.Thumbprint(i.SPKI))
	c.log.Must(c.t, &command.BindInstance{Key: i.Key, Version: i.Version, Node: node, CKAID: i.CKAID, SPKI: i.SPKI, KID: kid, Driver: hsm.DriverSoft})
	return kid
}

func (c *cluster) certifyCAs() {
	for _, task := range issuing.Plan(c.log.View(), c.leader().id, c.clock.At()) {
		check(c.leader().issuing.Do(c.t.Context(), c.log.View(), task))
	}
}

func (c *cluster) rotate(name lifecycle.KeyID) {
	k := c.log.View().Key(name)
	intents := c.newIntents(k.Custody)
	c.log.Must(c.t, &command.PrepareVersion{Key: name, Version: k.Active + 1, Instances: intents})
	c.activate(name, k.Active+1, intents)
}

func (c *cluster) configure() {
	settings := c.log.View().Cluster().Settings
	settings.VaultMounts = []string{"pki=" + singletonCA, "ssh=" + sshCA}
	settings.MaxTokenTTL = 30 * lifecycle.Day
	c.log.Must(c.t, &command.SetSettings{Settings: settings})

	terms := pki.Builtin("server").Terms
	terms.MaxValidity = 7 * lifecycle.Day
	terms.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"*.corp.test"}}}
	for i, name := range x509Profiles {
		terms.DefaultValidity = lifecycle.Milliseconds(lifetimes[i].Milliseconds())
		c.log.Must(c.t, &command.SetProfile{Name: name, Terms: terms})
	}
	c.log.Must(c.t, &command.SetProfile{Name: sshProfile, Terms: lifecycle.ProfileTerms{Usage: []string{"ssh-host"}, Keys: terms.Keys,
		DefaultValidity: terms.DefaultValidity, MaxValidity: terms.MaxValidity, Names: terms.Names}})
	for _, name := range []lifecycle.KeyID{distributedCA, singletonCA} {
		terms := c.log.View().Issuer(name).IssuerTerms
		terms.ACME = slices.Sorted(slices.Values(x509Profiles))
		c.log.Must(c.t, &command.SetIssuer{Issuer: name, Terms: terms})
	}
	for _, name := range principals {
		c.log.Must(c.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service,
			Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}}}})
	}
}

// An apiToken is a bearer token. The zero value is no credential.
type apiToken struct{ id, secret string }

func (c *cluster) newToken(principal string) apiToken {
	c.tokens++
	id := fmt.Sprintf("%016d", c.tokens)
	secret := "chy_" + id + "_secretsecretsecret"
	hash := authority.HashToken(secret)
	c.log.Must(c.t, &command.AddToken{ID: id, Principal: principal, Hash: hash[:], ExpiresAt: c.clock.At().Add(30 * lifecycle.Day)})
	return apiToken{id, secret}
}

// pass advances the cluster's clock, and lets that of the synctest bubble catch up.
func (c *cluster) pass(d time.Duration) {
	c.log.Pass(c.t, d)
	time.Sleep(time.Until(c.clock.Now()))
}

// revokeUnreturned lets the nodes revoke the certificates that they have signed and could not record.
func (c *cluster) revokeUnreturned() {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	var running sync.WaitGroup
	for _, n := range c.nodes {
		running.Go(func() { n.issuing.Run(ctx) })
	}
	running.Wait()
}

// archive removes the certificates that expired long enough ago from the CRLs and the state, and returns
// their serial numbers.
func (c *cluster) archive() (serials []lifecycle.Serial) {
	ctx, now := c.t.Context(), c.clock.At()
	dir := must(os.MkdirTemp(c.dir, "crls"))
	defer func() { check(os.RemoveAll(dir)) }()
	store := must(crl.OpenStore(dir, func(path string, der []byte) error { return os.WriteFile(path, der, 0o600) }))
	for _, n := range c.nodes {
		crl.NewMaker(crl.Config{Ledger: n, Store: store, Clock: c.clock.Now, Logger: quiet, Sign: crl.SignWith(n.signer, n.name, noTime, n.report),
			Fetch: func(context.Context, lifecycle.NodeID, string, uint64) ([]byte, error) {
				return nil, errors.New("no node has this CRL")
			}}).RunDue(ctx)
	}
	for _, body := range must(issuing.Due(c.log.View(), now, true)) {
		c.proposeAsSystem(body)
	}
	found, _, err := c.log.View().ArchivableCertificates(now, lifecycle.CertMark{}, command.MaxArchiveCertificates)
	check(err)
	for _, cert := range found {
		serials = append(serials, cert.Serial)
	}
	if len(serials) > 0 {
		slices.SortFunc(serials, func(a, b lifecycle.Serial) int { return bytes.Compare(a[:], b[:]) })
		c.proposeAsSystem(&command.ArchiveHistory{Of: lifecycle.CertificateArchive, Serials: serials, Seal: true})
	}
	return serials
}

func (c *cluster) proposeAsSystem(body command.Body) {
	cmd := c.log.Command(body)
	cmd.Header.Actor = "system"
	check(must(c.log.Propose(c.t.Context(), cmd)).Err())
}

// restore starts from a backup as chancery restore does, with the lost log as evidence. The new leader
// has the key store of the old one, and the other node is gone.
func (c *cluster) restore(rows state.Reader) {
	old, gone := c.leader(), c.nodes[1:]
	id := ledgertest.NodeID(fmt.Sprint("restored from ", old.id))
	c.log = ledgertest.New(c.t, ledgertest.WithClock(c.clock), ledgertest.WithState(rows), ledgertest.WithNode(id))
	v := c.log.View()
	var evidence backup.Evidence
	check(evidence.AddHistory(v, old.View(), v.Position().Index, "evidence", old.id))

	record := ledgertest.Record(id, old.name)
	begin := &command.BeginEpoch{Epoch: v.Cluster().Epoch + 1, Base: v.Position().Index, Held: true, HoldsAll: true,
		Node: &record, Incarnation: record.Incarnation, Replaces: old.id}
	for _, n := range c.nodes {
		begin.Gone = append(begin.Gone, n.id)
	}
	first := c.log.Command(begin)
	first.Header.At = min(first.Header.At, v.Clock().Add(state.MaxClockStep))
	trial := must(state.NewTrial(v))
	check(must(trial.Do(first)).Err())
	sequences := must(backup.FirstCommands(trial, first.Header, c.clock.Now()))
	plan := must(evidence.Plan(trial, first.Header))
	if len(plan.Lost)+len(plan.Compromised)+len(plan.CRLs) > 0 {
		plan.Commands = append(plan.Commands, &command.RecordLostVersions{Versions: plan.Lost, Compromised: plan.Compromised, CRLs: plan.CRLs})
	}
	c.log.HoldFences(true)
	for _, body := range slices.Concat([]command.Body{begin}, sequences, plan.Commands) {
		check(must(c.log.Propose(c.t.Context(), &command.Command{Header: first.Header, Body: body})).Err())
	}
	c.log.HoldFences(false)
	c.log.Pass(c.t, 0) // brings the state's clock up to date

	c.nodes = nil
	c.startNode(id, old.name)
	v = c.log.View()
	v.EachInstance(func(i *lifecycle.Instance) bool {
		if i.Node == old.id && i.Inheritable(v.Version(i.Key, i.Version)) {
			c.bind(i, id)
		}
		return true
	})
	for _, n := range gone {
		must(c.post(c.leader(), wire.Path(wire.PathRemoveNode, n.name)+"?wait=committed", c.admin, wire.RemoveNode{Lost: true, Reason: "restore"}))
	}
	must(c.post(c.leader(), wire.PathConfirmRecovery+"?wait=committed", c.admin, wire.ConfirmRecovery{Comment: "restore"}))
}

// overtake runs slow until it is about to commit a command that pauses it, and runs fast before that
// commit. It reports false, without running fast, if slow proposes no such command.
func (c *cluster) overtake(pauses func(command.Body) bool, slow, fast func()) (overtaken bool) {
	paused, resume := make(chan struct{}), make(chan struct{})
	hook := func(body command.Body) {
		if pauses(body) {
			c.beforeCommit.Store(nil)
			close(paused)
			<-resume
		}
	}
	c.beforeCommit.Store(&hook)
	defer c.beforeCommit.Store(nil)
	done := make(chan any, 1)
	go func() {
		defer func() {
			failure := recover()
			if _, crashed := failure.(runtime.Error); crashed { // the other goroutine has no use for its own stack
				failure = fmt.Errorf("%v\n%s", failure, debug.Stack())
			}
			done <- failure
		}()
		slow()
	}()
	var failure any
	select {
	case failure = <-done:
	case <-paused:
		overtaken = true
		func() {
			defer func() {
				close(resume)
				failure = <-done
			}()
			fast()
		}()
	}
	if failure != nil {
		panic(failure)
	}
	return overtaken
}

// relayACME lets another node answer a request that the first one could not.
func (c *cluster) relayACME(ctx context.Context, to lifecycle.NodeID, request acmehttp.Request) (acmehttp.Answer, error) {
	at := slices.IndexFunc(c.nodes, func(n *node) bool { return n.id == to })
	return c.nodes[at].acmeHandler.(*acmehttp.Handler).Answer(ctx, request), nil
}

func (n *node) NodeID() lifecycle.NodeID { return n.id }

func (n *node) Propose(ctx context.Context, cmd *command.Command) (state.Outcome, error) {
	if hook := n.cluster.beforeCommit.Load(); hook != nil {
		(*hook)(cmd.Body)
	}
	return n.Ledger.Propose(ctx, cmd)
}

// report sends a command about the node through the leader's checks.
func (n *node) report(ctx context.Context, body command.Body) (state.Outcome, error) {
	peer := n.cluster.leader().service.Peer(n.id, n.name)
	switch body := body.(type) {
	case *command.IssueIntents:
		return peer.IssueIntents(ctx, body)
	case *command.RecordIssued:
		return peer.RecordIssued(ctx, body)
	case *command.IssueCertificates:
		return peer.IssueCertificates(ctx, body)
	case *command.RevokeUnrecorded:
		return peer.RevokeUnrecorded(ctx, body)
	case *command.RecordSignatures:
		return peer.RecordSignatures(ctx, body)
	case *command.BindCACert:
		return peer.BindCACert(ctx, body)
	case *command.AllocateCRL:
		return peer.AllocateCRL(ctx, body)
	}
	return state.Outcome{}, fmt.Errorf("the model's nodes cannot report %s", body.Kind())
}

// keyStore only signs. The model puts the keys into it, by SPKI.
type keyStore struct {
	hsm.KeyStore
	keys *sync.Map
}

func (keyStore) Driver() string     { return hsm.DriverSoft }
func (keyStore) Health() hsm.Health { return hsm.Health{OK: true} }

func (s keyStore) Sign(_ context.Context, ref hsm.Ref, digest []byte) ([]byte, error) {
	private, ok := s.keys.Load(string(ref.SPKI))
	if !ok {
		return nil, hsm.ErrNotFound
	}
	return ecdsa.SignASN1(rand.Reader, private.(*ecdsa.PrivateKey), digest)
}

// members stands in for Raft's configuration.
type members struct{ ledger.Membership }

func (members) RemoveServer(context.Context, string) error { return nil }
func (members) Servers() (map[string]bool, error)          { return nil, nil }
func (members) Heard(lifecycle.NodeID) ledger.Heard        { return ledger.Heard{} }
