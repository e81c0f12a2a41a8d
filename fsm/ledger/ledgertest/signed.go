package ledgertest

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

func derivedKey(label string) crypto.Signer {
	seed := sha256.Sum256([]byte("ledgertest key of " + label))
	return ed25519.NewKeyFromSeed(seed[:])
}

// NodeKey returns the identity key of a node of NewSigned.
func NodeKey(name string) crypto.Signer { return derivedKey("node " + name) }

// PrincipalKey returns a key for a principal's client certificate.
func PrincipalKey(name string) crypto.Signer { return derivedKey("principal " + name) }

// KeyHash returns the hash by which the state knows a node or a client certificate.
func KeyHash(key crypto.Signer) string {
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		panic(err)
	}
	sum := sha256.Sum256(spki)
	return hex.EncodeToString(sum[:])
}

// KeyedNodeID returns the id that belongs to NodeKey(name).
func KeyedNodeID(name string) lifecycle.NodeID { return lifecycle.NodeID(KeyHash(NodeKey(name))) }

// NewKeyed returns a cluster of signing voters whose ids are those of KeyedNodeID. The first one is
// the ledger's node.
func NewKeyed(t testing.TB, names ...string) (*Ledger, []lifecycle.NodeID) {
	t.Helper()
	l := New(t, WithNode(KeyedNodeID(names[0])))
	ids := Genesis(t, l, names[0])
	for _, name := range names[1:] {
		id, token := KeyedNodeID(name), "join-token-"+name
		l.Must(t, &command.AddJoinToken{ID: token, MACKey: make([]byte, sha256.Size), ExpiresAt: l.clock.At().Add(lifecycle.Hour)})
		l.Must(t, &command.JoinNode{TokenID: token, Node: Record(id, name)})
		l.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
		ids = append(ids, id)
	}
	return l, ids
}

// NewSigned is NewKeyed followed by RequireSignatures.
func NewSigned(t testing.TB, names ...string) (*Ledger, []lifecycle.NodeID) {
	t.Helper()
	l, ids := NewKeyed(t, names...)
	l.RequireSignatures(t)
	return l, ids
}

// RequireSignatures gives Admin its PrincipalKey and sets signed_changes=required.
func (l *Ledger) RequireSignatures(t testing.TB) {
	t.Helper()
	p := l.View().Principal(Admin)
	l.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: Admin, Kind: p.Kind, Grants: p.Grants, SSHKeys: p.SSHKeys,
		Certs: append([]string{KeyHash(PrincipalKey(Admin))}, p.Certs...)}})
	settings := l.View().Cluster().Settings
	settings.SignedChanges = lifecycle.SignaturesRequired
	if o := l.Signed(t, &command.SetSettings{Settings: settings}); !o.OK() {
		t.Fatalf("require signatures: %v", o.Err())
	}
}

// SignedCommand returns a command that actor has signed with key, in the current state.
func (l *Ledger) SignedCommand(t testing.TB, actor string, key crypto.Signer, body command.Body) *command.Command {
	t.Helper()
	at := int64(l.clock.At())
	cmd := &command.Command{Body: body, Header: command.Header{At: l.clock.At(), Actor: actor, Node: l.node, RequestDigest: make([]byte, sha256.Size),
		RequestID: fmt.Sprintf("%08x-%04x-7000-8000-%012x", at>>16, at&0xffff, l.requests.Add(1))}}
	Sign(t, l.View(), cmd, key)
	return cmd
}

// Sign adds a caller's signature to a command, for the state v.
func Sign(t testing.TB, v *state.View, cmd *command.Command, key crypto.Signer) {
	t.Helper()
	change, err := v.ChangeOf(cmd)
	if err != nil {
		t.Fatal(err)
	}
	statement, err := change.Statement()
	if err != nil {
		t.Fatal(err)
	}
	signature, err := sshsign.SignWith(key, command.ChangeNamespace, statement)
	if err != nil {
		t.Fatal(err)
	}
	cmd.Header.Signatures = [][]byte{signature}
}

// Signed is Do with the signature of Admin.
func (l *Ledger) Signed(t testing.TB, body command.Body) state.Outcome {
	t.Helper()
	o, err := l.Propose(context.Background(), l.SignedCommand(t, Admin, PrincipalKey(Admin), body))
	if err != nil {
		t.Fatalf("propose %s: %v", body.Kind(), err)
	}
	return o
}

// ClockAdvance returns an AdvanceClock to the clock's time, signed with the NodeKey of every voter.
func (l *Ledger) ClockAdvance(t testing.TB) *command.Command {
	t.Helper()
	advance := new(command.AdvanceClock)
	cmd := l.Command(advance)
	for _, n := range l.View().Voters() {
		reading := command.ClockReading{Node: n.ID, At: l.clock.At()}
		signature, err := sshsign.SignWith(NodeKey(n.Name), command.NodeNamespace, reading.Statement(l.View().Cluster()))
		if err != nil {
			t.Fatal(err)
		}
		advance.Readings, cmd.Header.Signatures = append(advance.Readings, reading), append(cmd.Header.Signatures, signature)
	}
	return cmd
}
