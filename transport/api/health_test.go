package api

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// pkiCluster is an API over three nodes at format 4, with the root on the first.
type pkiCluster struct {
	*node
	pki  *pkitest.PKI
	down sync.Map // by lifecycle.NodeID
}

func newPKICluster(t *testing.T) *pkiCluster { return newPKIClusterIn(t, command.Format9) }

func newPKIClusterIn(t *testing.T, format uint64) *pkiCluster {
	c := &pkiCluster{pki: pkitest.NewPKIWithFormat(t, format, 3)}
	l := c.pki.Ledger
	for name, keys := range map[string]string{"signer": "corp", "auditor": "other-*"} {
		l.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: keys}}}})
	}
	for _, name := range []string{"admin", "signer", "auditor"} {
		hash := authority.HashToken(secrets[name])
		l.Must(t, &command.AddToken{ID: "token-" + name, Principal: name, Hash: hash[:], ExpiresAt: l.Clock().At().Add(lifecycle.Day)})
	}
	store, err := crl.OpenStore(t.TempDir(), func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) })
	if err != nil {
		t.Fatal(err)
	}
	c.node = serve(t, l, func(config *Config) { config.CRLs, config.Cluster = store, c.survey })
	c.signCRLs()
	return c
}

func (c *pkiCluster) survey(context.Context) ClusterStatus {
	s := ClusterStatus{Nodes: map[lifecycle.NodeID]NodeHealth{}, Reachable: map[lifecycle.NodeID]bool{}}
	for _, id := range c.pki.Nodes {
		if _, down := c.down.Load(id); !down {
			s.Reachable[id], s.Nodes[id] = true, NodeHealth{State: "follower", LeaseUsable: true, Keystore: hsm.Health{OK: true}}
		}
	}
	return s
}

func (c *pkiCluster) stop(node int) { c.down.Store(c.pki.Nodes[node], true) }

func (c *pkiCluster) remove(node int) {
	c.stop(node)
	for _, status := range []lifecycle.NodeStatus{lifecycle.Quarantined, lifecycle.Removed} {
		c.ledger.Must(c.t, &command.SetNodeStatus{ID: c.pki.Nodes[node], Status: status, Reason: "lost"})
	}
}

const testCRLValidity = 6 * time.Hour

// reserveCRL allocates the next CRL number of kid without serving the CRL.
func (c *pkiCluster) reserveCRL(kid string) *crl.Facts {
	v, now := c.ledger.View(), c.clock.Now()
	f := &crl.Facts{Number: 1, ThisUpdate: now.Add(-5 * time.Minute), NextUpdate: now.Add(testCRLValidity)}
	last := v.PreviousCRL(kid, 0)
	f.Number += last.Number
	f.ThisUpdate = wire.Time(max(last.ThisUpdate, instantOf(f.ThisUpdate))).Time()
	c.ledger.Must(c.t, &command.AllocateCRL{Node: v.InstancesByKID(kid)[0].Node, KID: kid, Number: f.Number, TBSHash: f.TBSHash[:],
		ThisUpdate: instantOf(f.ThisUpdate), NextUpdate: instantOf(f.NextUpdate), AtIndex: v.Position().Index})
	return f
}

// signCRLs does the background work of the running nodes.
func (c *pkiCluster) signCRLs() {
	due, err := issuing.Due(c.ledger.View(), c.clock.At(), false)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, body := range due {
		if body.Kind() == command.KindRevokeCertificates {
			c.ledger.Must(c.t, body)
		}
	}
	for _, ca := range c.ledger.View().CACerts("") {
		if _, down := c.down.Load(ca.Node); !down && c.ledger.View().CATrusted(ca, c.clock.At()) {
			if err := c.api.CRLs.Put(ca.KID, 0, c.reserveCRL(ca.KID), nil); err != nil {
				c.t.Fatal(err)
			}
			c.api.CRLs.RecordIndex(c.ledger.View().CRLState(ca.KID, 0))
		}
	}
}

func (c *pkiCluster) advance(d time.Duration) {
	c.ledger.Pass(c.t, d)
	c.signCRLs()
}

