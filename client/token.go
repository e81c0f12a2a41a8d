package client

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"sync"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// A TokenSource returns the bearer token for a request. The client calls it before every attempt,
// from any goroutine, so it should cache the token. An error ends the call.
type TokenSource func(ctx context.Context) (Bearer, error)

// Bearer is a bearer token and the principal that its holder acts as.
type Bearer struct {
	Token string
	// Principal selects one of the principals that a person's ID token matches. It may be empty if
	// there is only one.
	Principal string
	// SigningKey signs the changes of an API token that came with a key. It is never sent.
	SigningKey config.TokenKey
}

func (b Bearer) setHeaders(h http.Header) {
	if b.Token != "" {
		h.Set("Authorization", wire.BearerScheme+b.Token)
	}
	if b.Principal != "" {
		h.Set(wire.HeaderPrincipal, b.Principal)
	}
}

// token is the bearer token. Its file is read for each request: a login in another terminal,
// or a token that its provider renews every few minutes, needs no restart.
type token struct {
	file   string
	source TokenSource

	mu   sync.Mutex // guards the rest
	text string
}

func (t *token) bearer(ctx context.Context) (Bearer, error) {
	if t.source != nil {
		return t.source(ctx)
	}
	text, err := t.read()
	return Bearer{Token: text}, err
}

func (t *token) read() (string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.file == "" {
		return t.text, nil
	}
	info, err := os.Stat(t.file)
	if err != nil {
		return "", fmt.Errorf("read the token: %w", err)
	}
	if !info.Mode().IsRegular() && t.text != "" {
		return t.text, nil // a pipe gives it once
	}
	b, err := readFile(t.file, userinput.MaxCredentialFile)
	if err != nil {
		return "", fmt.Errorf("read the token: %w", err)
	}
	s, err := userinput.Token(t.file, b)
	if err != nil {
		if _, errContext := config.ReadFile(t.file); errContext == nil {
			return "", fmt.Errorf("%s is a context file: pass its path in --context or CHANCERY_CONTEXT instead", t.file)
		}
		return "", fmt.Errorf("read the token: %w", err)
	}
	t.text = s
	return s, nil
}
