package command

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// AddAccount adds an ACME account as one more credential of a principal, and uses up the
// binding that it was opened with.
type AddAccount struct {
	ID        string          `cbor:"1,keyasint"` // the binding's id, so that a second account cannot use it
	Principal string          `cbor:"2,keyasint"`
	Issuer    lifecycle.KeyID `cbor:"3,keyasint"`
	SPKI      []byte          `cbor:"4,keyasint"`
	Contact   []string        `cbor:"5,keyasint,omitempty"`
	Unbound   bool            `cbor:"6,keyasint,omitempty"` // it was opened without a binding, so it must prove every name
}

// MaxContacts is the most contact addresses of an account.
const MaxContacts = 8

func (*AddAccount) Kind() Kind { return KindAddAccount }

func (c *AddAccount) Check() error {
	return cmp.Or(
		tokenID(c.ID),
		lifecycle.CheckPrincipalName(c.Principal),
		lifecycle.CheckName("issuer", string(c.Issuer)),
		checkAccount(c.SPKI, c.Contact),
	)
}

func checkAccount(spki []byte, contact []string) error {
	if err := cmp.Or(size("public key", len(spki), 1, MaxSPKIBytes), count("contacts", len(contact), MaxContacts)); err != nil {
		return err
	}
	for _, s := range contact {
		if err := text("contact", s, true); err != nil {
			return fmt.Errorf("account: %w", err)
		}
	}
	return nil
}

// ChangeAccount changes the key or the contacts of an ACME account.
type ChangeAccount struct {
	ID      string   `cbor:"1,keyasint"`
	SPKI    []byte   `cbor:"2,keyasint"` // the new key, which may be the old one
	Contact []string `cbor:"3,keyasint,omitempty"`
}

func (*ChangeAccount) Kind() Kind { return KindChangeAccount }

func (c *ChangeAccount) Check() error {
	return cmp.Or(tokenID(c.ID), checkAccount(c.SPKI, c.Contact))
}

// RecordAuthorization records the result of an ACME account's authorization for one name.
type RecordAuthorization struct {
	Account string                  `cbor:"1,keyasint"`
	Result  lifecycle.Authorization `cbor:"2,keyasint"`
}

func (*RecordAuthorization) Kind() Kind { return KindRecordAuthorization }

func (c *RecordAuthorization) Check() error {
	if err := tokenID(c.Account); err != nil {
		return err
	}
	r := &c.Result
	if err := size("authorization id", len(r.ID), lifecycle.AuthorizationIDBytes, lifecycle.AuthorizationIDBytes); err != nil {
		return err
	}
	if err := lifecycle.CheckNames("authorized name", []string{r.Name}); err != nil {
		return fmt.Errorf("authorization: %w", err)
	}
	if r.Status != lifecycle.NameProved && r.Status != lifecycle.NameNotProved && r.Status != lifecycle.NameGivenUp {
		return fmt.Errorf("authorization: unknown status %q", r.Status)
	}
	return cmp.Or(text("challenge", r.Challenge, false), text("problem", r.Problem, false), text("detail", r.Detail, false))
}
