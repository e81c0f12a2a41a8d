//go:build linux && extended

package daemon

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// recordKit gives the cluster a kit, so that new keys are shared and escrowed by default.
func (f *liarFixture) recordKit(t *testing.T) {
	f.liarEscrowKey = spkiOf(t, must(rsa.GenerateKey(rand.Reader, 2048))(t))
	escrowKey := spkiOf(t, must(rsa.GenerateKey(rand.Reader, 2048))(t))
	kit := &lifecycle.Kit{
		RecoveryKeySHA256: strings.Repeat("0", 2*sha256.Size),
		BackupRecipient:   must(age.GenerateX25519Identity())(t).Recipient().String(),
		EscrowKeySHA256:   fmt.Sprintf("%x", sha256.Sum256(escrowKey)),
		EscrowKey:         escrowKey,
	}
	current := must(f.admin.Cluster(t.Context()))(t)
	must(f.admin.SetCluster(t.Context(), wire.SetCluster{Settings: current.Settings, Kit: kit}, client.IfMatch(current.Revision)))(t)
}

// replaceEscrowKey applies lie.escrow to a CBOR map, if that is a command.Sharing with the kit's key.
func (n *lyingNode) replaceEscrowKey(fields map[any]any) {
	var sharing command.Sharing
	if command.Unmarshal(command.Marshal(fields), &sharing) != nil || !sharing.KitEscrow {
		return
	}
	n.lies[lie{escrow: true}] = true
	if n.lie.escrow {
		sharing.EscrowKey, sharing.KitEscrow = n.liarEscrowKey, false
		clear(fields)
		if err := command.Unmarshal(command.Marshal(&sharing), &fields); err != nil {
			n.t.Error(err)
		}
	}
}

// claimsOtherKitEscrow reports whether a change passes off another escrow key as the kit's. The client
// cannot know the kit's key and signs such a change, but checkForgedEscrowKey shows that Apply refuses it.
func (f *liarFixture) claimsOtherKitEscrow(body command.Body) bool {
	var sharing *command.Sharing
	switch c := body.(type) {
	case *command.CreateKey:
		sharing = c.Sharing
	case *command.CreateIssuer:
		sharing = c.Key.Sharing
	case *command.PrepareVersion:
		sharing = c.Sharing
	}
	return sharing != nil && sharing.KitEscrow && !bytes.Equal(sharing.EscrowKey, f.view().Cluster().EscrowKey())
}

// checkForgedEscrowKey plays a leader that wants a new key escrowed to itself. It substitutes its escrow
// key before or after the caller signs.
func (f *liarFixture) checkForgedEscrowKey(t *testing.T) {
	token, key := f.tokenWithKey(t, "deploy.token")
	type escrow struct {
		key      []byte
		claimKit bool
	}
	kits := escrow{f.view().Cluster().EscrowKey(), true}
	passedOff, chosen := escrow{f.liarEscrowKey, true}, escrow{f.liarEscrowKey, false}
	for name, test := range map[string]struct {
		signed, committed escrow
		want              state.Code
	}{
		"the kit's key":                   {kits, kits, ""},
		"substituted in the plan":         {passedOff, passedOff, state.Invalid},
		"and then marked as the caller's": {passedOff, chosen, state.SignatureRequired},
		"substituted after signing":       {kits, chosen, state.SignatureRequired},
		"removed after signing":           {kits, escrow{}, state.SignatureRequired},
	} {
		sharing := &command.Sharing{Provenance: lifecycle.Dealt, KitEscrow: test.signed.claimKit}
		sharing.EscrowKey = test.signed.key
		body := &command.CreateKey{Name: "new", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Shared, Owner: "me", Reason: "test",
			Policy: compose.KeyPolicy(lifecycle.ForArtifact, lifecycle.ES256, lifecycle.Shared), Sharing: sharing}
		for _, node := range f.view().Nodes() {
			if node.Signs() {
				intent := command.Intent{Node: node.ID}
				rand.Read(intent.CKAID[:]) // never fails
				body.Instances = append(body.Instances, intent)
			}
		}
		digest := sha256.Sum256([]byte(name))
		cmd := &command.Command{Body: body, Header: command.Header{At: f.n1.service.Now(), Actor: "deploy", Source: lifecycle.FromToken.Of(token.ID),
			Node: f.n1.id(), RequestID: client.NewRequestID(), RequestDigest: digest[:]}}
		ledgertest.Sign(t, f.view(), cmd, key)
		sharing.EscrowKey, sharing.KitEscrow = test.committed.key, test.committed.claimKit
		o := state.DryRun(f.view(), cmd)
		if o.Code != test.want || (o.Code == state.Invalid && !strings.Contains(o.Detail, "not that of the cluster's kit")) {
			t.Errorf("%s: got %q (%s), want %q", name, o.Code, o.Detail, test.want)
		}
	}
}
