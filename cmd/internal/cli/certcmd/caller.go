package certcmd

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// A caller is the principal that runs the command. Its permissions select the default CA.
type caller struct {
	*wire.WhoAmI
	s      *cmdutil.Session
	grants []lifecycle.Grant
}

func identifyCaller(s *cmdutil.Session) (*caller, error) {
	who, err := cmdutil.Call(s, (*client.Client).WhoAmI)
	if err != nil {
		return nil, err
	}
	c := &caller{WhoAmI: who, s: s}
	for _, role := range who.Roles {
		grant, err := lifecycle.ParseGrant(role)
		if err != nil {
			return nil, fmt.Errorf("read the roles of %s: %w", who.Principal, err)
		}
		c.grants = append(c.grants, grant)
	}
	return c, nil
}

// requester returns the caller as the rules of a profile see it when it uses the given CA.
func (c *caller) requester(ca string) pki.Requester {
	r := pki.Requester{Name: c.Principal, Person: c.PersonID}
	for _, grant := range c.grants {
		if grant.Matches(lifecycle.KeyID(ca)) {
			r.Roles = append(r.Roles, grant.Role)
		}
	}
	return r
}

// usableKeys returns those of the keys with which the caller may run a command, such as "ssh sign".
func (c *caller) usableKeys(command string, keys []string) (usable []string, err error) {
	for _, key := range keys {
		if len(c.requester(key).Roles) == 0 {
			continue // saves a request for each CA of another team
		}
		decision, err := cmdutil.Call(c.s, cmdutil.WithArg((*client.Client).CanI, wire.CanI{Verb: command, Key: key}))
		if err != nil {
			return nil, err
		}
		if decision.Allowed {
			usable = append(usable, key)
		}
	}
	return usable, nil
}

// readsAllCAs reports whether the cluster's lists of CAs are complete for the caller.
func (c *caller) readsAllCAs() bool {
	return slices.ContainsFunc(c.grants, func(g lifecycle.Grant) bool { return g.Keys == "*" })
}

// missingSignerRole reports that the caller may use none of the given CAs, which are those that it can read.
func (c *caller) missingSignerRole(kind string, cas []string) error {
	role := "signer:CA"
	if len(cas) == 1 {
		role = "signer:" + cas[0]
	}
	message := fmt.Sprintf("%s may not use any %s", c.Principal, kind)
	if len(cas) > 0 {
		message += ": the cluster has " + listChoices(cas)
	}
	return wire.Errorf(wire.Denied, "%s", message).
		WithHint("an admin can permit it: chancery principal grant %s --role %s", shell.Quote(c.Principal), shell.Quote(role))
}
