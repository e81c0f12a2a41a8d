package api

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// teamCluster has the shared CAs tls and pay-ca below a simulated offline root. The principal
// "signer" leads the team pay-*. Everything that examples creates belongs to other teams.
type teamCluster struct {
	*node
	root     *pkitest.CA
	crls     int64
	crlLinks []string // in the CA certificates that the root signs
	bodies   map[string]string
	named    func(*route) string
	revoked  string // serial of a certificate of another team
}

const teamLead = "signer"

var (
	kitEscrow = escrowKey()

	payScope = pki.CAScope{PathLen: 1, ExtendedUsage: []string{"serverAuth", "clientAuth"}, Names: lifecycle.NameConstraints{
		PermittedDNS: []string{"pay.example.com"}, PermittedIPs: []string{"10.9.0.0/16"}, PermittedEmails: []string{"invalid"}, PermittedURIs: []string{"pay.example.com"}}}
)

// escrowKey returns an RSA public key for which nobody has the private key.
func escrowKey() []byte {
	modulus := bytes.Repeat([]byte{0xc1}, 384)
	der, err := x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: new(big.Int).SetBytes(modulus), E: 65537})
	if err != nil {
		panic(err)
	}
	return der
}

func sharedWith(escrow []byte) *wire.Sharing {
	return &wire.Sharing{Nodes: []string{"n1"}, EscrowKey: escrow}
}

func newCA(name string, kind lifecycle.IssuerKind, parent string, sharing *wire.Sharing, terms *wire.IssuerTerms) wire.CreateIssuer {
	return wire.CreateIssuer{Name: name, Kind: kind, Parent: parent, Sharing: sharing, Terms: terms, Owner: "o", Reason: "r"}
}

func newTeamCluster(t *testing.T) *teamCluster {
	c := &teamCluster{node: start(t)}
	c.bodies, c.named = c.examples()
	c.root = c.offlineRoot("Offline Root")
	c.crlLinks = []string{"http://127.0.0.1" + wire.ParentCRLPath(c.root.Cert.SubjectKeyId)}
	c.must("admin", "principal.add", "", wire.AddPrincipal{Name: teamLead, Kind: lifecycle.Service, Replace: true, Roles: []string{"admin:pay-*", "signer:pay-*", "signer:tls"}})
	c.must("admin", "consumer.register", "", c.bodies["consumer.register"])
	c.must("admin", "idp.add", "", c.bodies["idp.add"])
	c.must("admin", "principal.add", "", wire.AddPrincipal{Name: "shop-api", Roles: []string{"signer:tls"}, JWTs: []string{"i sub=shop"}})
	c.must("admin", "profile.set", "sub-ca", `{"terms":{"common_name":"request","ca":{},"names":[{"requester":"role:admin","dns":["**"]}]}}`)
	c.must("admin", "issuer.create", "", newCA("tls", lifecycle.ExternalIssuer, "", sharedWith(kitEscrow), nil))
	c.must("admin", "issuer.create", "", newCA("pay-ca", lifecycle.ExternalIssuer, "", sharedWith(kitEscrow),
		&wire.IssuerTerms{PathLen: &payScope.PathLen, Names: &payScope.Names, ExtendedUsage: &payScope.ExtendedUsage}))
	c.ceremony()
	c.must("admin", "key.rotate", "tls", wire.Rotate{})
	c.revoked = c.certify(c.ledger.View().CACerts("root")[0], 1)[0]
	c.must("admin", "cert.revoke-one", c.revoked, wire.RevokeCertificate{Reason: lifecycle.CertificateHold})
	return c
}

func (c *teamCluster) offlineRoot(name string) *pkitest.CA {
	key, template := pkitest.Key(c.t), pkitest.Template(name, 7000*day)
	template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	c.check(err)
	cert, err := x509.ParseCertificate(der)
	c.check(err)
	return &pkitest.CA{Cert: cert, Key: key}
}

