package authority

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// authorizeReferences checks the permissions that a change needs on objects other than its target.
func authorizeReferences(v *state.View, p *lifecycle.Principal, body command.Body) error {
	return deniedIf(v.MissingReferencePermission(p, body))
}

// authorizeCertifier requires permission on the issuer that is to sign a CA certificate.
func authorizeCertifier(p *lifecycle.Principal, issuer lifecycle.KeyID) error {
	return deniedIf(state.CertifierDenial(p, issuer))
}

func deniedIf(why string) error {
	if why == "" {
		return nil
	}
	return &Denied{why}
}
