package authority

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Binding allows somebody to open one ACME account. The holder of its key can order
// certificates of Issuer as Principal.
type Binding struct {
	ID        string            `cbor:"1,keyasint"` // id of the account, so that a binding works only once
	Principal string            `cbor:"2,keyasint"`
	Issuer    lifecycle.KeyID   `cbor:"3,keyasint"`
	ExpiresAt lifecycle.Instant `cbor:"4,keyasint"`
	Uses      int               `cbor:"5,keyasint,omitempty"` // number of accounts; 0 = one

	// Source is the credential that created the binding, and CompromisedAt is the latest compromise of
	// it or of Ancestors at that time. A later compromise voids the binding. From format 6 on.
	Source        lifecycle.Source  `cbor:"6,keyasint,omitempty"`
	CompromisedAt lifecycle.Instant `cbor:"7,keyasint,omitempty"`

	// Ancestors are the sources of Source, nearest first. They are set only if the binding can outlive
	// the row of the token that created it, which is the state's only link to them.
	Ancestors []lifecycle.Source `cbor:"8,keyasint,omitempty"`

	// Person is who created the binding or, if Ancestors is set, the earliest of them.
	Person lifecycle.PersonID `cbor:"9,keyasint,omitempty"`
	// PersonSub identifies Person. From format 7 on.
	PersonSub lifecycle.PersonSub `cbor:"10,keyasint,omitempty"`

	// Proposal must be executed before the binding works. It is empty if the binding needed no approval.
	Proposal string `cbor:"11,keyasint,omitempty"`
}

// maxBindingAncestors bounds the length of a binding's key ID.
const maxBindingAncestors = 8

func (b *Binding) setSource(v *state.View, caller Caller) {
	source := caller.Source.UsedBy(caller.Principal) // an account's row has no other record of the binding's creator
	b.Source, b.Person, b.PersonSub = source, caller.Person, caller.PersonSub
	if t := v.Token(source.Name()); t != nil && source.Kind() == lifecycle.FromToken && b.ExpiresAt > t.ExpiresAt.Add(state.ExpiredTokenKept) {
		// A thief can lengthen only the near end of the chain, so the far end stays.
		ancestors := v.Ancestry(source)[1:]
		b.Person, b.PersonSub = t.Person, t.PersonSub
		for _, s := range ancestors {
			if parent := v.Token(s.Name()); parent != nil && s.Kind() == lifecycle.FromToken && b.Person == "" {
				b.Person, b.PersonSub = parent.Person, parent.PersonSub
			}
		}
		b.Ancestors = ancestors[max(0, len(ancestors)-maxBindingAncestors):]
	}
	for _, s := range b.sources(v) {
		b.CompromisedAt = max(b.CompromisedAt, v.CompromisedAt(s))
	}
}

// sources returns the sources whose compromise voids the binding.
func (b *Binding) sources(v *state.View) []lifecycle.Source {
	sources := v.PersonSources(b.Person, b.PersonSub)
	for _, s := range append([]lifecycle.Source{b.Source}, b.Ancestors...) {
		// Before format 7, a binding did not record which principal used a credential.
		sources = append(append(sources, s), v.CompromisedUses(s)...)
	}
	return sources
}

// accountSource returns the nearest source that is not a collected token.
func (b *Binding) accountSource(v *state.View) lifecycle.Source {
	for _, s := range append([]lifecycle.Source{b.Source}, b.Ancestors...) {
		if s.Kind() != lifecycle.FromToken || v.Token(s.Name()) != nil {
			return s
		}
	}
	return b.Source
}

// MaxBindingUses is the most accounts that one binding can register.
const MaxBindingUses = 100

// AccountIDs returns the IDs of the accounts that the binding can register. The log accepts each
// ID only once, which enforces the number of uses.
func (b *Binding) AccountIDs() []string {
	ids := []string{b.ID}
	for use := 1; use < b.Uses; use++ {
		ids = append(ids, fmt.Sprintf("%s%02x", b.ID, use))
	}
	return ids
}

// DefaultBindingTTL is how long a binding can be used if its creator names no time.
const DefaultBindingTTL = compose.BindingTTL

const bindingIDBytes = 8

