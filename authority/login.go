package authority

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
)

// LoginNamespace is the SSHSIG namespace of login answers. It is not the one of
// approvals, so that neither can be passed off as the other.
const LoginNamespace = "chancery-login"

const (
	challengeTTL  = 2 * lifecycle.Minute
	maxChallenges = 1024 // open at once, over all callers
)

// challenges are the open login challenges of this leader. They are only in memory: after a
// change of the leader the caller asks again.
type challenges struct {
	mu   sync.Mutex
	open map[string]challenge
}

type challenge struct {
	principal string
	text      string
	expiresAt lifecycle.Instant
}

// Challenge returns the text to sign for a login. Unknown principals get one too, so that
// nobody can find out which names exist.
func (s *Service) Challenge(principal string) (nonce, text string, expiresAt lifecycle.Instant, err error) {
	if l := s.ledger.Leadership(); !l.Self || !l.Ready {
		return "", "", 0, ledger.ErrNotLeader
	}
	if err := lifecycle.CheckPrincipalName(principal); err != nil {
		return "", "", 0, Refuse(state.Invalid, "", "%v", err)
	}
	c := s.View().Cluster()
	nonce = randomHex(16)
	now := s.Now()
	ch := challenge{principal: principal, expiresAt: now.Add(challengeTTL)}
	ch.text = strings.Join([]string{"chancery-login/1", "cluster: " + c.ID, "epoch: " + strconv.FormatUint(c.Epoch, 10),
		"principal: " + principal, "nonce: " + nonce, "expires: " + ch.expiresAt.String(), ""}, "\n")
	if !s.logins.add(nonce, ch, now) {
		return "", "", 0, ledger.ErrBusy
	}
	return nonce, ch.text, ch.expiresAt, nil
}

func (l *challenges) add(nonce string, c challenge, now lifecycle.Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.open, func(_ string, old challenge) bool { return old.expiresAt <= now })
	if len(l.open) >= maxChallenges {
		return false
	}
	l.open[nonce] = c
	return true
}

// take returns a challenge and removes it, so that it can be used only once.
func (l *challenges) take(nonce string, now lifecycle.Instant) (challenge, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, ok := l.open[nonce]
	delete(l.open, nonce)
	return c, ok && now < c.expiresAt
}

// Login exchanges a signed challenge for a token that lives for eight hours.
func (s *Service) Login(ctx context.Context, req Request, nonce, signature string) (Result, string, error) {
	c, ok := s.logins.take(nonce, s.Now())
	if !ok {
		return Result{}, "", fmt.Errorf("%w: the challenge is unknown, was used, or is older than %s: ask for a new one", ErrUnauthenticated, challengeTTL)
	}
	p := s.View().Principal(c.principal)
	var key lifecycle.Source
	if p != nil && p.RevokedAt == 0 {
		key = s.loginKey(p, req, c.text, signature)
	}
	if key == "" {
		return Result{}, "", fmt.Errorf("%w: the signature is not from an SSH key of %s", ErrUnauthenticated, c.principal)
	}
	if err := checkKeyNotBlocked(s.View(), p, key); err != nil {
		return Result{}, "", err
	}
	req.Caller = Caller{Principal: p.Name, Remote: req.Caller.Remote, Source: key}
	return s.makeToken(ctx, req, permission.TokenSelf, TokenPrefix, p.Name, compose.LoginLabel, s.LoginTTL())
}

// LoginTTL returns the lifetime of a login's token.
func (s *Service) LoginTTL() lifecycle.Milliseconds {
	return min(compose.LoginTTL, s.View().Cluster().Settings.MaxTokenTTL)
}

// loginKey returns the key that signed the challenge or the token that the client drew, or "".
func (s *Service) loginKey(p *lifecycle.Principal, req Request, challenge, signature string) lifecycle.Source {
	if !req.drewSecret() {
		return signedBy(p, LoginNamespace, []byte(challenge), []byte(signature))
	}
	c, signed := s.View().Cluster(), req.Signature
	change := command.Change{Cluster: c.ID, Epoch: c.Epoch, Actor: p.Name, RequestID: req.RequestID,
		Body: &command.AddToken{ID: signed.TokenID, Principal: p.Name, Hash: signed.Verifier, Label: compose.LoginLabel, ExpiresAt: signed.Time}}
	statement, err := change.Statement()
	if err != nil {
		return ""
	}
	return signedBy(p, command.ChangeNamespace, statement, signed.Armored)
}

func signedBy(p *lifecycle.Principal, namespace string, text, signature []byte) lifecycle.Source {
	for _, line := range p.SSHKeys {
		key, err := sshsig.ParseAuthorizedKey(line)
		if err == nil && sshsig.Verify(key, namespace, text, signature) == nil {
			return lifecycle.FromSSHKey.Of(key.Fingerprint())
		}
	}
	return ""
}

// SessionPrefix begins the tokens of the console's sessions. Unlike those with TokenPrefix,
// they may only read.
const SessionPrefix = "chysession_"

// SessionLabel is the label of a console session's token.
const SessionLabel = lifecycle.SessionLabel

// sessionTTL is how long a session lasts at most.
const sessionTTL = 8 * lifecycle.Hour

// MayBeSession reports whether a token has the label and the lifetime of a console session.
func MayBeSession(t *lifecycle.Token) bool {
	return t.Label == SessionLabel && t.ExpiresAt <= t.Created.At.Add(sessionTTL)
}

// OpenSession creates a token with which the caller can only read. It expires at until, when
// the caller's credential expires, or after eight hours.
func (s *Service) OpenSession(ctx context.Context, req Request, until lifecycle.Instant) (Result, string, error) {
	left := lifecycle.Milliseconds(until - s.Now())
	if left <= 0 {
		return Result{}, "", Refuse(state.Invalid, "chancery login --ssh-key FILE", "the credential ended at %s", until)
	}
	return s.makeToken(ctx, req, permission.TokenSelf, SessionPrefix, req.Caller.Principal, SessionLabel, min(left, sessionTTL, s.View().Cluster().Settings.MaxTokenTTL))
}
