package issuing

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// sshKey makes a key for SSH certificates, with which web-01 may sign.
func (f *fixture) sshKey(name lifecycle.KeyID, alg lifecycle.Algorithm) *lifecycle.Instance {
	f.t.Helper()
	k := &command.CreateKey{Name: name, Purpose: lifecycle.ForSSH, Alg: alg, Custody: lifecycle.Distributed, Owner: "o", Reason: "r", Policy: lifecycle.DefaultPolicy(lifecycle.ForSSH, alg),
		Instances: []command.Intent{{Node: f.ledger.NodeID(), CKAID: ledgertest.CKAID(string(name) + "1")}}}
	if alg.IsRSA() {
		k.Bits = lifecycle.MinRSABits
	}
	f.ledger.Must(f.t, k)
	return f.activate(name, 1)
}

func subjectKey(t testing.TB) ssh.PublicKey {
	t.Helper()
	public, _, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func (f *fixture) sshOrder(key string, logins ...string) SSHOrder {
	f.t.Helper()
	return SSHOrder{Caller: web, RequestID: newID(f), Key: key, PublicKey: subjectKey(f.t), Logins: logins}
}

// TestIssueSSH has every algorithm's certificates judged by the library that servers in Go
// use, and finds them in the log.
func TestIssueSSH(t *testing.T) {
	f := build(t)
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.ES384, lifecycle.EdDSA, lifecycle.RS256} {
		name := "corp-" + strings.ToLower(string(alg))
		ca := f.sshKey(lifecycle.KeyID(name), alg)
		o := f.sshOrder(name, "web-01")
		is, err := f.service.IssueSSH(ctx, o)
		if err != nil {
			t.Fatal(err)
		}
		cert := parseSSH(t, is.DER)
		checker := ssh.CertChecker{Clock: f.ledger.Clock().Now, IsUserAuthority: func(k ssh.PublicKey) bool { return bytes.Equal(k.Marshal(), cert.SignatureKey.Marshal()) }}
		if err := checker.CheckCert("web-01", cert); err != nil {
			t.Errorf("%s: %v", alg, err)
		}
		if len(cert.Extensions) != 5 || cert.ValidBefore-cert.ValidAfter != uint64((8*time.Hour+5*time.Minute).Seconds()) || cert.Serial != is.Serial.SSH() {
			t.Errorf("%s: %+v", alg, cert)
		}
		if s, err := pki.ParseSSHKeyID(cert.KeyId); err != nil || s != is.Serial {
			t.Errorf("its name %s leads to %s, %v", cert.KeyId, s, err)
		}
		row, err := f.ledger.View().Certificate(is.Serial)
		if err != nil || row.State != lifecycle.CertIssued || row.Requester != "web-01" || row.IssuerKID != ca.KID || row.Index != is.Index {
			t.Errorf("%s: the log has %+v, %v", alg, row, err)
		}
		again, err := f.service.IssueSSH(ctx, o)
		if err != nil || !again.Replayed || !bytes.Equal(again.DER, is.DER) {
			t.Errorf("%s: the repeat got %+v, %v", alg, again, err)
		}
		o.Logins = []string{"root"}
		if _, err := f.service.IssueSSH(ctx, o); !refusedAs(err, state.RequestIDReused) {
			t.Errorf("another order under the same id: %v", err)
		}
	}
}

func parseSSH(t testing.TB, blob []byte) *ssh.Certificate {
	t.Helper()
	key, err := ssh.ParsePublicKey(blob)
	if err != nil {
		t.Fatal(err)
	}
	return key.(*ssh.Certificate)
}

func refusedAs(err error, code state.Code) bool {
	var r *authority.Refusal
	return errors.As(err, &r) && r.Code == code
}

