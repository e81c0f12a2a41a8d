package authority

import (
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// planResignedRoot replaces the certificate of an imported root with one for the same key.
func planResignedRoot(v *state.View, is *lifecycle.Issuer, ders [][]byte, now lifecycle.Instant) (command.Body, []command.RowRef, error) {
	const resign = "re-sign it with openssl x509 -in ROOT.pem -CA ROOT.pem -CAkey ROOT.key -set_serial 0xROOT_SERIAL -days DAYS, or " + hint.ReplaceRoot
	if len(ders) != 1 {
		return nil, nil, Refuse(state.Invalid, resign, "the file must contain only the root's new certificate, but has %d certificates", len(ders))
	}
	i, der, _, err := matchInstance(v, is.Name, ders)
	if err != nil {
		return nil, nil, Refuse(state.InstanceNotFound, resign, "the file has no certificate for the key of %s", is.Name)
	}
	current := v.CACertByKID(i.KID)
	if current == nil || !is.IsImported(i.Version) {
		return nil, nil, Refuse(state.Invalid, "chancery issuer show "+string(is.Name), "version %d of %s has no imported certificate to replace", i.Version, is.Name)
	}
	if err := pki.CheckResignedRoot(der, current.DER, now); err != nil {
		return nil, nil, Refuse(state.Invalid, resign, "%v", err)
	}
	c := &command.BindCACert{Issuer: is.Name, Version: i.Version, Node: i.Node, DER: der, Subject: current.Subject}
	return c, []command.RowRef{state.RefIssuer(is)}, nil
}
