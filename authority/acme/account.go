package acme

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Account as its owner sees it.
type Account struct {
	ID      string
	Contact []string
	Revoked bool
	New     bool
}

func accountOf(t *lifecycle.Token) *Account {
	return &Account{ID: t.ID, Contact: t.Account.Contact, Revoked: t.RevokedAt != 0}
}

// Credential is what a client shows to open the account that a binding is for.
type Credential struct{ KeyID, MACKey string }

// Write makes the credential of a binding. Every node understands it.
func (d *Service) Write(ctx context.Context, b authority.Binding) (c Credential, err error) {
	var text string
	var secret []byte
	err = Retry(ctx, func() (err error) { // the leader draws the first secret when the first issuer speaks ACME
		text, err = d.secrets.authenticate("binding", command.Marshal(&b))
		return err
	})
	if err == nil {
		_, secret, _ = d.secrets.verify("binding", text)
	}
	if secret == nil {
		return c, authority.Refuse(state.NotAvailable, "try another node", "no binding can be made here: %v", err)
	}
	return Credential{KeyID: keyIDPrefix + text, MACKey: base64.RawURLEncoding.EncodeToString(bindingKey(secret, text))}, nil
}

// keyIDPrefix keeps a key id from beginning with a hyphen: clients take it as an argument of
// their command line.
const keyIDPrefix = "eab_"

// bindingKey is the MAC key of a binding. Its text does not begin with a hyphen either.
func bindingKey(secret []byte, binding string) []byte {
	key := derive(secret, "binding key", []byte(binding))
	key[0] &= 0x7f
	return key
}

// newAccount is the payload of RFC 8555 section 7.3.
type newAccount struct {
	Contact  []string        `json:"contact"`
	Agreed   bool            `json:"termsOfServiceAgreed"`
	Existing bool            `json:"onlyReturnExisting"`
	Binding  json.RawMessage `json:"externalAccountBinding"`
}

// Open opens an account, or finds the one that the key has. It runs on the leader.
func (d *Service) Open(ctx context.Context, m Message) (*Account, error) {
	s, err := d.verify(ctx, &m)
	if err != nil {
		return nil, err
	}
	if s.account != nil {
		return nil, refuse(Malformed, "a new account is asked for with jwk, not kid")
	}
	var in newAccount
	if err := s.read(&in); err != nil {
		return nil, err
	}
	is, err := d.issuer(m.Issuer)
	if err != nil {
		return nil, err
	}
	if t := d.Ledger.View().AccountByKey(is.Name, s.spki); t != nil {
		return accountOf(t), nil
	}
	if in.Existing {
		return nil, refuse(AccountDoesNotExist, "the key has no account at issuer %s", is.Name)
	}
	if is.ACMETerms != "" && !in.Agreed {
		return nil, &Problem{Kind: UserActionRequired, Detail: "agree to the terms at " + is.ACMETerms, Terms: is.ACMETerms}
	}
	if err := checkContact(in.Contact); err != nil {
		return nil, err
	}
	add, binding := new(command.AddAccount), new(authority.Binding)
	if len(in.Binding) > 0 {
		binding, err = d.checkBinding(in.Binding, &m, s)
	} else if add, err = d.unbound(is, &m, s); err == nil {
		binding.ID, binding.Principal = add.ID, add.Principal
	}
	if err != nil {
		return nil, err
	}
	add.Principal, add.Issuer, add.SPKI, add.Contact = binding.Principal, is.Name, s.spki, in.Contact
	err = d.addAccount(ctx, *add, binding, m.Remote)
	if authority.CodeOf(err) == state.KeyCompromised {
		return nil, refuse(BadPublicKey, "%v", err)
	}
	if rejected, ok := errors.AsType[*state.Rejection](err); ok && rejected.Outcome.Code == state.TokenSpent {
		if binding.Uses > 1 {
			return nil, refuse(Unauthorized, "the binding has registered all of its %d accounts: request another", binding.Uses)
		}
		return nil, refuse(Unauthorized, "%s", rejected.Outcome.Detail)
	}
	t := d.Ledger.View().AccountByKey(is.Name, s.spki)
	if t == nil {
		return nil, err
	}
	a := accountOf(t) // a twin of the message may have been faster
	a.New = err == nil
	return a, nil
}

// addAccount registers the account under the first ID of the binding that is still free.
func (d *Service) addAccount(ctx context.Context, add command.AddAccount, b *authority.Binding, remote string) (err error) {
	ids := b.AccountIDs()
	for i, id := range ids {
		if i < len(ids)-1 && d.Ledger.View().Token(id) != nil {
			continue
		}
		attempt := add
		attempt.ID = id
		if _, err = d.Authority.AddBoundAccount(ctx, &attempt, b, remote); authority.CodeOf(err) != state.TokenSpent {
			break
		}
	}
	return err
}