func (c *teamCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// send calls a route of the command table, and then does the background work of n1.
func (c *teamCluster) send(as, name, target string, body any) reply {
	c.t.Helper()
	r := routes()[slices.IndexFunc(routes(), func(r *route) bool { return r.name == name })]
	revision := uint64(1) // of a key's policy
	if consumer := c.ledger.View().Consumer(target); consumer != nil {
		revision = consumer.Rev
	}
	got := c.ask(as, r.method, wire.Path(r.pattern, target), body, "If-Match", fmt.Sprintf(`"%d"`, revision))
	if got.status/100 == 2 {
		c.provision()
	}
	return got
}

func (c *teamCluster) must(as, name, target string, body any) reply {
	c.t.Helper()
	got := c.send(as, name, target, body)
	if got.status/100 != 2 {
		c.t.Fatalf("%s %s: %s", name, target, got.body)
	}
	return got
}

func (c *teamCluster) deny(name, target string, body any) {
	c.t.Helper()
	if got := c.send(teamLead, name, target, body); !bytes.Contains(got.body, []byte(`"code":"denied"`)) {
		c.t.Errorf("%s %s is not denied to the lead: %.300s", name, target, got.body)
	}
}

func (c *teamCluster) allow(name, target string, body any) reply {
	c.t.Helper()
	return c.must(teamLead, name, target, body)
}

// provision generates the pending key pairs of n1, activates first versions, and certifies issuers.
func (c *teamCluster) provision() {
	var pending []*lifecycle.Instance
	c.ledger.View().EachInstance(func(i *lifecycle.Instance) bool {
		if state := c.ledger.View().Version(i.Key, i.Version).State; i.Node == c.ledger.NodeID() && i.Condition == lifecycle.Pending && state == lifecycle.PreActivation {
			pending = append(pending, i)
		}
		return true
	})
	for _, i := range pending {
		if c.ledger.View().Version(i.Key, i.Version).Shared == nil {
			c.bind(i.Key, i.Version)
		} else {
			c.deal(i)
		}
		if i.Version == 1 {
			c.ledger.Must(c.t, &command.ActivateVersion{Key: i.Key, Version: 1, Early: true, Comment: "test"})
		} else if c.ledger.View().Version(i.Key, i.Version).PublishedAt == 0 {
			c.ledger.Must(c.t, &command.PublishVersion{Key: i.Key, Version: i.Version})
		}
	}
	for range 2 { // a root, and what it signs
		for _, task := range issuing.Plan(c.ledger.View(), c.ledger.NodeID(), c.clock.At()) {
			if task.Kind != lifecycle.ProfileOCSP {
				c.check(c.api.Issuing.Do(c.t.Context(), c.ledger.View(), task))
			}
		}
	}
}

func (c *teamCluster) deal(i *lifecycle.Instance) {
	o, err := c.store.Generate(hsmtest.Context(c.t), hsm.Spec{ID: hsm.ObjectID(i.CKAID), Label: string(i.Key), Alg: lifecycle.ES256})
	c.check(err)
	kid, err := publish.Thumbprint(o.SPKI)
	c.check(err)
	transfer := c.ledger.View().OpenTransfer(i.Key, i.Version, i.Node)
	c.ledger.Must(c.t, &command.AnnounceTransportKey{TransferRef: command.RefOf(transfer), SPKI: transfer.ID[:]})
	c.ledger.Must(c.t, &command.DealKey{Key: i.Key, Version: i.Version, Dealer: i.Node, SPKI: o.SPKI, KID: kid, Escrow: []byte("escrow copy"),
		Envelopes: []command.KeyEnvelope{{Node: i.Node, Transfer: transfer.ID, Data: []byte("envelope")}}})
	c.ledger.Must(c.t, &command.BindInstance{Key: i.Key, Version: i.Version, Node: i.Node, CKAID: i.CKAID, SPKI: o.SPKI, KID: kid, Driver: "soft"})
}

// signCA has a root sign whatever the CSR of a version requests.
func (c *teamCluster) signCA(root *pkitest.CA, issuer string, version uint64) wire.ImportCACert {
	block, _ := pem.Decode([]byte(get[wire.CACertRequest](c.t, c.must("admin", "issuer.csr", issuer, wire.RequestCACert{Version: version})).PEM))
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	c.check(err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{RawSubject: csr.RawSubject, ExtraExtensions: csr.Extensions, CRLDistributionPoints: c.crlLinks,
		NotBefore: c.clock.Now().Add(-time.Hour), NotAfter: c.clock.Now().Add(1000 * day)}, root.Cert, csr.PublicKey, root.Key)
	c.check(err)
	return wire.ImportCACert{Certificate: string(slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Cert.Raw})))}
}

