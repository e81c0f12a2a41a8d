package cmdutil

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// ReadFile reads a file, or stdin for "-", of at most max bytes. The file of an InputFile flag
// passes through userinput.Normalize. The time that this takes does not count toward --timeout.
func (s *Session) ReadFile(name string, max int64) ([]byte, error) {
	kind := s.fileKind(name)
	if kind != OutputKind { // long-running commands read their output back while they use s.Ctx
		defer s.PauseTimeout()()
	}
	f, err := s.open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	raw, err := userinput.Read(name, f, max)
	if err != nil || kind != InputKind {
		return raw, err
	}
	b, err := userinput.Normalize(name, raw)
	if !bytes.HasSuffix(raw, b) || err != nil {
		clear(raw) // it may be a private key, and the caller can clear only the copy
	}
	return b, err
}

// Open is like ReadFile, for input of any size. It leaves line endings unchanged.
func (s *Session) Open(name string) (io.ReadCloser, error) {
	defer s.PauseTimeout()() // opening a FIFO waits for its writer
	f, err := s.open(name)
	if err != nil {
		return nil, err
	}
	in := &input{Reader: f, Closer: f, session: s}
	if s.fileKind(name) == InputKind {
		text := bufio.NewReader(transform.NewReader(f, unicode.BOMOverride(transform.Nop)))
		if _, err := text.Peek(1); errors.Is(err, io.EOF) {
			return nil, errors.Join(userinput.EmptyError(name), f.Close())
		} else if err != nil {
			return nil, errors.Join(userinput.Unopened(name, err), f.Close())
		}
		in.Reader = text
	}
	return in, nil
}

func (s *Session) open(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(s.In), nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, userinput.Unopened(name, err)
	}
	return f, nil
}

// input pauses the session's timeout from its first Read to its end, which includes the time that
// the caller needs to hash it.
type input struct {
	io.Reader
	io.Closer
	session *Session
	resume  func()
}

func (in *input) Read(p []byte) (int, error) {
	if in.resume == nil {
		in.resume = in.session.PauseTimeout()
	}
	n, err := in.Reader.Read(p)
	if err != nil {
		in.resume()
		in.resume = nil
	}
	return n, err
}

// PauseTimeout excludes the time until resume is called from --timeout, which limits waiting for
// the cluster. Calling resume replaces s.Ctx, so no other goroutine may read that field.
func (s *Session) PauseTimeout() (resume func()) {
	start := time.Now()
	return func() {
		if s.Ctx == nil {
			return
		}
		if deadline, ok := s.Ctx.Deadline(); ok {
			ctx, cancel := context.WithDeadline(s.Context.Context, deadline.Add(time.Since(start)))
			cancelOld := s.cancel // not yet: a caller may still hold the old context
			s.Ctx, s.cancel = ctx, func() { cancel(); cancelOld() }
		}
	}
}
