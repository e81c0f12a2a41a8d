package authority_test

import (
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (f *fixture) openJoinToken(t *testing.T) authority.JoinToken {
	t.Helper()
	_, secret, err := f.service.CreateJoinToken(ctx, as("admin"), authority.TokenSpec{})
	if err != nil {
		t.Fatal(err)
	}
	token, err := authority.ParseJoinToken(authority.NewJoinToken(f.ledger.View(), secret).Encode())
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func TestStoredJoinTokenIsNotEnoughToJoin(t *testing.T) {
	f := build(t)
	token, record := f.openJoinToken(t), newcomer("node3")
	proofs := [][]byte{nil, token.Proof(record)[:sha256.Size], token.Proof(newcomer("node4"))}
	row := command.Marshal(f.ledger.View().JoinToken(token.ID))
	for i := range len(row) - 31 {
		proofs = append(proofs, authority.JoinProof([32]byte(row[i:]), token.Cluster, record))
	}
	for i, proof := range proofs {
		if _, err := f.service.Join(ctx, token.ID, record, proof, ""); !errors.Is(err, authority.ErrUnauthenticated) {
			t.Fatalf("proof %d: got %v, want ErrUnauthenticated", i, err)
		}
	}
	if _, err := f.service.Join(ctx, token.ID, record, token.Proof(record), ""); err != nil {
		t.Errorf("join with the secret: %v", err)
	}
}

func TestFormat4JoinTokenSurvivesUpgrade(t *testing.T) {
	f := buildWithFormat(t, command.Format4)
	secret := authority.JoinSecret{ID: "0011223344556677", Secret: [16]byte{1}, ExpiresAt: f.ledger.Clock().At().Add(lifecycle.Hour)}
	key := authority.JoinMACKey(secret.Secret)
	f.ledger.Must(t, &command.AddJoinToken{ID: secret.ID, MACKey: key[:], ExpiresAt: secret.ExpiresAt})
	f.ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	token, record := authority.NewJoinToken(f.ledger.View(), secret), newcomer("node3")
	if _, err := f.service.Join(ctx, token.ID, record, token.Proof(record), ""); err != nil {
		t.Error(err)
	}
}