func (c *teamCluster) nextCRL(root *pkitest.CA) wire.ImportParentCRL {
	c.crls++
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(c.crls), ThisUpdate: c.clock.Now(), NextUpdate: c.clock.Now().Add(400 * day)}, root.Cert, root.Key)
	c.check(err)
	return wire.ImportParentCRL{CRL: der}
}

// ceremony signs everything that the cluster requests, as an operator who reads nothing would.
func (c *teamCluster) ceremony() {
	c.t.Helper()
	for _, ca := range get[wire.Ceremony](c.t, c.ask("admin", "GET", wire.PathCeremony, nil)).CAs {
		if ca.NeedsCertificate && len(ca.Holders) > 0 {
			c.must("admin", "issuer.import", ca.Issuer, c.signCA(c.root, ca.Issuer, ca.Version))
		}
	}
	c.must("admin", "issuer.import-parent-crl", "tls", c.nextCRL(c.root))
}

// others returns the names, logins, trust anchors and revocations that are not the team's.
func (c *teamCluster) others() map[string]string {
	v, rows := c.ledger.View(), map[string]string{}
	add := func(kind, name string, values ...any) {
		if !strings.HasPrefix(name, "pay-") && name != teamLead {
			rows[kind+" "+name] += string(command.Marshal(values))
		}
	}
	v.EachKey("", func(k *lifecycle.Key) bool {
		add("key", string(k.ID), k, v.Versions(k.ID), v.Issuer(k.ID), v.CACerts(k.ID))
		return true
	})
	for _, p := range v.Principals() {
		add("principal", p.Name, p)
	}
	for _, token := range v.Tokens() {
		add("tokens of", token.Principal, token)
	}
	add("login", "shop", v.Identified("i", []lifecycle.Claim{{Name: "sub", Value: "shop"}}))
	add("cluster", "", v.Cluster().Settings, v.Profiles(), v.IDPs(), v.Nodes(), v.Consumer("c"))
	add("certificate", c.revoked, get[wire.Certificate](c.t, c.ask("admin", "GET", wire.Path(wire.PathCertificate, c.revoked), nil)).Status)
	return rows
}

func (c *teamCluster) addAccount() {
	c.allow("principal.add", "", wire.AddPrincipal{Name: "pay-api", Roles: []string{"signer:tls"}, JWTs: []string{"i sub=pay"}})
}

// The CLI stops at its first denied request, so TestTeamLeadCannotAffectOthers in cmd/chancery does
// not reach every route.
func TestLeadsRequestsChangeNothingOfOthers(t *testing.T) {
	c := newTeamCluster(t)
	before := c.others()
	for _, r := range routes() {
		if r.kind != change && r.kind != sign {
			continue
		}
		for _, target := range []string{c.named(r), "tls"} {
			c.send(teamLead, r.name, target, cmp.Or(c.bodies[r.name], "{}"))
		}
	}
	for name, now := range c.others() {
		if now != before[name] {
			t.Errorf("the lead changed %s", name)
		}
		delete(before, name)
	}
	for name := range before {
		t.Errorf("the lead removed %s", name)
	}
}

// The CLI sends these requests only for a second node, or after a restore.
func TestLeadCannotChooseKeyMaterialBelowTheRoot(t *testing.T) {
	c := newTeamCluster(t)
	c.allow("issuer.create", "", newCA("pay-sub", lifecycle.IssuingIssuer, "pay-ca", nil, nil))
	c.deny("key.rotate", "pay-sub", wire.Rotate{Pairs: map[string]string{"n1": strings.Repeat("0a", 16)}})
	c.deny("key.share", "pay-ca", wire.ShareKey{Node: "node2"})
	c.deny("key.envelopes", "pay-ca", c.bodies["key.envelopes"])
}

func (c *teamCluster) wantStatus(problem, notice string) {
	c.t.Helper()
	status := get[wire.Status](c.t, c.ask("admin", "GET", wire.PathStatus, nil))
	due := slices.DeleteFunc(status.Problems, func(p wire.Problem) bool { return p.Code != string(health.CeremonyDue) })
	for want, got := range map[*string][]wire.Problem{&problem: due, &notice: status.Notices} {
		if (*want == "") != (len(got) == 0) || !strings.Contains(fmt.Sprint(got), *want) {
			c.t.Errorf("status has %+v, want %q", got, *want)
		}
	}
}

