package issuing

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const hostCA = "corp-ssh"

// sshHost has a certificate that web-01 requested with the token host-token.
type sshHost struct {
	*fixture
	key  ssh.Signer
	cert *Issued
}

func newSSHHost(t *testing.T) *sshHost {
	t.Helper()
	h := &sshHost{fixture: build(t)}
	h.sshKey(hostCA, lifecycle.ES256)
	h.allow("*.test")
	h.addToken(t, "host-token")
	h.certify(newKey(t))
	return h
}

func (h *sshHost) allow(pattern string) {
	terms := pki.Builtin(lifecycle.ProfileSSHHost).Terms
	terms.Names = []lifecycle.NameRule{{Requester: "web-01", DNS: []string{pattern}}}
	h.ledger.Must(h.t, &command.SetProfile{Name: lifecycle.ProfileSSHHost, Terms: terms})
}

func (h *sshHost) certify(key any) {
	h.t.Helper()
	var err error
	if h.key, err = ssh.NewSignerFromKey(key); err != nil {
		h.t.Fatal(err)
	}
	order := SSHOrder{Caller: authority.Caller{Principal: "web-01", TokenID: "host-token"}, RequestID: newID(h.fixture), Key: hostCA,
		PublicKey: h.key.PublicKey(), Hosts: []string{"b.test", "a.test"}, TTL: 2 * lifecycle.Hour}
	if h.cert, err = h.service.IssueSSH(ctx, order); err != nil {
		h.t.Fatal(err)
	}
}

func (h *sshHost) request() SSHRenewal {
	h.t.Helper()
	r := SSHRenewal{Serial: h.cert.Serial, At: h.ledger.Clock().At(), RequestID: newID(h.fixture)}
	proof, err := h.key.Sign(rand.Reader, SSHRenewalStatement(h.cert.DER, r.RequestID, r.At))
	if err != nil {
		h.t.Fatal(err)
	}
	r.Proof = ssh.Marshal(proof)
	return r
}

func (h *sshHost) mustRenew(r SSHRenewal) {
	h.t.Helper()
	var err error
	if h.cert, err = h.service.RenewSSH(ctx, r); err != nil {
		h.t.Fatal(err)
	}
}

func (h *sshHost) refused(r SSHRenewal, want, why string) {
	h.t.Helper()
	_, err := h.service.RenewSSH(ctx, r)
	if code(h.t, err, want); err == nil || !strings.Contains(err.Error(), why) {
		h.t.Errorf("got %v, want %q", err, why)
	}
}

func TestRenewSSH(t *testing.T) {
	h := newSSHHost(t)
	first := h.storedCert(h.cert)
	h.ledger.Must(t, &command.RevokeToken{ID: "host-token"})
	h.prepare(hostCA, 2)
	h.ledger.Must(t, &command.PublishVersion{Key: hostCA, Version: 2})
	h.ledger.Must(t, &command.ActivateVersion{Key: hostCA, Version: 2, Early: true, Comment: "test"})
	r := h.request()
	h.mustRenew(r)
	next, v := h.storedCert(h.cert), h.ledger.View()
	if next.Version != 2 || next.Replaces == nil || *next.Replaces != first.Serial || !slices.Equal(next.Hosts, first.Hosts) || next.Profile != first.Profile ||
		!bytes.Equal(next.SPKIHash, first.SPKIHash) || next.NotAfter-next.NotBefore != first.NotAfter-first.NotBefore || !slices.Equal(v.SourcesOf(next), v.SourcesOf(first)) {
		t.Errorf("got %+v as the successor of %+v", next, first)
	}
	if again, err := h.service.RenewSSH(ctx, r); err != nil || !bytes.Equal(again.DER, h.cert.DER) {
		t.Errorf("a retry got %+v, %v", again, err)
	}
	r.RequestID = newID(h.fixture)
	h.refused(r, "denied", "not made with the key")
}

