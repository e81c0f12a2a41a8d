package manifest

import (
	"context"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

// comparableProfile fills in a profile's defaults, and clears the fields that the cluster derives. It
// keeps the spelling of the rules.
func comparableProfile(name string, t lifecycle.ProfileTerms) lifecycle.ProfileTerms {
	rules := slices.Clone(t.Names)
	pki.Complete(name, &t)
	t.Names = rules
	for i := range t.Names {
		t.Names[i].Variables = false
	}
	if t.Stored() {
		t.Store = nil
	}
	if t.CommonName == zeroWords["common_name"] {
		t.CommonName = ""
	}
	return t
}

// planProfiles replaces each profile as a whole, as chancery profile set does.
func (p *planner) planProfiles() {
	for _, name := range sortedKeys(p.file.profiles) {
		e := p.file.profiles[name]
		stored, exists := p.state.profiles[name]
		have, want := lifecycle.ProfileTerms{Backdate: lifecycle.Backdate}, comparableProfile(name, e.spec)
		if exists {
			have = comparableProfile(name, compose.ExplicitProfile(stored.Terms))
		}
		// Earlier releases stored and exported a profile for any purpose by omitting the field. Such
		// a file must neither narrow the stored profile unnoticed, nor request any purpose again.
		ambiguous := len(e.spec.ExtendedUsage) == 0 && len(want.ExtendedUsage) > 0 && slices.Contains(have.ExtendedUsage, compose.AnyPurpose)
		if ambiguous {
			want.ExtendedUsage = have.ExtendedUsage
		}
		// A file that an earlier release has applied must not widen a rule without being edited.
		if dormant := pki.DormantPatterns(have.Names); len(dormant) > 0 && len(diff(have, new(want))) == 0 {
			p.plan.Warnf("%s: the patterns %q match nothing; to enable them, write schemes and hosts in lower-case ASCII", e.at, dormant)
			continue
		}
		want.Names = pki.NormalRules(want.Names)
		action, fields := compare(exists, have, &want)
		if action == "" {
			continue
		}
		if ambiguous {
			p.addf(e.at, "the stored profile allows any purpose, and the file omits extended_usage: list the purposes, such as [\"serverAuth\"], or keep [%q]", compose.AnyPurpose)
		}
		pki.Complete(name, &want)
		p.check(e.at, pki.CheckProfile(&want))
		c := p.add(action, Profiles, name, fields)
		if c.reload, c.basedOn = reloadProfile(name), client.BasedOn[wire.Profile](nil); exists {
			c.before, c.basedOn = stored.Terms, client.BasedOn(&stored)
		}
		c.send = func(ctx context.Context, conn *client.Client, comment string, opts ...client.Option) (*wire.Operation, error) {
			return conn.SetProfile(ctx, name, wire.SetProfile{Terms: want, Comment: comment}, opts...)
		}
		p.require(c, permission.ProfileEdit, "")
		p.profiles[name], p.profileChanges[name] = want, c
	}
}

func reloadProfile(name string) func(context.Context, *client.Client, ...client.Option) (any, uint64, error) {
	return func(ctx context.Context, conn *client.Client, opts ...client.Option) (any, uint64, error) {
		profile, err := conn.Profile(ctx, name, opts...)
		if wire.CodeOf(err) == wire.ProfileNotFound {
			return nil, 0, nil
		} else if err != nil {
			return nil, 0, err
		}
		return profile.Terms, 0, nil
	}
}
