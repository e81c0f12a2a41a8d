package diff

import (
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (c *comparison) profile(was, is *lifecycle.Profile) {
	set := func(p *lifecycle.Profile) string {
		return fed([]string{object(differences(compose.ExplicitProfile(p.ProfileTerms), lifecycle.ProfileTerms{Backdate: lifecycle.Backdate}))}, "profile", "set", p.Name, "--file", "-")
	}
	there := func(p *lifecycle.Profile) bool { return p != nil && !p.Dropped }
	switch {
	case there(was) && is == nil:
		c.add(Change{Subject: "profile " + was.Name, What: gone, Undo: set(was)})
	case there(was) && is.Dropped:
		c.add(Change{Subject: "profile " + is.Name, What: "was dropped", Acts: c.is.acts(is.Name, state.EventProfileDropped), Undo: set(was)})
	case !there(was) && there(is):
		c.add(Change{Subject: "profile " + is.Name, What: "was added", Acts: origin(is.Set), Undo: typed("profile", "drop", is.Name)})
	case there(was):
		if fields := differences(compose.ExplicitProfile(was.ProfileTerms), compose.ExplicitProfile(is.ProfileTerms)); len(fields) > 0 {
			c.add(Change{Subject: "profile " + is.Name, What: changed(fields), Acts: c.is.acts(is.Name, state.EventProfileSet), Undo: set(was)})
		}
	}
}