// Bind checks whether the caller may create a binding, and records the decision in the audit
// journal. A binding is worth as much as a token of its principal, so it needs the same
// right. There is no log entry: nodes verify the binding itself.
func (s *Service) Bind(ctx context.Context, req Request, principal, issuer string, ttl lifecycle.Milliseconds, uses int) (b Binding, err error) {
	fresh, err := s.ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return b, fmt.Errorf("confirm that the binding may be made: %w", err)
	}
	if err := s.decide(ctx, fresh.View, req, permission.TokenEdit); err != nil {
		return b, err
	}
	ttl = cmp.Or(ttl, DefaultBindingTTL)
	b = Binding{ID: randomHex(bindingIDBytes), Principal: principal, Issuer: lifecycle.KeyID(issuer), ExpiresAt: s.Now().Add(ttl)}
	if uses < 0 || uses > MaxBindingUses {
		return b, Refuse(state.Invalid, "", "a binding can have 1 to %d uses, not %d", MaxBindingUses, uses)
	}
	accounts := "one ACME account"
	if uses > 1 {
		b.Uses, accounts = uses, fmt.Sprintf("%d ACME accounts", uses)
	}
	if err := checkBinding(fresh.View, &b); err != nil {
		return b, err
	}
	var signedWith string
	if fresh.Cluster().Settings.RequiresSignatures() {
		key, err := verifyBindingSignature(fresh.View, req, &b)
		if err != nil {
			return b, err
		}
		signedWith, req.Caller.Source = ", signed with "+key.Fingerprint(), fresh.SignerSource(fresh.Principal(req.Caller.Principal), req.Caller.Source, key)
	}
	b.setSource(fresh.View, req.Caller)
	// A binding has the limits of a token. This command is never proposed, so it needs no signature.
	var hash [32]byte
	rand.Read(hash[:]) // never fails: crypto/rand ends the process instead
	o, _ := state.Preview(fresh.View, &command.Command{Body: &command.AddToken{ID: b.ID, Principal: principal, Hash: hash[:], ExpiresAt: b.ExpiresAt},
		Header: command.Header{At: s.Now(), Actor: req.Caller.Principal, Person: req.Caller.Person, Node: s.ledger.NodeID(), RequestID: req.RequestID, RequestDigest: req.Digest[:]}})
	if err := o.Err(); err != nil {
		return b, err
	}
	what := fmt.Sprintf("binding %s: %s of %s at %s, until %s%s", b.ID, accounts, principal, issuer, b.ExpiresAt, signedWith)
	if _, err := s.audit.Append(ctx, audit.Record{Kind: audit.Decision, Principal: req.Caller.Principal, Person: string(req.Caller.Person), Verb: string(permission.TokenEdit), Key: issuer, RequestID: req.RequestID,
		Remote: req.Caller.Remote, Allowed: true, Detail: what, Index: fresh.Position().Index}); err != nil {
		return b, fmt.Errorf("%w: %w", ErrAudit, err)
	}
	return b, nil
}

// checkBinding refuses a binding whose account could not get certificates.
func checkBinding(v *state.View, b *Binding) error {
	is, p := v.Issuer(b.Issuer), v.Principal(b.Principal)
	switch {
	case is == nil:
		return Refuse(state.IssuerNotFound, "chancery issuer list", "there is no issuer %.80q", string(b.Issuer))
	case len(is.ACME) == 0:
		return Refuse(state.NotAvailable, "chancery issuer set "+string(is.Name)+" --acme server", "issuer %s does not speak ACME", is.Name)
	case p == nil || p.RevokedAt != 0:
		return Refuse(state.PrincipalNotFound, "chancery principal list", "there is no principal %.80q, or it was revoked", b.Principal)
	case !p.SignsWith(is.Name):
		return Refuse(state.Invalid, fmt.Sprintf("chancery principal grant %s --role signer:%s", p.Name, is.Name), "%s may not have certificates of %s", p.Name, is.Name)
	}
	return nil
}

