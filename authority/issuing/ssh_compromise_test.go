package issuing

import (
	"crypto/x509"
	"slices"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// buildSSHTenants creates the CA keys people and hosts, the signers alice and bob, and ops,
// an operator of people only.
func buildSSHTenants(t *testing.T, format uint64) *fixture {
	t.Helper()
	f := buildWithFormat(t, format)
	f.sshKey("people", lifecycle.ES256)
	f.sshKey("hosts", lifecycle.ES256)
	signer := lifecycle.Grant{Role: lifecycle.Signer, Keys: "*"}
	for name, grant := range map[string]lifecycle.Grant{"alice": signer, "bob": signer, "ops": {Role: lifecycle.Operator, Keys: "people"}} {
		f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: []lifecycle.Grant{grant}}})
	}
	return f
}

func (f *fixture) signSSH(principal, ca string, key ssh.PublicKey) (*Issued, error) {
	return f.service.IssueSSH(ctx, SSHOrder{Caller: authority.Caller{Principal: principal}, RequestID: newID(f), Key: ca, PublicKey: key, Logins: []string{principal}})
}

func (f *fixture) mustSignSSH(principal, ca string, key ssh.PublicKey) *Issued {
	f.t.Helper()
	cert, err := f.signSSH(principal, ca, key)
	if err != nil {
		f.t.Fatal(err)
	}
	return cert
}

// revokeAs revokes certificates of one issuer and expects an error code, or "" for success.
func (f *fixture) revokeAs(principal string, reason lifecycle.Reason, want state.Code, certs ...*Issued) {
	f.t.Helper()
	var items []command.RevokeItem
	for _, c := range certs {
		items = append(items, command.RevokeItem{Serial: c.Serial, Reason: reason})
	}
	service := authority.New(authority.Config{Ledger: f.ledger, Audit: f.journal, Clock: f.ledger.Clock().Now})
	req := authority.Request{Caller: authority.Caller{Principal: principal}, RequestID: newID(f)}
	_, err := service.RevokeCertificates(ctx, req, string(f.storedCert(certs[0]).Issuer), items)
	if authority.CodeOf(err) != want || want == "" && err != nil {
		f.t.Fatalf("%s revokes for %s: got %v, want %q", principal, reason, err, want)
	}
}

func (f *fixture) storedCert(cert *Issued) *lifecycle.Certificate {
	f.t.Helper()
	row, err := f.ledger.View().Certificate(cert.Serial)
	if err != nil {
		f.t.Fatal(err)
	}
	return row
}

func TestSSHCompromiseIsLimitedToReporterPermissions(t *testing.T) {
	holders := [4]struct{ principal, ca string }{{"alice", "people"}, {"alice", "hosts"}, {"bob", "people"}, {"bob", "hosts"}}
	for _, tc := range []struct {
		name      string
		reporters []string
		blocked   [4]bool // by holder
	}{
		{"signer", []string{"alice"}, [4]bool{true, true, false, false}},
		{"operator", []string{"ops"}, [4]bool{true, false, true, false}},
		{"admin", []string{ledgertest.Admin}, [4]bool{true, true, true, true}},
		{"escalated", []string{"alice", "ops", ledgertest.Admin}, [4]bool{true, true, true, true}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := buildSSHTenants(t, command.Format9)
			// Single and bulk revocations use different log entries.
			for reason, count := range map[lifecycle.Reason]int{lifecycle.KeyCompromise: 1, lifecycle.AACompromise: 2, lifecycle.CACompromise: 20} {
				key := subjectKey(t)
				var held, reported []*Issued
				for _, h := range holders {
					held = append(held, f.mustSignSSH(h.principal, h.ca, key))
				}
				for range count {
					reported = append(reported, f.mustSignSSH("alice", "people", key))
				}
				for _, reporter := range tc.reporters {
					f.revokeAs(reporter, reason, "", reported...)
				}
				for i, h := range holders {
					revoked := f.storedCert(held[i]).Revocation != nil
					_, err := f.signSSH(h.principal, h.ca, key)
					if want := tc.blocked[i]; revoked != want || (err != nil) != want || refusedAs(err, state.KeyCompromised) != want {
						t.Errorf("%s, %v: revoked = %t, new certificate: %v; want blocked = %t", reason, h, revoked, err, want)
					}
				}
			}
		})
	}
}