// wantProblems compares the problems of the two issuers, each as "severity code subject".
func (c *pkiCluster) wantProblems(as string, want ...string) {
	c.t.Helper()
	var got []string
	for _, p := range get[wire.Status](c.t, c.ask(as, "GET", wire.PathStatus, nil)).Problems {
		if p.Subject == "corp" || p.Subject == "root" {
			got = append(got, p.Severity+" "+p.Code+" "+p.Subject)
			c.t.Logf("%s; next: %s", p.Message, p.Hint)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		c.t.Errorf("problems for %s = %q, want %q", as, got, want)
	}
}

func (c *pkiCluster) revoke(leaf *pkitest.Leaf) wire.Operation {
	return get[wire.Operation](c.t, c.ask("admin", "POST", wire.Path(wire.PathRevokeCertificate, leaf.Serial().String()), wire.RevokeCertificate{Reason: lifecycle.Superseded}))
}

func (c *pkiCluster) wantPublication(op wire.Operation, published, blocked bool) {
	c.t.Helper()
	r := c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID)+"?wait=published&within=1ms", nil)
	op = get[wire.Operation](c.t, r)
	if op.Has(wire.Published) != published || op.AwaitsCRL() == published || (r.status == accepted) == published || op.Published.Blocked != blocked || blocked != (len(op.Warnings) > 0) {
		c.t.Errorf("status %d, %+v, warnings %q; want published %t, blocked %t", r.status, op.Published, op.Warnings, published, blocked)
	}
}

func (c *pkiCluster) renewal(leaf *pkitest.Leaf) wire.RenewalInfo {
	return get[wire.RenewalInfo](c.t, c.ask("", "GET", wire.Path(wire.PathRenewalInfo, leaf.Serial().String()), nil))
}

func TestRevocationIsPublishedOnlyOnAServedCRL(t *testing.T) {
	c := newPKICluster(t)
	onRunning, onStopped := c.pki.Issue(1, "a.test"), c.pki.Issue(2, "b.test")
	c.stop(2)
	first, second := c.revoke(onRunning), c.revoke(onStopped)
	if first.Has(wire.Published) {
		t.Error("published before any CRL was signed")
	}
	c.reserveCRL(c.pki.Corp[1].KID)
	c.wantPublication(first, false, false)
	c.signCRLs()
	c.wantPublication(first, true, false)
	c.wantPublication(second, false, true)
	c.wantProblems("admin", "critical revocation_unpublished corp", "warning crl_expiring corp")

	c.down.Clear()
	c.advance(10 * time.Minute)
	c.reserveCRL(c.pki.Corp[2].KID) // an unsigned successor does not unpublish it
	c.wantPublication(second, true, false)
	c.wantProblems("admin")
}

func TestRevokedCAIsPublishedByItsParent(t *testing.T) {
	c := newPKICluster(t)
	c.stop(0)
	op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "corp"), `{"node": "node2", "reason": "keyCompromise"}`))
	if op.Has(wire.Published) || !op.Published.Blocked || op.Published.External {
		t.Errorf("published = %+v without the root's node", op.Published)
	}
	c.signCRLs()
	c.wantPublication(op, false, true)
	if found := c.problems("admin", "revocation_unpublished"); len(found) != 1 || found[0].Subject != "root" {
		t.Errorf("revocation_unpublished = %+v, want it for root", found)
	}
	c.down.Clear()
	c.signCRLs()
	c.wantPublication(op, true, false)
}

func TestCABelowRevokedRootAwaitsNoCRL(t *testing.T) {
	c := newPKICluster(t)
	get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "root"), `{"reason": "keyCompromise"}`))
	op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "corp"), `{"reason": "keyCompromise"}`))
	if op.AwaitsCRL() && !op.Published.External {
		t.Errorf("published = %+v, want no wait for a CRL that the root will never sign", op.Published)
	}
}

func TestConfirmationNeedsVerifier(t *testing.T) {
	c := newPKICluster(t)
	certificate := c.revoke(c.pki.Issue(1, "a.test"))
	key := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "corp"), `{"reason": "keyCompromise"}`))
	for _, op := range []wire.Operation{certificate, key} {
		_ = refused(t, c.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID)+"?wait=confirmed", nil), wire.IllegalTransition)
	}
}

