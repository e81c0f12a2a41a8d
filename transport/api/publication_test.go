package api

import (
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestRevokedRootIsPublishedByItsCrossSigner(t *testing.T) {
	for _, body := range []string{`{"reason": "keyCompromise"}`, `{"reason": "superseded", "distrust": true}`} {
		c := newPKICluster(t)
		c.pki.CrossSignedRoot("old", 1)
		op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "old"), body))
		c.wantPublication(op, false, false)
		c.stop(0)
		c.signCRLs() // only revokes the cross-certificate
		c.down.Clear()
		c.reserveCRL(c.pki.Root.KID)
		c.wantPublication(op, false, false)
		c.signCRLs()
		c.wantPublication(op, true, false)
	}
}
