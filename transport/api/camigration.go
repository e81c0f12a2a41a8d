package api

import (
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(changing("issuer.import-crl", wire.PathImportCRL, "Upload revocations that an imported CA made outside the cluster", (*call).importCRL,
		about[*command.ImportCRL]{progress: (*call).crlImported, preview: previewStopped[*command.ImportCRL], crls: (*crlTracker).importedCRL, crlsLater: true,
			effects: func(p *planned, c *command.ImportCRL) {
				p.say("the %d revocations of CRL %d would be added to %s", c.CRL.Entries, c.CRL.Number, c.Issuer)
			}}))
	declare(changing("issuer.cross-sign", wire.PathCrossSign, "Certify a root with another root", (*call).crossSign,
		effects(func(p *planned, c *command.CrossSignRoot) {
			p.say("%s would certify the root %s, and new chains below %[2]s would include that certificate", c.By, c.Issuer)
		})))
	declare(changing("issuer.move", wire.PathMoveIssuer, "Move an intermediate CA to another parent", (*call).moveIssuer,
		effects(func(p *planned, c *command.MoveIssuer) {
			is := p.v.Issuer(c.Issuer)
			if p.v.MoveChangesNothing(is, c.Parent, p.v.Clock()) {
				p.say("nothing would change, because %s is the parent of %s", c.Parent, c.Issuer)
				return
			}
			if is.Parent == c.Parent {
				p.say("version %d of %s would certify the existing keys of %s", p.v.Key(c.Parent).Active, c.Parent, c.Issuer)
				return
			}
			p.say("%s would certify the existing keys of %s", c.Parent, c.Issuer)
			if is.Kind == lifecycle.ExternalIssuer {
				p.say("%s would no longer be external: the cluster would renew its CA certificates", c.Issuer)
			}
		})))
}

func (c *call) importCRL(req authority.Request, in *wire.ImportCRL) (any, error) {
	batch := &command.ImportCRL{Issuer: lifecycle.KeyID(c.name()), CRL: *translate.ImportedCRL(&in.CRL), Offset: in.Offset}
	for _, e := range in.Entries {
		batch.Entries = append(batch.Entries, lifecycle.CRLEntry{Serial: e.Serial, At: e.RevokedAt.Instant(), Reason: e.Reason, InvalidityAt: e.InvalidityAt.Instant()})
	}
	r, err := c.Service.ImportCRLWithPart(c.r.Context(), req, batch, (*authority.CRLPart)(in.Part))
	return c.operation(requested{key: c.name()}, r, err)
}

func (c *call) crossSign(req authority.Request, in *wire.CrossSign) (any, error) {
	req.Comment = in.Comment
	r, err := c.Service.CrossSignRoot(c.r.Context(), req, c.name(), in.By)
	return c.operation(requested{key: c.name(), final: true}, r, err)
}

func (c *call) moveIssuer(req authority.Request, in *wire.MoveIssuer) (any, error) {
	req.Comment = in.Comment
	r, err := c.Service.MoveIssuer(c.r.Context(), req, c.name(), in.Parent)
	return c.operation(requested{key: c.name(), final: true}, r, err)
}

// describeOrigin adds where an issuer's key and certificates come from, and who holds the key.
func describeOrigin(w *wire.Issuer, v *state.View, is *lifecycle.Issuer) {
	k := v.Key(is.Name)
	current := v.Version(k.ID, k.Newest)
	if k.Active != 0 {
		current = v.Version(k.ID, k.Active)
	}
	w.Custody, w.Provenance, w.Holders = k.Custody, current.Provenance(), []string{}
	for _, i := range v.Holders(k.ID, current.Number) {
		w.Holders = append(w.Holders, nodeName(v, i.Node))
	}
	slices.Sort(w.Holders)
	if is.Imported != nil {
		w.Imported = &wire.ImportedCA{PEM: pemOf(v.Version(k.ID, lifecycle.ImportedVersion).Shared.Chain[0]), MissingEntries: is.MissingCRLEntries(),
			NeedsCRLFile: authority.NeedsCRLFile(v, is)}
		if crl := is.Imported.CRL; crl != nil {
			w.Imported.CRL = &wire.ImportedCRL{SHA256: crl.SHA256, Number: crl.Number, ThisUpdate: wire.Time(crl.ThisUpdate), Entries: crl.Entries}
		}
	}
	for _, ca := range v.CACerts(is.Name) {
		if ca.CrossSigner == "" {
			continue
		}
		cross := wire.CrossCertificate{Version: ca.Version, By: string(ca.CrossSigner)}
		if link, ok := v.CrossLink(ca); ok {
			c := link.Own()
			cross.Serial, cross.NotAfter, cross.Revocation, cross.PEM = string(c.ID.Serial), wire.Time(c.NotAfter), certRevocation(c.Revocation), pemOf(c.DER)
		}
		w.CrossCertificates = append(w.CrossCertificates, cross)
	}
}

func (c *call) crlImported(op *wire.Operation, done applied) {
	c.certsPublished(op, done)
	c.reportStopped(op, done)
}
