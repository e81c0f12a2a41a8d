package command

import (
	"errors"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// MaxSources is the most sources in one RevokeSources.
const MaxSources = 256

// RevokeSources reports credentials or nodes as compromised. It revokes the tokens, ACME accounts and
// join tokens that were derived from them, and their certificates can no longer renew themselves.
// A listed token is revoked too, and a listed identity provider is removed.
type RevokeSources struct {
	Sources []lifecycle.Source `cbor:"1,keyasint"`
}

// Kind implements Body.
func (*RevokeSources) Kind() Kind { return KindRevokeSources }

// Check implements Body.
func (c *RevokeSources) Check() error {
	if len(c.Sources) == 0 {
		return errors.New("at least one source is required")
	}
	for _, s := range c.Sources {
		if err := s.Check(); err != nil {
			return err
		}
	}
	return count("sources", len(c.Sources), MaxSources)
}

func optionalSource(s lifecycle.Source) error {
	if s == "" {
		return nil
	}
	return s.Check()
}
