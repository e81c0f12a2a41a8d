package api

import (
	"errors"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// selectCertificates verifies the X.509 and SSH certificates of a request. The issuer defaults to theirs.
func (c *call) selectCertificates(issuer string, serials, pems []string) (sel authority.CertificateSelection, err error) {
	if len(pems) > wire.MaxPresentedCertificates {
		return sel, wire.Errorf(wire.Invalid, "certificates: got %d, at most %d are allowed", len(pems), wire.MaxPresentedCertificates)
	}
	if sel.Presented, serials, err = c.splitImported(issuer, serials); err != nil {
		return sel, err
	}
	if len(serials) > 0 || len(sel.Presented)+len(pems) == 0 {
		if sel.Serials, err = parseSerials(serials, command.MaxRevokeItems); err != nil {
			return sel, err
		}
	}
	for _, text := range pems {
		p, err := c.identifyCertificate(text)
		if err != nil {
			return sel, err
		}
		sel.Presented = append(sel.Presented, p)
	}
	if sel.Issuer = issuer; issuer == "" && len(sel.Presented) > 0 {
		sel.Issuer = string(sel.Presented[0].Issuer)
	}
	return sel, nil
}

func (c *call) identifyCertificate(text string) (p authority.PresentedCertificate, err error) {
	if cert, err := userinput.SSHCertificate("certificate", []byte(text)); err == nil {
		return authority.IdentifySSHCertificate(c.Service.View(), cert)
	}
	certs, err := userinput.Certificates("certificate", []byte(text))
	if err != nil {
		return p, wire.Errorf(wire.Invalid, "%v", err)
	}
	if len(certs) > 1 || userinput.HoldsPrivateKey([]byte(text)) {
		return p, wire.Errorf(wire.Invalid, "each value must be one certificate, without its chain or private key")
	}
	return authority.IdentifyCertificate(c.Service.View(), certs[0])
}

// renewPresented renews a certificate without a row. Unlike other renewals, it needs a caller.
func (c *call) renewPresented(service *issuing.Service, in *wire.RenewCertificate) (any, error) {
	r := issuing.UntrackedRenewal{Profile: in.Profile, Renewal: issuing.Renewal{CSR: []byte(in.CSR), Proof: in.Proof, At: in.At.Instant(),
		RequestID: c.requestID, TTL: in.TTL, ReceivedAt: service.Elapsed(), DiscardsKey: in.DiscardsKey}}
	err := c.identify(transport.AddressOf(c.r.RemoteAddr))
	if errors.Is(err, authority.ErrUnauthenticated) {
		// identify has counted this failure, which limits how often a caller gets here.
		rule := issuing.UntrackedRenewalRule
		if old, err := c.identifyCertificate(in.Certificate); err == nil {
			rule = issuing.UntrackedRule(c.Service.View(), old)
		}
		return nil, wire.Errorf(wire.Unauthenticated, "%s", rule).WithHint("run chancery cert renew again with that caller's credentials")
	}
	if err != nil {
		return nil, err
	}
	if r.Old, err = c.identifyCertificate(in.Certificate); err != nil {
		return nil, err
	}
	r.Caller = c.caller
	is, err := service.RenewUntracked(c.r.Context(), r)
	if err != nil {
		return nil, err
	}
	return c.issued(is)
}

func (c *call) revokeSelection(req authority.Request, sel authority.CertificateSelection, spec authority.CertRevocationSpec) (any, error) {
	before := c.Service.View()
	r, err := c.Service.RevokeSelection(c.r.Context(), req, sel, spec)
	answer, err := c.operation(requested{key: sel.Issuer, reason: spec.Reason, comment: spec.Comment}, r, err)
	op, ok := answer.(*wire.Operation)
	if err != nil || !ok {
		return answer, err
	}
	c.warnOfDistrust(op, before, r.Change)
	v, err := c.stateAfter(r)
	if err != nil {
		return nil, err
	}
	gone, err := c.Service.DescribeRevoked(v, sel.Serials[:min(len(sel.Serials), maxNamed)])
	if err != nil {
		return nil, err
	}
	for _, g := range gone {
		addRevoked(op, g.Serial.String(), g)
	}
	for _, p := range sel.Presented[:min(len(sel.Presented), maxNamed)] {
		g, err := p.DescribeRevoked(v)
		if err != nil {
			return nil, err
		}
		addRevoked(op, string(p.ID.Serial), g)
	}
	warnOfUncoveredSeries(op, v)
	return op, addAlsoRevoked(op, v, r, sel)
}
