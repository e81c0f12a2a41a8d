package console

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	codeLife = time.Minute
	maxCodes = 1000
)

// door lets browsers in: it trades a session for a code, and either for a cookie. Codes
// live on this node only, which is the one that the link leads to.
type door struct {
	sessions Sessions
	sso      SSO // nil = none
	clock    func() time.Time

	mu   sync.Mutex
	open map[string]entry
}

// entry is a session that a code stands for.
type entry struct {
	token        string
	ends, lapses time.Time // of the session, and of the code
}

// code keeps a session for whoever brings the code first.
func (d *door) code(w http.ResponseWriter, r *http.Request) {
	in, ends, err := d.known(r)
	if err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	code, now := rand.Text(), d.clock()
	d.mu.Lock()
	defer d.mu.Unlock()
	for k, e := range d.open {
		if !now.Before(e.lapses) {
			delete(d.open, k)
		}
	}
	if len(d.open) >= maxCodes {
		transport.WriteError(w, wire.Errorf(wire.RateLimited, "too many people open the console at once").WithHint("try again in a minute"))
		return
	}
	d.open[code] = entry{token: in.Token, ends: ends, lapses: now.Add(codeLife)}
	answer(w, wire.ConsoleCode{Code: code})
}

// enter gives the browser its cookie. Without a code and a token it signs the browser out.
func (d *door) enter(w http.ResponseWriter, r *http.Request) {
	if err := checkOrigin(r); err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	in, ends, err := d.known(r)
	if err != nil {
		transport.WriteError(w, transport.Failure(err))
		return
	}
	if in.Token == "" {
		d.signOut(w, r)
		return
	}
	d.setCookie(w, r, in.Token, ends)
	answer(w, struct{}{})
}

// signOut ends the session in the request's cookie. If that fails, the browser retains the cookie, which
// it needs to retry.
func (d *door) signOut(w http.ResponseWriter, r *http.Request) {
	var out wire.ConsoleSignOut
	if cookie, err := r.Cookie(wire.ConsoleCookie(r.Host)); err == nil {
		if err := d.sessions.EndSession(r, cookie.Value); err != nil {
			transport.WriteError(w, transport.Failure(err))
			return
		}
		out.Ended = true
	}
	d.setCookie(w, r, "", time.Time{})
	answer(w, out)
}

// setCookie sets the cookie for a session. An empty token removes the cookie.
func (d *door) setCookie(w http.ResponseWriter, r *http.Request, token string, ends time.Time) {
	cookie := http.Cookie{Name: wire.ConsoleCookie(r.Host), Value: token, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode, MaxAge: -1}
	if token != "" {
		cookie.MaxAge = max(1, int(ends.Sub(d.clock()).Seconds()))
	}
	http.SetCookie(w, &cookie)
}

var sameOrigin = http.NewCrossOriginProtection()

// checkOrigin keeps another website from signing the browser in as someone else.
func checkOrigin(r *http.Request) error {
	if err := sameOrigin.Check(r); err != nil {
		return wire.Errorf(wire.Denied, "a page of another site sent this request: %v", err)
	}
	return nil
}

// known reads a session, or the one that a code stands for, and says when it ends.
func (d *door) known(r *http.Request) (in wire.ConsoleSession, ends time.Time, err error) {
	if err := wire.Decode(r.Body, wire.MaxLoginBytes, &in); err != nil {
		return in, ends, err
	}
	if in.Code != "" {
		e, ok := d.take(in.Code)
		if !ok {
			return in, ends, wire.Errorf(wire.LoginFailed, "the link was used before, or is older than a minute").WithHint("chancery console")
		}
		return wire.ConsoleSession{Token: e.token}, e.ends, nil
	}
	if in.Token == "" && r.URL.Path == wire.PathConsoleSession {
		return in, ends, nil
	}
	ends, err = d.sessions.Session(r.Context(), r.RemoteAddr, in.Token, in.Index)
	return in, ends, err
}

// take hands a session out once.
func (d *door) take(code string) (entry, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e, ok := d.open[code]
	delete(d.open, code)
	return e, ok && d.clock().Before(e.lapses)
}

func answer(w http.ResponseWriter, v any) {
	transport.JSON(w.Header())
	_ = json.NewEncoder(w).Encode(v) // the browser has gone: nobody is left to tell
}
