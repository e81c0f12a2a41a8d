package issuing

import (
	"crypto/rand"
	"crypto/x509"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// legacyCA is the SSH CA "legacy", whose key also signs outside the cluster. Its operator is tenant.
type legacyCA struct {
	*krlVerifier
	signer ssh.Signer
	kid    string
}

func newLegacyCA(t *testing.T, format uint64) *legacyCA {
	ca, key := &legacyCA{krlVerifier: newKRLVerifier(t, format)}, newKey(t)
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	ca.ok(err)
	ca.kid, err = publish.Thumbprint(spki)
	ca.ok(err)
	ca.signer, err = ssh.NewSignerFromKey(key)
	ca.ok(err)
	intent := command.Intent{Node: ca.ledger.NodeID(), CKAID: ledgertest.CKAID("legacy")}
	ca.ledger.Must(t, &command.CreateKey{Name: "legacy", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForSSH, lifecycle.ES256), Instances: []command.Intent{intent}})
	ca.ledger.Must(t, &command.BindInstance{Key: "legacy", Version: 1, Node: intent.Node, CKAID: intent.CKAID, SPKI: spki, KID: ca.kid, Driver: "soft"})
	ca.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "tenant", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Operator, Keys: "legacy"}}}})
	return ca
}

func (ca *legacyCA) ok(err error) {
	ca.t.Helper()
	if err != nil {
		ca.t.Fatal(err)
	}
}

func (ca *legacyCA) sign(key ssh.PublicKey, serial uint64, id string) *ssh.Certificate {
	cert := &ssh.Certificate{Key: key, Serial: serial, KeyId: id, CertType: ssh.UserCert, ValidPrincipals: []string{"deploy"}, ValidBefore: ssh.CertTimeInfinity}
	ca.ok(cert.SignCert(rand.Reader, ca.signer))
	return cert
}

func (ca *legacyCA) revoke(principal string, reason lifecycle.Reason, cert *ssh.Certificate) error {
	p, err := authority.IdentifySSHCertificate(ca.ledger.View(), cert)
	if err != nil {
		return err
	}
	service := authority.New(authority.Config{Ledger: ca.ledger, Audit: ca.journal, Clock: ca.ledger.Clock().Now})
	req := authority.Request{Caller: authority.Caller{Principal: principal}, RequestID: newID(ca.fixture)}
	_, err = service.RevokeSelection(ctx, req, authority.CertificateSelection{Issuer: string(p.Issuer), Presented: []authority.PresentedCertificate{p}}, authority.CertRevocationSpec{Reason: reason})
	return err
}

func TestUntrackedSSHCertificateReachesKRL(t *testing.T) {
	ca := newLegacyCA(t, command.Format9)
	lost := ca.service.newSerial()
	for id, serial := range map[string]uint64{"": 0, "no serial": 0, "low": 1, "high": 1<<64 - 1, pki.SSHKeyID("alice", lost): lost.SSH()} {
		cert := ca.sign(subjectKey(t), serial, id)
		ca.expect("legacy", cert, "ok")
		ca.ok(ca.revoke("tenant", lifecycle.Superseded, cert))
		ca.expect("legacy", cert, "REVOKED")
		ca.expect("legacy", cert.Key, "ok")
	}
	for range 2 { // one serial number, two keys
		cert := ca.sign(subjectKey(t), 1, "low")
		ca.ok(ca.revoke("tenant", lifecycle.KeyCompromise, cert))
		ca.expect("legacy", cert.Key, "REVOKED")
	}
	ca.ok(ca.revoke("tenant", lifecycle.KeyCompromise, ca.sign(ca.signer.PublicKey(), 2, "the CA's own key")))
	ca.expect("legacy", ca.sign(subjectKey(t), 3, "unrelated"), "ok")
	if status, err := publish.CertificateStatus(ca.ledger.View(), lost, ca.ledger.Clock().At(), true); err != nil || status.Answer != publish.Revoked {
		t.Errorf("status by serial: %+v, %v", status, err)
	}
}

func TestUntrackedSSHRevocationIsRejected(t *testing.T) {
	ca := newLegacyCA(t, command.Format9)
	cert := ca.sign(subjectKey(t), 1, "id")
	forged := *cert
	forged.Serial++
	for _, tc := range []struct {
		principal, want string
		cert            *ssh.Certificate
	}{
		{"tenant", "invalid signature", &forged},
		{"tenant", "NUL", ca.sign(cert.Key, 0, "a\x00b")},
		{"ops", "none of the roles", cert},
		{"alice", "none of the roles", cert},
	} {
		if err := ca.revoke(tc.principal, lifecycle.KeyCompromise, tc.cert); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %q", tc.principal, err, tc.want)
		}
	}
}

func TestUntrackedSSHCompromiseStaysWithinTenant(t *testing.T) {
	for _, keylessRow := range []bool{false, true} {
		ca, key := newLegacyCA(t, command.Format9), subjectKey(t)
		victim := parseSSH(t, ca.mustSignSSH("bob", "people", key).DER)
		cert := ca.sign(key, victim.Serial, victim.KeyId)
		if keylessRow {
			serial, now := ca.service.newSerial(), ca.ledger.Clock().At()
			cert = ca.sign(key, serial.SSH(), pki.SSHKeyID("alice", serial))
			ca.system(&command.RevokeUnrecorded{Node: ca.ledger.NodeID(), Lost: true, Items: []command.UnrecordedItem{{Serial: serial,
				KID: ca.kid, Digest: make([]byte, 32), At: now, NotAfter: now.Add(lifecycle.Day), Requester: "alice"}}})
		}
		ca.ok(ca.revoke("tenant", lifecycle.KeyCompromise, cert))
		ca.expect("legacy", key, "REVOKED")
		ca.expect("people", victim, "ok")
		ca.mustSignSSH("bob", "people", key)

		ca.ok(ca.revoke(ledgertest.Admin, lifecycle.KeyCompromise, cert))
		ca.expect("people", victim, "REVOKED")
		_, err := ca.signSSH("bob", "people", key)
		code(t, err, string(state.KeyCompromised))
	}
}
