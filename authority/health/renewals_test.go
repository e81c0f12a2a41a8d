package health_test

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// fleet records certificates for web.test that last 100 minutes, so that a minute is a percent.
type fleet struct {
	*world
	start  time.Time
	kid    string // of the root fleet, which outlasts every test
	labels map[lifecycle.Serial]string
	cache  health.ArchiveCache
}

const fleetLifetime = 100 * lifecycle.Minute

func newFleet(t *testing.T) *fleet { return fleetIn(newWorld(t)) }

func fleetIn(w *world) *fleet {
	f := &fleet{world: w, labels: map[lifecycle.Serial]string{}}
	w.status.Endings = func() (health.Endings, error) {
		found, _, err := health.Cluster{View: w.View(), Now: w.Clock().At(), Archive: &f.cache}.Endings(w.t.Context())
		return found, err
	}
	f.start = f.Clock().Now()
	f.addRoot()
	for _, name := range []string{"app", "other"} {
		f.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}}}})
	}
	f.addToken("a", "app", 30*lifecycle.Day)
	f.addToken("b", "app", 30*lifecycle.Day)
	f.addToken("o", "other", 30*lifecycle.Day)
	return f
}

func (f *fleet) addRoot() {
	f.t.Helper()
	ca, node, id := pkitest.Root(f.t, "fleet"), f.nodes[0], ledgertest.CKAID("fleet")
	template := *ca.Cert
	template.NotAfter = template.NotAfter.AddDate(1, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, ca.Key.Public(), ca.Key)
	if err != nil {
		f.t.Fatal(err)
	}
	key := command.CreateKey{Name: "fleet", Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Singleton, Node: node, Owner: "platform", Reason: "certificates",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256), Instances: []command.Intent{{Node: node, CKAID: id}}}
	f.do(&command.CreateIssuer{Key: key, Of: lifecycle.RootIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.RootIssuer, "fleet")},
		&command.BindInstance{Key: "fleet", Version: 1, Node: node, CKAID: id, SPKI: ca.Cert.RawSubjectPublicKeyInfo, KID: ca.KID, Driver: "soft"},
		&command.BindCACert{Issuer: "fleet", Version: 1, Node: node, DER: der, Subject: "fleet"},
		&command.ActivateVersion{Key: "fleet", Version: 1})
	f.kid = ca.KID
}

func hashOf(text string) []byte {
	sum := sha256.Sum256([]byte(text))
	return sum[:]
}

func tokenID(name string) string { return "token-000" + name }

func (f *fleet) addToken(name, principal string, ttl lifecycle.Milliseconds) {
	f.t.Helper()
	f.do(&command.AddToken{ID: tokenID(name), Principal: principal, Hash: hashOf(name), ExpiresAt: f.Clock().At().Add(ttl)})
}

func (f *fleet) at(minute int) *fleet {
	f.t.Helper()
	f.Pass(f.t, f.start.Add(time.Duration(minute)*time.Minute).Sub(f.Clock().Now()))
	return f
}

// issue records a certificate with a new key, for the token that the label's first letter specifies.
func (f *fleet) issue(label string, edits ...func(*command.IssueItem)) lifecycle.Serial {
	f.t.Helper()
	var unique [13]byte
	binary.BigEndian.PutUint32(unique[9:], uint32(len(f.labels)+1))
	now, token := f.Clock().At(), f.View().Token(tokenID(label[:1]))
	from := now - now%1000
	it := command.IssueItem{Serial: lifecycle.NewSerial(now, unique), Issuer: "fleet", Version: 1, KID: f.kid, Profile: "server", ProfileHash: hashOf("server"),
		SPKIHash: []byte(label), DNS: []string{"web.test"}, NotBefore: from, NotAfter: from.Add(fleetLifetime), DeadlineAt: now.Add(lifecycle.Minute),
		Requester: token.Principal, TokenID: token.ID}
	for _, edit := range edits {
		edit(&it)
	}
	spki := append([]byte{0x30, byte(len(it.SPKIHash))}, it.SPKIHash...)
	der, tbs := fsmtest.Certificate(it.Serial, spki, it.NotBefore, it.NotAfter)
	it.SPKIHash, it.TBSHash = hashOf(string(spki)), hashOf(string(tbs))
	node := cmp.Or(f.View().CACertByKID(it.KID).Node, f.nodes[0]) // a shared key has none
	f.do(&command.IssueIntents{Node: node, Items: []command.IssueItem{it}}, &command.RecordIssued{Node: node, Items: []command.IssuedItem{{Serial: it.Serial, DER: der}}})
	if cert, err := f.View().Certificate(it.Serial); err != nil || cert == nil || cert.State != lifecycle.CertIssued {
		f.t.Fatalf("%s was not issued: %+v, %v", label, cert, err)
	}
	f.labels[it.Serial] = label
	return it.Serial
}

