package console

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// fakeSessions has one session, whose secret is "good".
type fakeSessions struct {
	clock  func() time.Time
	endErr error
	ended  []string
}

func (f *fakeSessions) Session(_ context.Context, _, token string, _ uint64) (time.Time, error) {
	if token != "good" {
		return time.Time{}, wire.Errorf(wire.Unauthenticated, "no")
	}
	return f.clock().Add(time.Hour), nil
}

func (f *fakeSessions) EndSession(_ *http.Request, token string) error {
	if f.endErr == nil {
		f.ended = append(f.ended, token)
	}
	return f.endErr
}

func start(clock func() time.Time) http.Handler { return New(&fakeSessions{clock: clock}, clock) }

func send(h http.Handler, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	for i := 0; i+1 < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	h.ServeHTTP(w, r)
	return w
}

// TestCode: a link is good once, within a minute, and from no other site.
func TestCode(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	h := start(func() time.Time { return now })
	code := func() string {
		t.Helper()
		var out wire.ConsoleCode
		if w := send(h, "POST", wire.PathConsoleCode, `{"token":"good"}`); json.Unmarshal(w.Body.Bytes(), &out) != nil || len(out.Code) < 20 {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
		return `{"code":"` + out.Code + `"}`
	}
	first := code()
	if w := send(h, "POST", wire.PathConsoleSession, first, "Sec-Fetch-Site", "cross-site"); w.Code != http.StatusForbidden {
		t.Errorf("from another site: %d", w.Code)
	}
	w := send(h, "POST", wire.PathConsoleSession, first)
	if got := w.Header().Get("Set-Cookie"); w.Code != http.StatusOK || got != "__Host-chancery=good; Path=/; Max-Age=3600; HttpOnly; Secure; SameSite=Strict" {
		t.Errorf("%d %s", w.Code, got)
	}
	for host, want := range map[string]string{"127.0.0.1:7611": "__Host-chancery-7611=", "127.0.0.1:7621": "__Host-chancery-7621=", "[::1]:7611": "__Host-chancery-7611=", "console.example.com": "__Host-chancery="} {
		r, w := httptest.NewRequest("POST", wire.PathConsoleSession, strings.NewReader(`{"token":"good"}`)), httptest.NewRecorder()
		r.Host = host
		if h.ServeHTTP(w, r); !strings.HasPrefix(w.Header().Get("Set-Cookie"), want) {
			t.Errorf("%s: the cookie is %q, and a node on another port would overwrite it", host, w.Header().Get("Set-Cookie"))
		}
	}
	late := code()
	now = now.Add(codeLife)
	for name, body := range map[string]string{"a second time": first, "after a minute": late, "a guess": `{"code":"x"}`, "a secret that is none": `{"token":"bad"}`} {
		if w := send(h, "POST", wire.PathConsoleSession, body); w.Code != http.StatusUnauthorized || w.Header().Get("Set-Cookie") != "" {
			t.Errorf("%s: %d %v", name, w.Code, w.Header())
		}
	}
	if w := send(h, "POST", wire.PathConsoleCode, `{}`); w.Code != http.StatusUnauthorized {
		t.Errorf("a code for nobody: %d", w.Code)
	}
}

func TestSignOut(t *testing.T) {
	const cookie = "__Host-chancery=good"
	for name, c := range map[string]struct {
		headers []string
		endErr  error
		status  int
		ended   bool
	}{
		"signed in":         {[]string{"Cookie", cookie}, nil, http.StatusOK, true},
		"without a cookie":  {nil, nil, http.StatusOK, false},
		"without a leader":  {[]string{"Cookie", cookie}, wire.Errorf(wire.NotLeader, "no leader"), http.StatusServiceUnavailable, false},
		"from another site": {[]string{"Cookie", cookie, "Sec-Fetch-Site", "cross-site"}, nil, http.StatusForbidden, false},
	} {
		sessions := &fakeSessions{clock: time.Now, endErr: c.endErr}
		w := send(New(sessions, time.Now), "POST", wire.PathConsoleSession, `{}`, c.headers...)
		if w.Code != c.status || strings.Contains(w.Body.String(), `"ended":true`) != c.ended || slices.Contains(sessions.ended, "good") != c.ended {
			t.Errorf("%s: got %d %s, and ended %v", name, w.Code, w.Body, sessions.ended)
		}
		if removed := strings.Contains(w.Header().Get("Set-Cookie"), "Max-Age=0"); removed != (c.status == http.StatusOK) {
			t.Errorf("%s: the cookie is %q", name, w.Header().Get("Set-Cookie"))
		}
	}
}

// TestPage: everything comes with the first answer, within its size, and the policy lets in
// exactly that.
func TestPage(t *testing.T) {
	h := start(time.Now)
	w := send(h, "GET", wire.PathConsole, "")
	if w.Code != http.StatusOK || w.Header().Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("%d %v", w.Code, w.Header())
	}
	page, allows := w.Body.String(), w.Header().Get("Content-Security-Policy")
	for _, tag := range []string{"script", "style"} {
		_, rest, _ := strings.Cut(page, "<"+tag+">")
		inside, after, closed := strings.Cut(rest, "</"+tag+">")
		if !closed || len(inside) < 10_000 || strings.Contains(inside, "<!--") || strings.Contains(after, "<"+tag) || !strings.Contains(allows, tag+"-src 'sha256-"+hashOf([]byte(inside))+"';") {
			t.Errorf("%s of %d bytes, allowed is %s", tag, len(inside), allows)
		}
	}
	if found := regexp.MustCompile(`(src|href)="[^#d]`).FindString(page); found != "" {
		t.Errorf("the page asks for something more: %s", found)
	}
	if small := send(h, "GET", wire.PathConsole, "", "Accept-Encoding", "gzip").Body.Len(); len(page) > 175_000 || small > 56_000 {
		t.Errorf("the console has %d bytes, %d compressed: at most 175,000 and 56,000", len(page), small)
	}
	if again := send(h, "GET", wire.PathConsole, "", "If-None-Match", w.Header().Get("ETag")); again.Code != http.StatusNotModified {
		t.Errorf("again: %d", again.Code)
	}
	if w := send(h, "GET", wire.PathConsole+"text.js", ""); w.Code != http.StatusNotFound {
		t.Errorf("a part of the script: %d", w.Code)
	}
	for _, name := range scripts {
		if found := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacent|document\.write|eval\(`).Find(read(name)); found != nil {
			t.Errorf("%s uses %s: text goes in as text nodes", name, found)
		}
	}
}

// TestContrast holds the colours to WCAG 2.2: text 4.5, edges of fields 3.
func TestContrast(t *testing.T) {
	blocks := regexp.MustCompile(`(?s)--bg:.*?\}`).FindAllString(string(read("console.css")), -1)
	if len(blocks) != 3 {
		t.Fatalf("%d sets of colours", len(blocks))
	}
	for i, block := range blocks {
		colours := map[string]string{}
		for _, m := range regexp.MustCompile(`--(\w+): #(\w{6})`).FindAllStringSubmatch(block, -1) {
			colours[m[1]] = m[2]
		}
		check := func(over string, least float64, names ...string) {
			for _, name := range names {
				if c := contrast(t, colours[name], colours[over]); c < least {
					t.Errorf("set %d: %s on %s has a contrast of %.2f, and needs %.1f", i, name, over, c, least)
				}
			}
		}
		for _, over := range []string{"bg", "panel", "card"} {
			check(over, 4.5, "ink", "soft", "red", "amber", "green", "accent")
			check(over, 3, "edge")
		}
		check("redbg", 4.5, "ink", "red", "soft", "amber")
		check("greenbg", 4.5, "ink", "soft")
	}
}

func contrast(t *testing.T, a, b string) float64 {
	t.Helper()
	light := func(hex string) float64 {
		n, err := strconv.ParseUint(hex, 16, 32)
		if err != nil {
			t.Fatal(fmt.Errorf("colour %q: %w", hex, err))
		}
		part := func(v uint64) float64 {
			if c := float64(v&255) / 255; c > 0.04045 {
				return math.Pow((c+0.055)/1.055, 2.4)
			} else {
				return c / 12.92
			}
		}
		return 0.2126*part(n>>16) + 0.7152*part(n>>8) + 0.0722*part(n)
	}
	x, y := light(a), light(b)
	return (math.Max(x, y) + 0.05) / (math.Min(x, y) + 0.05)
}
