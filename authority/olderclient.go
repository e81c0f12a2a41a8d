package authority

import (
	"bytes"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// fromFormat5Apply reports whether the request comes from the apply command of the format 5 release.
// Every apply marks its comment, and later ones also set Read.
func (r Request) fromFormat5Apply() bool {
	return r.Read == "" && strings.Contains(r.Comment, "(chancery apply: ")
}

// retainAnyPurpose handles a request that omits extended_usage for a stored profile that allows any
// purpose. Before format 6, the omission meant any purpose, so a client that resends an unchanged
// profile must not narrow it. c is the planned command, and rules are spelled as in the request.
func retainAnyPurpose(req Request, stored lifecycle.ProfileTerms, rules []lifecycle.NameRule, c *command.SetProfile) (warning string, err error) {
	narrowed := stored
	narrowed.ExtendedUsage = c.Terms.ExtendedUsage
	pki.Complete(c.Name, &narrowed)
	unchanged := sameEncoding(narrowed, c.Terms) && slices.Equal(pki.DormantPatterns(stored.Names), pki.DormantPatterns(rules))
	switch {
	case unchanged && (req.Signature == nil || req.fromFormat5Apply()): // later clients sign the default purposes
		c.Terms = stored // normalizing them would enable dormant patterns
		return "profile " + c.Name + " is unchanged, and still allows any purpose: to restrict it, set extended_usage", nil
	case req.fromFormat5Apply():
		return "", Refuse(state.Invalid, `list the purposes, such as ["serverAuth"], or upgrade the CLI and write ["`+compose.AnyPurpose+`"]`,
			"the stored profile %s allows any purpose, and the request omits extended_usage", c.Name)
	}
	return "extended_usage is omitted, so profile " + c.Name + " no longer allows any purpose, only " + strings.Join(c.Terms.ExtendedUsage, " and "), nil
}

func sameEncoding[T any](a, b T) bool { return bytes.Equal(command.Marshal(a), command.Marshal(b)) }