func keyOf(label string) func(*command.IssueItem) {
	return func(it *command.IssueItem) { it.SPKIHash = []byte(label) }
}

func named(names ...string) func(*command.IssueItem) {
	return func(it *command.IssueItem) { it.DNS = names }
}

func lasting(d lifecycle.Milliseconds) func(*command.IssueItem) {
	return func(it *command.IssueItem) { it.NotAfter = it.NotBefore.Add(d) }
}

func (f *fleet) renewals(q health.RenewalQuery) health.RenewalList {
	f.t.Helper()
	list, err := health.Cluster{View: f.View(), Now: f.Clock().At(), Archive: &f.cache}.Renewals(f.t.Context(), q)
	if err != nil {
		f.t.Fatal(err)
	}
	return list
}

// want compares the labels of the certificates to renew. Late ones end with "!".
func (f *fleet) want(want string) {
	f.t.Helper()
	for _, onlyLate := range []bool{false, true} {
		var got []string
		for _, r := range f.renewals(health.RenewalQuery{Certificates: true, OnlyLate: onlyLate}).Items {
			label := f.labels[r.Certificate.Serial]
			if r.Late {
				label += "!"
			}
			got = append(got, label)
		}
		slices.Sort(got)
		expected := slices.DeleteFunc(strings.Fields(want), func(label string) bool { return onlyLate && !strings.HasSuffix(label, "!") })
		if !slices.Equal(got, expected) {
			f.t.Errorf("after %s, with OnlyLate = %t: got %q, want %q", f.Clock().Now().Sub(f.start), onlyLate, got, expected)
		}
	}
}

func (f *fleet) wantWarning(part string) {
	f.t.Helper()
	if got := f.renewals(health.RenewalQuery{Certificates: true}).Warnings; !strings.Contains(strings.Join(got, "\n"), part) {
		f.t.Errorf("warnings = %q, want %q", got, part)
	}
}

// wantStatus compares the codes of the findings about late certificates.
func (f *fleet) wantStatus(problems, notices string) {
	f.t.Helper()
	codes := func(all []health.Finding) string {
		var found []string
		for _, finding := range all {
			if finding.Topic == health.AboutCertificates {
				found = append(found, string(finding.Code))
			}
		}
		return strings.Join(found, " ")
	}
	if p, n := codes(f.input().Findings()), codes(f.input().Notices()); p != problems || n != notices {
		f.t.Errorf("after %s: problems %q and notices %q, want %q and %q", f.Clock().Now().Sub(f.start), p, n, problems, notices)
	}
}

func (f *fleet) archive(serials ...lifecycle.Serial) {
	f.t.Helper()
	cmd := f.Command(&command.ArchiveHistory{Of: lifecycle.CertificateArchive, Serials: serials, Seal: true})
	cmd.Header.Actor = "system"
	if o, err := f.Propose(f.t.Context(), cmd); err != nil || !o.OK() {
		f.t.Fatalf("archive: %+v, %v", o, err)
	}
	if cert, err := f.View().Certificate(serials[0]); cert != nil || err != nil {
		f.t.Fatalf("the certificate is still in the state: %v", err)
	}
}

