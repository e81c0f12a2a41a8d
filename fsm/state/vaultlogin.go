package state

import (
	"encoding/hex"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TableVaultLogins has a lifecycle.VaultLogin by principal and login ID. It is empty before format 10.
const TableVaultLogins Table = "vaultlogins"

// EventVaultLoginRevoked records that a Vault client has logged out.
const EventVaultLoginRevoked = "token.vault_login_revoked"

const (
	// MaxVaultLogins is the number of renewed or revoked logins that one principal can have stored.
	MaxVaultLogins = 4096

	// expiredLoginsPerEntry limits the rows that one entry deletes.
	expiredLoginsPerEntry = 256
)

func init() {
	// Neither entry needs a proof: a login works only with the credential inside it, and a node that
	// has that credential can issue a new login.
	entries[command.KindRenewVaultLogin] = &entry[*command.RenewVaultLogin]{apply: (*tx).renewVaultLogin, free: true}
	entries[command.KindRevokeVaultLogin] = &entry[*command.RevokeVaultLogin]{apply: (*tx).revokeVaultLogin, free: true}

	// A recovery invalidates every login, so it has no revocation to reapply.
	eventRegistry[EventVaultLoginRevoked] = noWithdrawal
}

func vaultLoginKey(principal, id string) string { return principal + "\x00" + id }

func (r rows) vaultLogin(principal, id string) *lifecycle.VaultLogin {
	return get[lifecycle.VaultLogin](r.hot, TableVaultLogins, vaultLoginKey(principal, id))
}

// VaultLoginExpiry returns when a login expires, or 0 if it is revoked. The caller must compare the
// result with a time that is not before the View's Clock, because expired rows get deleted.
func (r rows) VaultLoginExpiry(l command.VaultLogin) lifecycle.Instant {
	row, evicted := r.vaultLogin(l.Principal, hex.EncodeToString(l.ID)), r.vaultLogin(l.Principal, "")
	switch {
	case row != nil && row.Revoked:
		return 0
	case row != nil:
		return row.ExpiresAt
	case evicted != nil && l.FirstExpiry <= evicted.ExpiresAt:
		return 0
	}
	return l.FirstExpiry
}

func (x *tx) renewVaultLogin(c *command.RenewVaultLogin) Outcome {
	row, o := x.vaultLoginRow(c.Login)
	if !o.OK() {
		return o
	}
	if x.VaultLoginExpiry(c.Login) <= x.now() {
		return refuse(IllegalTransition, row.ID, "the login has expired or was revoked")
	}
	if x.vaultLoginToEvict(row) != nil {
		return refuse(LimitReached, row.Principal, "the principal has %d renewed or revoked logins", MaxVaultLogins)
	}
	row.ExpiresAt = max(row.ExpiresAt, x.now().Add(lifecycle.VaultLoginTTL))
	x.putVaultLogin(row)
	return Outcome{Subject: row.ID}
}

// revokeVaultLogin is never refused for the limit. It evicts the row that expires first instead, so
// some of the principal's oldest clients may have to log in again.
func (x *tx) revokeVaultLogin(c *command.RevokeVaultLogin) Outcome {
	row, o := x.vaultLoginRow(c.Login)
	if !o.OK() {
		return o
	}
	if evicted := x.vaultLoginToEvict(row); evicted != nil {
		x.evictVaultLogin(evicted)
	}
	row.Revoked = true
	x.putVaultLogin(row)
	x.record(Leaf{Kind: EventVaultLoginRevoked, Before: row.Principal, Detail: row.ID})
	x.openFence(EventVaultLoginRevoked, "", nil, row.ID)
	return Outcome{Subject: row.ID}
}

// vaultLoginRow returns a copy of the login's row, or a new row.
func (x *tx) vaultLoginRow(l command.VaultLogin) (lifecycle.VaultLogin, Outcome) {
	id := hex.EncodeToString(l.ID)
	if old := x.vaultLogin(l.Principal, id); old != nil {
		return *old, Outcome{}
	}
	if get[lifecycle.Principal](x.hot, TablePrincipals, l.Principal) == nil {
		return lifecycle.VaultLogin{}, refuse(PrincipalNotFound, l.Principal, "no such principal")
	}
	// The second TTL allows for a node whose clock is ahead.
	if l.FirstExpiry > x.now().Add(2*lifecycle.VaultLoginTTL) {
		return lifecycle.VaultLogin{}, refuse(Invalid, id, "the login expires at %s, which is too late: check the clocks of the nodes", l.FirstExpiry)
	}
	return lifecycle.VaultLogin{Principal: l.Principal, ID: id, ExpiresAt: l.FirstExpiry}, Outcome{}
}

// vaultLoginToEvict returns the row that must be deleted before row can be stored, or nil if there is room.
func (x *tx) vaultLoginToEvict(row lifecycle.VaultLogin) (first *lifecycle.VaultLogin) {
	stored := 0
	ascend(x.freeze(), TableVaultLogins, vaultLoginKey(row.Principal, ""), func(other *lifecycle.VaultLogin) bool {
		if other.ID == "" || other.ID == row.ID || other.ExpiresAt <= x.now() {
			return true
		}
		stored++
		if first == nil || other.ExpiresAt < first.ExpiresAt {
			first = other
		}
		return true
	})
	if stored < MaxVaultLogins {
		return nil
	}
	return first
}

// evictVaultLogin deletes a row. A revoked login stays revoked, and a renewed one loses its extension.
func (x *tx) evictVaultLogin(row *lifecycle.VaultLogin) {
	x.drop(TableVaultLogins, vaultLoginKey(row.Principal, row.ID))
	if old := x.vaultLogin(row.Principal, ""); row.Revoked && (old == nil || old.ExpiresAt < row.ExpiresAt) {
		put(x, TableVaultLogins, vaultLoginKey(row.Principal, ""), &lifecycle.VaultLogin{Principal: row.Principal, ExpiresAt: row.ExpiresAt, Revoked: true})
	}
}

// putVaultLogin stores a row, and deletes expired rows of all principals.
func (x *tx) putVaultLogin(row lifecycle.VaultLogin) {
	put(x, TableVaultLogins, vaultLoginKey(row.Principal, row.ID), &row)
	var expired []string
	ascend(x.freeze(), TableVaultLogins, "", func(l *lifecycle.VaultLogin) bool {
		if l.ExpiresAt <= x.now() {
			expired = append(expired, vaultLoginKey(l.Principal, l.ID))
		}
		return len(expired) < expiredLoginsPerEntry
	})
	for _, key := range expired {
		x.drop(TableVaultLogins, key)
	}
}
