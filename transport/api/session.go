package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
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

// signOutWait is how long a sign-out waits for the other nodes. A node that is down must not delay it.
const signOutWait = 2 * time.Second

// EndSession revokes the console session with this secret, for the sender of r. The credential that opened
// the session stays valid. It also succeeds if the leader no longer accepts the session.
func (a *API) EndSession(r *http.Request, token string) error {
	id := authority.SessionID(token)
	if id == "" {
		return nil // the API accepts no other cookie
	}
	query := url.Values{wire.QueryWait: {string(authority.Fenced)}, wire.QueryWithin: {signOutWait.String()}}
	var op wire.Operation
	err := a.postFor(r, wire.Path(wire.PathRevokeToken, id)+"?"+query.Encode(), http.Header{"Authorization": {wire.BearerScheme + token}}, &op)
	if wire.CodeOf(err) == wire.Unauthenticated {
		return nil
	}
	if err != nil {
		return err
	}
	// The fence does not wait for every node, and this one has served the session.
	ctx, cancel := context.WithTimeout(r.Context(), sessionWait)
	defer cancel()
	_, err = a.reader.Read(ctx, ledger.Freshness{Level: ledger.Stale, MinIndex: op.Position.Index})
	return err
}

// postFor calls one of the API's own routes with an empty object, for the sender of r, and decodes the
// response into out.
func (a *API) postFor(r *http.Request, path string, header http.Header, out any) error {
	req, err := http.NewRequestWithContext(r.Context(), http.MethodPost, path, strings.NewReader("{}"))
	if err != nil {
		return err
	}
	req.RemoteAddr = r.RemoteAddr
	req.Header = header
	req.Header.Set("Content-Type", wire.TypeJSON)
	response := &bufferedResponse{header: http.Header{}}
	a.handler.ServeHTTP(response, req)
	if response.status != http.StatusOK && response.status != http.StatusAccepted {
		return wire.ReadError(response.status, &response.Buffer)
	}
	if err := json.Unmarshal(response.Bytes(), out); err != nil {
		return fmt.Errorf("decode the response of %s: %w", req.URL.Path, err)
	}
	return nil
}

// bufferedResponse is an http.ResponseWriter in memory.
type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (b *bufferedResponse) Header() http.Header    { return b.header }
func (b *bufferedResponse) WriteHeader(status int) { b.status = status }