func TestIssueSSHToHosts(t *testing.T) {
	f := build(t)
	f.sshKey("corp-ssh", lifecycle.ES256)
	f.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}, {Role: lifecycle.Operator, Keys: "corp-*"}}}})
	o := f.sshOrder("corp-ssh")
	o.Hosts = []string{"Web-1.example.com", "web-1", "10.0.0.1"}
	is, err := f.service.IssueSSH(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	cert := parseSSH(t, is.DER)
	if cert.CertType != ssh.HostCert || strings.Join(cert.ValidPrincipals, " ") != "web-1.example.com web-1 10.0.0.1" || len(cert.Extensions) != 0 ||
		cert.ValidBefore-cert.ValidAfter != uint64((30*24*time.Hour+5*time.Minute).Seconds()) {
		t.Errorf("%+v", cert)
	}
}

// TestSSHRefusals: each says what is wrong, and nothing is signed.
func TestSSHRefusals(t *testing.T) {
	f := build(t)
	f.keep()
	f.sshKey("corp-ssh", lifecycle.ES256)
	before := f.log.entries.Load()
	for name, c := range map[string]struct {
		edit func(*SSHOrder)
		why  string
	}{
		"another login":   {func(o *SSHOrder) { o.Logins = []string{"root"} }, "web-01 may not log in as root"},
		"a wildcard":      {func(o *SSHOrder) { o.Logins = []string{"*"} }, "wildcard"},
		"a blank":         {func(o *SSHOrder) { o.Logins = []string{"web 01"} }, "blank"},
		"an empty login":  {func(o *SSHOrder) { o.Logins = []string{""} }, "empty"},
		"300 characters":  {func(o *SSHOrder) { o.Logins = []string{strings.Repeat("a", 300)} }, "300"},
		"no login":        {func(o *SSHOrder) { o.Logins = nil }, "name one at least"},
		"both":            {func(o *SSHOrder) { o.Hosts = []string{"web-1"} }, "one of both"},
		"a foreign host":  {func(o *SSHOrder) { o.Logins, o.Hosts = nil, []string{"web-1"} }, "no rule"},
		"too long a life": {func(o *SSHOrder) { o.TTL = 8 * lifecycle.Day }, "allows 10s to 7d"},
		"an X.509 issuer": {func(o *SSHOrder) { o.Key = "corp" }, "purpose certificate"},
		"no such key":     {func(o *SSHOrder) { o.Key = "corp-nope" }, "corp-nope"},
	} {
		o := f.sshOrder("corp-ssh", "web-01")
		c.edit(&o)
		if _, err := f.service.IssueSSH(ctx, o); err == nil || !strings.Contains(err.Error(), c.why) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if n := f.log.entries.Load(); n != before {
		t.Errorf("%d entries came of refusals", n-before)
	}
	if _, err := f.service.Issue(ctx, Order{Caller: web, RequestID: newID(f), Issuer: "corp", Profile: lifecycle.ProfileSSHLogin, CSR: csr(t, newKey(t), "a.test")}); err == nil || !strings.Contains(err.Error(), "for SSH") {
		t.Errorf("X.509 by the profile of SSH: %v", err)
	}
}

// TestSSHRuleGivesLogins: a profile that the cluster was given decides.
func TestSSHRuleGivesLogins(t *testing.T) {
	f := build(t)
	f.sshKey("corp-ssh", lifecycle.ES256)
	terms := pki.Builtin(lifecycle.ProfileSSHLogin).Terms
	terms.Names = []lifecycle.NameRule{{Requester: "web-*", Logins: []string{"deploy", "app-*"}}}
	if err := pki.CheckProfile(&terms); err != nil {
		t.Fatal(err)
	}
	f.ledger.Must(t, &command.SetProfile{Name: lifecycle.ProfileSSHLogin, Terms: terms})
	for login, ok := range map[string]bool{"deploy": true, "app-7": true, "web-01": true, "root": false, "xapp-7": false} {
		if _, err := f.service.IssueSSH(ctx, f.sshOrder("corp-ssh", login)); (err == nil) != ok {
			t.Errorf("%s: %v", login, err)
		}
	}
}

// TestSSHRightEndsMeanwhile: whatever ends a right while the certificate is on its way, it is
// not given out, and stands revoked in the log.
func TestSSHRightEndsMeanwhile(t *testing.T) {
	for name, end := range map[string]command.Body{
		"key":       &command.Revoke{Key: "corp-ssh", Reason: lifecycle.KeyCompromise},
		"principal": &command.RevokePrincipal{Name: "web-01"},
		"suspended": &command.SuspendVersion{Key: "corp-ssh", Version: 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := build(t)
			i := f.sshKey("corp-ssh", lifecycle.ES256)
			f.log.beforeEntry = func() { f.ledger.Must(t, end) }
			if is, err := f.service.IssueSSH(ctx, f.sshOrder("corp-ssh", "web-01")); err == nil {
				t.Errorf("given out: %+v", is)
			}
			if n := f.ledger.View().CertTally(i.KID); n.Revoked != 1 || n.Issued != 0 || n.Intents != 0 {
				t.Errorf("the log counts %+v", n)
			}
		})
	}
}

