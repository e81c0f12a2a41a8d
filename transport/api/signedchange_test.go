package api

import (
	"crypto/ed25519"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func TestShowChangeStatement(t *testing.T) {
	n := start(t)
	signer, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	publicKey := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(signer.PublicKey())))
	unsigned := get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "admin", Add: true, SSHKeys: []string{publicKey}}))
	missing := refused(t, n.ask("admin", "GET", wire.Path(wire.PathChangeStatement, unsigned.RequestID), nil), wire.NotFound)
	if !strings.Contains(missing.Message, "not signed") {
		t.Errorf("statement of an unsigned change: %v", missing)
	}

	requestID := unsigned.RequestID[:24] + "00000000000a" // a new ID with a recent timestamp
	body := `{"name":"deploy","kind":"service","roles":["signer:ci"]}`
	offer := refused(t, n.ask("admin", "POST", wire.PathPrincipals, body, wire.HeaderRequestID, requestID, wire.HeaderSignature, wire.SignatureOffer), wire.SignatureRequired)
	change, err := translate.Command(translate.Request{Path: wire.PathPrincipals, Body: []byte(body), RequestID: requestID}, offer.Signing)
	if err != nil {
		t.Fatal(err)
	}
	statement, err := change.Change.Statement()
	if err != nil {
		t.Fatal(err)
	}
	if change.Signature.Armored, err = sshsign.Sign(signer, command.ChangeNamespace, statement); err != nil {
		t.Fatal(err)
	}
	signed := get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, body, wire.HeaderRequestID, requestID, wire.HeaderSignature, change.Signature.Encode()))

	got := get[wire.ChangeStatement](t, n.ask("admin", "GET", wire.Path(wire.PathChangeStatement, signed.RequestID), nil))
	key, err := sshsig.Signer(command.ChangeNamespace, []byte(got.Statement), []byte(got.Signature))
	if err != nil || key.String() != publicKey || got.PublicKey != publicKey {
		t.Errorf("signed by %s (%v), reported as %s, want %s", key, err, got.PublicKey, publicKey)
	}
	if got.Actor != "admin" || got.Statement != string(statement) {
		t.Errorf("statement = %+v", got)
	}
}