func TestWhatReplacesACertificate(t *testing.T) {
	for name, tc := range map[string]struct {
		label string
		edit  func(*command.IssueItem)
		want  string
	}{
		"same token":        {"a2", keyOf("new"), "a2"},
		"same key":          {"b1", keyOf("a1"), "b1"},
		"more names":        {"a2", named("api.test", "new.test", "web.test"), "a2"},
		"another token":     {"b1", keyOf("new"), "a1 b1"},
		"another requester": {"o1", keyOf("new"), "a1 o1"},
		"another profile":   {"a2", func(it *command.IssueItem) { it.Profile = "client" }, "a1 a2"},
		"fewer names":       {"a2", named("api.test"), "a1 a2"},
		"expires earlier":   {"a2", lasting(10 * lifecycle.Minute), "a1 a2"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t)
			f.issue("o8", named("web.test", "x.test"), lasting(lifecycle.Minute)) // so that api.test is the rarer name
			f.issue("o9", named("web.test", "y.test"), lasting(lifecycle.Minute))
			f.issue("a1", named("api.test", "web.test"))
			f.at(67).issue(tc.label, named("api.test", "web.test"), tc.edit)
			f.want(tc.want)
		})
	}
}

func TestRevokedCertificateReplacesNone(t *testing.T) {
	f := newFleet(t)
	f.issue("a1")
	f.pki.Revoke(f.at(67).issue("a2"), lifecycle.Superseded)
	f.want("a1")
	f.at(68).issue("a3")
	f.want("a3")
}

func TestReplicaDoesNotHideAnother(t *testing.T) {
	f := newFleet(t)
	f.issue("a1")
	f.issue("b1")
	f.want("a1 b1")
	f.at(67).issue("a2")
	f.issue("b2")
	f.at(134).issue("a3")
	f.at(143).want("a3 b2")
	f.wantStatus("", "")
	f.at(145).want("a3 b2!")
	f.wantStatus("", "certificates_late")
}

func TestReplicasWithOneToken(t *testing.T) {
	f := newFleet(t)
	f.issue("a1")
	f.issue("a1-replica")
	f.want("a1-replica")
	f.wantWarning("two machines may use them")
	f.at(67).issue("a2")
	f.want("a1-replica a2")
	f.issue("a2-replica")
	f.at(134).issue("a3")
	f.at(145).want("a2-replica! a3")
	f.wantWarning("cannot be told apart")
	f.at(201).issue("a4")
	f.want("a2-replica! a4")
}

func TestRecordedRenewalsHideNoReplica(t *testing.T) {
	const lifetime, minutesPerDay = 10 * lifecycle.Day, 24 * 60
	f := newFleet(t)
	f.issue("a1", lasting(lifetime))
	replica := f.issue("a1-replica", lasting(lifetime))
	f.at(7*minutesPerDay).issue("a2-replica", lasting(lifetime), func(it *command.IssueItem) { it.Replaces = &replica })
	f.at(8 * minutesPerDay).want("a1! a2-replica")
}

func TestEarlyRenewalsWithOneToken(t *testing.T) {
	f := newFleet(t)
	for i := range 6 {
		label := fmt.Sprint("a", i)
		f.at(40 * i).issue(label)
		f.want(label)
	}
}

func TestUsedSuccessorStaysUsed(t *testing.T) {
	const lifetime = 100 * lifecycle.Hour
	f := newFleet(t)
	first := f.issue("a1", lasting(lifetime))
	f.at(27*60).issue("a1-replica", lasting(lifetime))
	f.at(76*60).issue("a2", lasting(lifetime))
	f.want("a1-replica a2")
	f.pki.Revoke(first, lifecycle.Superseded)
	f.want("a1-replica a2")
	f.at(126 * 60).want("a1-replica a2")
}

func TestArchivedPredecessorKeepsItsSuccessor(t *testing.T) {
	const lifetime = 150 * lifecycle.Hour
	f := newFleet(t)
	first := f.issue("a1", lasting(lifetime))
	f.at(27*60).issue("a1-replica", lasting(lifetime))
	f.at(105*60).issue("a2", lasting(lifetime))
	f.at(176 * 60).archive(first)
	f.want("a1-replica a2")
}

