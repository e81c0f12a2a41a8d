// Package console serves the pages that show a cluster in a browser. They read the API
// beside them, as the person who signed in, and change nothing.
package console

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

//go:embed page
var source embed.FS

// scripts are put together in this order.
var scripts = []string{"text.js", "parts.js", "data.js", "live.js", "paging.js", "answer.js", "overview.js", "trust.js", "accepted.js", "renewals.js",
	"diagram.js", "map.js", "keys.js", "issuers.js", "consumers.js", "principals.js", "revocations.js", "calendar.js", "certificates.js",
	"approvals.js", "log.js", "denials.js", "regions.js", "nodes.js", "search.js", "sso.js", "session.js", "frame.js"}

// unneeded matches a script's comment lines and indentation, which the browser does not need.
var unneeded = regexp.MustCompile(`(?m)^ *//.*\n|^ +`)

// policy lets the page run the script and use the style that are in it, by their hashes, and
// talk to its own node. Nothing parses HTML.
const policy = "default-src 'none'; script-src 'sha256-%s'; style-src 'sha256-%s'; img-src data:; connect-src 'self'; base-uri 'none'; " +
	"form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// document is the page with all that it needs, so that a browser asks once.
func document() (page []byte, allows string) {
	var script bytes.Buffer
	script.WriteString("'use strict';\n")
	for _, name := range scripts {
		script.Write(unneeded.ReplaceAll(read(name), nil))
	}
	style, icon := read("console.css"), "data:image/svg+xml;base64,"+base64.StdEncoding.EncodeToString(read("icon.svg"))
	page = read("page.html")
	for hole, filled := range map[string]string{`<link rel="icon" href="">`: `<link rel="icon" href="` + icon + `">`, "<style></style>": "<style>" + string(style) + "</style>", "<script></script>": "<script>" + script.String() + "</script>"} {
		page = bytes.Replace(page, []byte(hole), []byte(filled), 1)
	}
	return page, fmt.Sprintf(policy, hashOf(script.Bytes()), hashOf(style))
}

func hashOf(b []byte) string {
	sum := sha256.Sum256(b)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// Sessions checks and ends the sessions of the console; see api.API.
type Sessions interface {
	// Session returns when a session expires.
	Session(ctx context.Context, remote, token string, index uint64) (time.Time, error)
	// EndSession revokes a session. After a nil error, the node no longer accepts it.
	EndSession(r *http.Request, token string) error
}

// New makes the handler of everything under wire.PathConsole, without single sign-on.
func New(sessions Sessions, clock func() time.Time) http.Handler {
	return NewWithSSO(sessions, nil, clock)
}

// NewWithSSO is like New, and also lets people sign in through sso, unless that is nil.
func NewWithSSO(sessions Sessions, sso SSO, clock func() time.Time) http.Handler {
	mux := http.NewServeMux()
	for pattern, h := range routes(file(document()), &door{sessions: sessions, sso: sso, clock: clock, open: map[string]entry{}}) {
		mux.Handle(pattern, h)
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		transport.WriteError(w, wire.Errorf(wire.NotFound, "the console has no path %.100q", r.URL.Path).WithHint("GET "+wire.PathConsole))
	})
	return mux
}

func routes(page http.Handler, d *door) map[string]http.Handler {
	return map[string]http.Handler{
		"GET " + wire.PathConsole + "{$}":                  page,
		"GET " + strings.TrimSuffix(wire.PathConsole, "/"): page,
		"POST " + wire.PathConsoleCode:                     http.HandlerFunc(d.code),
		"POST " + wire.PathConsoleSession:                  http.HandlerFunc(d.enter),
		"POST " + wire.PathConsoleSSOStart:                 http.HandlerFunc(d.startSSO),
		"POST " + wire.PathConsoleSSO:                      http.HandlerFunc(d.finishSSO),
	}
}

// Patterns returns the method and path of every route of the console.
func Patterns() []string { return slices.Sorted(maps.Keys(routes(nil, nil))) }

func read(name string) []byte {
	b, err := source.ReadFile("page/" + name)
	if err != nil {
		panic(err) // it is embedded, or the program was not built
	}
	return b
}

// file answers with the same bytes until the program changes.
func file(plain []byte, allows string) http.Handler {
	sum := sha256.Sum256(plain)
	tag := `"` + hex.EncodeToString(sum[:8]) + `"`
	var small bytes.Buffer
	z := gzip.NewWriter(&small)
	_, _ = z.Write(plain) // a buffer takes everything
	_ = z.Close()         // likewise
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", allows)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cache-Control", "no-cache") // ask whether it changed: nodes are upgraded
		h.Set("ETag", tag)
		h.Set("Vary", "Accept-Encoding")
		if r.Header.Get("If-None-Match") == tag {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		h.Set("Content-Type", "text/html; charset=utf-8")
		body := plain
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			h.Set("Content-Encoding", "gzip")
			body = small.Bytes()
		}
		_, _ = w.Write(body) // the browser has gone: nobody is left to tell
	})
}
