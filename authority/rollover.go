package authority

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// CrossSignRoot has one root certify another, so that verifiers that trust only the signer
// accept the certificates below name.
func (s *Service) CrossSignRoot(ctx context.Context, req Request, name, by string) (Result, error) {
	return s.change(ctx, req, access.IssuerEdit, lifecycle.KeyID(name), func(v *state.View) (command.Body, []command.RowRef, error) {
		root, err := FindIssuer(v, name)
		if err != nil {
			return nil, nil, err
		}
		_, have, err := s.activeCA(v, req.Caller, by)
		if err != nil {
			return nil, nil, err
		}
		below := min(root.PathLen, 1)
		for _, is := range v.Issuers() {
			if is.Parent == root.Name {
				below = max(below, is.PathLen+1)
			}
		}
		if have <= below && root.Kind == lifecycle.RootIssuer && name != by { // Apply rejects the other cases
			return nil, nil, Refuse(state.Invalid, fmt.Sprintf("create the new root with --path-len %d, then run chancery issuer cross-sign OLD --by NEW", below+1),
				"%s has path length %d, but chains through %s need %d", by, have, name, below+1)
		}
		return &command.CrossSignRoot{Issuer: root.Name, By: lifecycle.KeyID(by)}, nil, nil
	})
}

// MoveIssuer has another parent certify an intermediate's keys. Their subjects stay the same,
// so existing certificates, CRLs and OCSP responses are valid under both parents.
func (s *Service) MoveIssuer(ctx context.Context, req Request, name, parent string) (Result, error) {
	var warnings []string
	r, err := s.change(ctx, req, access.IssuerEdit, lifecycle.KeyID(name), func(v *state.View) (command.Body, []command.RowRef, error) {
		is, err := FindIssuer(v, name)
		if err != nil {
			return nil, nil, err
		}
		ca, pathLen, err := s.activeCA(v, req.Caller, parent)
		if err != nil {
			return nil, nil, err
		}
		if pathLen <= is.PathLen {
			return nil, nil, Refuse(state.Invalid, "chancery issuer show "+parent, "%s has path length %d, but %s needs %d", parent, pathLen, name, is.PathLen+1)
		}
		if is.Parent != ca.Issuer && (ca.CrossSigner != is.Parent || v.CrossCertificate(ca, s.Now()) == nil) {
			warnings = []string{fmt.Sprintf("new and renewed certificates chain to %s: verifiers that trust only %s reject them", parent, is.Parent)}
		}
		return &command.MoveIssuer{Issuer: is.Name, Parent: ca.Issuer}, []command.RowRef{state.RefIssuer(is)}, nil
	})
	r.Warnings = warnings
	return r, err
}

// activeCA returns a CA certificate with which the caller may have an issuer certify another,
// and its path length. Verifiers enforce the certificate's, which issuer set does not change.
func (s *Service) activeCA(v *state.View, caller Caller, name string) (*lifecycle.CACert, int, error) {
	if err := authorizeCertifier(v.Principal(caller.Principal), lifecycle.KeyID(name)); err != nil {
		return nil, 0, err
	}
	is, err := FindIssuer(v, name)
	if err != nil {
		return nil, 0, err
	}
	for _, ca := range v.CACerts(is.Name) {
		if ca.Version != v.Key(is.Name).Active || !v.CATrusted(ca, s.Now()) || len(v.CASigners(ca)) == 0 {
			continue
		}
		cert, err := pki.ParseCA(ca.DER)
		if err != nil {
			return nil, 0, err
		}
		return ca, min(is.PathLen, pki.PathLen(cert)), nil
	}
	return nil, 0, Refuse(state.NoCACertificate, "chancery issuer show "+name, "no node can issue with %s", name)
}
