package api

import (
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(posting("auth.can-i", wire.PathCanI, "Whether the caller may do something", (*call).canI).ofKind(read, wire.MaxLoginBytes).answers(of[wire.Decision]()))
}

// canI uses the same table of verbs and the same rules as real requests, so its answer is
// reliable. An unknown verb is an error, not a "no".
func (c *call) canI(in *wire.CanI) (any, error) {
	row, key := access.Named(in.Verb), in.Key
	if row == nil && key != "" { // "node remove" given as two arguments
		if row = access.Named(in.Verb + " " + key); row != nil {
			key = ""
		}
	}
	if row == nil {
		return nil, unknownVerb(in)
	}
	if key != "" {
		if err := lifecycle.CheckName("key", key); err != nil {
			return nil, wire.Errorf(wire.Invalid, "%v", err)
		}
	}
	out := wire.Decision{Verb: in.Verb, Key: wire.Text(in.Key)}
	if row.Right == "" {
		out.Allowed, out.Why = true, "it needs no role: it runs on your own machine, or brings a credential of its own"
		return out, nil
	}
	p, id := c.snap.Principal(c.caller.Principal), lifecycle.KeyID(key)
	d := access.Decide(p, row.Right, id)
	if row.Right == permission.KeySign {
		d = access.DecideSign(p, id, c.snap.Key(id))
	}
	if d.Allowed && row.Also != "" {
		d = access.Decide(p, row.Also, "")
	}
	if out.Allowed, out.Why = d.Allowed, d.Why; d.Allowed {
		out.Grant = wire.Text(grantFor(p, row.Right, id))
		out.Why = "allowed by " + string(out.Grant)
	} else if row.Own != "" && access.Decide(p, row.Own, id).Allowed {
		out.Why += "; what is your own you may"
	}
	return out, nil
}

func unknownVerb(in *wire.CanI) error {
	near := access.Nearest(in.Verb)
	if near == "" && in.Key != "" {
		near = access.Nearest(in.Verb + " " + in.Key)
	}
	if near == "" {
		return wire.Errorf(wire.Invalid, "%.60q is no verb: write it like the command, for example sign or \"key revoke\"", in.Verb)
	}
	return wire.Errorf(wire.Invalid, "%.60q is no verb: did you mean %q?", in.Verb, near).WithHint("chancery auth can-i %q", near)
}

// grantFor returns the first grant that alone allows the request.
func grantFor(p *lifecycle.Principal, verb permission.Verb, key lifecycle.KeyID) string {
	for _, g := range p.Grants {
		alone := *p
		alone.Grants = []lifecycle.Grant{g}
		if access.Decide(&alone, verb, key).Allowed {
			return g.String()
		}
	}
	return ""
}
