package store

import (
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// signedChange returns the entries that add an admin and store a statement of that admin.
func signedChange(t *testing.T, v *state.View) (entries [][]byte) {
	t.Helper()
	key, at := ledgertest.PrincipalKey("ops"), v.Clock()
	admin := &command.Command{Header: command.Header{At: at, Actor: "alice"}, Body: &command.AddPrincipal{Principal: command.PrincipalRecord{
		Name: "ops", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}, Certs: []string{ledgertest.KeyHash(key)}}}}
	signed := &command.Command{Body: &command.AddJoinToken{ID: "token-0001", PublicKey: make([]byte, 32), ExpiresAt: at.Add(lifecycle.Hour)},
		Header: command.Header{At: at, Actor: "ops", RequestDigest: make([]byte, 32), RequestID: fmt.Sprintf("%08x-%04x-7000-8000-000000000001", int64(at)>>16, int64(at)&0xffff)}}
	ledgertest.Sign(t, v, signed, key)
	for _, cmd := range []*command.Command{admin, signed} {
		entry, err := cmd.Encode()
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, entry)
	}
	return entries
}
