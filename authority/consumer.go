package authority

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// EnrolPrefix is the prefix of every enrolment token. It begins with TokenPrefix, so that
// secret scanners find both. An enrolment token is never accepted as a bearer token,
// because their hashes are stored separately.
const EnrolPrefix = TokenPrefix + "enrol_"

// newEnrolment makes the one-time secret of a consumer. The log gets only its hash.
func (s *Service) newEnrolment() (secret string, e command.Enrolment) {
	secret = EnrolPrefix + randomSecret()
	hash := HashToken(secret)
	return secret, command.Enrolment{Hash: hash[:], ExpiresAt: s.Now().Add(lifecycle.DefaultEnrolment)}
}

// enrolmentKey returns the signing key to register for a consumer's enrolment, or "" for none. Only a test
// identity needs one, because an unsigned token can do everything else that a consumer does.
func enrolmentKey(v *state.View, req Request, r command.ConsumerRecord) string {
	if r.TestIdentity == nil || v.Cluster().Format < command.Format10 {
		return ""
	}
	return req.NewKey
}

// RegisterConsumer registers a verifier. The enrolment token is returned only here: a
// repeat of the request returns the outcome and an empty token.
func (s *Service) RegisterConsumer(ctx context.Context, req Request, r command.ConsumerRecord) (Result, string, lifecycle.Instant, error) {
	secret, enrolment := s.newEnrolment()
	enrolment.SigningKey = enrolmentKey(s.View(), req, r)
	if lifecycle.Rule(s.View().Cluster().Settings.Approvals, lifecycle.ApprovePrincipals) != nil {
		enrolment.ExpiresAt = enrolment.ExpiresAt.Add(lifecycle.DefaultProposalLife)
	}
	res, err := s.registerConsumer(ctx, req, r, enrolment)
	if err != nil || res.DryRun || res.Outcome.Replayed {
		return res, "", 0, err
	}
	return res, secret, enrolment.ExpiresAt, nil
}

// RegisterConsumerWithoutToken registers a verifier that gets its credential later.
func (s *Service) RegisterConsumerWithoutToken(ctx context.Context, req Request, r command.ConsumerRecord) (Result, error) {
	return s.registerConsumer(ctx, req, r, command.Enrolment{})
}

func (s *Service) registerConsumer(ctx context.Context, req Request, r command.ConsumerRecord, enrolment command.Enrolment) (Result, error) {
	var warnings []string
	res, err := s.change(ctx, req, permission.ConsumerEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		if err := mayEditConsumer(v, req.Caller, r.Keys); err != nil {
			return nil, nil, err
		}
		body := &command.RegisterConsumer{Consumer: r, Enrolment: enrolment}
		warnings = testIdentityWarnings(v, body, len(enrolment.Hash) > 0)
		return body, nil, nil
	})
	res.Warnings = append(res.Warnings, warnings...)
	if err == nil && !access.Decide(s.View().Principal(req.Caller.Principal), permission.ConsumerEdit, lifecycle.KeyID(r.Name)).Allowed {
		res.Warnings = append(res.Warnings, "the name "+r.Name+" is outside your key patterns, and no other principal can ever have it: prefer a name with your team's prefix")
	}
	return res, err
}

// UpdateConsumer changes the registration of a consumer. With enrol it makes another
// enrolment token. ifMatch is the revision that the caller has read, 0 = any. If the change
// waits for approvals, the token becomes valid with the last one, and its lifetime is
// extended accordingly.
func (s *Service) UpdateConsumer(ctx context.Context, req Request, ifMatch uint64, r command.ConsumerRecord, enrol bool) (Result, string, lifecycle.Instant, error) {
	return s.UpdateConsumerWith(ctx, req, ifMatch, r, ConsumerOptions{Enrol: enrol})
}

