package consumercmd

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

// setProbeOptions applies the flags of consumer register to the stored options. stored is empty for a
// new consumer.
func setProbeOptions(s *cmdutil.Session, r *wire.RegisterConsumer, stored *wire.ConsumerView) error {
	r.ClientsOnly, r.NoProbe = stored.ClientsOnly, stored.NoProbe
	if s.IsSet("clients-only") {
		r.ClientsOnly = s.Bool("clients-only")
	}
	if s.IsSet("no-probe") {
		r.NoProbe = s.Bool("no-probe")
	}
	var err error
	if r.AcceptEnrolment, err = hex.DecodeString(s.String("accept-enrolment")); err != nil {
		return cmdutil.Usagef("--accept-enrolment must be the digest that chancery consumer enrol printed")
	}
	t := *cmp.Or(stored.TestIdentity, new(wire.TestIdentity))
	var hasDetails bool
	for flag, field := range map[string]*[]string{"probe-dns": &t.DNS, "probe-uri": &t.URIs} {
		if s.IsSet(flag) {
			*field = slices.DeleteFunc(s.StringSlice(flag), func(name string) bool { return name == "" })
			hasDetails = hasDetails || len(*field) > 0
		}
	}
	for flag, field := range map[string]*string{"probe-audience": &t.Audience, "probe-issuer": &t.Issuer} {
		if s.IsSet(flag) {
			*field = s.String(flag)
			hasDetails = hasDetails || *field != ""
		}
	}
	if s.IsSet("probe-as") {
		t.Name = s.String("probe-as")
	}
	r.TestIdentity = nil
	if t.Name != "" {
		r.TestIdentity = &t
	} else if hasDetails {
		return cmdutil.Usagef("--probe-dns, --probe-uri, --probe-audience and --probe-issuer require --probe-as NAME")
	}
	return nil
}

// addProbeOptions adds the fields that consumer show prints about probes.
func addProbeOptions(v *output.View, c *wire.ConsumerView) {
	if c.ClientsOnly {
		v.AddField("clients only", "true")
	}
	if c.NoProbe {
		v.AddField("no probe", "true")
	}
	if c.TestIdentity == nil || c.TestCredentials == nil {
		return
	}
	v.AddField("test identity", translate.TestIdentity(c.TestIdentity).String())
	v.AddField("  granted by", strings.Join(c.TestCredentials.GrantedBy, ", "))
	v.AddField("  probe key", c.TestCredentials.ProbeKey)
	v.AddField("  tokens for JWTs", strings.Join(c.TestCredentials.Tokens, ", "))
	if c.TestCredentials.EnrolmentPending {
		v.AddField("  last enrolment", "not accepted yet: run the command that consumer enrol printed")
	}
}
