package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func TestPersonIsBoundOrListedForReview(t *testing.T) {
	for format, bound := range map[uint64]bool{command.Format7: false, command.Format9: true} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			n := &ssoNode{startIn(t, format), idptest.New(t)}
			n.enableIssuing()
			n.change(wire.PathIDPs, n.sso("corp"))
			n.change(wire.PathPrincipals, wire.AddPrincipal{Name: "engineers", Roles: []string{"signer:*", "admin:*"}, JWTs: []string{"corp groups=eng"}})
			n.logIn("carol", "corp", "carol", "eng")
			n.addIssuer()
			key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
			if err != nil {
				t.Fatal(err)
			}
			get[wire.IssuedCertificate](t, n.issue("carol", key))
			n.raiseTo(command.Format9)
			n.ledger.RequireSignatures(t)

			steps := fmt.Sprint(get[wire.NodeExposure](t, n.ask("carol", "GET", wire.Path(wire.PathNodeExposure, "n1"), nil)).Steps)
			if strings.Contains(steps, "certificates of engineers") == bound || !strings.Contains(steps, "omitted the person") {
				t.Errorf("wrong steps: %s", steps)
			}

			body := `{"name":"deploy","kind":"service","roles":["signer:ci"]}`
			refusal := refused(t, n.ask("carol", "POST", wire.PathPrincipals, body), wire.SignatureRequired)
			change, err := translate.Command(translate.Request{Path: wire.PathPrincipals, Body: []byte(body), RequestID: newID()}, refusal.Signing)
			if err != nil {
				t.Fatal(err)
			}
			const lines = "actor: engineers\nperson: corp/carol@example.test\nperson-sub: corp/sub/carol\nrequest: "
			if statement, err := change.Statement(); err != nil || !strings.Contains(string(statement), lines) {
				t.Errorf("wrong statement (%v):\n%s", err, statement)
			}
		})
	}
}
