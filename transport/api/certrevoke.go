package api

import (
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(changing("cert.revoke-one", wire.PathRevokeCertificate, "Revoke a certificate", (*call).revokeCertificate,
		about[*command.RevokeCertificates]{preview: (*call).previewRevokeCertificates, progress: (*call).certsRevoked, crls: (*crlTracker).certificates, crlsLater: true,
			revokes: (*crlTracker).revokedCertificates}))
	declare(changing("cert.revoke", wire.PathRevokeCertificates, "Revoke certificates of one issuer", (*call).revokeCertificates))
	declare(changing("cert.release", wire.PathReleaseCertificates, "End the hold of certificates of one issuer", (*call).releaseCertificates,
		about[*command.ReleaseCertificates]{progress: (*call).certsPublished, crls: (*crlTracker).certificates}))
}

func (c *call) revokeCertificate(req authority.Request, in *wire.RevokeCertificate) (any, error) {
	row, imported, err := c.certificateOrImported("")
	if err != nil {
		return nil, err
	}
	if imported != nil {
		return c.revokeCertificates(req, &wire.RevokeCertificates{Issuer: string(c.snap.CACertByKID(imported.ID.KID).Issuer),
			Serials: []string{string(imported.ID.Serial)}, Reason: in.Reason, InvalidityAt: in.InvalidityAt, Comment: in.Comment, CA: in.CA})
	}
	item := command.RevokeItem{Serial: row.Serial, Reason: in.Reason, InvalidityAt: in.InvalidityAt.Instant(), Comment: in.Comment}
	return c.revoke(req, string(row.Issuer), []command.RevokeItem{item}, authority.RevokeOptions{CA: in.CA})
}

func (c *call) revokeCertificates(req authority.Request, in *wire.RevokeCertificates) (any, error) {
	sel, err := c.selectCertificates(in.Issuer, in.Serials, in.Certificates)
	if err != nil {
		return nil, err
	}
	if len(sel.Presented) > 0 {
		return c.revokeSelection(req, c.selectArchived(sel), authority.CertRevocationSpec{Reason: in.Reason, InvalidityAt: in.InvalidityAt.Instant(), Comment: in.Comment,
			CA: in.CA, Exact: in.Exact})
	}
	items := make([]command.RevokeItem, len(sel.Serials))
	for i, s := range sel.Serials {
		items[i] = command.RevokeItem{Serial: s, Reason: in.Reason, InvalidityAt: in.InvalidityAt.Instant(), Comment: in.Comment}
	}
	return c.revoke(req, in.Issuer, items, authority.RevokeOptions{CA: in.CA, Exact: in.Exact})
}

// revoke revokes certificates and describes them in the answer, so that a caller with a wrong
// serial number notices it.
func (c *call) revoke(req authority.Request, issuer string, items []command.RevokeItem, opts authority.RevokeOptions) (any, error) {
	sel := authority.CertificateSelection{Issuer: issuer}
	for _, item := range items {
		sel.Serials = append(sel.Serials, item.Serial)
	}
	if sel = c.selectArchived(sel); len(sel.Presented) > 0 {
		return c.revokeSelection(req, sel, authority.CertRevocationSpec{Reason: items[0].Reason, InvalidityAt: items[0].InvalidityAt, Comment: items[0].Comment,
			CA: opts.CA, Exact: opts.Exact})
	}
	before := c.Service.View()
	r, err := c.Service.RevokeCertificatesWith(c.r.Context(), req, issuer, items, opts)
	answer, err := c.operation(requested{key: issuer, reason: items[0].Reason, comment: items[0].Comment}, r, err)
	op, ok := answer.(*wire.Operation)
	if err != nil || !ok {
		return answer, err
	}
	c.warnOfDistrust(op, before, r.Change)
	var serials []lifecycle.Serial
	for _, item := range items[:min(len(items), maxNamed)] {
		serials = append(serials, item.Serial)
	}
	v, err := c.stateAfter(r)
	if err != nil {
		return nil, err
	}
	gone, err := c.Service.DescribeRevoked(v, serials)
	if err != nil {
		return nil, err
	}
	for _, g := range gone {
		addRevoked(op, g.Serial.String(), g)
	}
	warnOfUncoveredSeries(op, v)
	return op, addAlsoRevoked(op, v, r, sel)
}

// stateAfter returns the state after a change, or the state that a dry run would lead to.
func (c *call) stateAfter(r authority.Result) (*state.View, error) {
	if !r.DryRun {
		return c.snap.View, nil
	}
	return c.simulate(c.snap.View, r.Change)
}

