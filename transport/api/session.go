package api

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// sameOrigin accepts requests of programs. For a change, it refuses browsers that send it
// from a page of another website.
var sameOrigin = http.NewCrossOriginProtection()

func init() {
	declare(changing("auth.session", wire.PathSession, "A token for the console, which can only read and ends with the credential that asks, after eight hours at the latest; with single sign-on, it lasts one hour", (*call).openSession).
		answers(of[wire.Login]()))
}

// sessionCookie returns the console session that a browser sent, "" without one. An expired
// session is ignored, so that a client certificate can still be used.
func (c *call) sessionCookie() string {
	k, err := c.r.Cookie(wire.ConsoleCookie(c.r.Host))
	if err != nil || !strings.HasPrefix(k.Value, authority.SessionPrefix) {
		return ""
	}
	if transport.PeerSPKI(c.r) != "" {
		if _, err := authority.Authenticate(c.Service.View(), authority.Credential{Token: k.Value, Looks: true}, c.Clock()); err != nil {
			return ""
		}
	}
	return k.Value
}

func (c *call) openSession(req authority.Request, _ *nothing) (any, error) {
	until := c.now().Add(lifecycle.Day)
	if t := c.snap.Token(c.caller.TokenID); t != nil {
		until = t.ExpiresAt
	} else if p := c.snap.IDP(c.caller.Admission.IDP); p != nil && p.SSO != nil {
		until = c.now().Add(ssoSessionTTL)
	} else if a := c.caller.Admission; a.IDP != "" {
		until = a.ExpiresAt
	} else if c.r.TLS != nil && len(c.r.TLS.PeerCertificates) > 0 {
		until = instantOf(c.r.TLS.PeerCertificates[0].NotAfter)
	}
	r, token, err := c.Service.OpenSession(c.r.Context(), req, until)
	if err != nil {
		return nil, err
	}
	t := c.createdToken(r)
	return wire.Login{Principal: t.Principal, TokenID: t.ID, Token: token, ExpiresAt: t.ExpiresAt, Position: c.newPosition()}, nil
}

// sessionWait is how long a node waits for the log entry that created a session.
const sessionWait = 5 * time.Second

// Session returns until when a console session is valid. index is that of the entry that
// created it, 0 = it is not new.
func (a *API) Session(ctx context.Context, remote, token string, index uint64) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, sessionWait)
	defer cancel()
	if !strings.HasPrefix(token, authority.SessionPrefix) {
		return time.Time{}, wire.Errorf(wire.Unauthenticated, "this is no session of the console").WithHint("chancery console")
	}
	snap, err := a.reader.Read(ctx, ledger.Freshness{Level: ledger.Stale, MinIndex: index})
	if err != nil {
		return time.Time{}, err
	}
	caller, err := authority.Authenticate(snap.View, authority.Credential{Token: token, Remote: remote, Looks: true}, a.Clock())
	if err != nil {
		if slow := a.failures.Take(transport.AddressOf(remote)); slow != nil {
			return time.Time{}, slow
		}
		return time.Time{}, err
	}
	return time.UnixMilli(int64(snap.Token(caller.TokenID).ExpiresAt)), nil
}
