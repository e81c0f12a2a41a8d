package issuing

import (
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func setCompleted(f *fixture, name string, terms lifecycle.ProfileTerms) {
	pki.Complete(name, &terms)
	f.ledger.Must(f.t, &command.SetProfile{Name: name, Terms: terms})
}

func TestSubordinateCA(t *testing.T) {
	f := build(t)
	f.keep()
	roles := func(replace bool, roles ...lifecycle.Role) {
		c := &command.AddPrincipal{Replace: replace, Principal: command.PrincipalRecord{Name: "mesh", Kind: lifecycle.Service}}
		for _, role := range roles {
			c.Principal.Grants = append(c.Principal.Grants, lifecycle.Grant{Role: role, Keys: "root"})
		}
		f.ledger.Must(t, c)
	}
	roles(false, lifecycle.Admin, lifecycle.Signer)
	setCompleted(f, "mesh", lifecycle.ProfileTerms{CommonName: "request", CA: &lifecycle.SubordinateCA{}, Names: []lifecycle.NameRule{{Requester: "*"}}})
	order := func() Order {
		return Order{Caller: authority.Caller{Principal: "mesh"}, RequestID: newID(f), Issuer: "root", Profile: "mesh", CSR: csr(t, newKey(t))}
	}
	is, err := f.service.Issue(ctx, order())
	if err != nil {
		t.Fatal(err)
	}
	if row, err := f.ledger.View().Certificate(is.Serial); err != nil || !row.CA || row.Profile != "mesh" || !verify(t, f, is, "").IsCA {
		t.Errorf("got row %+v, %v", row, err)
	}

	acme := order()
	acme.Caller.KeyHash = make([]byte, 32)
	_, err = f.service.Issue(ctx, acme)
	code(t, err, "denied")
	if Allows(f.ledger.View(), "root", "mesh", "mesh", pki.Names{}) == nil {
		t.Error("ACME may order a CA certificate")
	}

	ownSubject := order()
	ownSubject.Subject = []string{"CN=" + f.ledger.View().CACerts("corp")[0].Subject}
	_, err = f.service.Issue(ctx, ownSubject)
	code(t, err, "certificate_refused")
	code(t, checkDistinctCA(f.ledger.View(), f.ledger.View().Instance("corp", 1, f.ledger.NodeID()).SPKI, is.draft), "certificate_refused")

	f.log.beforeEntry = func() { roles(true, lifecycle.Signer) } // between the signature and its record
	if is, err := f.service.Issue(ctx, order()); err == nil {
		t.Errorf("certificate %s was released after the admin role was removed", is.Serial)
	}
}

func TestListedRequesterGetsSubordinateCA(t *testing.T) {
	f := build(t)
	f.keep()
	for _, name := range []string{"mesh", "other"} {
		f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service,
			Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "root"}}}})
	}
	list := func(requesters ...string) {
		setCompleted(f, "mesh", lifecycle.ProfileTerms{CommonName: "request", CA: &lifecycle.SubordinateCA{Requesters: requesters},
			Names: []lifecycle.NameRule{{Requester: "*", Subject: []string{"CN=*"}}}})
	}
	issue := func(caller authority.Caller) (*Issued, error) {
		return f.service.Issue(ctx, Order{Caller: caller, RequestID: newID(f), Issuer: "root", Profile: "mesh", CSR: csr(t, newKey(t))})
	}
	mesh := authority.Caller{Principal: "mesh"}
	list()
	_, err := issue(mesh)
	code(t, err, "denied")

	list("mesh")
	is, err := issue(mesh)
	if err != nil || !verify(t, f, is, "").IsCA {
		t.Fatalf("got %+v, %v, want a CA", is, err)
	}
	c := verify(t, f, is, "")
	if got, want := fmt.Sprint(c.PermittedDNSDomains, c.PermittedURIDomains, c.PermittedEmailAddresses, c.PermittedIPRanges), "[invalid] [invalid] [invalid] [0.0.0.0/32]"; got != want {
		t.Errorf("permitted names are %s, want %s", got, want)
	}
	_, err = issue(authority.Caller{Principal: "other"})
	code(t, err, "denied")
	_, err = issue(authority.Caller{Principal: "mesh", KeyHash: make([]byte, 32)}) // an ACME account
	code(t, err, "denied")

	f.log.beforeEntry = func() { list("other") } // between the signature and its record
	if is, err := issue(mesh); err == nil {
		t.Errorf("certificate %s was released after the requester was removed", is.Serial)
	}
}

func TestRetryRepeatsWarnings(t *testing.T) {
	f := build(t)
	f.keep()
	order := f.order(newKey(t), "a.corp.test")
	for range 2 {
		if is, err := f.service.Issue(ctx, order); err != nil || len(is.Warnings) != 1 {
			t.Errorf("got %+v, %v, want a warning about the common name", is, err)
		}
	}
}
