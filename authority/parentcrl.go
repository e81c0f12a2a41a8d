package authority

import (
	"context"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// ImportParentCRL stores the CRL of an external CA above an issuer. The CRL must be valid now,
// because verifiers reject every certificate below a CRL that is not.
func (s *Service) ImportParentCRL(ctx context.Context, req Request, body *command.ImportParentCRL) (Result, error) {
	return s.change(ctx, req, permission.IssuerEdit, body.Issuer, func(v *state.View) (command.Body, []command.RowRef, error) {
		if _, err := FindIssuer(v, string(body.Issuer)); err != nil {
			return nil, nil, err
		}
		switch crl, err := lifecycle.ReadCRL(body.CRL); {
		case err != nil:
			return nil, nil, Refuse(state.Invalid, "openssl crl -in FILE -noout -text", "%v", err)
		case crl.ThisUpdate > s.Now().Add(lifecycle.Minute):
			return nil, nil, Refuse(state.Invalid, "check the clock of the machine that signed it", "the CRL is not valid before %s", crl.ThisUpdate)
		case crl.NextUpdate < s.Now():
			return nil, nil, Refuse(state.Invalid, "have the parent sign a new CRL", "the CRL expired at %s", crl.NextUpdate)
		}
		return body, nil, nil
	})
}
