package acme

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Message is a signed request as it came.
type Message struct {
	Issuer string // that the path names
	URL    string // as the client must have meant it
	Body   []byte
	Remote string
}

// sender is who signed a message: an account, or a key pair by itself.
type sender struct {
	account *lifecycle.Token // nil = the message brought its key along
	key     *jose.JSONWebKey
	spki    []byte
	remote  string
	payload []byte
}

func (s *sender) caller() authority.Caller {
	return authority.Caller{Principal: s.account.Principal, TokenID: s.account.ID, KeyHash: s.account.Hash, Remote: s.remote}
}

// AccountPath is where an account is found; the URL of an account counts by its path.
func AccountPath(issuer, id string) string { return "/acme/" + issuer + "/account/" + id }

// verify checks a message: one signature, by a key that the protected header names, for this
// URL, and with a nonce of ours.
func (d *Service) verify(ctx context.Context, m *Message) (*sender, error) {
	if _, err := d.issuer(m.Issuer); err != nil {
		return nil, err
	}
	if err := d.Ready(); err != nil {
		return nil, err
	}
	jws, err := parseJWS(m.Body)
	if err != nil {
		return nil, err
	}
	s := &sender{remote: m.Remote}
	switch {
	case (jws.Key == nil) == (jws.KeyID == ""):
		return nil, refuse(Malformed, "the protected header needs either jwk or kid")
	case jws.Key != nil:
		s.key = jws.Key
	default:
		if err := d.findAccount(ctx, m.Issuer, jws.KeyID, s); err != nil {
			return nil, err
		}
	}
	if err := checkKey(s.key); err != nil {
		return nil, err
	}
	if s.payload, err = jws.Verify(s.key.Key); err != nil {
		return nil, refuse(Malformed, "the signature does not verify with the key that the message names")
	}
	if jws.URL != m.URL {
		return nil, refuse(Unauthorized, "the message was signed for the url %.200q and came to %q", jws.URL, m.URL)
	}
	if s.account != nil {
		s.spki = s.account.Account.SPKI
	} else if s.spki, err = x509.MarshalPKIXPublicKey(s.key.Key); err != nil {
		return nil, refuse(BadPublicKey, "%v", err)
	}
	if s.account != nil && !s.account.Account.Unbound { // any caller can create an unbound account
		requesttime.From(ctx).SetAuthenticated()
	}
	return s, d.takeNonce(jws.Nonce)
}

// findAccount finds the account that a message names. One that was opened a moment ago may not
// have come to this node yet.
func (d *Service) findAccount(ctx context.Context, issuer, kid string, s *sender) error {
	u, err := url.Parse(kid)
	if err != nil {
		return refuse(Malformed, "kid: no URL of an account")
	}
	id, ok := strings.CutPrefix(u.Path, AccountPath(issuer, ""))
	if !ok {
		return refuse(AccountDoesNotExist, "the account %.200q is not one of issuer %s", kid, issuer)
	}
	v := d.Ledger.View()
	if v.Token(id) == nil {
		if v, err = d.latestView(ctx); err != nil {
			return err
		}
	}
	if s.account, err = activeAccount(v, issuer, id); err != nil {
		return err
	}
	key, err := d.keys.Get(s.account.Account.SPKI)
	if err != nil {
		return fmt.Errorf("read the public key of account %s: %w", id, err)
	}
	s.key = &jose.JSONWebKey{Key: key}
	return nil
}

// activeAccount is an account that may speak for its principal.
func activeAccount(v *state.View, issuer, id string) (*lifecycle.Token, error) {
	t := v.Token(id)
	if t == nil || t.Account == nil || string(t.Account.Issuer) != issuer {
		return nil, refuse(AccountDoesNotExist, "issuer %s has no account %.80q", issuer, id)
	}
	if t.RevokedAt != 0 {
		return nil, refuse(Unauthorized, "the account %s was revoked at %s", id, t.RevokedAt)
	}
	if p := v.Principal(t.Principal); p == nil || p.RevokedAt != 0 {
		return nil, refuse(Unauthorized, "the principal %s of the account was revoked", t.Principal)
	}
	if c := v.Issuer(t.Account.Issuer).ACMEChallenges; t.Account.Unbound && (c == nil || c.Principal != t.Principal) {
		return nil, refuse(Unauthorized, "issuer %s takes no accounts without a binding any more, or lets them act as another principal: open another account", issuer)
	}
	return t, nil
}

// latestView is a state that the leader has confirmed.
func (d *Service) latestView(ctx context.Context) (v *state.View, err error) {
	err = Retry(ctx, func() error {
		s, err := d.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
		v = s.View
		return err
	})
	return v, err
}

// parseKey reads an account's key from the log. Ed25519 keys would share the memory of the row.
func parseKey(spki []byte) (crypto.PublicKey, error) {
	return x509.ParsePKIXPublicKey(bytes.Clone(spki))
}

const (
	minRSABits = 2048
	maxRSABits = 4096 // a longer one costs everybody time, and nobody needs it
)

func checkKey(k *jose.JSONWebKey) error {
	if !k.Valid() || !k.IsPublic() {
		return refuse(BadPublicKey, "the key is no valid public key")
	}
	switch key := k.Key.(type) {
	case *ecdsa.PublicKey, ed25519.PublicKey:
		return nil
	case *rsa.PublicKey:
		if n := key.N.BitLen(); n < minRSABits || n > maxRSABits {
			return refuse(BadPublicKey, "an RSA key of %d bits: allowed are %d to %d", n, minRSABits, maxRSABits)
		}
		return nil
	}
	return refuse(BadPublicKey, "a key of this kind is not taken: use ECDSA, Ed25519 or RSA")
}

// read decodes the payload of a message that asks for something.
func (s *sender) read(into any) error {
	if err := json.Unmarshal(s.payload, into); err != nil {
		return refuse(Malformed, "the payload: %v", err)
	}
	return nil
}

// onlyReads refuses a message that would change what can only be read.
func (s *sender) onlyReads(what string) error {
	if len(s.payload) != 0 {
		return refuse(Malformed, "%s can only be read: send an empty payload", what)
	}
	return nil
}

// sameKey compares by thumbprint (RFC 7638).
func sameKey(a, b *jose.JSONWebKey) bool {
	x, err := a.Thumbprint(crypto.SHA256)
	if err != nil {
		return false
	}
	y, err := b.Thumbprint(crypto.SHA256)
	return err == nil && bytes.Equal(x, y)
}