func TestRotatedToken(t *testing.T) {
	f := newFleet(t)
	f.issue("a1")
	f.at(66).issue("o1")
	f.at(67).issue("b1")
	f.want("a1 b1 o1")
	f.do(&command.RevokeToken{ID: tokenID("a")})
	f.want("b1 o1")
}

func TestReplicaDoesNotHideOneWhoseTokenIsRevoked(t *testing.T) {
	f := newFleet(t)
	f.issue("a1")
	f.at(1).issue("b1")
	f.at(2).do(&command.RevokeToken{ID: tokenID("a")})
	f.at(68).issue("b2")
	f.want("a1 b2")
}

func TestReissueAfterCARevocation(t *testing.T) {
	f := newFleet(t)
	onNode2 := func(it *command.IssueItem) { it.Issuer, it.KID = "corp", f.pki.Corp[1].KID }
	onNode1 := func(it *command.IssueItem) { it.Issuer, it.KID = "corp", f.pki.Corp[0].KID }
	f.issue("a1", onNode2)
	f.issue("a1-replica", onNode2)
	f.at(1).issue("b1", onNode1)
	f.at(2).pki.Revoke(lifecycle.Serial(f.pki.Corp[1].Cert.SerialNumber.Bytes()), lifecycle.Superseded)
	f.want("a1! a1-replica! b1")
	f.at(3).issue("o1", onNode1)
	f.want("a1-replica! b1 o1")
	f.issue("o2", func(it *command.IssueItem) { it.Profile = "client" }) // by another issuer
	f.want("b1 o1 o2")
}

// underShortChain makes a certificate that outlasts the root of tls, which expires in 10 days.
func (f *fleet) underShortChain() (*outsideChain, func(*command.IssueItem)) {
	o := newOutsideChain(f.world)
	o.certify("a", 10, 1825)
	return o, func(it *command.IssueItem) {
		it.Issuer, it.KID = "tls", o.ca().KID
		it.NotAfter = it.NotBefore.Add(30 * lifecycle.Day)
	}
}

func TestOnlyItsRequesterReplacesACertificateWhoseChainExpires(t *testing.T) {
	f := newFleet(t)
	_, byTLS := f.underShortChain()
	f.issue("a1", byTLS)
	f.issue("o1", lasting(30*lifecycle.Day))
	f.want("a1 o1")
	f.issue("b1", lasting(30*lifecycle.Day))
	f.want("b1 o1")
}

func TestExpiredCertificateOfASeries(t *testing.T) {
	stopped := func(t *testing.T) (*fleet, []lifecycle.Serial) {
		f := newFleet(t)
		first := f.issue("a1")
		f.issue("b1", named("once.test"))
		second := f.at(67).issue("a2")
		f.at(99).want("a2 b1")
		f.at(168).want("a2!")
		f.wantStatus("certificates_expired", "")
		if action := f.renewals(health.RenewalQuery{Certificates: true}).Items[0].Action; !strings.HasPrefix(action, "issue a new one") {
			t.Errorf("the action for an expired certificate is %q", action)
		}
		return f, []lifecycle.Serial{first, second}
	}
	t.Run("seven days pass", func(t *testing.T) {
		f, serials := stopped(t)
		f.at(2 * 24 * 60).archive(serials...)
		f.at(7*24*60 + 166).want("a2!")
		f.at(7*24*60 + 168).want("")
		f.wantStatus("", "")
	})
	t.Run("renewed", func(t *testing.T) {
		f, _ := stopped(t)
		f.issue("a3")
		f.want("a3")
		f.at(168 + 78).want("a3!")
	})
	t.Run("dismissed", func(t *testing.T) {
		f, serials := stopped(t)
		f.pki.Revoke(f.issue("o1"), lifecycle.CessationOfOperation)
		f.want("a2!")
		f.pki.Revoke(serials[1], lifecycle.CessationOfOperation)
		f.want("")
		f.wantStatus("", "")
	})
	t.Run("dismissed after archiving", func(t *testing.T) {
		f, serials := stopped(t)
		f.at(2 * 24 * 60).archive(serials...)
		f.want("a2!")
		id := lifecycle.UntrackedID{KID: f.kid, Serial: lifecycle.NewRawSerial(serials[1][:])}
		f.do(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.CessationOfOperation}}})
		f.want("")
		f.wantStatus("", "")
	})
}

