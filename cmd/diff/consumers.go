package diff

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func (c *comparison) consumer(was, is *lifecycle.Consumer) {
	register := func(name string, more ...string) string {
		words := append([]string{"consumer", "register", name, "--owner", was.Owner, "--class", string(was.Class), "--expect", strconv.Itoa(was.Expect),
			"--lifetime", was.Lifetime.String()}, more...)
		if was.Ephemeral || is != nil && is.Ephemeral {
			words = append(words, "--ephemeral="+strconv.FormatBool(was.Ephemeral))
		}
		if was.Contact != "" {
			words = append(words, "--contact", was.Contact)
		}
		for _, k := range was.Keys {
			words = append(words, "--key", string(k))
		}
		return typed(words...)
	}
	switch {
	case is == nil:
		if was.RetiredAt == 0 {
			c.add(Change{Subject: "consumer " + was.Name, What: gone, Undo: register(was.Name), Note: "it has to enrol again"})
		}
	case was == nil && is.RetiredAt != 0:
		c.add(Change{Subject: "consumer " + is.Name, What: "was registered and retired again", Acts: origin(is.Created)})
	case was == nil:
		c.add(Change{Subject: "consumer " + is.Name, What: "was registered", Acts: origin(is.Created), Next: typed("consumer", "retire", is.Name), Note: "a consumer that was retired never comes back"})
	case is.RetiredAt != 0 && was.RetiredAt == 0:
		c.add(Change{Subject: "consumer " + is.Name, What: "was retired", Acts: []Act{{At: wire.Time(is.RetiredAt), By: is.RetiredBy}},
			Next: register(is.Name + "-2"), Note: "its name is gone for good; the way on is another name, and it has to enrol again"})
	case is.RetiredAt == 0 && (was.Owner != is.Owner || was.Contact != is.Contact || was.Class != is.Class || was.Expect != is.Expect || was.Lifetime != is.Lifetime || was.Ephemeral != is.Ephemeral || !slices.Equal(was.Keys, is.Keys)):
		c.add(Change{Subject: "consumer " + is.Name, What: fmt.Sprintf("is %s for %v, expects %d, owner %s", is.Class, is.Keys, is.Expect, is.Owner),
			Acts: c.is.acts(is.Name, state.EventConsumerChanged), Undo: register(is.Name, "--replace")})
	}
}
