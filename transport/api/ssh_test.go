package api

import (
	"bytes"
	"crypto/rand"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const adaKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKOBn9Ve2VJ3NDjGHN6q6THiFJwQj3xWGXPSFUdlbUDd ada@example.com"

func TestSSH(t *testing.T) {
	n := start(t)
	n.enableIssuing()
	n.create(wire.CreateKey{Name: "ci-ssh", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	path := wire.Path(wire.PathSSH, "ci-ssh")
	order := wire.SignSSH{PublicKey: adaKey, Logins: []string{"signer"}}
	id := newID()
	first := get[wire.SSHCertificate](t, n.ask("signer", "POST", path, order, wire.HeaderRequestID, id))
	key, name, _, _, err := ssh.ParseAuthorizedKey([]byte(first.Certificate))
	if err != nil {
		t.Fatal(err)
	}
	cert, ok := key.(*ssh.Certificate)
	if !ok || name != "signer/"+first.Serial || cert.ValidPrincipals[0] != "signer" || first.Profile != lifecycle.ProfileSSHLogin || first.Logins[0] != "signer" {
		t.Errorf("%+v is %+v", first, cert)
	}
	if again := get[wire.SSHCertificate](t, n.ask("signer", "POST", path, order, wire.HeaderRequestID, id)); again.Certificate != first.Certificate {
		t.Error("a repeat got another certificate")
	}

	order.Logins = []string{"root"}
	if e := refused(t, n.ask("signer", "POST", path, order), wire.Code("certificate_refused")); !strings.Contains(e.Message, "signer may not log in as root") {
		t.Errorf("the reason is %q", e.Message)
	}
	refused(t, n.ask("admin", "POST", path, order), wire.Denied) // no signer
	order.PublicKey = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEA\n-----END OPENSSH PRIVATE KEY-----"
	if e := refused(t, n.ask("signer", "POST", path, order), wire.Invalid); strings.Contains(e.Message, "b3Bl") || !strings.Contains(e.Message, "private key") {
		t.Errorf("the reason is %q", e.Message)
	}

	shown := get[wire.Certificate](t, n.ask("admin", "GET", wire.Path(wire.PathCertificate, first.Serial), nil))
	if shown.SSH != first.Certificate || shown.SAN.Login[0] != "signer" || shown.Requester != "signer" || shown.Status != wire.Good || shown.PEM != "" {
		t.Errorf("the log shows %+v", shown)
	}
	if plan := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevoke, "ci-ssh")+"?plan=true", wire.Revoke{Reason: lifecycle.KeyCompromise})); plan.BlastRadius == nil || plan.BlastRadius.Certificates != 1 {
		t.Errorf("the plan of a revocation counts %+v", plan.BlastRadius)
	}
	counted := false
	for _, d := range get[wire.List[wire.DependentOf]](t, n.ask("admin", "GET", wire.Path(wire.PathDependents, "ci-ssh"), nil)).Items {
		counted = counted || d.Kind == "certificate" && d.Count == 1
	}
	if !counted {
		t.Error("the report of dependents does not count the certificate")
	}
	list := func() []byte {
		t.Helper()
		r := n.ask("signer", "GET", wire.Path(wire.PathExport, "ci-ssh")+"?format=krl", nil)
		if r.status != 200 || !bytes.HasPrefix(r.body, []byte("SSHKRL\n\x00")) {
			t.Fatalf("the revocation list is %d %q", r.status, r.body)
		}
		return r.body
	}
	before := list()
	get[wire.Operation](t, n.ask("signer", "POST", wire.PathRevokeCertificates, wire.RevokeCertificates{Issuer: "ci-ssh", Serials: []string{first.Serial}, Reason: lifecycle.KeyCompromise}))
	if after := list(); bytes.Equal(before, after) {
		t.Error("a revocation leaves the list as it was")
	}
	refused(t, n.ask("signer", "POST", path, wire.SignSSH{PublicKey: adaKey, Logins: []string{"signer"}}), wire.Code("key_compromised"))
	refused(t, n.ask("signer", "POST", wire.Path(wire.PathSign, "ci-ssh"), wire.SignRequest{Message: []byte("x")}), wire.WrongPurpose)
}

func TestRenewSSH(t *testing.T) {
	n := start(t)
	n.enableIssuing()
	n.create(wire.CreateKey{Name: "ci-ssh", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	profile := wire.Path(wire.PathProfile, lifecycle.ProfileSSHHost)
	terms := get[wire.Profile](t, n.ask("admin", "GET", profile, nil)).Terms
	terms.Names = []lifecycle.NameRule{{Requester: "signer", DNS: []string{"*.test"}}}
	get[wire.Operation](t, n.ask("admin", "PUT", profile, wire.SetProfile{Terms: terms}))
	key, err := ssh.NewSignerFromKey(newKey(t))
	if err != nil {
		t.Fatal(err)
	}
	order := wire.SignSSH{PublicKey: string(ssh.MarshalAuthorizedKey(key.PublicKey())), Hosts: []string{"web.test"}}
	old := get[wire.SSHCertificate](t, n.ask("signer", "POST", wire.Path(wire.PathSSH, "ci-ssh"), order))
	cert, err := userinput.SSHCertificate("response", []byte(old.Certificate))
	if err != nil {
		t.Fatal(err)
	}

	id, now := newID(), n.clock.At()
	proof, err := key.Sign(rand.Reader, issuing.SSHRenewalStatement(cert.Marshal(), id, now))
	if err != nil {
		t.Fatal(err)
	}
	path, in := wire.Path(wire.PathRenewSSH, old.Serial), wire.RenewSSH{At: wire.Time(now), Proof: ssh.Marshal(proof)}
	renewed := get[wire.SSHCertificate](t, n.ask("", "POST", path, in, wire.HeaderRequestID, id))
	if renewed.Serial == old.Serial || renewed.Key != "ci-ssh" || len(renewed.Hosts) != 1 || renewed.Hosts[0] != "web.test" {
		t.Errorf("renewed %s as %+v, want a new certificate of ci-ssh for web.test", old.Serial, renewed)
	}
	if retried := get[wire.SSHCertificate](t, n.ask("", "POST", path, in, wire.HeaderRequestID, id)); retried.Serial != renewed.Serial {
		t.Errorf("a retry returned %s, want %s", retried.Serial, renewed.Serial)
	}
	if e := refused(t, n.ask("", "POST", path, in, wire.HeaderRequestID, newID()), wire.Denied); !strings.Contains(e.Message, "proof") {
		t.Errorf("with another request ID, the error is %q; want it to name the proof", e.Message)
	}
}