func TestSSHSignerCannotBlockX509Key(t *testing.T) {
	f, key := buildSSHTenants(t, command.Format9), newKey(t)
	f.keep()
	public, err := ssh.NewPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	cert, err := f.service.Issue(ctx, f.order(key, "a.test"))
	if err != nil {
		t.Fatal(err)
	}
	f.revokeAs("alice", lifecycle.KeyCompromise, "", f.mustSignSSH("alice", "people", public))
	// Enough renewals for the key to be marked as clean, which must not read as compromised.
	for range 20 {
		if cert, err = f.renewWithKey(t, cert, key); err != nil {
			t.Fatal(err)
		}
	}
	f.mustSignSSH("bob", "people", public)
}

func TestRejectedRequestDoesNotProveCompromise(t *testing.T) {
	f, key := buildSSHTenants(t, command.Format9), newKey(t)
	f.keep()
	f.log.beforeEntry = func() {
		f.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service,
			Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "people"}}}})
	}
	_, err := f.service.Issue(ctx, f.order(key, "a.test"))
	code(t, err, "denied")
	page, err := f.ledger.View().FindCertificates(state.CertQuery{Requester: "web-01"})
	if err != nil || len(page.Certificates) != 1 {
		t.Fatalf("found %+v, %v", page, err)
	}
	f.revokeAs("web-01", lifecycle.KeyCompromise, state.CertificateRevoked, &Issued{Serial: page.Certificates[0].Serial})
}

func TestSignerIsNotToldToRevokeOthersCertificates(t *testing.T) {
	f := buildSSHTenants(t, command.Format9)
	key := subjectKey(t)
	f.mustSignSSH("alice", "people", key)
	copied := f.mustSignSSH("bob", "people", key)
	f.revokeAs("bob", lifecycle.KeyCompromise, "", copied)
	service := authority.New(authority.Config{Ledger: f.ledger, Audit: f.journal, Clock: f.ledger.Clock().Now})
	got, err := service.DescribeRevoked(f.ledger.View(), []lifecycle.Serial{copied.Serial})
	if err != nil || len(got) != 1 || len(got[0].StillValid) != 0 {
		t.Errorf("got %+v, %v; want one certificate and none left to revoke", got, err)
	}
}

func TestSSHCertificateForKeyOfClusterOnlyWarns(t *testing.T) {
	f := buildSSHTenants(t, command.MaxFormat)
	pair := f.ledger.View().Instances("hosts", 1)[0]
	public, err := x509.ParsePKIXPublicKey(pair.SPKI)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	items := []command.RevokeItem{{Serial: f.mustSignSSH("alice", "people", key).Serial, Reason: lifecycle.KeyCompromise}}
	service := authority.New(authority.Config{Ledger: f.ledger, Audit: f.journal, Clock: f.ledger.Clock().Now})
	for _, principal := range []string{"alice", ledgertest.Admin} {
		req := authority.Request{Caller: authority.Caller{Principal: principal}, RequestID: newID(f)}
		r, err := service.RevokeCertificatesWith(ctx, req, "people", items, authority.RevokeOptions{})
		if err != nil || len(r.Warnings) != 1 || f.ledger.View().UnrevokedKeyPair(pair.KID) == nil {
			t.Fatalf("%s got %+v, %v; want a warning and an unrevoked key", principal, r, err)
		}
		h := health.Cluster{View: f.ledger.View(), Now: f.ledger.View().Clock()}
		status := health.Status{Cluster: h, Keys: h.ScanKeys(), Dependents: new(health.Dependents)}
		isReport := func(f health.Finding) bool { return f.Code == "key_reported_compromised" && f.Subject == "hosts" }
		if slices.ContainsFunc(status.Findings(), isReport) || !slices.ContainsFunc(status.Notices(), isReport) {
			t.Errorf("after the report of %s, want only a notice; got the notices %+v", principal, status.Notices())
		}
	}
}
