package cmdutil

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// Selector makes a flag of a revocation repeatable. The command must call ForEachSelection or
// Session.Selections, and then reads the flag as if it had one value.
func (f Flag) Selector() Flag { f.selector = true; return f }

// IsSelector reports whether the flag was marked with Selector.
func (f Flag) IsSelector() bool { return f.selector }

// selectorValue stores the values of a Selector, and presents one of them to urfave/cli.
type selectorValue struct {
	flag    Flag
	values  []string
	current string
}

func (v *selectorValue) String() string { return v.current }

func (v *selectorValue) Set(value string) (err error) {
	switch v.flag.kind {
	case kindText:
		value, err = CleanText("--"+v.flag.name, value)
	case kindUint64:
		if _, err = strconv.ParseUint(value, 0, 64); err != nil {
			err = errors.New("not a number")
		}
	}
	if err != nil {
		return err
	}
	if !slices.Contains(v.values, value) {
		v.values = append(v.values, value)
	}
	v.current = value
	return nil
}

// SelectorValues returns all values of a Selector.
func (s *Session) SelectorValues(name string) []string {
	if v, ok := s.Generic(name).(*selectorValue); ok {
		return v.values
	}
	return nil
}

// Selections is an iterator that activates each combination of the values of the command's selectors.
// It yields the repeated flags as they would be typed, or "" once if none is repeated.
func (s *Session) Selections(yield func(typed string) bool) {
	var repeated []*selectorValue
	for _, f := range s.flags {
		if len(s.SelectorValues(f.name)) > 1 {
			repeated = append(repeated, s.Generic(f.name).(*selectorValue))
		}
	}
	combine(repeated, nil, yield)
}

func combine(selectors []*selectorValue, typed []string, yield func(string) bool) bool {
	if len(selectors) == 0 {
		return yield(strings.Join(typed, " "))
	}
	first := selectors[0]
	for _, value := range first.values {
		first.current = value
		if !combine(selectors[1:], append(typed, "--"+first.flag.name, shell.Quote(value)), yield) {
			return false
		}
	}
	return true
}

// ForEachSelection returns an action that calls run for each of Session.Selections. It continues
// after a failure, so that one mistyped value does not keep the others from being revoked.
//
// With several selections, it first commits the request that prepare returns for each, so that no
// revocation waits for another one to take effect. run must pass its request through UnlessSent.
func ForEachSelection(prepare func(*Session) (Request[*wire.Operation], error), run func(*Session) error) func(*Session) error {
	return func(s *Session) error {
		base, sentence := cmp.Or(s.RequestID(), client.NewRequestID()), s.Sentence
		responses := map[string]*response{}
		for typed := range s.Selections {
			if typed == "" {
				return run(s)
			}
			id, err := DeriveRequestID(base, typed)
			if err != nil {
				return err
			}
			request, err := prepare(s)
			if wire.CodeOf(err) == notConfirmed {
				return err
			}
			r := &response{err: err}
			if err == nil {
				s.RestartTimeout()
				options := append(s.ChangeOptions(), client.WithRequestID(id), client.Patience(LeaderTimeout))
				if !s.Bool("plan") {
					options = append(options, client.Wait(wire.Committed, time.Second))
				}
				r.op, r.err = Call(s, request, options...)
			}
			responses[typed] = r
		}

		var succeeded []string
		var failures []error
		for typed := range s.Selections {
			s.sent = responses[typed]
			s.Sentence, s.Object = sentence, ""
			s.RestartTimeout()
			if err := run(s); err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", typed, err))
			} else {
				succeeded = append(succeeded, typed)
			}
		}
		if len(failures) > 0 && len(succeeded) > 0 {
			return fmt.Errorf("the command succeeded for %s; %w", joinWords(succeeded, "and"), errors.Join(failures...))
		}
		return errors.Join(failures...)
	}
}

// A response is the result of a request that ForEachSelection has sent.
type response struct {
	op  *wire.Operation
	err error
}

// UnlessSent returns request, or its earlier result if ForEachSelection has already sent it.
func (s *Session) UnlessSent(request Request[*wire.Operation]) Request[*wire.Operation] {
	sent := s.sent
	if sent == nil {
		return request
	}
	return func(*client.Client, context.Context, ...client.Option) (*wire.Operation, error) {
		return sent.op, sent.err
	}
}

// DeriveRequestID returns the request ID of one part of a command, so that repeating the command
// repeats no part. It keeps the time of base.
func DeriveRequestID(base, part string) (string, error) {
	id, err := uuid.Parse(base)
	if err != nil || id.Version() != 7 {
		return "", Usagef("--request-id %q must be a version 7 UUID", base)
	}
	sum := sha256.Sum256([]byte(base + "\n" + part))
	copy(id[8:], sum[:8])
	id[8] = id[8]&0x3f | 0x80 // RFC 9562: the variant
	return id.String(), nil
}
