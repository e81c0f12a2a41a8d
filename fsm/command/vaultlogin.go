package command

import (
	"cmp"
	"errors"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// VaultLoginIDBytes is the length of a Vault login's random ID.
const VaultLoginIDBytes = 16

// VaultLogin identifies a login of a Vault client. It contains nothing secret.
type VaultLogin struct {
	Principal   string            `cbor:"1,keyasint"`
	ID          []byte            `cbor:"2,keyasint"`
	FirstExpiry lifecycle.Instant `cbor:"3,keyasint"` // when the login expires unless it is renewed
}

// Check validates the fields.
func (l VaultLogin) Check() error {
	if l.FirstExpiry <= 0 {
		return errors.New("a Vault login requires an expiry")
	}
	return cmp.Or(lifecycle.CheckPrincipalName(l.Principal), size("Vault login ID", len(l.ID), VaultLoginIDBytes, VaultLoginIDBytes))
}

// RenewVaultLogin extends a login to lifecycle.VaultLoginTTL after the entry.
type RenewVaultLogin struct {
	Login VaultLogin `cbor:"1,keyasint"`
}

// Kind implements Body.
func (*RenewVaultLogin) Kind() Kind { return KindRenewVaultLogin }

// Check implements Body.
func (c *RenewVaultLogin) Check() error { return c.Login.Check() }

// RevokeVaultLogin revokes a login. The credential that obtained it stays valid.
type RevokeVaultLogin struct {
	Login VaultLogin `cbor:"1,keyasint"`
}

// Kind implements Body.
func (*RevokeVaultLogin) Kind() Kind { return KindRevokeVaultLogin }

// Check implements Body.
func (c *RevokeVaultLogin) Check() error { return c.Login.Check() }
