package authority

import (
	"context"
	"crypto/x509"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/internal/limitchange"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// changeIssuer is change for a request that can alter the limits of CAs. It calls review once, after
// the change was accepted or proposed, because counting certificates must not delay the log entry.
func (s *Service) changeIssuer(ctx context.Context, req Request, name string, plan planFunc, review func(limitchange.Review) []string) (Result, error) {
	var before *state.View
	r, err := s.change(ctx, req, permission.IssuerEdit, lifecycle.KeyID(name), func(v *state.View) (command.Body, []command.RowRef, error) {
		before = v
		return plan(v)
	})
	if err == nil && r.Change != nil {
		r.Warnings = review(limitchange.Review{View: before, Now: s.Now()})
	}
	return r, err
}

// refuseLimits converts the result of a check in package limitchange.
func refuseLimits(refusal *limitchange.Refusal, err error) error {
	if refusal == nil {
		return err
	}
	return Refuse(state.Invalid, refusal.Hint, "%s", refusal.Reason)
}

// checkCertifiable refuses a new CA that its parent can never certify.
func (s *Service) checkCertifiable(v *state.View, caller Caller, c *command.CreateIssuer) error {
	if c.Of != lifecycle.IssuingIssuer || v.Issuer(c.Parent) == nil {
		return nil // Apply rejects an unknown parent
	}
	if err := authorizeCertifier(v.Principal(caller.Principal), c.Parent); err != nil {
		return err // a denial takes precedence
	}
	return refuseLimits(limitchange.CheckCreate(calimits.Graph{View: v, Now: s.Now()}, c.Key.Name, c.Parent, &c.Terms))
}

// replacedChain describes an import that replaces a key's CA certificate. It returns nil for the key's
// first certificate. chain begins with the new one.
func replacedChain(v *state.View, kid string, chain []*x509.Certificate) (*calimits.Import, error) {
	row := v.CACertByKID(kid)
	if row == nil {
		return nil, nil
	}
	imported := &calimits.Import{Row: row}
	for _, cert := range chain {
		imported.DERs = append(imported.DERs, cert.Raw)
	}
	var err error
	if top := chain[len(chain)-1]; !pki.SelfIssued(top) {
		imported.Signer, err = signingCA(v, top)
	}
	return imported, err
}
