// Package inproctest provides the API of a node in memory, for tests of the listeners that translate to it.
package inproctest

import (
	"bytes"
	"context"
	"iter"
	"log/slog"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/vaultlogin"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/api"
)

// A Journal collects audit records, and can hold a request between its admission and its release.
type Journal struct {
	mu       sync.Mutex
	Records  []audit.Record
	OnIntent func()
}

func (j *Journal) AppendAsync(r audit.Record) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.Records = append(j.Records, r)
	return nil
}

func (j *Journal) Append(_ context.Context, r audit.Record) (uint64, error) {
	return 0, j.AppendAsync(r)
}

func (*Journal) Head() audit.Head { return audit.Head{} }

func (*Journal) Unsettled() iter.Seq2[audit.Entry, error] {
	return func(func(audit.Entry, error) bool) {}
}

func (j *Journal) AppendBatch(context.Context, []audit.Record) (uint64, error) {
	if j.OnIntent != nil {
		j.OnIntent()
	}
	return 0, nil
}

func (j *Journal) Begin(ctx context.Context, rs ...audit.Record) (func(context.Context) error, error) {
	_, err := j.AppendBatch(ctx, rs)
	return func(context.Context) error { return nil }, err
}

// NewAPI returns the API's handler for the first node of p.
func NewAPI(t testing.TB, p *pkitest.PKI, j *Journal, logger *slog.Logger, configure ...func(*api.Config)) http.Handler {
	l := p.Ledger
	clock, elapsed := l.Clock().Now, func() time.Duration { return 0 }
	signer := signing.New(signing.Config{Ledger: l, Lease: l, Store: p.Store, Audit: j, Clock: clock, Elapsed: elapsed, MaxAge: time.Minute,
		Record: func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
			return l.Propose(ctx, l.Command(&command.RecordSignatures{Node: l.NodeID(), Groups: groups}))
		}})
	certificates := issuing.New(issuing.Config{Ledger: l, Signer: signer, Journal: j, Logger: logger, Clock: clock, Elapsed: elapsed,
		Propose: func(ctx context.Context, c command.Body) (state.Outcome, error) { return l.Propose(ctx, l.Command(c)) },
		Bases:   func() []string { return []string{"http://127.0.0.1:1"} }})
	if err := certificates.Recover(t.Context()); err != nil {
		t.Fatal(err)
	}
	config := api.Config{Node: "n1", Service: authority.New(authority.Config{Ledger: l, Audit: j, Clock: clock, Logger: logger}),
		Signer: signer, Issuing: certificates, Clock: clock, Logger: logger}
	config.Limits.Failures.PerSecond, config.Limits.Failures.Burst = 1e6, 1e6
	for _, change := range configure {
		change(&config)
	}
	return api.New(config).Handler()
}

// NewVaultLogins returns the logins of the node that l belongs to, with a fixed secret.
func NewVaultLogins(l *ledgertest.Ledger) *vaultlogin.Service {
	secret := bytes.Repeat([]byte{7}, 32)
	propose := func(ctx context.Context, c command.Body) (state.Outcome, error) {
		o, err := l.Propose(ctx, l.Command(c))
		if err != nil {
			return o, err
		}
		return o, o.Err()
	}
	return &vaultlogin.Service{Ledger: l, Lease: l, Clock: l.Clock().Now, Propose: propose,
		Secrets: func() ([][]byte, error) { return [][]byte{secret}, nil },
		CreateSecret: func(ctx context.Context) error {
			_, err := propose(ctx, &command.RotateACMESecret{Digest: secret})
			return err
		}}
}

// AddSigner adds a principal that may sign with the keys that match a pattern, and its token.
func AddSigner(t testing.TB, p *pkitest.PKI, name, token, keys string) {
	l, hash := p.Ledger, authority.HashToken(token)
	l.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: keys}}}})
	l.Must(t, &command.AddToken{ID: token[4:20], Principal: name, Hash: hash[:], ExpiresAt: l.Clock().At().Add(lifecycle.Hour)})
}
