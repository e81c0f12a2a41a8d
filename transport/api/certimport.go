package api

import (
	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(changing("cert.import", wire.PathAuthorizeImport, "Authorize the import of certificates that an imported CA issued outside the cluster", (*call).authorizeImport,
		effects(func(p *planned, c *command.AuthorizeImport) {
			certificates, _ := c.Summary()
			p.say("%d certificates could be imported into %s, and OCSP would report those that are not revoked as good", certificates, c.Issuer)
		})))
	declare(changing("cert.import-batch", wire.PathImportCertificates, "Upload one authorized batch of certificates", (*call).importCertificates))
}

func (c *call) authorizeImport(req authority.Request, in *wire.AuthorizeImport) (any, error) {
	req.Comment = in.Comment
	r, err := c.Service.AuthorizeImport(c.r.Context(), req, translate.AuthorizeImport(c.name(), in))
	return c.operation(requested{key: c.name(), final: true}, r, err)
}

func (c *call) importCertificates(req authority.Request, in *wire.ImportCertificates) (any, error) {
	batch := &command.ImportCertificates{Issuer: lifecycle.KeyID(c.name()), CRLSHA256: in.CRLSHA256, Certificates: in.Certificates}
	r, err := c.Service.ImportCertificates(c.r.Context(), req, batch)
	answer, err := c.operation(requested{key: c.name(), final: true}, r, err)
	if op, ok := answer.(*wire.Operation); ok {
		op.Import = countImported(r.Outcome.Groups)
	}
	return answer, err
}

func countImported(groups []state.GroupOutcome) *wire.ImportCounts {
	n := new(wire.ImportCounts)
	for _, g := range groups {
		switch g.Code {
		case state.OK:
			n.Imported++
		case state.CertificateExpired:
			n.Expired++
		case state.KeyCompromised:
			n.KeyCompromised++
		case state.CertificateRevoked:
			n.RevocationLost++
		default:
			n.AlreadyKnown++
		}
	}
	return n
}
