package acme

import (
	"context"
	"crypto"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/acme/prove"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Clients without a binding prove each name, if their issuer lets them. The leader checks the
// proof and records the result, so every node knows it.

// ErrAtLeader asks for the message to be sent on: it enters something into the log.
var ErrAtLeader = fmt.Errorf("this is for the leader: %w", ledger.ErrNotLeader)

func (d *Service) leads() bool {
	l := d.Ledger.Leadership()
	return l.Self && l.Ready
}

// token is random for whoever does not know the secret.
func token(secret []byte, a *authorization) string {
	return base64.RawURLEncoding.EncodeToString(derive(secret, "challenge", command.Marshal(a)))
}

// challengesFor are those by which a name can be proved to an issuer: a wildcard only in the
// DNS, an address only by connecting to it.
func challengesFor(is *lifecycle.Issuer, name string) (out []string) {
	if is.ACMEChallenges == nil {
		return nil
	}
	for _, kind := range is.ACMEChallenges.Types {
		if strings.HasPrefix(name, "*.") && kind != lifecycle.DNS01 || isIP(name) && kind == lifecycle.DNS01 {
			continue
		}
		out = append(out, kind)
	}
	return out
}

// Prove answers a challenge: with an empty message how it stands, otherwise by checking the
// proof. It runs on the leader. id is the authorization's and the type of challenge.
func (d *Service) Prove(ctx context.Context, m Message, id string) (*Authorization, *Challenge, error) {
	s, err := d.verifyAccount(ctx, &m)
	if err != nil {
		return nil, nil, err
	}
	text, kind, _ := strings.Cut(id, "/")
	a, secret, err := d.readAuthorization(s, text)
	if err != nil {
		return nil, nil, err
	}
	shown, err := d.showAuthorization(s, a, secret, text)
	if err != nil {
		return nil, nil, err
	}
	at := slices.IndexFunc(shown.Challenges, func(c Challenge) bool { return c.Type == kind })
	if at < 0 {
		return nil, nil, refuse(NotFound, "the authorization for %s has no challenge %.40q, or another one has decided it", a.Name, kind)
	}
	if shown.Status != pending || len(s.payload) == 0 {
		return shown, &shown.Challenges[at], nil
	}
	if err := d.checkProof(ctx, s, a, kind, shown.Challenges[at].Token); err != nil {
		return nil, nil, err
	}
	if shown, err = d.showAuthorization(s, a, secret, text); err != nil {
		return nil, nil, err
	}
	if at = slices.IndexFunc(shown.Challenges, func(c Challenge) bool { return c.Type == kind }); at < 0 {
		return nil, nil, refuse(Malformed, "another challenge has decided the authorization for %s meanwhile", a.Name)
	}
	return shown, &shown.Challenges[at], nil
}

// checkProof looks at the name and records what it found.
func (d *Service) checkProof(ctx context.Context, s *sender, a *authorization, kind, token string) error {
	if now := d.Clock(); d.failures.count(a.Account, now) >= maxFailedValidations || !d.attempts.take(a.Account, now, maxValidations) {
		return &Problem{Kind: RateLimited, Again: time.Minute,
			Detail: fmt.Sprintf("an account is limited to %d failed validations and %d validations in total a minute", maxFailedValidations, maxValidations)}
	}
	print, err := s.key.Thumbprint(crypto.SHA256)
	if err != nil {
		return refuse(BadPublicKey, "%v", err)
	}
	v := d.Ledger.View()
	is := v.Issuer(s.account.Account.Issuer)
	q := prove.Question{Challenge: kind, Name: strings.TrimPrefix(a.Name, "*."), Token: token, KeyAuthorization: token + "." + base64.RawURLEncoding.EncodeToString(print),
		Networks: is.ACMEChallenges.Networks, Cluster: clusterHosts(v)}
	r := lifecycle.Authorization{Status: lifecycle.NameProved, Challenge: kind}
	span := requesttime.Begin(ctx, requesttime.Excluded) // it waits for the client's server
	err = d.Prover.Prove(ctx, q)
	span.End()
	if f, ok := errors.AsType[*prove.Failure](err); ok {
		r.Status, r.Problem, r.Detail = lifecycle.NameNotProved, f.Kind, f.Detail
		d.failures.take(a.Account, d.Clock(), maxFailedValidations)
	} else if err != nil {
		return err
	}
	return d.record(ctx, s, a, r)
}

// record enters how an authorization ended. Others of the account may end at the same time,
// which changes its row.
func (d *Service) record(ctx context.Context, s *sender, a *authorization, r lifecycle.Authorization) error {
	r.ID, r.Name, r.Until = a.id(), a.Name, a.Ends
	err := Retry(ctx, func() error {
		_, err := d.Authority.RecordAuthorization(ctx, s.caller(), r)
		return err
	})
	if authority.CodeOf(err) == state.AlreadyExists {
		return nil // a twin of the message was faster
	}
	return err
}

// clusterHosts are those of all nodes, which no challenge may lead to.
func clusterHosts(v *state.View) (out []string) {
	for _, n := range v.Nodes() {
		if n.Status == lifecycle.Removed {
			continue
		}
		for _, a := range []string{n.Addrs.Node, n.Addrs.API, n.Addrs.Public, n.Addrs.Gossip} {
			if host, _, err := net.SplitHostPort(a); err == nil && host != "" && !slices.Contains(out, host) {
				out = append(out, host)
			}
		}
	}
	return out
}

// unbound is the account that a key pair opens without a binding. Its id follows from the key,
// so that a key whose account was revoked cannot open another.
func (d *Service) unbound(is *lifecycle.Issuer, m *Message, s *sender) (*command.AddAccount, error) {
	if is.ACMEChallenges == nil {
		return nil, refuse(ExternalAccountRequired, "issuer %s opens an account with a binding only: `chancery acme bind PRINCIPAL --issuer %s --out FILE` makes one", is.Name, is.Name)
	}
	if d.LimitAccounts != nil {
		if err := d.LimitAccounts(m.Remote); err != nil {
			return nil, err
		}
	}
	hash := lifecycle.AccountHash(is.Name, s.spki)
	return &command.AddAccount{ID: fmt.Sprintf("%x", hash[:16]), Principal: is.ACMEChallenges.Principal, Unbound: true}, nil
}