// ConsumerOptions selects what an update does besides replacing the registration.
type ConsumerOptions struct {
	Enrol           bool   // create another enrolment token
	AcceptEnrolment []byte // as in command.UpdateConsumer
	NewTestIdentity bool   // likewise
}

// UpdateConsumerWith is UpdateConsumer with all options.
func (s *Service) UpdateConsumerWith(ctx context.Context, req Request, ifMatch uint64, r command.ConsumerRecord, opts ConsumerOptions) (Result, string, lifecycle.Instant, error) {
	secret, enrolment := s.newEnrolment()
	body := &command.UpdateConsumer{Consumer: r, AcceptEnrolment: opts.AcceptEnrolment, NewTestIdentity: opts.NewTestIdentity}
	if opts.Enrol {
		enrolment.ExpiresAt = enrolment.ExpiresAt.Add(lifecycle.DefaultProposalLife)
		enrolment.SigningKey = enrolmentKey(s.View(), req, r)
		body.Enrolment = &enrolment
	} else {
		secret, enrolment.ExpiresAt = "", 0
	}
	var warnings []string
	res, err := s.change(ctx, req, permission.ConsumerEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		c, err := FindConsumer(v, r.Name)
		if err != nil {
			return nil, nil, err
		}
		if ifMatch != 0 && ifMatch != c.Rev {
			return nil, nil, Refuse(state.PreconditionFailed, "chancery consumer show "+r.Name, "the consumer is at revision %d, yours was made from %d", c.Rev, ifMatch)
		}
		if err := mayEditConsumer(v, req.Caller, append(r.Keys[:len(r.Keys):len(r.Keys)], c.Keys...)); err != nil {
			return nil, nil, err
		}
		if err := req.checkMayReplace("consumer "+r.Name, command.ConsumerRecordOf(c)); err != nil {
			return nil, nil, err
		}
		warnings = slices.Concat(testIdentityWarnings(v, body, opts.Enrol), unusableKeyWarnings(v, body))
		return body, []command.RowRef{state.RefConsumer(c)}, nil
	})
	res.Warnings = append(res.Warnings, warnings...)
	if err != nil || res.DryRun || res.Outcome.Replayed {
		return res, "", 0, err
	}
	return res, secret, enrolment.ExpiresAt, nil
}

// RetireConsumer removes a consumer and its principal.
func (s *Service) RetireConsumer(ctx context.Context, req Request, name, comment string) (Result, error) {
	return s.retireConsumer(ctx, req, &command.RetireConsumer{Name: name, Comment: comment})
}

// RetireConsumerInstance excuses one machine of a consumer, until it confirms again.
func (s *Service) RetireConsumerInstance(ctx context.Context, req Request, name, instance, comment string) (Result, error) {
	if err := lifecycle.CheckInstanceLabel(instance); err != nil { // an empty one would retire the consumer
		return Result{}, Refuse(state.Invalid, "chancery consumer show "+name, "%v", err)
	}
	return s.retireConsumer(ctx, req, &command.RetireConsumer{Name: name, Instance: instance, Comment: comment})
}

func (s *Service) retireConsumer(ctx context.Context, req Request, retire *command.RetireConsumer) (Result, error) {
	return s.change(ctx, req, permission.ConsumerEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		c, err := FindConsumer(v, retire.Name)
		if err != nil {
			return nil, nil, err
		}
		return retire, []command.RowRef{state.RefConsumer(c)}, mayEditConsumer(v, req.Caller, c.Keys)
	})
}

// WaiveConsumer lets a rotation pass a gate without a consumer's confirmation.
func (s *Service) WaiveConsumer(ctx context.Context, req Request, c command.WaiveConsumer) (Result, error) {
	return s.change(ctx, req, permission.ConsumerWaive, c.Key, func(v *state.View) (command.Body, []command.RowRef, error) {
		if _, err := FindConsumer(v, c.Consumer); err != nil {
			return nil, nil, err
		}
		return &c, nil, nil // a confirmation in the meantime does no harm
	})
}