// previewRevokeCertificates counts the certificates that a dry run revoked, and lists those that it
// skipped. Apply accepts a revocation if it can revoke any of them.
func (c *call) previewRevokeCertificates(op *wire.Operation, p *planned, body *command.RevokeCertificates) error {
	var serials []string // in the order of p.outcome.Groups
	for _, item := range body.Items {
		serials = append(serials, item.Serial.String())
	}
	for _, item := range body.Untracked {
		serials = append(serials, string(item.ID.Serial))
	}
	skipped := 0
	for i, g := range p.outcome.Groups {
		if g.Code == state.OK {
			continue
		}
		if skipped++; skipped <= maxNamed {
			p.say("certificate %s would not change: %s", serials[i], g.Detail)
		}
	}
	result := "revoked"
	if op.Reason == lifecycle.CertificateHold {
		result = "put on hold"
	}
	p.say("%d of %d selected certificates would be %s", len(serials)-skipped, len(serials), result)
	return previewStopped(c, op, p, body)
}

// certsRevoked reports the key pairs and logins that stop, and warns that a compromised key may have
// certificates that were not found.
func (c *call) certsRevoked(op *wire.Operation, done applied) {
	c.certsPublished(op, done)
	c.reportStopped(op, done)
	if !op.Reason.IsCompromise() {
		return
	}
	for _, w := range c.uncountedWarnings(done.v, "") {
		op.Warnings = append(op.Warnings, "other certificates may have the same public key: "+w)
	}
	op.Warnings = append(op.Warnings, c.archivedKeyWarnings(done.v, done.outcome.Key)...)
}

func addRevoked(op *wire.Operation, serial string, g authority.RevokedCertificate) {
	w := wire.RevokedCertificate{Serial: serial, Subject: g.Subject, Issuer: string(g.Issuer), IssuerSubject: g.IssuerSubject}
	w.AlsoRevoked, w.StillValid, w.Principal = serialTexts(g.AlsoRevoked), serialTexts(g.StillValid), g.Principal
	w.Successors, w.OtherValid = serialTexts(g.Successors), serialTexts(g.OtherValid)
	if g.Principal != "" {
		op.Warnings = append(op.Warnings, g.Principal+" can still log in with the key of "+serial+": chancery status shows why, and how to replace the key")
	}
	if g.CAWarning != "" && !slices.Contains(op.Warnings, g.CAWarning) {
		op.Warnings = append(op.Warnings, g.CAWarning)
	}
	for _, s := range g.AlsoRevokedImported {
		if string(s) != serial {
			w.AlsoRevoked = append(w.AlsoRevoked, string(s))
		}
	}
	for _, s := range g.StillValidImported {
		w.StillValid = append(w.StillValid, string(s))
	}
	op.Revoked = append(op.Revoked, w)
	var owners []string
	for _, o := range g.OtherOwners {
		owners = append(owners, o.String())
	}
	if len(owners) > 0 {
		op.Warnings = append(op.Warnings, "certificates of "+abbreviate(owners)+" have the same public key as "+serial+", and stay valid: an admin of all keys can report the key for everyone")
	}
}

// maxNamed is the number of revoked certificates that an answer describes.
const maxNamed = 100

func serialTexts(list []lifecycle.Serial) (out []string) {
	for _, s := range list {
		out = append(out, s.String())
	}
	return out
}

func (c *call) releaseCertificates(req authority.Request, in *wire.ReleaseCertificates) (any, error) {
	sel, err := c.selectCertificates(in.Issuer, in.Serials, in.Certificates)
	if err != nil {
		return nil, err
	}
	var r authority.Result
	if len(sel.Presented) > 0 {
		r, err = c.Service.ReleaseSelection(c.r.Context(), req, sel, in.Comment)
	} else {
		r, err = c.Service.ReleaseCertificates(c.r.Context(), req, sel.Issuer, sel.Serials, in.Comment)
	}
	answer, err := c.operation(requested{key: sel.Issuer, comment: in.Comment, final: true}, r, err)
	op, ok := answer.(*wire.Operation)
	if err != nil || !ok {
		return answer, err
	}
	return op, c.addAlsoReleased(op, r, sel)
}

func parseSerials(list []string, most int) ([]lifecycle.Serial, error) {
	if len(list) == 0 || len(list) > most {
		return nil, wire.Errorf(wire.Invalid, "serials: %d are named; send 1 to %d", len(list), most)
	}
	out := make([]lifecycle.Serial, len(list))
	for i, text := range list {
		s, err := lifecycle.ParseSerial(text)
		if err != nil {
			return nil, wire.Errorf(wire.Invalid, "serials: %v", err)
		}
		out[i] = s
	}
	return out, nil
}