// TestSSHKeyCompromisedElsewhere: a key whose X.509 certificate was revoked for a compromise
// opens no account.
func TestSSHKeyCompromisedElsewhere(t *testing.T) {
	f := build(t)
	f.keep()
	f.sshKey("corp-ssh", lifecycle.ES256)
	key := newKey(t)
	f.ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}, {Role: lifecycle.Operator, Keys: "corp"}}}})
	is, err := f.service.Issue(ctx, Order{Caller: web, RequestID: newID(f), Issuer: "corp", Profile: "server", CSR: csr(t, key, "a.test")})
	if err != nil {
		t.Fatal(err)
	}
	f.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: is.Serial, Reason: lifecycle.KeyCompromise}}})
	o := f.sshOrder("corp-ssh", "web-01")
	if o.PublicKey, err = ssh.NewPublicKey(key.Public()); err != nil {
		t.Fatal(err)
	}
	if _, err := f.service.IssueSSH(ctx, o); !refusedAs(err, state.KeyCompromised) {
		t.Error(err)
	}
}

// TestRevocationListReadByOpenSSH asks ssh-keygen about certificates of two versions: one
// revoked by itself, one by the end of its CA, and one that is good.
func TestRevocationListReadByOpenSSH(t *testing.T) {
	f := build(t)
	f.sshKey("corp-ssh", lifecycle.ES256)
	dir := t.TempDir()
	issue := func() *Issued {
		t.Helper()
		is, err := f.service.IssueSSH(ctx, f.sshOrder("corp-ssh", "web-01"))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, is.Serial.String()), ssh.MarshalAuthorizedKey(parseSSH(t, is.DER)), 0o600); err != nil {
			t.Fatal(err)
		}
		return is
	}
	var cache publish.Cache
	revoked := func(is *Issued) bool {
		t.Helper()
		list, err := cache.RevocationList(f.ledger.View(), "corp-ssh")
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, "krl")
		if err := os.WriteFile(file, list, 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command(testenv.Tool(t, "ssh-keygen"), "-Q", "-f", file, filepath.Join(dir, is.Serial.String())).CombinedOutput()
		if !strings.HasSuffix(string(out), ": ok\n") && !strings.HasSuffix(string(out), ": REVOKED\n") {
			t.Fatalf("ssh-keygen says %q, %v", out, err)
		}
		return err != nil
	}
	of1, other := issue(), issue()
	if revoked(of1) {
		t.Error("revoked by an empty list")
	}
	f.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: of1.Serial, Reason: lifecycle.Superseded}}})
	if !revoked(of1) || revoked(other) {
		t.Error("the list has another certificate than the one that was revoked")
	}
	f.prepare("corp-ssh", 2)
	f.ledger.Must(t, &command.PublishVersion{Key: "corp-ssh", Version: 2})
	f.ledger.Must(t, &command.ActivateVersion{Key: "corp-ssh", Version: 2, Early: true, Comment: "test"})
	of2 := issue()
	f.ledger.Must(t, &command.Revoke{Key: "corp-ssh", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	if !revoked(other) || revoked(of2) {
		t.Error("the end of version 1 is not the end of its certificates alone")
	}
}
