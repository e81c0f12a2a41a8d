package authority_test

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (f *fixture) vaultLogin(principal string, number uint64) command.VaultLogin {
	return command.VaultLogin{Principal: principal, ID: binary.BigEndian.AppendUint64(make([]byte, 8), number),
		FirstExpiry: f.ledger.Clock().At().Add(lifecycle.VaultLoginTTL)}
}

func (f *fixture) storedVaultLogins() (count int) {
	f.ledger.Rows().Ascend(state.TableVaultLogins, "", func(string, []byte) bool {
		count++
		return true
	})
	return count
}

func TestStoredVaultLoginsAreBoundedAndExpire(t *testing.T) {
	f := build(t)
	peer := f.service.Peer(f.node2, "")
	expiry := func(l command.VaultLogin) lifecycle.Instant { return f.ledger.View().VaultLoginExpiry(l) }
	var revoked []command.VaultLogin
	for i := range uint64(state.MaxVaultLogins + 2) {
		revoked = append(revoked, f.vaultLogin("op", i))
		if _, err := peer.RevokeVaultLogin(ctx, &command.RevokeVaultLogin{Login: revoked[i]}); err != nil {
			t.Fatal(err)
		}
	}
	if n := f.storedVaultLogins(); n != state.MaxVaultLogins+1 {
		t.Errorf("%d rows are stored", n)
	}
	for _, l := range revoked {
		if expiry(l) != 0 {
			t.Fatalf("login %x is valid again", l.ID)
		}
	}
	_, err := peer.RenewVaultLogin(ctx, &command.RenewVaultLogin{Login: revoked[0]})
	code(t, err, string(state.IllegalTransition))

	f.ledger.Pass(t, time.Minute)
	full, other := f.vaultLogin("op", 1<<32), f.vaultLogin("aud", 1)
	f.ledger.Pass(t, time.Minute)
	for _, l := range []command.VaultLogin{full, other} {
		if _, err := peer.RenewVaultLogin(ctx, &command.RenewVaultLogin{Login: l}); err != nil {
			t.Fatal(err)
		}
	}
	if expiry(full) != full.FirstExpiry || expiry(other) <= other.FirstExpiry {
		t.Errorf("the limit must stop only its principal's renewals: got %s and %s", expiry(full), expiry(other))
	}

	f.ledger.Pass(t, 2*time.Hour)
	_, err = peer.RenewVaultLogin(ctx, &command.RenewVaultLogin{Login: other})
	code(t, err, string(state.IllegalTransition))
	for range 20 {
		f.ledger.Must(t, &command.RenewVaultLogin{Login: f.vaultLogin("aud", 2)})
	}
	if n := f.storedVaultLogins(); n != 1 {
		t.Errorf("%d rows are stored after all but one have expired", n)
	}
}

func TestVaultLoginMustBePlausible(t *testing.T) {
	f := build(t)
	late := f.vaultLogin("op", 1)
	late.FirstExpiry = late.FirstExpiry.Add(lifecycle.Day)
	for want, l := range map[state.Code]command.VaultLogin{state.Invalid: late, state.PrincipalNotFound: f.vaultLogin("ghost", 1)} {
		_, err := f.service.Peer(f.node2, "").RevokeVaultLogin(ctx, &command.RevokeVaultLogin{Login: l})
		code(t, err, string(want))
	}
}