func TestRenewSSHEndsWithPermission(t *testing.T) {
	revoke := func(reason lifecycle.Reason) func(*sshHost) {
		return func(h *sshHost) {
			h.ledger.Must(h.t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: h.cert.Serial, Reason: reason}}})
		}
	}
	apply := func(body command.Body) func(*sshHost) { return func(h *sshHost) { h.ledger.Must(h.t, body) } }
	for name, tc := range map[string]struct {
		end       func(*sshHost)
		code, why string
	}{
		"revoked":           {revoke(lifecycle.Superseded), "certificate_revoked", "superseded"},
		"held":              {revoke(lifecycle.CertificateHold), "certificate_revoked", "certificateHold"},
		"CA revoked":        {apply(&command.Revoke{Key: hostCA, Versions: []uint64{1}, Reason: lifecycle.KeyCompromise}), "certificate_revoked", "the CA key"},
		"requester revoked": {apply(&command.RevokePrincipal{Name: "web-01"}), "denied", ""},
		"role removed":      {apply(&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service}}), "denied", ""},
		"name removed":      {func(h *sshHost) { h.allow("a.test") }, "certificate_refused", "b.test"},
		"token compromised": {apply(revokeAsCompromised("host-token")), "denied", "requires a valid credential"},
	} {
		for _, inFlight := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, in flight %t", name, inFlight), func(t *testing.T) {
				h := newSSHHost(t)
				h.prepare(hostCA, 2)
				h.ledger.Must(t, &command.PublishVersion{Key: hostCA, Version: 2})
				h.ledger.Must(t, &command.ActivateVersion{Key: hostCA, Version: 2, Early: true, Comment: "test"})
				if !inFlight {
					tc.end(h)
					h.refused(h.request(), tc.code, tc.why)
					return
				}
				h.log.beforeEntry = func() { tc.end(h) }
				if _, err := h.service.RenewSSH(ctx, h.request()); err == nil || h.storedCert(h.cert).ReplacedBy != nil {
					t.Errorf("a successor was recorded: %v", err)
				}
			})
		}
	}
}

func TestRenewSSHWithCredentialAfterCompromise(t *testing.T) {
	h := newSSHHost(t)
	h.mustRenew(h.request())
	h.ledger.Must(t, revokeAsCompromised("host-token"))
	r := h.request()
	r.Authenticate = func() (authority.Caller, error) { return authority.Caller{Principal: "admin"}, nil }
	h.refused(r, "denied", "token:host-token")
	caller := h.addToken(t, "replacement")
	r.Authenticate = func() (authority.Caller, error) { return caller, nil }
	h.mustRenew(r)
	h.mustRenew(h.request())
}

func TestRenewSSHRefusals(t *testing.T) {
	h := newSSHHost(t)
	r := h.request()
	r.Serial = h.service.newSerial()
	h.refused(r, "certificate_not_found", "no record")
	r = h.request()
	r.Proof = []byte("damaged")
	h.refused(r, "denied", "not made with the key")

	forged := parseSSH(t, h.cert.DER)
	row := *h.storedCert(h.cert)
	row.Requester = "admin"
	code(t, h.service.checkSSHRenewable(h.ledger.View(), &row, forged), "certificate_refused")
	forged.ValidBefore++
	code(t, h.service.checkSSHRenewable(h.ledger.View(), h.storedCert(h.cert), forged), "certificate_refused")

	host := h.cert
	h.cert = h.mustSignSSH("web-01", hostCA, h.key.PublicKey())
	h.refused(h.request(), "certificate_refused", "user certificate")

	key, err := rsa.GenerateKey(rand.Reader, 3072)
	if err != nil {
		t.Fatal(err)
	}
	withRSA := *h
	withRSA.certify(key)
	withRSA.refused(withRSA.request(), "denied", "SHA-1")

	h.cert = host
	h.ledger.Clock().Advance(3 * time.Hour)
	h.refused(h.request(), "certificate_expired", "expired")
}