// checkACME refuses terms under which no ACME client could get a certificate.
func checkACME(v *state.View, issuer lifecycle.KeyID, t *lifecycle.IssuerTerms) error {
	for i, name := range t.ACME {
		if slices.Contains(t.ACME[:i], name) {
			return Refuse(state.Invalid, "", "the profile %s stands twice", name)
		}
		if v.Profile(name) == nil && !slices.Contains(pki.Builtins(), name) {
			return Refuse(state.ProfileNotFound, "chancery profile list", "there is no profile %q", name)
		}
		if name == lifecycle.ProfileSSHLogin || name == lifecycle.ProfileSSHHost {
			return Refuse(state.Invalid, "chancery profile list", "the profile %s is for SSH certificates: clients of ACME get none", name)
		}
		if p := v.Profile(name); p != nil && p.CA != nil {
			return Refuse(state.Invalid, "chancery profile list", "profile %s issues CA certificates, which ACME clients cannot get", name)
		}
	}
	c := t.ACMEChallenges
	if c == nil {
		return nil
	}
	for _, n := range c.Networks {
		p, err := netip.ParsePrefix(n)
		if err != nil || p != p.Masked() {
			return Refuse(state.Invalid, "write it like 10.0.0.0/8", "%.60q is no network", n)
		}
		if lifecycle.NeverOfAHost(p.Addr()) {
			return Refuse(state.Invalid, "name the networks where the clients are", "no name is checked in %s: loopback, link-local and multicast addresses are never asked", n)
		}
	}
	p := v.Principal(c.Principal)
	if p == nil || p.RevokedAt != 0 {
		return Refuse(state.PrincipalNotFound, "chancery principal add "+c.Principal+" --role signer:"+string(issuer), "there is no principal %.80q, or it was revoked", c.Principal)
	}
	if !p.SignsWith(issuer) {
		return Refuse(state.Invalid, fmt.Sprintf("chancery principal grant %s --role signer:%s", p.Name, issuer), "%s may not have certificates of %s", p.Name, issuer)
	}
	return nil
}

// AddAccount opens an account for a public key. The caller has proven possession of the
// private key.
func (s *Service) AddAccount(ctx context.Context, c *command.AddAccount, remote string) (Result, error) {
	return s.changeAccount(ctx, Caller{Principal: c.Principal, Remote: remote}, c)
}

// AddBoundAccount is AddAccount for a caller who has shown a binding.
func (s *Service) AddBoundAccount(ctx context.Context, c *command.AddAccount, b *Binding, remote string) (Result, error) {
	return s.changeAccount(ctx, Caller{Principal: c.Principal, Person: b.Person, PersonSub: b.PersonSub, Remote: remote, Source: b.accountSource(s.View()), binding: b}, c)
}

// ChangeAccount changes the key or the contacts of the calling account.
func (s *Service) ChangeAccount(ctx context.Context, caller Caller, spki []byte, contact []string) (Result, error) {
	return s.changeAccount(ctx, caller, &command.ChangeAccount{ID: caller.TokenID, SPKI: spki, Contact: contact})
}

// EndAccount closes the calling account.
func (s *Service) EndAccount(ctx context.Context, caller Caller) (Result, error) {
	return s.changeAccount(ctx, caller, &command.RevokeToken{ID: caller.TokenID})
}

// RecordAuthorization records whether the calling account controls a name.
func (s *Service) RecordAuthorization(ctx context.Context, caller Caller, r lifecycle.Authorization) (Result, error) {
	return s.changeAccount(ctx, caller, &command.RecordAuthorization{Account: caller.TokenID, Result: r})
}

// changeAccount executes a change that an ACME client requests for its own account. Apply
// checks that the key pair that signed the request is still the account's.
func (s *Service) changeAccount(ctx context.Context, caller Caller, body command.Body) (Result, error) {
	id, err := uuid.NewV7()
	if err != nil {
		return Result{}, fmt.Errorf("make a request id: %w", err)
	}
	if err := body.Check(); err != nil {
		return Result{}, Refuse(state.Invalid, "", "%v", err)
	}
	requesttime.From(ctx).SetID(id.String())
	req := Request{Caller: caller, RequestID: id.String(), Digest: sha256.Sum256(command.Marshal(body))}
	return s.change(ctx, req, permission.TokenSelf, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		if t := v.Token(caller.TokenID); caller.KeyHash != nil && (t == nil || !bytes.Equal(t.Hash, caller.KeyHash)) {
			return nil, nil, &Denied{"the account has another key by now"}
		}
		b := caller.binding
		if b == nil || b.Source == "" {
			return body, nil, nil
		}
		var reads []command.RowRef
		for _, source := range b.sources(v) {
			if v.CompromisedAt(source) > b.CompromisedAt {
				return nil, nil, &Denied{"the credential that created the binding was revoked as compromised: request another binding"}
			}
			reads = append(reads, v.CompromiseReads(source)...)
		}
		return body, reads, nil
	})
}
