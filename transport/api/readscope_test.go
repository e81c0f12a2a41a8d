package api

import (
	"bytes"
	"encoding/base64"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// addReader adds a principal with a token and one role.
func (n *node) addReader(name string, role lifecycle.Role, keys string) {
	secrets[name] = "chy_" + name
	n.t.Cleanup(func() { delete(secrets, name) })
	n.ledger.Must(n.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: role, Keys: keys}}}})
	n.token(name)
}

func (n *node) wantShown(as, path, text string, want bool) {
	n.t.Helper()
	r := n.ask(as, "GET", path, nil)
	if r.status != 200 || bytes.Contains(r.body, []byte(text)) != want {
		n.t.Errorf("%s as %s: got %d %s, want %q in it: %t", path, as, r.status, r.body, text, want)
	}
}

func TestCertificatesAreReadByKeyPattern(t *testing.T) {
	c := newEdgeCluster(t)
	c.pki.Sibling("mesh")
	c.addReader("of-corp", lifecycle.Signer, "corp")
	c.addReader("of-mesh", lifecycle.Admin, "mesh")
	leaf := c.pki.Issue(0, "secret.corp.test")
	row, err := c.ledger.View().Certificate(leaf.Serial())
	if err != nil {
		t.Fatal(err)
	}
	c.pki.Pass(time.Duration(row.NotAfter-c.clock.At())*time.Millisecond - time.Minute) // it is late now
	admin, ofCorp, ofMesh := c.afresh("admin"), c.afresh("of-corp"), c.afresh("of-mesh")

	serial := leaf.Serial().String()
	for _, path := range []string{
		wire.PathCertificates, wire.PathCertificates + "?subject=secret*", wire.PathCertificates + "?" + wire.QuerySerials + "=" + serial,
		wire.PathCalendar, wire.PathRenewalReport + "?state=late",
	} {
		c.wantShown(admin, path, "secret.corp.test", true) // this fills the caches
		c.wantShown(ofMesh, path, "secret.corp.test", false)
		c.wantShown(ofCorp, path, "secret.corp.test", true)
	}
	_ = refused(t, c.ask(ofMesh, "GET", wire.Path(wire.PathCertificate, serial), nil), wire.Denied)
	_ = refused(t, c.ask(ofMesh, "GET", wire.Path(wire.PathIssuer, "corp"), nil), wire.Denied)
	for _, path := range []string{wire.PathIssuers, wire.PathTrustMap} {
		c.wantShown(ofMesh, path, `"corp"`, false)
		c.wantShown(ofMesh, path, `"name":"root"`, true)
	}
	c.wantShown(ofMesh, wire.Path(wire.PathIssuer, "root"), `"name":"root"`, true)
}

func TestSourceWithOnlyHiddenCertificatesIsDenied(t *testing.T) {
	c := newEdgeCluster(t)
	c.pki.Sibling("mesh")
	c.addReader("of-corp", lifecycle.Operator, "corp")
	c.addReader("of-mesh", lifecycle.Operator, "mesh")
	leaf := c.pki.Issue(0, "secret.corp.test")
	row, err := c.ledger.View().Certificate(leaf.Serial())
	if err != nil {
		t.Fatal(err)
	}
	path := wire.PathCertificates + "?" + wire.QuerySource + "=node:" + string(row.Node) + "&" + wire.QueryProfile + "=" + row.Profile
	c.wantShown("of-corp", path, "secret.corp.test", true)
	_ = refused(t, c.ask("of-mesh", "GET", path, nil), wire.Denied)
	c.wantShown("of-mesh", path+"&issuer=mesh", `"items":[]`, true)
	c.wantShown("of-mesh", path+"&subject=secret*", `"items":[]`, true)
}

func TestStatusNamesOnlyReadableCertificates(t *testing.T) {
	n := start(t)
	ca, _ := n.rootOn("node2")
	n.addReader("inside", lifecycle.Signer, string(ca.Issuer))
	n.addReader("outside", lifecycle.Admin, "other-*")
	n.certifyFor(ca, 2, 9*lifecycle.Day)
	n.ledger.Pass(t, 145*time.Hour)
	for as, want := range map[string]int{"admin": 1, "inside": 1, "outside": 0} {
		if got := n.problems(n.afresh(as), "certificates_ending"); len(got) != want {
			t.Errorf("%s sees %+v", as, got)
		}
	}
}

func TestRequesterReadsItsOwnCertificates(t *testing.T) {
	c := newEdgeCluster(t)
	leaf := c.pki.Issue(0, "own.corp.test")
	v := c.ledger.View()
	row, err := v.Certificate(leaf.Serial())
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{row.Requester: true, "other": false} {
		who := holding(lifecycle.Signer, "elsewhere")
		who.Name = name
		scope := newReadScope(v, who)
		ofIssuer, err := scope.hasCertificateOf("corp")
		if scope.certificate(row) != want || ofIssuer != want || err != nil {
			t.Errorf("%s reads the certificate: %t, and its issuer: %t (%v)", name, scope.certificate(row), ofIssuer, err)
		}
	}
}

