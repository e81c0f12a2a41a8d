package issuercmd

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestExpiringChainNeedsACertificate(t *testing.T) {
	in := func(days time.Duration) wire.Time { return wire.AsTime(time.Now().Add(days * 24 * time.Hour)) }
	for chainEnd, want := range map[wire.Time]bool{0: true, in(100): true, in(10): false} {
		i := wire.IssuerInstance{Subject: "CN=partner", NotBefore: in(-1), NotAfter: in(1825), ChainNotAfter: chainEnd}
		if got := certified(i); got != want {
			t.Errorf("with a chain until %s: certified is %t", chainEnd, got)
		}
	}
}
