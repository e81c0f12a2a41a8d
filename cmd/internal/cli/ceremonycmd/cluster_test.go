package ceremonycmd

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSameTrust(t *testing.T) {
	report := func() *wire.Ceremony {
		return &wire.Ceremony{
			Nodes: []wire.CeremonyNode{{Name: "n1", ID: "a"}, {Name: "n2", ID: "b"}},
			CAs:   []wire.ExternalCA{{Issuer: "tls", KID: "k", Revocation: &wire.ExternalCARevocation{Reason: lifecycle.CACompromise}}},
		}
	}
	for _, test := range []struct {
		name   string
		modify func(*wire.Ceremony)
		want   bool
	}{
		{"later position", func(c *wire.Ceremony) { c.Position.Index++ }, true},
		{"missing node", func(c *wire.Ceremony) { c.Nodes = c.Nodes[:1] }, false},
		{"other key", func(c *wire.Ceremony) { c.CAs[0].KID = "other" }, false},
		{"missing revocation", func(c *wire.Ceremony) { c.CAs[0].Revocation = nil }, false},
		{"revocation reported as a hold", func(c *wire.Ceremony) { c.CAs[0].Revocation.Reason = lifecycle.CertificateHold }, false},
	} {
		other := report()
		test.modify(other)
		if got := sameTrust(report(), other); got != test.want {
			t.Errorf("%s: sameTrust = %t, want %t", test.name, got, test.want)
		}
	}
}
