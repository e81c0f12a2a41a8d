package issuing_test

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// laggingLedger is a follower that applies entries only when a read waits for them.
type laggingLedger struct {
	ledger.Ledger
	applied *state.View
	stuck   bool
}

func (l *laggingLedger) View() *state.View { return l.applied }

func (l *laggingLedger) Read(ctx context.Context, f ledger.Freshness) (ledger.Snapshot, error) {
	if f.MinIndex > l.applied.Position().Index {
		if l.stuck {
			return ledger.Snapshot{}, ledger.ErrBehind
		}
		l.applied = l.Ledger.View()
	}
	snap, err := l.Ledger.Read(ctx, f)
	snap.View = l.applied
	return snap, err
}

// lag makes m miss what happens during fn.
func (m *member) lag(fn func()) *laggingLedger {
	l := &laggingLedger{Ledger: m, applied: m.View()}
	fn()
	m.issuing.Ledger = l
	return l
}

// newMovedIssuer has moved corp from the root old to the root new, which has not certified it yet.
func newMovedIssuer(t *testing.T) *cluster {
	c := newRollover(t, 1)
	must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "new"))
	return c
}

func (c *cluster) order(issuer, profile string) issuing.Order {
	req := c.as("ada")
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"web.corp.test"}}, pkitest.Key(c.t)))
	return issuing.Order{Caller: req.Caller, RequestID: req.RequestID, Issuer: issuer, Profile: profile, CSR: csr}
}

func rootOf(is *issuing.Issued) lifecycle.KeyID { return is.Chain[len(is.Chain)-1].Issuer }

// renewsEarlyWithoutOldRoot distrusts the root old, and reports whether the cluster then asks for a renewal.
func (c *cluster) renewsEarlyWithoutOldRoot(is *issuing.Issued) bool {
	c.log.Must(c.t, &command.Revoke{Key: "old", Reason: lifecycle.Superseded, Distrust: true})
	return c.renewsEarly(is)
}

func (c *cluster) renewsEarly(is *issuing.Issued) bool {
	_, early := health.NewValidity(c.View(), c.Now()).EarlyRenewal(must(c.View().Certificate(is.Serial)))
	return early
}

func TestLaggingFollowerDeliversNewChain(t *testing.T) {
	c := newMovedIssuer(t)
	m := c.nodes[1]
	m.lag(func() { c.run(2) })
	is := must(m.issuing.Issue(t.Context(), c.order("corp", "server")))
	if root, early := rootOf(is), c.renewsEarlyWithoutOldRoot(is); root != "new" || early {
		t.Errorf("root = %s, early renewal = %t; want new, false", root, early)
	}
}

func TestStuckFollowerWithholdsCertificate(t *testing.T) {
	c := newMovedIssuer(t)
	m, order := c.nodes[1], c.order("corp", "server")
	m.lag(func() { c.run(2) }).stuck = true
	if _, err := m.issuing.Issue(t.Context(), order); authority.CodeOf(err) != state.NotRecorded {
		t.Fatalf("got error %v, want %s", err, state.NotRecorded)
	}
	if is := must(c.nodes[2].issuing.Issue(t.Context(), order)); !is.Replayed || rootOf(is) != "new" {
		t.Errorf("retry on another node: replayed = %t, root = %s; want true, new", is.Replayed, rootOf(is))
	}
}

// The log cannot tell which chain such a certificate got, so it assumes the old one.
func TestRecertificationBetweenRecordAndResponse(t *testing.T) {
	c := newMovedIssuer(t)
	m := c.nodes[1]
	propose := m.issuing.Propose
	m.issuing.Propose = func(ctx context.Context, body command.Body) (state.Outcome, error) {
		m.issuing.Propose = propose
		defer c.run(2)
		return propose(ctx, body)
	}
	is := must(m.issuing.Issue(t.Context(), c.order("corp", "server")))
	if root, early := rootOf(is), c.renewsEarlyWithoutOldRoot(is); root != "new" || !early {
		t.Errorf("root = %s, early renewal = %t; want new, true", root, early)
	}
}

// onBind calls fn before each entry that binds m's CA certificate. An error from fn loses the entry.
func (c *cluster) onBind(m *member, fn func() error) (restore func()) {
	saved := map[*member]func(context.Context, command.Body) (state.Outcome, error){}
	for _, signer := range c.nodes {
		saved[signer] = signer.issuing.Propose
		signer.issuing.Propose = func(ctx context.Context, body command.Body) (state.Outcome, error) {
			if bind, ok := body.(*command.BindCACert); ok && bind.Node == m.id {
				if err := fn(); err != nil {
					return state.Outcome{}, err
				}
			}
			return saved[signer](ctx, body)
		}
	}
	return func() {
		for signer, propose := range saved {
			signer.issuing.Propose = propose
		}
	}
}

