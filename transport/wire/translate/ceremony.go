package translate

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	register(wire.PathImportParentCRL, func(b *builder) command.Body { return ImportParentCRL(b.name, request[wire.ImportParentCRL](b)) })
}

// ImportParentCRL converts a request to import the CRL of an issuer's parent.
func ImportParentCRL(issuer string, in *wire.ImportParentCRL) *command.ImportParentCRL {
	return &command.ImportParentCRL{Issuer: lifecycle.KeyID(issuer), CRL: in.CRL, Comment: in.Comment}
}
