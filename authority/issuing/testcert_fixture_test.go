package issuing

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/internal/rehearsal"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// fleet is a CA whose consumers have test identities. Its agents report what they are told to.
type fleet struct {
	*fixture
	key       lifecycle.KeyID
	consumers []string
	reporting bool     // the agents are running, and their services accept every offered spare
	updates   []uint64 // the entries that revoked test certificates
}

func newFleet(t testing.TB, consumers int) *fleet {
	f := &fleet{fixture: build(t), key: "corp"}
	f.keep()
	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "owner", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}, {Role: lifecycle.Signer, Keys: "*"}}}})
	for n := range consumers {
		f.register(fmt.Sprint("app-", n), nil)
	}
	return f
}

func (f *fleet) asOwner(body command.Body) {
	f.t.Helper()
	cmd := f.ledger.Command(body)
	cmd.Header.Actor = "owner"
	if o, err := f.ledger.Propose(ctx, cmd); err != nil || !o.OK() {
		f.t.Fatalf("%s: %v, %v", body.Kind(), o.Err(), err)
	}
}

func (f *fleet) record(name string) command.ConsumerRecord {
	return command.ConsumerRecord{Name: name, Owner: "ops", Class: lifecycle.Advisory, Expect: 1, Keys: []lifecycle.KeyID{f.key}, Lifetime: lifecycle.Day,
		TestIdentity: &command.TestIdentity{Name: "probe"}}
}

// register adds and enrols a consumer. probeKey may be nil.
func (f *fleet) register(name string, probeKey []byte) {
	f.t.Helper()
	secret, token, until := sha256.Sum256([]byte(name)), sha256.Sum256([]byte("token "+name)), f.service.now().Add(lifecycle.Hour)
	f.asOwner(&command.RegisterConsumer{Consumer: f.record(name), Enrolment: command.Enrolment{Hash: secret[:], ExpiresAt: until}})
	f.ledger.Must(f.t, &command.EnrolConsumer{Consumer: name, Spent: secret[:], TokenID: fmt.Sprintf("%x", token[:8]), TokenHash: token[:], ExpiresAt: until, ProbeKey: probeKey})
	f.consumers = append(f.consumers, name)
}

func (f *fleet) kid() string {
	v := f.ledger.View()
	return v.Instance(f.key, v.Key(f.key).Active, f.ledger.NodeID()).KID
}

// series returns that of the first consumer.
func (f *fleet) series(kid string) *lifecycle.TestSeries {
	return f.ledger.View().TestSeries(f.key, f.consumers[0], kid)
}

func (f *fleet) certificate(serial lifecycle.Serial) *lifecycle.Certificate {
	f.t.Helper()
	row, err := f.ledger.View().Certificate(serial)
	if row == nil {
		f.t.Fatalf("certificate %s: %v", serial, err)
	}
	return row
}

func (f *fleet) stock() {
	f.t.Helper()
	for _, task := range planTests(f.ledger.View(), f.ledger.NodeID(), f.service.now()) {
		if err := f.service.issueTest(ctx, task); err != nil {
			f.t.Fatal(err)
		}
	}
}

// report confirms for every consumer that its service accepts the offered spares.
func (f *fleet) report() {
	f.t.Helper()
	c := &command.RecordConfirmations{Sets: []command.LoadedSet{{Key: f.key, Digest: fmt.Sprintf("sha256:%064d", 0)}}}
	for _, name := range f.consumers {
		endpoint := lifecycle.ProbedEndpoint{Target: "tls://127.0.0.1:443"}
		for _, s := range f.ledger.View().TestSeriesOf(f.key, name) {
			if last := s.LastOffer(0); last != nil && last.IsOffered() {
				endpoint.Valid = append(endpoint.Valid, lifecycle.ProbedSample{KID: s.KID, Serial: last.Serial.String()})
			}
		}
		report := &lifecycle.VerifierReport{Files: lifecycle.NoFiles, Probe: new(lifecycle.ProbeResult), Endpoints: []lifecycle.ProbedEndpoint{endpoint}}
		c.Items = append(c.Items, command.ConfirmationItem{Consumer: name, Instance: "m1", Report: report})
	}
	f.system(c)
}