// withAlgorithm gives a certificate a public key whose algorithm is the OID 0.n.
func withAlgorithm(n byte) func(*command.IssueItem) {
	return func(it *command.IssueItem) {
		it.SPKIHash = append([]byte{0x30, 3, 6, 1, n, 4, byte(len(it.SPKIHash))}, it.SPKIHash...)
	}
}

func TestSiblingWithAnotherKeyAlgorithm(t *testing.T) {
	rsa, ecdsa := withAlgorithm(1), withAlgorithm(2)
	t.Run("only one is renewed", func(t *testing.T) {
		const lifetime = 8 * lifecycle.Day
		f := newFleet(t)
		first := f.issue("a1-rsa", rsa, lasting(lifetime))
		second := f.at(1).issue("a1-ecdsa", ecdsa, lasting(lifetime))
		f.want("a1-ecdsa a1-rsa")
		f.at(6*24*60).issue("a2-ecdsa", ecdsa, lasting(lifetime))
		f.at(7 * 24 * 60).want("a1-rsa! a2-ecdsa")
		f.at(10*24*60).archive(first, second)
		f.want("a1-rsa! a2-ecdsa")
	})
	t.Run("a renewal changes the algorithm", func(t *testing.T) {
		f := newFleet(t)
		f.issue("a1", rsa)
		f.at(67).issue("a2", ecdsa)
		f.want("a2")
	})
}

func TestDoubtIsReportedOnceItMayHideALateCertificate(t *testing.T) {
	const lifetime = 8 * lifecycle.Day
	f := newFleet(t)
	f.issue("a1", lasting(lifetime))
	f.issue("a1-replica", lasting(lifetime+lifecycle.Day))
	f.at(5*24*60+12*60).wantStatus("", "")
	f.at(6*24*60+6*60).wantStatus("", "renewals_unknown")
}

func TestReadErrorDoesNotEndTheAlert(t *testing.T) {
	f := newFleet(t)
	unreadableCertificates(f.world)
	f.wantStatus("renewals_unknown", "")
}

func TestLateCertificateIsListedWhateverItsDate(t *testing.T) {
	f := newFleet(t)
	f.issue("a1", lasting(20*lifecycle.Day))
	f.issue("b1", lasting(29*lifecycle.Day), named("other.test"))
	until := f.at(16 * 24 * 60).Clock().At().Add(lifecycle.Day)
	for allLate, want := range map[bool]int{false: 0, true: 1} {
		if got := f.renewals(health.RenewalQuery{Certificates: true, Until: until, AllLate: allLate}).Items; len(got) != want {
			t.Errorf("with AllLate = %t: got %+v, want %d", allLate, got, want)
		}
	}
}

func TestActionPointsToTheCAWhileNoLongerCertificateIsPossible(t *testing.T) {
	f := newFleet(t)
	o, byTLS := f.underShortChain()
	f.issue("a1", byTLS)
	action := func() string { return f.renewals(health.RenewalQuery{Certificates: true}).Items[0].Action }
	if got := action(); !strings.HasPrefix(got, "first renew the root of issuer tls") || !strings.Contains(got, "CN=a0") {
		t.Errorf("with the short chain: %s", got)
	}
	o.certify("b", 3000, 1825)
	if got := action(); got != "renew it with issuer tls" {
		t.Errorf("with a longer chain: %s", got)
	}
}

func TestGracePeriod(t *testing.T) {
	f := newFleet(t)
	old := f.issue("a1")
	f.at(67).issue("a2", func(it *command.IssueItem) { it.Replaces = &old })
	f.at(67 + 72).want("a2") // cert renew --daemon may take this long
	f.wantStatus("", "")
	f.at(67 + 78).want("a2!")
	f.wantStatus("certificates_ending", "")
}

