package api

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(posting("acme.bind", wire.PathBindAccount, "Let somebody open one account of the ACME protocol", (*call).bindAccount).ofKind(sign, wire.MaxLoginBytes).answers(of[wire.AccountBinding]()))
	declare(changing("acme.propose-binding", wire.PathProposeBinding, "Create a binding that works once it is approved; use it if acme.bind returns approval_required", (*call).proposeBinding,
		effects(func(p *planned, c *command.AuthorizeBinding) {
			p.say("the requester would have a binding for ACME accounts that get certificates from %s as %s", c.Issuer, c.Principal)
		})).answers(of[wire.AccountBinding]()))
	declare(changing("acme.rotate-secret", wire.PathRotateACME, "Have the leader draw a new secret for the bindings, orders and nonces of ACME clients", (*call).rotateACMESecret,
		effects(func(p *planned, c *command.RotateACMESecret) {
			if c.AtOnce {
				p.say("the ACME secret would be replaced, and pending orders and unused account bindings would become invalid")
			} else {
				p.say("the ACME secret would be replaced, and pending orders and unused account bindings would stay valid")
			}
		})))
}

func (c *call) bindAccount(in *wire.BindAccount) (any, error) {
	if err := c.may(permission.TokenEdit, ""); err != nil { // checked again on a confirmed state
		return nil, err
	}
	req, err := c.request(in)
	if err != nil {
		return nil, err
	}
	if c.ACME == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node binds no accounts").WithHint("try another node")
	}
	b, err := c.Service.Bind(c.r.Context(), req, in.Principal, in.Issuer, in.TTL, in.Uses)
	if err != nil {
		return nil, err
	}
	return c.writeBinding(b)
}

// proposeBinding is bindAccount for a binding that needs approval.
func (c *call) proposeBinding(req authority.Request, in *wire.BindAccount) (any, error) {
	if err := c.may(permission.TokenEdit, ""); err != nil {
		return nil, err
	}
	if c.ACME == nil {
		return nil, wire.Errorf(wire.NotAvailable, "the leader binds no accounts")
	}
	r, b, err := c.Service.ProposeBinding(c.r.Context(), req, in.Principal, in.Issuer, in.TTL, in.Uses)
	if err != nil || r.DryRun {
		return c.operation(requested{subject: in.Principal}, r, err)
	}
	w, err := c.writeBinding(b)
	if err != nil {
		return nil, err
	}
	_, w.Approval = proposedSecret[*command.AuthorizeBinding](c, r)
	return w, nil
}

func (c *call) writeBinding(b authority.Binding) (*wire.AccountBinding, error) {
	credential, err := c.ACME.Write(c.r.Context(), b)
	if err != nil {
		return nil, err
	}
	w := &wire.AccountBinding{Account: b.ID, Principal: b.Principal, Issuer: string(b.Issuer), KeyID: credential.KeyID, HMACKey: credential.MACKey,
		ExpiresAt: wire.Time(b.ExpiresAt), RequestID: c.requestID, Position: transport.Position(c.Service.View().Position())}
	if base := acmeBase(c.Service.View().Cluster().Settings, c.PublicURL, c.TLSHosts); base != "" {
		w.Directory = base + "/acme/" + w.Issuer + "/directory"
	}
	return w, nil
}

// acmeBase returns an https URL of the public listeners, or "" if there is none. It prefers a name for
// all nodes to own, this node's URL, because ACME clients store it. hosts are the
// other names in this node's certificate.
func acmeBase(s lifecycle.Settings, own string, hosts []string) string {
	if strings.HasPrefix(s.PublicURL, "https://") {
		return strings.TrimRight(s.PublicURL, "/")
	}
	node, err := url.Parse(own)
	if err != nil || node.Scheme != "https" {
		return ""
	}
	// The listener serves TLS and plain HTTP on one port. Another port or a path belongs to a proxy.
	shared, err := url.Parse(s.PublicURL)
	direct := err == nil && shared.Host != "" && shared.Port() == node.Port() && strings.Trim(shared.Path, "/") == ""
	if len(s.TLSNames) > 0 {
		hosts = s.TLSNames // only they verify under the root
	}
	switch {
	case direct && slices.Contains(hosts, shared.Hostname()):
		return "https://" + shared.Host
	case len(s.TLSNames) > 0:
		return "https://" + net.JoinHostPort(s.TLSNames[0], node.Port())
	}
	return own
}

func (c *call) rotateACMESecret(req authority.Request, in *wire.RotateACMESecret) (any, error) {
	r, err := c.Service.RotateACMESecret(c.r.Context(), req, in.AtOnce)
	return c.operation(requested{}, r, err)
}