// settle runs the node, the agents and the leader until nothing is due.
func (f *fleet) settle() {
	f.t.Helper()
	for range 10 {
		f.stock()
		if f.reporting {
			f.report()
		}
		body := rehearsal.Plan(f.ledger.View(), f.service.now())
		if body == nil {
			return
		}
		before := f.listed()
		f.system(body)
		if _, revokes := body.(*command.RevokeTestCertificates); revokes && f.listed() != before {
			f.updates = append(f.updates, f.ledger.View().Position().Index)
		}
	}
	f.t.Fatal("the leader keeps proposing")
}

// listed returns the last change to any revocation list.
func (f *fleet) listed() (index uint64) {
	for _, t := range f.ledger.View().CertTallies() {
		index = max(index, t.RevokedIndex)
	}
	return index
}

// pass lets time pass in steps, and returns how many entries revoked test certificates meanwhile.
func (f *fleet) pass(total, step time.Duration) int {
	f.t.Helper()
	before := len(f.updates)
	for range total / step {
		f.ledger.Clock().Advance(step)
		f.ledger.Must(f.t, &command.AdvanceClock{Readings: []command.ClockReading{{Node: f.ledger.NodeID(), At: f.service.now()}}})
		f.settle()
	}
	return len(f.updates) - before
}

// start runs the first test.
func (f *fleet) start() {
	f.t.Helper()
	f.reporting = true
	if got := f.pass(time.Second, time.Second); got != 1 {
		f.t.Fatalf("the first test took %d updates", got)
	}
}

func (f *fleet) issueReal() lifecycle.Serial {
	f.t.Helper()
	is, err := f.service.Issue(ctx, f.order(newKey(f.t), "web.test"))
	if err != nil {
		f.t.Fatal(err)
	}
	return is.Serial
}

// revokeReal returns the entry of the revocation.
func (f *fleet) revokeReal(serial lifecycle.Serial, reason lifecycle.Reason) uint64 {
	f.t.Helper()
	f.asOwner(&command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: reason}}})
	return f.ledger.View().Position().Index
}

// revokeUntracked reports the leak of a certificate that need not be issued first, and returns the entry.
func (f *fleet) revokeUntracked(n int) uint64 {
	f.t.Helper()
	id := lifecycle.UntrackedID{KID: f.kid(), Serial: lifecycle.NewRawSerial([]byte{2, byte(n >> 8), byte(n)})}
	f.asOwner(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.KeyCompromise}}})
	return f.ledger.View().Position().Index
}

// isTested reports whether every consumer has a completed test that was offered after an entry.
func (f *fleet) isTested(kid string, index uint64) bool {
	return !slices.ContainsFunc(f.consumers, func(name string) bool {
		last := f.ledger.View().TestSeries(f.key, name, kid).LastOffer(0)
		return last == nil || !last.Completed || f.certificate(last.Serial).UnusedBefore() <= index
	})
}

func (f *fleet) whyNoTest(kid string, index uint64) string {
	f.t.Helper()
	why, err := rehearsal.WhyNoTest(f.ledger.View(), f.series(kid), index, f.service.now())
	if err != nil {
		f.t.Fatal(err)
	}
	return why
}

func (f *fleet) certificateWithdrawals() (n int) {
	f.t.Helper()
	err := f.ledger.View().Withdrawals(0, func(_ uint64, w *lifecycle.Withdrawal) bool {
		if w.Kind == lifecycle.CertificateRevoked {
			n++
		}
		return true
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return n
}

func (f *fleet) find(q state.CertQuery) []*lifecycle.Certificate {
	f.t.Helper()
	page, err := f.ledger.View().FindCertificates(q)
	if err != nil {
		f.t.Fatal(err)
	}
	return page.Certificates
}
