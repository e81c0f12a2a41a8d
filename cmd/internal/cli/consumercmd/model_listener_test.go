package consumercmd

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/probe"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// downloadLimit is how often a minute the JWKS client in the guide may download the keys.
	downloadLimit = 30
	modelAudience = "shop-api"
)

// A listener is one address of the machine, with its own configuration and a record of what probes have
// met there. While a probe may be running, world.mu guards it.
type listener struct {
	*world
	url       string
	service   *service
	upAt      time.Time   // it refuses connections until then
	downloads []time.Time // that the probe has caused

	answered, refused  int // connections
	probed             []observation
	reported           *service             // as the last probe could see it; nil if that saw nothing
	accepted           map[*credential]bool // at their last probe, while they were revoked
	provenByFiles      map[*credential]bool // keys that the machine had while it was down, and that no probe has offered since
	hasAcceptedRevoked bool                 // at any time
	acceptedForgery    bool                 // since its last change
}

// An observation is the service as a probe has met it.
type observation struct {
	at      time.Time
	service *service
}

func (l *listener) accepts(c *credential) bool { return l.service.acceptsAt(c, time.Now()) }

// isSeenAccepting reports whether a probe has seen it accept a revoked credential, which it still does.
func (l *listener) isSeenAccepting(c *credential) bool { return l.accepted[c] && l.accepts(c) }

func (l *listener) prober() sampleProber {
	config := probe.Config{URL: l.url, Log: quiet, Dial: l.dial}
	if !l.verifiesJWTs {
		config.Simulate = l.checkCertificate
	}
	if l.logsIn {
		config.SimulateSession = l.logIn
	}
	return must(probe.New(l.t.Context(), config))
}

// A probeKeyFetcher gets only the test certificates, like an agent whose only private key is the probe key.
type probeKeyFetcher struct{ sampleProber }

func (f probeKeyFetcher) Fetch(ctx context.Context, c *client.Client, consumer, key, instance string) (*wire.Samples, error) {
	samples, err := f.sampleProber.Fetch(ctx, c, consumer, key, instance)
	if err != nil {
		return nil, err
	}
	isReal := func(s wire.Sample) bool { return !s.Test }
	samples.Samples, samples.Controls = slices.DeleteFunc(samples.Samples, isReal), slices.DeleteFunc(samples.Controls, isReal)
	samples.OtherControls = nil
	return samples, nil
}