func TestStatusFindsAReplicaBehindManyReplacedCertificates(t *testing.T) {
	const replaced = 1001 // more than status reads of a failing CA
	f := newFleet(t)
	by := func(node int) func(*command.IssueItem) {
		return func(it *command.IssueItem) { it.Issuer, it.KID = "corp", f.pki.Corp[node].KID }
	}
	for i := range replaced {
		f.issue(fmt.Sprint("a-old", i), by(1), named(fmt.Sprintf("h%d.test", i)), lasting(5*lifecycle.Hour))
	}
	f.at(1).issue("b-stopped", by(1), lasting(5*lifecycle.Hour))
	f.issue("o-replica", by(0), lasting(5*lifecycle.Hour))
	f.at(2).pki.Revoke(lifecycle.Serial(f.pki.Corp[1].Cert.SerialNumber.Bytes()), lifecycle.Superseded)
	for i := range replaced {
		f.issue(fmt.Sprint("a-new", i), by(0), named(fmt.Sprintf("h%d.test", i)), lasting(5*lifecycle.Hour))
	}
	f.wantStatus("", "certificates_late")
}

func TestVaultAgentRenewsLate(t *testing.T) {
	f := newFleet(t)
	byVault := func(it *command.IssueItem) {
		now := f.Clock().At()
		it.RequestID = command.VaultRequestID(fmt.Sprintf("%08x-%04x-7000-8000-000000000000", int64(now)>>16, int64(now)&0xffff))
		it.RequestDigest = hashOf(it.RequestID)
	}
	f.issue("a1", byVault)
	f.at(95).issue("a2", byVault)
	f.at(95 + 95).want("a2")
	f.at(95 + 97).want("a2!")
}

func TestSSHLoginNeedsNoRenewal(t *testing.T) {
	w := newWorld(t)
	now := w.Clock().At()
	for _, cert := range []*lifecycle.Certificate{{Logins: []string{"alice"}}, {Hosts: []string{"web.test"}}} {
		cert.State, cert.NotBefore, cert.NotAfter = lifecycle.CertIssued, now.Add(-9*lifecycle.Day), now.Add(lifecycle.Day)
		got, err := health.NewValidity(w.View(), now).RenewalOf(cert)
		if isHost := len(cert.Hosts) > 0; err != nil || got.Needed != isHost || got.Late != isHost {
			t.Errorf("%v: %+v, %v", cert.Names(), got, err)
		}
	}
}