// checkContact refuses what nobody could write to (RFC 8555 section 7.3).
func checkContact(list []string) error {
	for _, c := range list {
		address, ok := strings.CutPrefix(c, "mailto:")
		if !ok {
			return refuse(UnsupportedContact, "the contact %.80q is no mailto address", c)
		}
		if strings.ContainsAny(address, "?,") || !strings.Contains(address, "@") {
			return refuse(InvalidContact, "the contact %.80q is not one address", c)
		}
	}
	return nil
}

// checkBinding verifies the inner JWS (RFC 8555 section 7.3.4): a MAC by the binding's key
// over the account's public key.
func (d *Service) checkBinding(raw []byte, m *Message, s *sender) (*authority.Binding, error) {
	jws, err := jose.ParseSignedJSON(string(raw), []jose.SignatureAlgorithm{jose.HS256, jose.HS384, jose.HS512})
	if err != nil || len(jws.Signatures) != 1 {
		return nil, refuse(Malformed, "externalAccountBinding is no JWS with one MAC: %v", err)
	}
	h := jws.Signatures[0].Protected
	text := strings.TrimPrefix(strings.TrimSpace(h.KeyID), keyIDPrefix) // the file may have had lines of Windows
	data, secret, ok := d.secrets.verify("binding", text)
	var b authority.Binding
	if !ok || command.Unmarshal(data, &b) != nil {
		return nil, refuse(Unauthorized, "the key id of the binding is not from this cluster, or from before its secret was exchanged: ask for another")
	}
	// go-jose requires a key as long as the hash. HMAC pads a key with zeros to the hash's block
	// size, so the padded key is the same key, and also serves HS384 and HS512.
	padded := make([]byte, sha256.BlockSize)
	copy(padded, bindingKey(secret, text))
	inner, err := jws.Verify(padded)
	if err != nil {
		return nil, refuse(Unauthorized, "the binding's HMAC key is not the one of its key id: copy both from one file")
	}
	var key jose.JSONWebKey
	said, _ := h.ExtraHeaders["url"].(string)
	switch {
	case said != m.URL:
		return nil, refuse(Unauthorized, "the binding was made for the url %.200q and came to %q", said, m.URL)
	case key.UnmarshalJSON(inner) != nil || !sameKey(&key, s.key):
		return nil, refuse(Unauthorized, "the binding is for another account key")
	case string(b.Issuer) != m.Issuer:
		return nil, refuse(Unauthorized, "the binding is for issuer %s, not %s", b.Issuer, m.Issuer)
	}
	expires, approved := b.Expiry(d.Authority.View())
	if !approved {
		return nil, refuse(Unauthorized, "the binding has not been approved: run chancery proposal show %s", b.Proposal)
	}
	if d.now() >= expires {
		return nil, refuse(Unauthorized, "the binding ended at %s: ask for another", expires)
	}
	return &b, nil
}

// Account answers the account itself, changes its contacts, and lets it end: then it runs on
// the leader.
func (d *Service) Account(ctx context.Context, m Message, id string) (*Account, error) {
	s, err := d.verify(ctx, &m)
	if err != nil {
		return nil, err
	}
	if s.account == nil || s.account.ID != id {
		return nil, refuse(Unauthorized, "an account is shown to itself alone")
	}
	if len(s.payload) == 0 {
		return accountOf(s.account), nil
	}
	var in struct {
		Status  string    `json:"status"`
		Contact *[]string `json:"contact"`
	}
	if err := s.read(&in); err != nil {
		return nil, err
	}
	a := accountOf(s.account)
	switch {
	case in.Status == "deactivated":
		r, err := d.Authority.EndAccount(ctx, s.caller())
		if err != nil {
			return nil, err
		}
		d.awaitFence(ctx, r)
		a.Revoked = true
	case in.Status != "" && in.Status != valid:
		return nil, refuse(Malformed, "status %.40q: an account can become deactivated, nothing else", in.Status)
	case in.Contact != nil && !slices.Equal(*in.Contact, a.Contact):
		if err := checkContact(*in.Contact); err != nil {
			return nil, err
		}
		if _, err := d.Authority.ChangeAccount(ctx, s.caller(), s.account.Account.SPKI, *in.Contact); err != nil {
			return nil, err
		}
		a.Contact = *in.Contact
	}
	return a, nil
}

// fenceTime is how long a client waits until no node takes its former key any more. The fence
// goes on without it.
const fenceTime = 6 * time.Second

func (d *Service) awaitFence(ctx context.Context, r authority.Result) {
	ctx, cancel := context.WithTimeout(ctx, fenceTime)
	defer cancel()
	d.Authority.Await(ctx, r.Outcome, authority.Fenced)
}
