package consumercmd

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/shell"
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

// setsTestIdentityAgain reports whether --probe-as repeats the name of an identity that is suspended, or
// does not cover all keys. Otherwise that flag changes nothing, so that a script can run twice.
func setsTestIdentityAgain(s *cmdutil.Session, c *client.Client, r *wire.RegisterConsumer, stored *wire.ConsumerView) (bool, error) {
	if stored.TestIdentity == nil || stored.TestCredentials == nil || r.TestIdentity == nil {
		return false, nil
	}
	renamed := !translate.TestIdentity(r.TestIdentity).Equal(translate.TestIdentity(stored.TestIdentity))
	if !renamed && !s.IsSet("probe-as") {
		return false, nil
	}
	uncovered, err := uncoveredKey(s, c, r.Keys, stored)
	if err != nil {
		return false, err
	}
	if omitted := omittedProbeFlags(s, r.TestIdentity); uncovered != "" && len(omitted) > 0 {
		return false, cmdutil.Usagef("to extend the test identity to %s, specify all its names: add %s, or pass '' to remove one", uncovered, strings.Join(omitted, " "))
	}
	suspended := slices.ContainsFunc(stored.TestCredentials.SuspendedKeys, func(key string) bool { return slices.Contains(r.Keys, key) })
	return !renamed && (uncovered != "" || suspended), nil
}

// uncoveredKey returns a CA or JWT key among keys that the stored test identity would not cover, or "".
func uncoveredKey(s *cmdutil.Session, c *client.Client, keys []string, stored *wire.ConsumerView) (string, error) {
	for _, name := range keys {
		if slices.Contains(stored.TestCredentials.ExcludedKeys, name) {
			return name, nil
		}
		if slices.ContainsFunc(stored.Keys, func(k wire.ConsumerKey) bool { return k.Key == name }) {
			continue
		}
		key, err := c.Key(s.Ctx, name, client.Consistency(wire.Linearizable))
		if err != nil {
			return "", err
		}
		if !key.Purpose.HasTestIdentities() {
			continue
		}
		cluster, err := c.Cluster(s.Ctx)
		if err != nil {
			return "", err
		}
		if cluster.Format >= command.Format10 { // until then, adding the key extends the identity
			return name, nil
		}
	}
	return "", nil
}

// omittedProbeFlags returns the flags for the names of t that the command line does not contain.
func omittedProbeFlags(s *cmdutil.Session, t *wire.TestIdentity) []string {
	var omitted []string
	add := func(flag string, values ...string) {
		for _, value := range values {
			if value != "" && !s.IsSet(flag) {
				omitted = append(omitted, "--"+flag+" "+shell.Quote(value))
			}
		}
	}
	add("probe-as", t.Name)
	add("probe-dns", t.DNS...)
	add("probe-uri", t.URIs...)
	add("probe-audience", t.Audience)
	add("probe-issuer", t.Issuer)
	return omitted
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
	v.AddField("  not set for", strings.Join(c.TestCredentials.ExcludedKeys, ", "))
	v.AddField("  suspended for", strings.Join(c.TestCredentials.SuspendedKeys, ", "))
	v.AddField("  probe key", c.TestCredentials.ProbeKey)
	v.AddField("  tokens for JWTs", strings.Join(c.TestCredentials.Tokens, ", "))
	if c.TestCredentials.EnrolmentPending {
		v.AddField("  last enrolment", "not accepted yet: run the command that consumer enrol printed")
	}
}
