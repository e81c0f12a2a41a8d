package acme

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/acme/prove"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// Config of a Service.
type Config struct {
	Ledger    ledger.Ledger
	Authority *authority.Service
	Issuing   *issuing.Service
	Secrets   func() ([][]byte, error) // see secrets
	Prover    *prove.Prover
	Clock     func() time.Time
	Elapsed   func() time.Duration // what the signer ages requests by

	// LimitAccounts is called for each new account without a binding, and rejects it with an
	// error. A binding needs no limit, because it opens a fixed number of accounts. nil = no limit.
	LimitAccounts func(remote string) error
}

// Service answers clients of the protocol on one node.
type Service struct {
	Config
	secrets  secrets
	keys     hsm.KeyCache // of the accounts
	seen     seen
	attempts limiter // of challenge validations
	failures limiter
	turns    turns
}

// New makes a Service; it starts nothing.
func New(c Config) *Service {
	if c.Prover == nil {
		c.Prover = new(prove.Prover)
	}
	return &Service{Config: c, secrets: c.Secrets, keys: hsm.KeyCache{Parse: parseKey}}
}

// Ready returns why this node can neither make nor read a nonce, nil = it can.
func (d *Service) Ready() error {
	_, err := d.secrets()
	return err
}

func (d *Service) now() lifecycle.Instant { return lifecycle.Instant(d.Clock().UnixMilli()) }

// issuer finds one that speaks ACME.
func (d *Service) issuer(name string) (*lifecycle.Issuer, error) {
	is := d.Ledger.View().Issuer(lifecycle.KeyID(name))
	if is == nil || len(is.ACME) == 0 {
		return nil, refuse(NotFound, "no issuer %.80q speaks ACME here", name)
	}
	return is, nil
}

// Offer is what clients of an issuer should know before they ask.
type Offer struct {
	Bound    bool              // an account needs a binding
	Terms    string            // URL of the terms that who opens an account agrees to; "" = none
	Profiles map[string]string // each with a few words
}

// Offer describes an issuer.
func (d *Service) Offer(issuer string) (*Offer, error) {
	is, err := d.issuer(issuer)
	if err != nil {
		return nil, err
	}
	out := &Offer{Bound: is.ACMEChallenges == nil, Terms: is.ACMETerms, Profiles: map[string]string{}}
	for _, name := range is.ACME {
		if p, err := issuing.Profile(d.Ledger.View(), name); err == nil {
			out.Profiles[name] = strings.Join(p.Terms.ExtendedUsage, ", ") + " for " + p.Terms.DefaultValidity.String()
		}
	}
	return out, nil
}

// Order as its owner sees it.
type Order struct {
	ID             string // what its URL ends in
	Status         string // pending, ready, processing, valid or invalid
	Ends           lifecycle.Instant
	NotAfter       lifecycle.Instant // as requested; 0 = the profile's default
	Profile        string
	Names          []Identifier
	Authorizations []string // what their URLs end in
	Replaces       string   // as the client wrote it
	Serial         string   // of the certificate, when it is valid
	Problem        *Problem // why it is invalid
}

// States of an order.
const (
	ready      = "ready"
	processing = "processing"
	valid      = "valid"
	invalid    = "invalid"
)

// standing is how far an order is.
type standing struct {
	status string
	serial lifecycle.Serial         // when it is valid
	failed *lifecycle.Authorization // when it is invalid
}

// NewOrder decides who may have which names: as `cert issue` does, and before anything is
// signed.
func (d *Service) NewOrder(ctx context.Context, m Message) (*Order, error) {
	s, err := d.verifyAccount(ctx, &m)
	if err != nil {
		return nil, err
	}
	var in struct {
		Identifiers []Identifier `json:"identifiers"`
		Profile     string       `json:"profile"`
		Replaces    string       `json:"replaces"`
		NotBefore   string       `json:"notBefore"`
		NotAfter    string       `json:"notAfter"`
	}
	if err := s.read(&in); err != nil {
		return nil, err
	}
	if in.NotBefore != "" {
		return nil, refuse(Malformed, "notBefore is not supported, because certificates are valid from issuance: omit it")
	}
	is, err := d.issuer(m.Issuer)
	if err != nil {
		return nil, err
	}
	o := newOrder()
	o.Account, o.Issuer, o.At = s.account.ID, m.Issuer, d.now()
	if o.Profile, err = chooseProfile(is, in.Profile); err != nil {
		return nil, err
	}
	if o.NotAfter, err = d.parseNotAfter(&o, in.NotAfter); err != nil {
		return nil, err
	}
	if o.Names, err = d.checkNames(s, &o, in.Identifiers); err != nil {
		return nil, err
	}
	if in.Replaces != "" {
		if o.Replaces, err = d.checkReplaces(s, in.Replaces, o.Names); err != nil {
			return nil, err
		}
		if o.Replaces == nil {
			o.ReplacesUntracked = in.Replaces
		}
	}
	text, err := d.writeOrder(&o)
	if err != nil {
		return nil, err
	}
	now := standing{}
	now.status, now.failed = d.authorized(d.Ledger.View(), s, &o)
	return d.show(&o, text, now)
}