func (l *listener) dial(context.Context, string, string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Now().Before(l.upAt) {
		l.refused++
		l.reported = nil
		l.provenByFiles = maps.Clone(l.files)
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	l.answered++
	if now := (observation{time.Now(), l.service}); len(l.probed) == 0 || l.probed[len(l.probed)-1] != now {
		l.probed = append(l.probed, now)
	}
	if !l.verifiesJWTs {
		return unusedConn{}, nil
	}
	client, server := net.Pipe()
	go l.serveHTTP(server)
	return loopbackConn{client}, nil
}

// unusedConn stands for the connection of a simulated handshake.
type unusedConn struct{ net.Conn }

func (unusedConn) Close() error                { return nil }
func (unusedConn) SetDeadline(time.Time) error { return nil }

// A probe sends a credential without TLS only to a loopback address.
type loopbackConn struct{ net.Conn }

func (loopbackConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// present lets the service check a credential on a new connection. It may then cache it, or issue a session.
func (l *listener) present(c *credential) bool {
	l.service = l.service.afterUse(c)
	return l.service.acceptsNewConnection(c, time.Now())
}

// noteResponse records a response from which a probe can tell whether the service accepts a credential.
func (l *listener) noteResponse(c *credential, accepts bool) {
	l.accepted[c] = accepts && c.isRevoked()
	if l.accepted[c] {
		l.hasAcceptedRevoked = true
		l.faults++
	}
}

func (l *listener) checkCertificate(s wire.Sample) (accepts, saysRevoked bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.credentials[s.Serial]
	accepts = l.present(c)
	l.noteResponse(c, accepts)
	rejectsCA := l.service.lists(c) && !l.service.loaded[c] && !accepts && l.service.behavior != rejectsEverything
	if rejectsCA {
		for other := range l.accepted {
			if other.ca == c.ca {
				l.accepted[other] = false // the probe has shown that the service rejects all certificates of the CA
			}
		}
	}
	return accepts, l.saysRevoked && l.service.lists(c)
}

// logIn is a connection that can resume the session of a ticket, and gets a new ticket.
func (l *listener) logIn(s wire.Sample, offered []byte) (admits, resumes bool, ticket []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.credentials[s.Serial]
	ticket = fmt.Append(nil, c.id, " ", l.service.ticketKey)
	resumes = l.service.resumes() && bytes.Equal(offered, ticket)
	admits = l.present(c) || (resumes && l.service.behavior == resumesSessions)
	l.noteResponse(c, admits)
	if resumes && admits && c.isRevoked() {
		l.seen["revoked session resumed"]++
	}
	if !admits || !l.service.resumes() {
		ticket = nil
	}
	return admits, resumes, ticket
}

func (l *listener) serveHTTP(conn net.Conn) {
	defer func() { _ = conn.Close() }() // closing a pipe does not fail
	r, err := http.ReadRequest(bufio.NewReaderSize(conn, 1024))
	if err != nil {
		return // the round was canceled
	}
	status, body := l.checkToken(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	if l.identical401s && status == http.StatusUnauthorized {
		body = "unauthorized"
	}
	_, _ = fmt.Fprintf(conn, "HTTP/1.0 %d -\r\n\r\n%s", status, body) // fails if the round was canceled
}

func (l *listener) checkToken(text string) (status int, body string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	token := l.parseToken(text)
	if l.service.behavior == acceptsForgeries {
		l.reported = nil
		if !token.isAuthentic {
			l.acceptedForgery = true
			l.faults++
		}
		return http.StatusOK, "welcome"
	}
	if l.service.behavior == caches && !l.service.isCached(token.key, time.Now()) && !l.download() {
		return http.StatusInternalServerError, "too many downloads"
	}
	if !l.identical401s {
		l.reported = l.service
	}
	hasKey := l.present(token.key)
	isCurrent := time.Now().Unix() < token.Exp && token.Aud == modelAudience
	if token.isAuthentic && (isCurrent || !l.identical401s) {
		l.noteResponse(token.key, hasKey)
		delete(l.provenByFiles, token.key)
	}
	switch {
	case !hasKey || !token.isAuthentic:
		return http.StatusUnauthorized, "invalid signature"
	case !isCurrent:
		return http.StatusUnauthorized, "expired"
	}
	return http.StatusOK, "welcome"
}

// download fetches the JWKS for a kid that is not cached, and notes if valid clients suffer for it.
func (l *listener) download() bool {
	l.downloads = slices.DeleteFunc(l.downloads, func(at time.Time) bool { return time.Since(at) >= time.Minute })
	if len(l.downloads) == downloadLimit {
		return false
	}
	l.downloads = append(l.downloads, time.Now())
	l.seen["download"]++
	switch {
	case len(l.downloads) == downloadLimit:
		l.harm = "the probe has used up the downloads, so a valid client with an uncached kid gets status 500"
	case len(l.service.loaded) == 0:
		l.harm = "the probe has made the service download an empty JWKS, with which it refuses every valid client"
	}
	return true
}

type parsedToken struct {
	Exp int64
	Aud string

	key         *credential
	isAuthentic bool
}

// parseToken verifies each ES256 token only once.
func (w *world) parseToken(text string) *parsedToken {
	if token := w.tokens[text]; token != nil {
		return token
	}
	parts := strings.Split(text, ".")
	decode := func(n int) []byte { return must(base64.RawURLEncoding.DecodeString(parts[n])) }
	var header struct{ KID string }
	token := new(parsedToken)
	for n, into := range []any{&header, token} {
		if err := json.Unmarshal(decode(n), into); err != nil {
			panic(err)
		}
	}
	digest, signature := sha256.Sum256([]byte(parts[0]+"."+parts[1])), decode(2)
	token.key = w.credentials[header.KID]
	token.isAuthentic = ecdsa.Verify(token.key.public, digest[:], new(big.Int).SetBytes(signature[:32]), new(big.Int).SetBytes(signature[32:]))
	w.tokens[text] = token
	return token
}