// Enrolled is the bearer token that a consumer gets for its enrolment token.
type Enrolled struct {
	TokenID, Token string
	ExpiresAt      lifecycle.Instant
}

// EnrolConsumer exchanges an enrolment token for a bearer token, once. It needs no other
// credential. The error does not say what is wrong with a secret.
func (s *Service) EnrolConsumer(ctx context.Context, req Request, name, secret, label string) (Result, Enrolled, error) {
	return s.EnrolConsumerWithKey(ctx, req, name, secret, label, nil)
}

// EnrolConsumerWithKey is EnrolConsumer that also registers the public key of the test identity. probeKey
// may be empty. If the key is refused, the enrolment token stays unused.
func (s *Service) EnrolConsumerWithKey(ctx context.Context, req Request, name, secret, label string, probeKey []byte) (Result, Enrolled, error) {
	if len(secret) > maxTokenBytes || !strings.HasPrefix(secret, EnrolPrefix) {
		return Result{}, Enrolled{}, fmt.Errorf("%w: an enrolment token begins with %s", ErrUnauthenticated, EnrolPrefix)
	}
	hash := HashToken(secret)
	c := s.View().Consumer(name)
	if c == nil || c.RetiredAt != 0 || string(c.EnrolHash) != string(hash[:]) {
		return Result{}, Enrolled{}, fmt.Errorf("%w: the enrolment token is not one of consumer %.80q, was used, or its registration still waits for approval", ErrUnauthenticated, name)
	}
	id := randomHex(8)
	e := Enrolled{TokenID: id, Token: TokenPrefix + id + "_" + randomSecret()}
	bought := HashToken(e.Token)
	tokenHash := bought[:]
	// A client may offer to sign with any key, but only the enrolment's own counts.
	req.OffersSignature = req.NewKey != "" && c.TestIdentity != nil && req.NewKey == c.TestIdentity.EnrolmentKey
	if !req.OffersSignature {
		req.Signature = nil
	}
	if req.drewSecret() {
		e, tokenHash = Enrolled{TokenID: req.Signature.TokenID}, req.Signature.Verifier
	}
	label = cmp.Or(label, compose.EnrolledLabel)
	req.Caller = Caller{Principal: name, Remote: req.Caller.Remote}
	r, err := s.change(ctx, req, permission.TokenSelf, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		if err := checkProbeKey(v, c, probeKey); err != nil {
			return nil, nil, err
		}
		e.ExpiresAt = req.SignedTime(s.Now().Add(min(compose.EnrolledTTL, v.Cluster().Settings.MaxTokenTTL)))
		var reads []command.RowRef
		if req.Signature != nil { // a key that is replaced meanwhile must not look like a forgery
			reads = append(reads, state.RefConsumer(v.Consumer(name)))
		}
		return &command.EnrolConsumer{Consumer: name, Spent: hash[:], TokenID: e.TokenID, TokenHash: tokenHash, Label: label, ExpiresAt: e.ExpiresAt,
			ProbeKey: probeKey}, reads, nil
	})
	if err != nil || r.DryRun || r.Outcome.Replayed {
		e = Enrolled{}
	}
	return r, e, err
}

// mayEditConsumer checks the caller's right for every key of the consumer.
func mayEditConsumer(v *state.View, c Caller, keys []lifecycle.KeyID) error {
	p := v.Principal(c.Principal)
	for _, k := range keys {
		if d := access.Decide(p, permission.ConsumerEdit, k); !d.Allowed {
			return &Denied{d.Why}
		}
	}
	return nil
}

// registeredKeys returns the keys for which a change registers a consumer.
func registeredKeys(body command.Body) []lifecycle.KeyID {
	switch c := body.(type) {
	case *command.RegisterConsumer:
		return c.Consumer.Keys
	case *command.UpdateConsumer:
		return c.Consumer.Keys
	}
	return nil
}
