package daemon

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/consolelink"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/console"
	"github.com/chancery-project/chancery/transport/wire"
)

// consolePeer serves every request with one handler, and counts them.
type consolePeer struct {
	http.Handler
	requests int
}

func (p *consolePeer) RoundTrip(r *http.Request) (*http.Response, error) {
	p.requests++
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	return w.Result(), nil
}

// anySession accepts every secret as a session.
type anySession struct{ console.Sessions }

func (anySession) Session(context.Context, string, string, uint64) (time.Time, error) {
	return time.Now().Add(time.Hour), nil
}

func TestConsoleRelay(t *testing.T) {
	l := ledgertest.New(t)
	ids := ledgertest.GenesisIn(t, l, command.MaxFormat, "n1", "node2")
	creator := new(consolePeer)
	newRelay := func(id lifecycle.NodeID) http.Handler {
		return &consoleRelay{local: console.New(anySession{}, time.Now), self: id, view: l.View, peers: creator}
	}
	other := newRelay(ids[0])
	creator.Handler = newRelay(ids[1])
	post := func(h http.Handler, path, body, site string) *httptest.ResponseRecorder {
		r, w := httptest.NewRequest(http.MethodPost, "https://pki.example.test:7600"+path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Sec-Fetch-Site", site)
		h.ServeHTTP(w, r)
		return w
	}
	newCode := func() string {
		var out wire.ConsoleCode
		if err := json.Unmarshal(post(creator, wire.PathConsoleCode, `{"token": "secret"}`, "").Body.Bytes(), &out); err != nil {
			t.Fatal(err)
		}
		return out.Code
	}
	check := func(name string, h http.Handler, code, site string, wantStatus, wantRelays int) {
		t.Helper()
		creator.requests = 0
		w := post(h, wire.PathConsoleSession, `{"code": "`+code+`"}`, site)
		signedIn := strings.HasPrefix(w.Header().Get("Set-Cookie"), "__Host-chancery-7600=secret;")
		if w.Code != wantStatus || signedIn != (wantStatus == http.StatusOK) || creator.requests != wantRelays {
			t.Errorf("%s: got %d, %v and %d relays, want %d and %d relays", name, w.Code, w.Header(), creator.requests, wantStatus, wantRelays)
		}
	}
	const own = "same-origin"
	tag := consolelink.Tag("node2")
	code := newCode() + tag
	check("from another site", other, code, "cross-site", http.StatusForbidden, 1)
	check("on another node", other, code, own, http.StatusOK, 1)
	check("a second time", creator, code, own, http.StatusUnauthorized, 0)
	check("on its own node", creator, newCode()+tag, own, http.StatusOK, 0)
	check("without a tag", creator, newCode(), own, http.StatusOK, 0)
	check("with two tags", other, newCode()+consolelink.Tag("n1")+tag, own, http.StatusUnauthorized, 0)
	l.Must(t, &command.SetNodeStatus{ID: ids[1], Status: lifecycle.Quarantined})
	check("from a quarantined node", other, newCode()+tag, own, http.StatusUnauthorized, 0)
}