// No issuer's problem reports the certificates of an SSH CA.
func TestStatusReportsHostCertificateOfARevokedSSHCA(t *testing.T) {
	f := newFleet(t)
	f.planKey("hosts", func(c *command.CreateKey) {
		c.Purpose, c.Policy = lifecycle.ForSSH, lifecycle.DefaultPolicy(lifecycle.ForSSH, lifecycle.ES256)
	})
	f.bind("hosts", 1, 0, 1, 2)
	f.do(&command.ActivateVersion{Key: "hosts", Version: 1})
	signer, err := ssh.NewSignerFromKey(pkitest.Key(t))
	if err != nil {
		t.Fatal(err)
	}
	now, ca := f.Clock().At(), f.View().Instances("hosts", 1)[0]
	serial := lifecycle.NewSerial(now, [13]byte{12: 1})
	cert := &ssh.Certificate{Key: signer.PublicKey(), Serial: serial.SSH(), CertType: ssh.HostCert, KeyId: "app", ValidPrincipals: []string{"web.test"},
		ValidAfter: uint64(now / 1000), ValidBefore: uint64(now.Add(8*lifecycle.Hour) / 1000)}
	if err := cert.SignCert(rand.Reader, signer); err != nil {
		t.Fatal(err)
	}
	facts, err := lifecycle.ReadSSHCertificate(cert.Marshal())
	if err != nil {
		t.Fatal(err)
	}
	item := command.IssueItem{Serial: serial, Issuer: "hosts", Version: 1, KID: ca.KID, Profile: lifecycle.ProfileSSHHost, ProfileHash: hashOf("host"),
		TBSHash: hashOf(string(facts.TBS)), SPKIHash: hashOf(string(facts.Key)), Hosts: cert.ValidPrincipals,
		NotBefore: facts.NotBefore, NotAfter: facts.NotAfter, DeadlineAt: now.Add(lifecycle.Minute), Requester: "app"}
	f.do(&command.IssueIntents{Node: ca.Node, Items: []command.IssueItem{item}},
		&command.RecordIssued{Node: ca.Node, Items: []command.IssuedItem{{Serial: serial, DER: cert.Marshal()}}})
	f.labels[serial] = "host"
	f.want("host")
	f.wantStatus("", "")
	f.do(&command.Revoke{Key: "hosts", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	f.want("host!")
	f.wantStatus("", "certificates_late")
}

func TestTokenRenewals(t *testing.T) {
	f := newFleet(t)
	want := func(want string) {
		t.Helper()
		var got []string
		for _, r := range f.renewals(health.RenewalQuery{Tokens: f.View().Tokens(), OnlyLate: true}).Items {
			got = append(got, strings.TrimPrefix(r.ID, tokenID("")))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("late tokens = %q, want %q", got, want)
		}
	}
	f.at(22*24*60).addToken("c", "app", 30*lifecycle.Day)
	f.addToken("j", "other", lifecycle.Day)
	f.at(23*24*60 - 60)
	want("")
	f.at(23*24*60 + 60)
	want("a b o")
	f.issue("c1")
	want("b o")
}

func TestConsumerTokenIsReplacedOnlyByEnrolment(t *testing.T) {
	f := newFleet(t)
	late := func() bool {
		rows := f.renewals(health.RenewalQuery{Tokens: f.View().Tokens(), OnlyLate: true}).Items
		return slices.ContainsFunc(rows, func(r health.Renewal) bool { return r.ID == tokenID("e") })
	}
	record := command.ConsumerRecord{Name: "edge", Owner: "web-team", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"fleet"}, Lifetime: lifecycle.Day}
	f.do(&command.RegisterConsumer{Consumer: record, Enrolment: command.Enrolment{Hash: hashOf("secret"), ExpiresAt: f.Clock().At().Add(lifecycle.Day)}})
	f.addToken("e", "edge", 25*lifecycle.Hour)
	f.at(20*60).addToken("f", "edge", 25*lifecycle.Hour)
	if !late() {
		t.Error("a token that may not have reached the machine replaces the old one")
	}
	f.do(&command.RevokeToken{ID: tokenID("f")})
	enrol := f.Command(&command.EnrolConsumer{Consumer: "edge", Spent: hashOf("secret"), TokenID: tokenID("g"), TokenHash: hashOf("g"), ExpiresAt: f.Clock().At().Add(25 * lifecycle.Hour)})
	enrol.Header.Actor = "edge"
	if o, err := f.Propose(t.Context(), enrol); err != nil || !o.OK() {
		t.Fatalf("enrol: %+v, %v", o, err)
	}
	if late() {
		t.Error("the enrolment does not replace the old token")
	}
}

func TestNoEventForReplacedCertificate(t *testing.T) {
	const lifetime = 20 * lifecycle.Day
	f := newFleet(t)
	f.issue("a1", lasting(lifetime))
	stopped := f.issue("b1", lasting(lifetime))
	f.at(14*24*60).issue("a2", lasting(lifetime))
	bodies, err := issuing.Due(f.View(), f.Clock().At(), false)
	var warned []lifecycle.Serial
	for _, body := range bodies {
		if w, ok := body.(*command.WarnExpiring); ok {
			warned = append(warned, w.Serials...)
		}
	}
	if err != nil || !slices.Equal(warned, []lifecycle.Serial{stopped}) {
		t.Errorf("warned of %v, want %v: %v", warned, stopped, err)
	}
}

// stoppedReplica stops one of two replicas after its first renewal, and waits until a minute.
func stoppedReplica(minute int) func(*world) {
	return func(w *world) {
		f := fleetIn(w)
		f.issue("a1")
		f.issue("b1")
		f.at(67).issue("a2")
		f.issue("b2")
		f.at(134).issue("a3")
		f.at(minute)
	}
}

func unreadableCertificates(w *world) {
	w.status.Endings = func() (health.Endings, error) { return health.Endings{}, errors.New("disk failure") }
}
