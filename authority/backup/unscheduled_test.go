package backup

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestUnscheduledSnapshotsAreDebouncedAndLimited(t *testing.T) {
	n := newNode(t)
	check := func(when string, want bool) {
		t.Helper()
		if got := n.due(n.Clock()); got != want {
			t.Fatalf("%s: due = %t, want %t", when, got, want)
		}
		if want {
			n.now()
		}
		n.ledger.Clock().Advance(lookEvery)
	}
	n.now()
	for i := range unscheduledBurst + 1 {
		n.createSharedKey(t, lifecycle.KeyID(fmt.Sprint("new", i)))
		if i == 0 {
			n.Service = New(n.Config) // a restart must not forget the change
		}
		check("right after a new key", false)
		check(fmt.Sprint("after key ", i), i < unscheduledBurst)
	}
	n.ledger.Clock().Advance(unscheduledEvery)
	check("once the limit allows it", true)
	admin := &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "second", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}}
	for what, change := range map[string]func(){
		"a join":      func() { ledgertest.Join(t, n.ledger, "joined") },
		"a new admin": func() { n.ledger.Must(t, admin) },
	} {
		change()
		check("right after "+what, false)
		check("after "+what+", in spite of the limit", true)
	}
	n.Service = New(n.Config)
	check("after a restart", false)
	check("without a change", false)
}

func TestInventoryDigest(t *testing.T) {
	p := pkitest.NewPKIWithFormat(t, command.Format5, 1)
	before := inventoryDigest(p.Ledger.View())
	p.Revoke(p.Issue(0, "a.test").Serial(), lifecycle.Superseded)
	if inventoryDigest(p.Ledger.View()) != before {
		t.Error("a leaf certificate triggers a snapshot")
	}
	p.CrossSignedRoot("next", 0)
	if inventoryDigest(p.Ledger.View()) == before {
		t.Error("a new CA key triggers no snapshot")
	}

	n := newNode(t)
	before = inventoryDigest(n.ledger.View())
	n.createSharedKey(t, "k")
	if inventoryDigest(n.ledger.View()) == before {
		t.Error("a new shared key triggers no snapshot")
	}

	shared := n.ledger.View().Version("k", 1).Shared
	for _, i := range n.intents("k", 1) {
		n.ledger.Must(t, &command.BindInstance{Key: "k", Version: 1, Node: i.Node, CKAID: i.CKAID, SPKI: shared.SPKI, KID: shared.KID, Driver: "soft"})
	}
	before = inventoryDigest(n.ledger.View())
	n.ledger.Must(t, &command.ActivateVersion{Key: "k", Version: 1})
	if inventoryDigest(n.ledger.View()) == before {
		t.Error("the activation of a shared version triggers no snapshot")
	}
}

func TestAccessDigestCoversAdminsTokenKeys(t *testing.T) {
	n := newNode(t)
	if n.ledger.View().Cluster().Format < command.Format10 {
		n.ledger.Must(t, &command.RaiseFormat{Format: command.Format10})
	}
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "second", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	for id, key := range map[string]string{
		"token-plain": "",
		"token-keyed": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHwhFQ/Ga7U1HM3N/KkzPPxVt7WfOKXEzEdPOBOqvcqP",
	} {
		before, hash := accessDigest(n.ledger.View()), sha256.Sum256([]byte(id))
		n.ledger.Must(t, &command.AddToken{ID: id, Principal: "second", Hash: hash[:], ExpiresAt: n.ledger.Clock().At().Add(lifecycle.Day), SigningKey: key})
		if changed := accessDigest(n.ledger.View()) != before; changed != (key != "") {
			t.Errorf("%s triggers a snapshot: %t", id, changed)
		}
	}
}

func (n *node) createSharedKey(t *testing.T, name lifecycle.KeyID) {
	kid := sha256.Sum256([]byte(name))
	n.ledger.Must(t, &command.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared,
		Sharing: &command.Sharing{Provenance: lifecycle.Adopted, Object: "pkcs11:id=%07", SPKI: []byte(name), KID: base64.RawURLEncoding.EncodeToString(kid[:])},
		Owner:   "o", Reason: "r", Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256), Instances: n.intents(name, 1)})
}