// verifyAccount verifies a message that an account must have signed.
func (d *Service) verifyAccount(ctx context.Context, m *Message) (*sender, error) {
	s, err := d.verify(ctx, m)
	if err == nil && s.account == nil {
		err = refuse(Malformed, "sign this with the account's kid, not with a jwk")
	}
	return s, err
}

func chooseProfile(is *lifecycle.Issuer, asked string) (string, error) {
	for _, p := range is.ACME {
		if asked == "" || p == asked {
			return p, nil
		}
	}
	return "", refuse(InvalidProfile, "the profile %.80q is none of issuer %s: %s", asked, is.Name, strings.Join(is.ACME, ", "))
}

// checkNames judges each name by itself, so that the client learns of all that are refused.
func (d *Service) checkNames(s *sender, o *order, asked []Identifier) (names []string, err error) {
	v, issuer := d.Ledger.View(), lifecycle.KeyID(o.Issuer)
	if can := access.Decide(v.Principal(s.account.Principal), permission.KeySign, issuer); !can.Allowed {
		return nil, refuse(Unauthorized, "%s", can.Why)
	}
	if len(asked) == 0 || len(asked) > lifecycle.MaxNamesInList {
		return nil, refuse(Malformed, "an order has 1 to %d identifiers, and this one %d", lifecycle.MaxNamesInList, len(asked))
	}
	refused := &Problem{Kind: RejectedIdentifier}
	for _, id := range asked {
		var n pki.Names
		switch {
		case id.Type == "dns" && !isIP(id.Value):
			n.DNS = []string{id.Value}
		case id.Type == "ip" && isIP(id.Value):
			n.IPs = []string{id.Value}
		default:
			return nil, refuse(UnsupportedIdentifier, "%.40q of type %.40q: names are of type dns, addresses of type ip", id.Value, id.Type)
		}
		err := issuing.Allows(v, issuer, s.account.Principal, o.Profile, n)
		if err == nil && s.account.Account.Unbound && len(challengesFor(v.Issuer(issuer), id.Value)) == 0 {
			err = fmt.Errorf("%s cannot be proved by %s, which issuer %s takes", id.Value, strings.Join(v.Issuer(issuer).ACMEChallenges.Types, " or "), issuer)
		}
		if err != nil {
			refused.Names = append(refused.Names, NameProblem{id, err.Error()})
		}
		names = append(names, id.Value)
	}
	if len(refused.Names) == 0 {
		return names, nil
	}
	refused.Detail = refused.Names[0].Detail
	if more := len(refused.Names) - 1; more > 0 {
		refused.Detail += "; and " + refused.Names[1].Detail
	}
	return nil, refused
}

func (d *Service) show(o *order, text string, now standing) (*Order, error) {
	out := &Order{ID: text, Status: now.status, Ends: o.ends(), NotAfter: o.NotAfter, Profile: o.Profile, Problem: problemOf(now.failed)}
	for _, name := range o.Names {
		a, err := d.secrets.authenticate("authorization", command.Marshal(o.authorization(name)))
		if err != nil {
			return nil, err
		}
		out.Names, out.Authorizations = append(out.Names, identifier(name)), append(out.Authorizations, a)
	}
	out.Replaces = o.ReplacesUntracked
	if len(o.Replaces) > 0 {
		out.Replaces = d.renewalID(o.Replaces)
	}
	if now.status == valid {
		out.Serial = now.serial.String()
	}
	return out, nil
}

// Order says how one stands.
func (d *Service) Order(ctx context.Context, m Message, text string) (*Order, error) {
	s, err := d.verifyAccount(ctx, &m)
	if err != nil {
		return nil, err
	}
	if err := s.onlyReads("an order"); err != nil {
		return nil, err
	}
	o, err := d.readOrder(s, text)
	if err != nil {
		return nil, err
	}
	now, err := d.standing(d.Ledger.View(), s, o)
	if err == nil && (now.status == ready || now.status == pending) {
		// More may have happened elsewhere: clients give up on an order that goes back.
		var v *state.View
		if v, err = d.latestView(ctx); err == nil {
			now, err = d.standing(v, s, o)
		}
	}
	if err != nil {
		return nil, err
	}
	return d.show(o, text, now)
}