func TestStatusWithoutTheRootsNode(t *testing.T) {
	c := newPKICluster(t)
	leaf := c.pki.Issue(1, "a.test")
	c.wantProblems("admin")
	c.stop(0)
	c.wantProblems("admin", "warning crl_expiring corp", "warning crl_expiring root", "warning key_unavailable root")
	c.advance(testCRLValidity + time.Minute)
	c.wantProblems("admin", "critical crl_expired corp", "critical crl_expired root", "warning key_unavailable root")
	c.wantProblems("signer", "critical crl_expired corp", "critical crl_expired root") // its own chain
	if body := string(c.ask("auditor", "GET", wire.PathStatus, nil).body); strings.Contains(body, "corp") || strings.Contains(body, "CRL") {
		t.Errorf("another tenant sees the issuers: %s", body)
	}
	if info := c.renewal(leaf); info.Deadline == nil || !info.Deadline.Passed || info.RenewEarlyAt != 0 {
		t.Errorf("renewal = %+v, want a passed deadline that renewing cannot avoid", info)
	}
	c.down.Clear()
	c.signCRLs()
	c.wantProblems("admin")
}

func TestDistrustedRootKeyPairIsADeadline(t *testing.T) {
	c := newPKICluster(t)
	leaf := c.pki.Issue(1, "a.test")
	get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "root"), `{"node": "n1", "reason": "superseded", "distrust": true}`))
	if info := c.renewal(leaf); info.Deadline == nil || !info.Deadline.Passed || info.RenewEarlyAt == 0 {
		t.Errorf("renewal = %+v, want a passed deadline and an early renewal", info)
	}
}

func TestShortOutageCausesNoRenewal(t *testing.T) {
	c := newPKICluster(t)
	leaf := c.pki.Issue(2, "a.test")
	halfway := wire.AsTime(c.clock.Now().Add(testCRLValidity / 2))
	c.stop(2)
	if c.advance(30 * time.Minute); c.renewal(leaf).RenewEarlyAt != 0 {
		t.Error("early renewal before a CRL was due")
	}
	if c.advance(time.Hour); c.renewal(leaf).RenewEarlyAt != halfway {
		t.Errorf("renewal = %+v, want it at %s", c.renewal(leaf), halfway)
	}
}

func TestRemovedNodeDeadline(t *testing.T) {
	c := newPKICluster(t)
	leaf, unaffected := c.pki.Issue(2, "a.test"), c.pki.Issue(1, "b.test")
	deadline := wire.AsTime(c.clock.Now().Add(testCRLValidity))
	c.remove(2)
	if found := c.problems("admin", "reissue_deadline"); len(found) != 1 || found[0].Deadline != deadline || !strings.Contains(found[0].Hint, "--adopt node3; otherwise") {
		t.Errorf("reissue_deadline = %+v, want one at %s", found, deadline)
	}
	if at := c.renewal(leaf).RenewEarlyAt; at == 0 || at.Instant() > c.clock.At() || c.renewal(unaffected).RenewEarlyAt != 0 {
		t.Errorf("renewal = %+v and %+v, want only the first to be due", c.renewal(leaf), c.renewal(unaffected))
	}
	wantLate := func(status string) {
		t.Helper()
		late := get[wire.List[wire.Certificate]](t, c.ask("admin", "GET", wire.PathCertificates+"?state=late&ends_before="+deadline.String(), nil)).Items
		if len(late) != 1 || late[0].Deadline.At != deadline || (late[0].Status == wire.Unverifiable) != (status != wire.Good) {
			t.Errorf("late = %+v, want one with deadline %s", late, deadline)
		}
		if public, err := publish.CertificateStatus(c.ledger.View(), leaf.Serial(), c.clock.At(), true); err != nil || string(public.Answer) != status || public.Deadline.At != deadline.Instant() ||
			(public.Revocation != nil) != (status == wire.Revoked) {
			t.Errorf("public status = %+v, %v, want %s", public, err, status)
		}
		calendar := get[wire.Calendar](t, c.ask("admin", "GET", wire.PathCalendar, nil))
		if calendar.Ending != 2 || calendar.Late != 1 || calendar.Days[0].Day != deadline.Time().UTC().Format(time.DateOnly) || calendar.Days[0].Late != 1 {
			t.Errorf("calendar = %+v", calendar)
		}
	}
	wantLate(wire.Good)
	c.advance(testCRLValidity + time.Minute)
	wantLate(wire.Revoked)
	c.wantProblems("admin", "critical certificates_unverifiable corp")
	c.pki.Issue(1, "a.test")
	c.wantProblems("admin")
}

