package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const codeRootMovePending Code = "root_move_pending"

// pendingRootMoves reports the issuers that an earlier version of their root still certifies.
func (p *problems) pendingRootMoves() {
	for _, is := range p.View.Issuers() {
		if is.Kind != lifecycle.IssuingIssuer || p.View.Key(is.Name).Active == 0 {
			continue
		}
		certifying, active := calimits.CertifyingVersion(p.View, is, nil, p.Now), p.View.Key(is.Parent).Active
		if certifying >= active {
			continue
		}
		p.record(Problem{Code: codeRootMovePending, Key: is.Name,
			Message: fmt.Sprintf("version %d of the root %s still certifies %s, although version %d is active", certifying, is.Parent, is.Name, active),
			Hint:    moveHint(is.Name, is.Parent)}, string(is.Name), "")
	}
}

// moveHint says how to move an issuing CA below the active version of its parent.
func moveHint(issuer, parent lifecycle.KeyID) string {
	return fmt.Sprintf("give every verifier the roots from chancery issuer show %s --roots FILE, then run: chancery issuer move %s --parent %[1]s", parent, issuer)
}