// standing looks for the certificate of an order, then at its names.
func (d *Service) standing(v *state.View, s *sender, o *order) (now standing, err error) {
	for attempt := range maxAttempts {
		found, _, ok, err := v.RequestedCertificate(s.account.Principal, o.requestID(attempt))
		if err != nil {
			return now, err
		}
		if !ok {
			continue
		}
		c, err := v.Certificate(found)
		switch {
		case err != nil:
			return now, err
		case c == nil || c.State == lifecycle.CertIntent:
			now.status = processing
		case c.Revocation == nil || !c.Revocation.Unrecorded: // else it was never given out
			return standing{status: valid, serial: found}, nil
		}
	}
	if now.status == "" {
		now.status, now.failed = d.authorized(v, s, o)
	}
	return now, nil
}

// checkReady refuses an order whose names are not all authorized.
func (d *Service) checkReady(ctx context.Context, s *sender, o *order) error {
	status, failed := d.authorized(d.Ledger.View(), s, o)
	if status != ready {
		v, err := d.latestView(ctx)
		if err != nil {
			return err
		}
		status, failed = d.authorized(v, s, o)
	}
	switch status {
	case ready:
		return nil
	case pending:
		return refuse(OrderNotReady, "not all names of the order are proved: answer a challenge of each authorization")
	}
	return refuse(OrderNotReady, "the authorization for %s is %s: make another order", failed.Name, failed.Status)
}

// Finalize issues the certificate of an order, with this node's instance of the issuer.
func (d *Service) Finalize(ctx context.Context, m Message, text string) (*Order, error) {
	s, err := d.verifyAccount(ctx, &m)
	if err != nil {
		return nil, err
	}
	var in struct {
		CSR string `json:"csr"`
	}
	if err := s.read(&in); err != nil {
		return nil, err
	}
	csr, err := base64.RawURLEncoding.DecodeString(in.CSR)
	if err != nil {
		return nil, refuse(BadCSR, "csr is not base64url: %v", err)
	}
	o, err := d.readOrder(s, text)
	if err != nil {
		return nil, err
	}
	request, err := o.readCSR(csr)
	if err != nil {
		return nil, err
	}
	is, err := d.issuer(o.Issuer)
	if err != nil {
		return nil, err
	}
	if _, err := chooseProfile(is, o.Profile); err != nil {
		return nil, err
	}
	if err := d.checkReady(ctx, s, o); err != nil {
		return nil, err
	}
	ask := issuing.Order{Caller: s.caller(), Issuer: o.Issuer, Profile: o.Profile, NotAfter: o.NotAfter,
		CSR: csr, Parsed: request, Names: o.names(), OnlyNames: true, Store: true} // the client downloads it later, from any node
	if len(o.Replaces) > 0 {
		serial := lifecycle.Serial(o.Replaces)
		ask.Replaces = &serial
	}
	issued, err := d.issue(ctx, o, ask)
	switch authority.CodeOf(err) {
	case state.RequestIDReused:
		return nil, refuse(BadCSR, "the order has a certificate for another request: make a new order")
	case state.CertificateRefused, state.KeyReused, state.KeyCompromised, state.KeyTooOld:
		return nil, refuse(BadCSR, "%v", err)
	}
	if err != nil {
		return nil, d.elsewhere(o.Issuer, err)
	}
	return d.show(o, text, standing{status: valid, serial: issued.Serial})
}

// Certificate gives one out to the principal that it was issued to: itself first, then the
// CA certificates that servers send. Clients want two at least, so a root that issues by
// itself stands there too.
func (d *Service) Certificate(ctx context.Context, m Message, text string) (ders [][]byte, err error) {
	s, err := d.verifyAccount(ctx, &m)
	if err != nil {
		return nil, err
	}
	if err := s.onlyReads("a certificate"); err != nil {
		return nil, err
	}
	serial, err := lifecycle.ParseSerial(text)
	if err != nil {
		return nil, refuse(NotFound, "%v", err)
	}
	v := d.Ledger.View()
	c, err := v.Certificate(serial)
	if err == nil && (c == nil || c.State == lifecycle.CertIntent) {
		if v, err = d.latestView(ctx); err == nil {
			c, err = v.Certificate(serial)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case c == nil || string(c.Issuer) != m.Issuer || !mayDownload(s.account, c):
		return nil, refuse(NotFound, "there is no certificate %s of this account", serial)
	}
	found, err := d.Issuing.Download(ctx, s.caller(), c)
	if err != nil {
		return nil, err
	}
	if found == nil || len(found.Chain) == 0 {
		return nil, refuse(ServerInternal, "certificate %s is not recorded yet", serial)
	}
	below, root := issuing.Path(found.Chain)
	if len(below) == 0 {
		below = [][]byte{root}
	}
	return append([][]byte{found.DER}, below...), nil
}
