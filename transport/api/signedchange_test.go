package api

import (
	"crypto/ed25519"
	"crypto/x509"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestShowChangeStatement(t *testing.T) {
	n := start(t)
	signer, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	publicKey := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(signer.PublicKey())))
	unsigned := get[wire.Operation](t, n.ask("admin", "POST", wire.PathPrincipals, wire.AddPrincipal{Name: "admin", Add: true, SSHKeys: []string{publicKey}}))
	refused(t, n.ask("admin", "GET", wire.Path(wire.PathChangeStatement, unsigned.RequestID), nil), wire.NotFound)

	roots := x509.NewCertPool()
	roots.AddCert(n.server.Certificate())
	c, err := client.New(client.Config{Addrs: []string{n.server.URL}, CA: roots, Token: secrets["admin"],
		SignAs: func() (ssh.Signer, error) { return signer, nil }})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	signed, err := c.AddPrincipal(t.Context(), wire.AddPrincipal{Name: "deploy", Kind: lifecycle.Service, Roles: []string{"signer:ci"}})
	if err != nil {
		t.Fatal(err)
	}

	got := get[wire.ChangeStatement](t, n.ask("admin", "GET", wire.Path(wire.PathChangeStatement, signed.RequestID), nil))
	key, err := sshsig.Signer(command.ChangeNamespace, []byte(got.Statement), []byte(got.Signature))
	if err != nil || key.String() != publicKey || got.PublicKey != publicKey {
		t.Errorf("signed by %s (%v), reported as %s, want %s", key, err, got.PublicKey, publicKey)
	}
	if got.Actor != "admin" || !strings.Contains(got.Statement, "deploy") {
		t.Errorf("statement = %+v", got)
	}
}
