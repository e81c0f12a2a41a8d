package acme

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net/url"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/state"
)

// ChangeKey gives an account another key (RFC 8555 section 7.3.5). The message is signed by
// the old key, and what it holds by the new one. It runs on the leader, and answers when no
// node takes the old key any more.
func (d *Service) ChangeKey(ctx context.Context, m Message) (*Account, error) {
	s, err := d.verifyAccount(ctx, &m)
	if err != nil {
		return nil, err
	}
	key, err := s.newKey(&m)
	if err != nil {
		return nil, err
	}
	spki, err := x509.MarshalPKIXPublicKey(key.Key)
	if err != nil {
		return nil, refuse(BadPublicKey, "%v", err)
	}
	r, err := d.Authority.ChangeAccount(ctx, s.caller(), spki, s.account.Account.Contact)
	if authority.CodeOf(err) == state.KeyCompromised {
		return nil, refuse(BadPublicKey, "%v", err)
	}
	if rejected, ok := errors.AsType[*state.Rejection](err); ok && rejected.Outcome.Code == state.AlreadyExists {
		return nil, &Problem{Kind: Conflict, Detail: "the new key has an account already", Account: rejected.Outcome.Subject}
	}
	if err != nil {
		return nil, err
	}
	d.awaitFence(ctx, r)
	return accountOf(s.account), nil
}

// newKey verifies the inner JWS, and that both are about the same account and keys.
func (s *sender) newKey(m *Message) (*jose.JSONWebKey, error) {
	inner, err := parseJWS(s.payload)
	if err != nil || inner.Key == nil {
		return nil, refuse(Malformed, "the payload is no JWS with the jwk of the new key")
	}
	if err := checkKey(inner.Key); err != nil {
		return nil, err
	}
	payload, err := inner.Verify(inner.Key.Key)
	if err != nil {
		return nil, refuse(Malformed, "the inner signature does not verify with the new key")
	}
	var in struct {
		Account string          `json:"account"`
		OldKey  jose.JSONWebKey `json:"oldKey"`
	}
	if err := json.Unmarshal(payload, &in); err != nil {
		return nil, refuse(Malformed, "the inner payload: %v", err)
	}
	account, err := url.Parse(in.Account)
	switch {
	case inner.URL != m.URL:
		return nil, refuse(Malformed, "the inner message was signed for the url %.200q and came to %q", inner.URL, m.URL)
	case err != nil || account.Path != AccountPath(m.Issuer, s.account.ID):
		return nil, refuse(Malformed, "the inner message is about another account")
	case in.OldKey.Key == nil || !sameKey(&in.OldKey, s.key):
		return nil, refuse(Malformed, "oldKey is not the key of the account")
	}
	return inner.Key, nil
}
