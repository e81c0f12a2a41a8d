package diff

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/chancery-project/chancery/fsm/command"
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
		words = append(words, probeFlags(was, cmp.Or(is, new(lifecycle.Consumer)))...)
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
	if was != nil && is != nil && is.RetiredAt == 0 {
		c.probeOptions(was, is)
	}
}

// probeOptions reports changes to the test identity, --clients-only and --no-probe.
func (c *comparison) probeOptions(was, is *lifecycle.Consumer) {
	before, after := command.TestIdentityOf(was.TestIdentity), command.TestIdentityOf(is.TestIdentity)
	ch := Change{Subject: "consumer " + is.Name, Acts: c.is.acts(is.Name, state.EventTestIdentitySet, state.EventTestIdentityEnded)}
	undo := typed(append([]string{"consumer", "register", is.Name, "--replace"}, probeFlags(was, is)...)...)
	switch {
	case !before.Equal(after):
		ch.What, ch.Undo = fmt.Sprintf("has the test identity %s instead of %s", after, before), undo
		if before != nil {
			ch.Note = "if its probe needs a key or JWTs, it has to enrol again"
		}
		c.add(ch)
	case after != nil && was.TestIdentity.Index != is.TestIdentity.Index:
		ch.What, ch.Next = "has a new probe key, or its test identity was set again", typed("consumer", "show", is.Name)
		c.add(ch)
	}
	if was.ClientsOnly != is.ClientsOnly || was.NoProbe != is.NoProbe {
		c.add(Change{Subject: ch.Subject, What: fmt.Sprintf("has --clients-only=%t and --no-probe=%t", is.ClientsOnly, is.NoProbe),
			Acts: c.is.acts(is.Name, state.EventConsumerChanged), Undo: undo})
	}
}

// probeFlags returns the flags of consumer register that restore the probe options of was.
func probeFlags(was, is *lifecycle.Consumer) (words []string) {
	if was.ClientsOnly || is.ClientsOnly {
		words = append(words, "--clients-only="+strconv.FormatBool(was.ClientsOnly))
	}
	if was.NoProbe || is.NoProbe {
		words = append(words, "--no-probe="+strconv.FormatBool(was.NoProbe))
	}
	want, have := was.TestIdentity, cmp.Or(is.TestIdentity, new(lifecycle.TestIdentity))
	if want == nil {
		if is.TestIdentity != nil {
			words = append(words, "--probe-as=")
		}
		return words
	}
	add := func(flag string, values []string, isSet bool) {
		values = slices.DeleteFunc(slices.Clone(values), func(value string) bool { return value == "" })
		for _, value := range values {
			words = append(words, flag, value)
		}
		if len(values) == 0 && isSet {
			words = append(words, flag+"=")
		}
	}
	add("--probe-as", []string{want.Name}, false)
	add("--probe-dns", want.DNS, len(have.DNS) > 0)
	add("--probe-uri", want.URIs, len(have.URIs) > 0)
	add("--probe-audience", []string{want.Audience}, have.Audience != "")
	add("--probe-issuer", []string{want.Issuer}, have.Issuer != "")
	return words
}