func TestCertificateCursorContainsNoName(t *testing.T) {
	c := newEdgeCluster(t)
	c.addReader("of-corp", lifecycle.Signer, "corp")
	want := []string{"a.corp.test", "b.corp.test", "c.corp.test"}
	for _, host := range want {
		c.pki.Issue(0, host)
	}
	var got []string
	for cursor, more := "", true; more; more = cursor != "" {
		page := get[wire.List[wire.Certificate]](t, c.ask("of-corp", "GET", wire.PathCertificates+"?subject=*.corp.test&limit=1&cursor="+cursor, nil))
		for _, cert := range page.Items {
			got = append(got, cert.SAN.DNS...)
		}
		cursor = string(page.Next)
		if raw, err := base64.RawURLEncoding.DecodeString(cursor); err != nil || bytes.Contains(raw, []byte("corp.test")) {
			t.Errorf("the cursor is %q (%v)", raw, err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCertificateCursorConfirmsNoName(t *testing.T) {
	c := newEdgeCluster(t)
	c.addReader("of-corp", lifecycle.Signer, "corp")
	c.addReader("outside", lifecycle.Signer, "other")
	c.pki.Issue(0, "a.corp.test")
	c.pki.Issue(0, "b.corp.test")
	first := get[wire.List[wire.Certificate]](t, c.ask("of-corp", "GET", wire.PathCertificates+"?subject=*.corp.test&limit=1", nil))
	if first.Next == "" {
		t.Fatal("the first page has no cursor")
	}
	for _, guess := range []string{"a*", "b*", "c*"} {
		c.wantShown("outside", wire.PathCertificates+"?subject="+guess+"&cursor="+string(first.Next), `"items":[]`, true)
	}
}

func TestProfilesAreReadByThoseWhoMayUseThem(t *testing.T) {
	c := newEdgeCluster(t)
	c.addReader("of-corp", lifecycle.Signer, "corp")
	c.addReader("of-jwt", lifecycle.Signer, "sessions")
	for profile, requester := range map[string]string{"anybody": "*", "operators": "role:operator", "personal": "of-jwt", "server": "shop-*"} {
		terms := pki.Builtin("server").Terms
		terms.Names = []lifecycle.NameRule{{Requester: requester, DNS: []string{"*.corp.test"}}}
		c.ledger.Must(t, &command.SetProfile{Name: profile, Terms: terms})
	}
	for as, want := range map[string][]string{"of-corp": {"anybody", "server"}, "of-jwt": {"personal"}, "admin": {"anybody", "operators", "personal", "server"}} {
		var got []string
		for _, p := range get[wire.List[wire.Profile]](t, c.ask(as, "GET", wire.PathProfiles, nil)).Items {
			if !p.Builtin {
				got = append(got, p.Name)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s lists %v, want %v", as, got, want)
		}
	}
	_ = refused(t, c.ask("of-corp", "GET", wire.Path(wire.PathProfile, "operators"), nil), wire.Denied)
	c.wantShown("of-corp", wire.Path(wire.PathProfile, "anybody"), "corp.test", true)
}

func TestConsumersAreReadByKeyPattern(t *testing.T) {
	c := newEdgeCluster(t)
	c.pki.Sibling("mesh")
	c.addReader("of-mesh", lifecycle.Admin, "mesh")
	c.ledger.Must(t, &command.WaiveConsumer{Consumer: "edge", Key: "corp", Version: 1, Gate: lifecycle.GateWithdraw, Until: c.clock.At().Add(lifecycle.Hour), Comment: "private"})
	path := wire.Path(wire.PathConsumer, "edge")
	c.wantShown("of-mesh", wire.PathConsumers, `"edge"`, false)
	_ = refused(t, c.ask("of-mesh", "GET", path, nil), wire.Denied)

	c.ledger.Must(t, &command.UpdateConsumer{Consumer: command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Required, Expect: 1,
		Keys: []lifecycle.KeyID{"corp", "mesh"}, Lifetime: lifecycle.Day}})
	for _, path := range []string{path, wire.PathConsumers} {
		c.wantShown("of-mesh", path, `"mesh"`, true)
		c.wantShown("of-mesh", path, `"corp"`, false)
		c.wantShown("of-mesh", path, "private", false)
		c.wantShown("admin", path, "private", true)
		c.wantShown("of-mesh", path, `"hidden_keys":1`, true)
		c.wantShown("admin", path, "hidden_keys", false)
	}
	c.wantShown("of-mesh", wire.PathConsumers+"?key=corp", `"edge"`, false)
	c.wantShown("edge", path, `"corp"`, true)
}