func TestRevokedRootAdvancesRenewal(t *testing.T) {
	c := newPKICluster(t)
	leaf := c.pki.Issue(1, "a.test")
	get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "root"), `{"reason": "keyCompromise"}`))
	if info := c.renewal(leaf); info.RenewEarlyAt == 0 || info.RenewEarlyAt.Instant() > c.clock.At() || info.Deadline.Cause != "ca_revoked" {
		t.Errorf("renewal = %+v, want it due now", info)
	}
}

// Each request reads one page of a lost CA's certificates, however many there are.
func TestStatusSearchesCertificatesIncrementally(t *testing.T) {
	c := newPKICluster(t)
	for i := range 2 * (state.DefaultCertPage + 1) {
		c.pki.Issue(2-i%2, fmt.Sprintf("host%d.test", i/2))
	}
	c.remove(2)
	c.wantProblems("admin", "critical reissue_deadline corp")
	c.wantProblems("admin")
}

func TestIssuerShowsItsOfflineRoot(t *testing.T) {
	c := newCeremonyCluster(t)
	c.certify(1000 * day)
	root := func() wire.ExternalLink {
		t.Helper()
		cas := get[wire.Issuer](t, c.ask("admin", "GET", wire.Path(wire.PathIssuer, "tls"), nil)).CAs
		if len(cas) != 1 || len(cas[0].External) != 1 {
			t.Fatalf("cas = %+v, want one below one root", cas)
		}
		return cas[0].External[0]
	}
	want := wire.ExternalLink{Subject: "Offline Root", NotAfter: wire.AsTime(c.root.NotAfter)}
	if got := root(); got != want {
		t.Errorf("root = %+v, want %+v", got, want)
	}
	get[wire.Operation](t, c.importCRL("admin", c.crl(1, 0, day)))
	want.CRLNextUpdate = wire.AsTime(c.clock.Now().Add(day).Truncate(time.Second))
	if got := root(); got != want {
		t.Errorf("root = %+v, want %+v", got, want)
	}
}

func TestQuarantinedHolderIsNotReportedAsLost(t *testing.T) {
	n := start(t)
	n.create(createCI)
	late := n.ledger.View().Instance("ci", 1, ledgertest.NodeID("node2"))
	n.ledger.Must(t, &command.BindInstance{Key: "ci", Version: 1, Node: late.Node, CKAID: late.CKAID, SPKI: []byte("late"), KID: strings.Repeat("A", 43), Driver: "soft"})
	n.ledger.Must(t, &command.SetNodeStatus{ID: n.ledger.NodeID(), Status: lifecycle.Quarantined, Reason: "test"})
	if found := n.problems("admin", "key_pairs_wait"); len(found) != 0 {
		t.Errorf("key_pairs_wait = %+v", found)
	}
	if found := n.problems("admin", "key_unavailable"); len(found) != 1 || !strings.HasSuffix(found[0].Message, "n1 is quarantined") {
		t.Errorf("key_unavailable = %+v", found)
	}
	if keys := get[wire.List[wire.KeySummary]](t, n.ask("admin", "GET", wire.PathKeys, nil)); !keys.Items[0].Unavailable {
		t.Errorf("key list = %+v, want the key to be unavailable", keys.Items)
	}
}

func TestSingleNodeDefaults(t *testing.T) {
	n := start(t)
	for name, c := range map[string]struct {
		policy string
		want   lifecycle.Milliseconds
	}{"default": {"", 0}, "partial": {`{"lead": "1h"}`, 0}, "explicit": {`{"rotate_every": "9d"}`, 9 * lifecycle.Day}} {
		key := createCI
		key.Name, key.Custody, key.Node, key.Policy = name, lifecycle.Singleton, "n1", []byte(c.policy)
		n.create(key)
		if got := n.ledger.View().Key(lifecycle.KeyID(name)).Policy.RotateEvery; got != c.want {
			t.Errorf("%s policy: rotate_every = %s, want %s", name, got, c.want)
		}
	}
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathIssuers, wire.CreateIssuer{Name: "root", Kind: lifecycle.RootIssuer, Node: "n1", Owner: "o", Reason: "r"}))
	if got := n.ledger.View().Issuer("root").CRLValid; got != 30*lifecycle.Day {
		t.Errorf("crl_valid of a root = %s, want 30d", got)
	}
}