func TestChangedLimitsMakeACeremonyDue(t *testing.T) {
	c := newKitCluster(t)
	c.ceremony()
	c.wantStatus("", "")

	// The clock stands still, so no new certificate expires later than the one that it replaces.
	repeated := c.signCA(c.root, "pay-ca", 1)
	_ = refused(t, c.send("admin", "issuer.import", "pay-ca", repeated), wire.Invalid)
	names := payScope.Names
	names.PermittedIPs = nil
	if op := get[wire.Operation](t, c.must("admin", "issuer.set", "pay-ca", wire.IssuerTerms{Names: &names})); !strings.Contains(fmt.Sprint(op.Warnings), health.CeremonyHint) {
		t.Errorf("warnings = %q, want a ceremony", op.Warnings)
	}
	c.wantStatus("permitted IP addresses: 10.9.0.0/16 -> any", "")
	c.allow("key.suspend", "pay-ca", "{}")
	c.wantStatus("resume or revoke", "")
	c.allow("key.resume", "pay-ca", "{}")
	c.ceremony()
	c.wantStatus("", "signer can use issuer pay-ca to certify any IP addresses")

	wider := c.signCA(c.root, "pay-ca", 1)
	c.must("admin", "issuer.set", "pay-ca", wire.IssuerTerms{ExtendedUsage: &[]string{"serverAuth"}})
	c.wantStatus("purposes: clientAuth, serverAuth -> serverAuth", "any IP addresses")
	if e := refused(t, c.send("admin", "issuer.import", "pay-ca", wider), wire.Invalid); !strings.Contains(e.Message, "purposes") {
		t.Errorf("a certificate for more purposes: %s", e.Message)
	}
	c.must("admin", "issuer.set", "pay-ca", wire.IssuerTerms{Names: &payScope.Names})
	c.ceremony()
	c.wantStatus("", "")
}

// A parent other than the kit may add limits, and would add them again to a new certificate.
func TestLimitsOfAnotherParentNeedNoCeremony(t *testing.T) {
	c := newKitCluster(t)
	c.crlLinks = nil
	c.must("admin", "issuer.set", "tls", wire.IssuerTerms{ExtendedUsage: &[]string{"serverAuth"}})
	c.ceremony()
	c.must("admin", "issuer.set", "tls", wire.IssuerTerms{ExtendedUsage: &[]string{}})
	c.wantStatus("", "")
}

func TestAdminIsWarnedAboutATeamsReach(t *testing.T) {
	c := newTeamCluster(t)
	c.addAccount()
	c.allow("issuer.create", "", newCA("pay-sub", lifecycle.IssuingIssuer, "pay-ca", nil, nil))
	mesh := `{"terms":{"common_name":"request",%s"ca":{"requesters":["shop-api"]},"names":[{"requester":"shop-api","dns":["**"]}]}}`
	for _, change := range []struct {
		route, target string
		body          any
		want          string
	}{
		{"principal.add", "", wire.AddPrincipal{Name: "pay-api", Add: true, Roles: []string{"signer:pay-ca"}}, ""},
		{"principal.add", "", wire.AddPrincipal{Name: "pay-api", Add: true, Roles: []string{"signer:ci"}}, "lacks the role signer:ci"},
		{"principal.add", "", wire.AddPrincipal{Name: "pay-api", Replace: true, Roles: []string{"signer:ext"}, JWTs: []string{"i sub=pay"}}, "lacks the role signer:ext"},
		{"principal.add", "", wire.AddPrincipal{Name: "late", JWTs: []string{"i sub=pay"}}, "team account pay-api"},
		{"issuer.set", "pay-sub", wire.IssuerTerms{ExtendedUsage: &[]string{"serverAuth"}}, ""},
		{"profile.set", "mesh", fmt.Sprintf(mesh, ""), "extended_usage"},
		{"profile.set", "mesh", fmt.Sprintf(mesh, `"extended_usage":["serverAuth"],`), ""},
	} {
		got := strings.Join(get[wire.Operation](t, c.must("admin", change.route, change.target, change.body)).Warnings, "\n")
		if (got == "") != (change.want == "") || !strings.Contains(got, change.want) {
			t.Errorf("%+v warns %q, want %q", change.body, got, change.want)
		}
	}
}