func TestUnboundCACertificateWasNotDelivered(t *testing.T) {
	c := newMovedIssuer(t)
	m, v, errLost, lost := c.nodes[1], c.View(), errors.New("leader lost"), 0
	restore := c.onBind(m, func() error { return errLost })
	for _, signer := range c.nodes {
		for _, task := range issuing.Plan(v, signer.id, c.Now()) {
			if task.Kind == lifecycle.ProfileCA && task.Instance.Node == m.id && signer.issuing.Do(t.Context(), v, task) != nil {
				lost++
			}
		}
	}
	if restore(); lost == 0 {
		t.Fatal("no binding was lost")
	}
	c.log.Pass(t, time.Hour)
	is := must(m.issuing.Issue(t.Context(), c.order("corp", "server")))
	c.run(5)
	if root, early := rootOf(is), c.renewsEarlyWithoutOldRoot(is); root != "old" || !early {
		t.Errorf("root = %s, early renewal = %t; want old, true", root, early)
	}
}

func TestDeliveredChainAfterTwoMoves(t *testing.T) {
	c := newMovedIssuer(t)
	m := c.nodes[1]
	issue := func() *issuing.Issued { return must(m.issuing.Issue(t.Context(), c.order("corp", "server"))) }
	var beforeBind *issuing.Issued
	restore := c.onBind(m, func() error { beforeBind = issue(); return nil })
	c.run(5)
	restore()
	afterBind := issue()
	c.createIssuer("third", "", lifecycle.Shared, 2)
	must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "third"))
	c.run(5)

	if root, early := rootOf(beforeBind), c.renewsEarlyWithoutOldRoot(beforeBind); root != "old" || !early {
		t.Errorf("before the binding: root = %s, early renewal = %t; want old, true", root, early)
	}
	if root, early := rootOf(afterBind), c.renewsEarly(afterBind); root != "new" || early {
		t.Errorf("after the binding: root = %s, early renewal = %t; want new, false", root, early)
	}
}

func TestFormerBindingsNeedFormat7(t *testing.T) {
	for format, want := range map[uint64]int{command.Format6: 0, command.Format7: 1} {
		c := newClusterInFormat(t, format)
		c.createIssuer("old", "", lifecycle.Singleton, 1)
		c.createIssuer("corp", "old", lifecycle.Distributed, 0)
		c.createIssuer("new", "", lifecycle.Singleton, 1)
		must(c.MoveIssuer(t.Context(), c.as("ada"), "corp", "new"))
		c.run(5)
		ca := c.ca("corp")
		if ca.ParentKID != c.ca("new").KID || len(ca.FormerBindings) != want {
			t.Errorf("format %d: got parent %s and %d former bindings, want the new root and %d", format, ca.ParentKID, len(ca.FormerBindings), want)
		}
		if recorded := ca.BoundLease != 0; recorded != (want > 0) {
			t.Errorf("format %d: BoundLease = %d", format, ca.BoundLease)
		}
	}
}

func (c *cluster) setLease(lease lifecycle.Milliseconds) {
	settings := c.View().Cluster().Settings
	settings.Lease = lease
	c.log.Must(c.t, &command.SetSettings{Settings: settings})
}

func TestUnstoredCertificateFromLaggingFollower(t *testing.T) {
	const lease = 30 * lifecycle.Second
	for name, afterwards := range map[string]func(*cluster){
		"no change": func(*cluster) {},
		"CA leaves the chain": func(c *cluster) {
			must(c.MoveIssuer(c.t.Context(), c.as("ada"), "corp", "new"))
			c.run(5)
		},
		"longer lease": func(c *cluster) { c.setLease(2 * lease) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.createIssuer("old", "", lifecycle.Singleton, 2)
			c.createIssuer("mid", "old", lifecycle.Shared, 1)
			c.createIssuer("corp", "mid", lifecycle.Distributed, 0)
			c.createIssuer("new", "", lifecycle.Shared, 2)
			c.setLease(lease)
			terms := pki.Builtin("server").Terms
			terms.Store, terms.DefaultValidity, terms.MaxValidity = new(false), lifecycle.Day, lifecycle.Day
			terms.Names = []lifecycle.NameRule{{Requester: "role:admin", DNS: []string{"*.corp.test"}}}
			c.log.Must(t, &command.SetProfile{Name: "unstored", Terms: terms})
			c.log.Pass(t, time.Hour)
			m := c.nodes[1]
			issue := func() *issuing.Issued { return must(m.issuing.Issue(t.Context(), c.order("corp", "unstored"))) }
			issue() // reserves the lifetime, so that the next requests need no entry

			m.issuing.Signer.Ledger = m.lag(func() {
				must(c.MoveIssuer(t.Context(), c.as("ada"), "mid", "new"))
				c.run(20)
			})
			lagging := issue()
			m.issuing.Signer.Ledger, m.issuing.Ledger = m, m
			c.run(20)
			later := issue()
			afterwards(c)
			c.log.Must(t, &command.Revoke{Key: "old", Reason: lifecycle.Superseded, Distrust: true})

			for is, want := range map[*issuing.Issued]lifecycle.KeyID{lagging: "old", later: "new"} {
				cert := &lifecycle.Certificate{Issuer: "corp", IssuerKID: is.Chain[0].KID, IssuedAt: is.Serial.At(), NotAfter: is.Serial.At().Add(lifecycle.Day)}
				deadline := health.NewValidity(c.View(), c.Now()).Deadline(cert)
				if !is.Unstored || rootOf(is) != want || (deadline != nil) != (want == "old") {
					t.Errorf("unstored = %t, root = %s, deadline = %v; want root %s, and a deadline only for old", is.Unstored, rootOf(is), deadline, want)
				}
			}
		})
	}
}
