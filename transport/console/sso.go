package console

import (
	"net/http"

	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// SSO talks to identity providers on behalf of the page. The page's policy forbids requests to other
// hosts, and the page must never see an ID token, which could do more than read.
type SSO interface {
	// Start returns where the browser logs in.
	Start(r *http.Request, in wire.ConsoleSSOStart) (wire.ConsoleAuthorization, error)
	// Finish redeems the code and opens a session.
	Finish(r *http.Request, in wire.ConsoleSSO) (wire.Login, error)
}

func (d *door) startSSO(w http.ResponseWriter, r *http.Request) {
	var in wire.ConsoleSSOStart
	if err := d.readSSO(r, &in); err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	authorization, err := d.sso.Start(r, in)
	if err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	answer(w, authorization)
}

func (d *door) finishSSO(w http.ResponseWriter, r *http.Request) {
	var in wire.ConsoleSSO
	if err := d.readSSO(r, &in); err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	login, err := d.sso.Finish(r, in)
	if err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	// The leader created the session, so this node may have to wait for it.
	ends, err := d.sessions.Session(r.Context(), r.RemoteAddr, login.Token, login.Position.Index)
	if err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	d.setCookie(w, r, login.Token, ends)
	answer(w, struct{}{})
}

func (d *door) readSSO(r *http.Request, in any) error {
	if d.sso == nil {
		return wire.Errorf(wire.NotAvailable, "this console has no single sign-on").WithHint("chancery console")
	}
	if err := checkOrigin(r); err != nil {
		return err
	}
	return wire.Decode(r.Body, wire.MaxLoginBytes, in)
}
