package consumercmd

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	modelConsumer = "shop"
	modelIdentity = "probe"
	adminToken    = "chy_admin"
)

var quiet = slog.New(slog.DiscardHandler)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A modelCluster is the real API of one node, with a log and a key store in memory.
type modelCluster struct {
	t      *testing.T
	log    *ledgertest.Ledger
	store  memoryStore
	signer *signing.Signer
	api    http.Handler

	consumers *consumer.Service

	clockMu sync.Mutex // keeps two requests from both advancing the clock
}

func newModelCluster(t *testing.T, log *ledgertest.Ledger) *modelCluster {
	c := &modelCluster{t: t, log: log, store: memoryStore{keys: map[string]*ecdsa.PrivateKey{}}}
	now := log.Clock().Now
	c.signer = signing.New(signing.Config{Ledger: log, Lease: log, Store: c.store, Audit: noJournal{}, Clock: now, Elapsed: func() time.Duration { return 0 }})
	service := authority.New(authority.Config{Ledger: log, Audit: noJournal{}, Clock: now, Logger: quiet})
	c.consumers = consumer.New(consumer.Config{Ledger: log, Signer: c.signer, Audit: noJournal{}, Verifier: service.Verifier(), Clock: now, Log: quiet})
	c.api = api.New(api.Config{Node: "n1", Service: service, Signer: c.signer, Consumers: c.consumers,
		TestTokens: &signing.TestTokenCollector{Signer: c.signer}, Clock: now, Logger: quiet}).Handler()
	return c
}

// register adds a required consumer of a key, and returns what its agent needs.
func (c *modelCluster) register(key lifecycle.KeyID, s setup) *client.Follower {
	tomorrow := c.log.Clock().At().Add(lifecycle.Day)
	record := command.ConsumerRecord{Name: modelConsumer, Owner: "o", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{key},
		Lifetime: lifecycle.Day, ClientsOnly: s.clientsOnly}
	if s.testIdentity {
		record.TestIdentity = &command.TestIdentity{Name: modelIdentity}
		if key == jwtKey {
			record.TestIdentity.Audience = modelAudience
		}
	}
	c.log.Must(c.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "owner", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}, {Role: lifecycle.Signer, Keys: "*"}}}})
	enrolment, hash := make([]byte, 32), authority.HashToken("chy_shop")
	registration := c.log.Command(&command.RegisterConsumer{Consumer: record, Enrolment: command.Enrolment{Hash: enrolment, ExpiresAt: tomorrow}})
	registration.Header.Actor = "owner"
	if err := must(c.log.Propose(c.t.Context(), registration)).Err(); err != nil {
		c.t.Fatal(err)
	}
	c.log.Must(c.t, &command.EnrolConsumer{Consumer: modelConsumer, Spent: enrolment, TokenID: "token-shop", TokenHash: hash[:], ExpiresAt: tomorrow})
	adminHash := authority.HashToken(adminToken)
	c.log.Must(c.t, &command.AddToken{ID: "token-admin", Principal: ledgertest.Admin, Hash: adminHash[:], ExpiresAt: tomorrow})
	server := &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: http.HandlerFunc(c.serve)}}
	server.Start()
	c.t.Cleanup(server.Close)
	sdk := must(client.New(client.Config{Addrs: []string{server.URL}, Dial: memnet.Dial}))
	c.t.Cleanup(sdk.Close)
	return &client.Follower{Client: sdk, Consumer: modelConsumer, Key: string(key), Instance: "m1", Log: quiet}
}

func (c *modelCluster) serve(w http.ResponseWriter, r *http.Request) {
	c.pass(0) // a paced round takes minutes
	r.Header.Set("Authorization", "Bearer chy_shop")
	c.api.ServeHTTP(w, r)
}

func (c *modelCluster) revocations(query string) []wire.KeyRevocation {
	w := httptest.NewRecorder()
	c.serve(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+wire.PathRevocationReport+"?"+query, nil))
	var list wire.List[wire.KeyRevocation]
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil || w.Code != http.StatusOK {
		c.t.Fatalf("report revocations: %s", w.Body)
	}
	return list.Items
}

func getAsAdmin[T any](c *modelCluster, path string) (response T) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+path, nil)
	r.Header.Set("Authorization", wire.BearerScheme+adminToken)
	c.api.ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &response); err != nil || w.Code != http.StatusOK {
		c.t.Fatalf("%s: %s", path, w.Body)
	}
	return response
}

// pass advances the clock of the synctest bubble, and moves that of the cluster to it.
func (c *modelCluster) pass(d time.Duration) {
	time.Sleep(d)
	c.clockMu.Lock()
	defer c.clockMu.Unlock()
	c.log.Pass(c.t, time.Since(c.log.Clock().Now()))
}

// memoryStore only signs.
type memoryStore struct {
	hsm.KeyStore
	keys map[string]*ecdsa.PrivateKey // by SPKI
}

func (memoryStore) Driver() string     { return hsm.DriverSoft }
func (memoryStore) Health() hsm.Health { return hsm.Health{OK: true} }

func (s memoryStore) Sign(_ context.Context, ref hsm.Ref, digest []byte) ([]byte, error) {
	return ecdsa.SignASN1(rand.Reader, s.keys[string(ref.SPKI)], digest)
}

// noJournal discards audit records.
type noJournal struct{}

func (noJournal) Append(context.Context, audit.Record) (uint64, error)        { return 0, nil }
func (noJournal) AppendBatch(context.Context, []audit.Record) (uint64, error) { return 0, nil }
func (noJournal) AppendAsync(audit.Record) error                              { return nil }
func (noJournal) Head() audit.Head                                            { return audit.Head{} }

func (noJournal) Begin(context.Context, ...audit.Record) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}
