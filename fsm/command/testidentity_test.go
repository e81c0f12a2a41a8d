package command

import (
	"strings"
	"testing"
)

func exampleTestIdentity() *TestIdentity {
	return &TestIdentity{Name: "chancery-probe", DNS: []string{"probe.example.com"}, URIs: []string{"spiffe://example.com/probe"},
		Audience: "api", Issuer: "https://keys.example.com"}
}

func TestTestIdentityChecks(t *testing.T) {
	good(t, "every name", func(c *UpdateConsumer) { c.Consumer.TestIdentity = exampleTestIdentity() })
	for _, name := range []string{"", "root", "RooT", " root", "root ", "r\u00f6\u00f6t", "a\nb", strings.Repeat("a", maxTestNameBytes+1)} {
		bad(t, "the name "+name, func(c *RegisterConsumer) { c.Consumer.TestIdentity = &TestIdentity{Name: name} })
	}
	bad(t, "an empty URI", func(c *UpdateConsumer) { c.Consumer.TestIdentity = &TestIdentity{Name: "probe", URIs: []string{""}} })
	bad(t, "no probe", func(c *UpdateConsumer) { c.Consumer.TestIdentity, c.Consumer.NoProbe = exampleTestIdentity(), true })
	bad(t, "a short digest", func(c *UpdateConsumer) { c.AcceptEnrolment = []byte{1} })
	bad(t, "a new identity without names", func(c *UpdateConsumer) { c.NewTestIdentity = true })
	bad(t, "a long key", func(c *EnrolConsumer) { c.ProbeKey = make([]byte, maxProbeKeyBytes+1) })
}

func TestProbeOptionsRequireFormat9(t *testing.T) {
	for _, body := range []interface{ format() uint64 }{
		&RegisterConsumer{Consumer: ConsumerRecord{TestIdentity: exampleTestIdentity()}},
		&RegisterConsumer{Consumer: ConsumerRecord{ClientsOnly: true}},
		&UpdateConsumer{Consumer: ConsumerRecord{NoProbe: true}},
		&UpdateConsumer{AcceptEnrolment: filled(1)},
		&EnrolConsumer{ProbeKey: filled(1)},
	} {
		if got := body.format(); got != Format9 {
			t.Errorf("%+v requires format %d", body, got)
		}
	}
}
