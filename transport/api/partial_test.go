package api

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestPartialRevocationOfSharedCredential(t *testing.T) {
	for name, remove := range map[string]func(*ssoNode, wire.AddPrincipal) []lifecycle.Source{
		"revoke": func(n *ssoNode, p wire.AddPrincipal) []lifecycle.Source {
			n.change(wire.Path(wire.PathRevokePrincipal, p.Name), struct{}{})
			return []lifecycle.Source{lifecycle.FromPrincipal.Of(p.Name)}
		},
		"ungrant": (*ssoNode).ungrant,
	} {
		t.Run(name, func(t *testing.T) {
			n := startWithSSOIn(t, command.Format6)
			n.openIssuerToAll()
			key := []string{newSSHKey(t)}
			target, bystander := wire.AddPrincipal{Name: "first", SSHKeys: key}, wire.AddPrincipal{Name: "second", SSHKeys: key}
			first, second := n.addHolder(target), n.addHolder(bystander)
			request, id := wire.RevokeSources{Sources: remove(n, target)}, newID()

			for _, query := range []string{"?plan=true", ""} {
				e := refused(t, n.ask("admin", "POST", wire.PathRevokeSources+query, request, wire.HeaderRequestID, id), wire.FormatTooLow)
				op := e.Operation
				if op == nil || !op.Plan && op.Fenced == nil || !slices.Equal(op.Derived.Tokens, []string{first.id}) || len(op.Derived.JoinTokens) > 0 {
					t.Fatalf("%q: want an operation that revokes only the API token, got %+v", query, op)
				}
				checkNamed(t, *op, "second has")
				if !strings.Contains(e.Message, "join tokens "+first.id) || !strings.Contains(e.Hint, "principal ungrant") {
					t.Errorf("%q: the error lacks the join token or the next command: %+v", query, e)
				}
			}
			_ = refused(t, n.ask("admin", "POST", wire.PathRevokeSources, request, wire.HeaderRequestID, id), wire.FormatTooLow) // a retry
			n.checkRejected(first.id)
			second.checkKept()

			n.report(n.ungrant(bystander)...) // as the hint advises
			first.checkLost()
		})
	}
}

// ungrant removes a principal's only credential, and returns the sources that --compromised reports.
func (n *ssoNode) ungrant(p wire.AddPrincipal) []lifecycle.Source {
	source := n.credentialOf(p.Name)
	p.Take = true
	n.change(wire.PathPrincipals, p)
	return []lifecycle.Source{source, lifecycle.FromUnrecorded.Of(p.Name)}
}

func TestPartialRevocationContinuesWithMoreTokens(t *testing.T) {
	n := startIn(t, command.Format6)
	key := []string{newSSHKey(t)}
	for _, name := range []string{"first", "second"} {
		n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, SSHKeys: key}})
	}
	for i := range command.MaxSources {
		id := "token-" + strconv.Itoa(1000+i)
		n.ledger.Must(t, &command.AddToken{ID: id, Principal: "first", Hash: tokenHash(id), ExpiresAt: n.clock.At().Add(lifecycle.Hour)})
	}
	n.ledger.Must(t, &command.RevokePrincipal{Name: "first"})
	request := wire.RevokeSources{Sources: []lifecycle.Source{"principal:first"}}
	if e := refused(t, n.ask("admin", "POST", wire.PathRevokeSources, request), wire.FormatTooLow); !strings.HasSuffix(e.Message, "accounts token-1255") {
		t.Errorf("the error does not list the last token: %s", e.Message)
	}
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathRevokeSources, request))
}
