package client

import (
	"fmt"
	"os"
	"sync"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// token is the bearer token. Its file is read for each request: a login in another terminal,
// or a token that its provider renews every few minutes, needs no restart.
type token struct {
	file string

	mu   sync.Mutex // guards the rest
	text string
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
		return "", fmt.Errorf("read the token: %w", err)
	}
	t.text = s
	return s, nil
}
