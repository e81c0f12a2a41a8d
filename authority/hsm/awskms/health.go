package awskms

import (
	"context"
	"errors"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/chancery-project/chancery/authority/hsm"
)

const (
	healthInterval = time.Minute     // between checks while KMS works
	retryInterval  = 5 * time.Second // between checks while it does not
	minCheckGap    = time.Second     // between checks that failed requests trigger
	healthTimeout  = 10 * time.Second
	maxDryRuns     = 5 // per check
)

// Health implements hsm.KeyStore.
func (s *Store) Health() hsm.Health {
	if s.closed.Err() != nil {
		return hsm.Health{Why: hsm.ErrClosed.Error(), Token: s.name()}
	}
	return *s.health.Load()
}

// requestHealthCheck is called after a failed request. The failure itself does not make the store
// unhealthy, because that would stop every key of the node for the problem of one.
func (s *Store) requestHealthCheck() {
	select {
	case s.recheck <- struct{}{}:
	default:
	}
}

// watch checks the health until the store is closed.
func (s *Store) watch() {
	for {
		interval, recheck := healthInterval, s.recheck
		if !s.Health().OK {
			interval, recheck = retryInterval, nil
		}
		select {
		case <-s.closed.Done():
			return
		case <-recheck:
		case <-time.After(interval):
		}
		s.checkHealth(s.closed)
		select {
		case <-s.closed.Done():
			return
		case <-time.After(minCheckGap):
		}
	}
}

func (s *Store) checkHealth(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	_, err := send(ctx, s, s.client.ListAliases, &kms.ListAliasesInput{Limit: aws.Int32(1)})
	if err == nil && s.signDenied.Load() {
		err = s.checkSignPermission(ctx)
	}
	if errors.Is(err, hsm.ErrBusy) || errors.Is(err, context.Canceled) {
		return // says nothing about the health
	}
	health := &hsm.Health{OK: err == nil, Token: s.name()}
	if err != nil {
		health.Why = err.Error()
	}
	switch was := s.health.Swap(health); {
	case was.OK && !health.OK:
		s.log.Warn("cannot use AWS KMS", "err", err)
	case !was.OK && health.OK:
		s.log.Info("AWS KMS is available again")
	}
}

// checkSignPermission returns hsm.ErrDenied if the node may sign with none of several keys. It
// uses dry runs, which sign nothing. The node's own keys come first, because the cache also has
// every key whose adoption has failed. If no dry run succeeds and one fails for another reason, such
// as throttling, it returns that error.
func (s *Store) checkSignPermission(ctx context.Context) error {
	var requests []*kms.SignInput
	s.mu.Lock()
	for _, own := range []bool{true, false} {
		for name, c := range s.keys { // in random order
			if len(requests) == maxDryRuns || (name != c.key.arn) != own {
				continue
			}
			alg, ok := c.key.algorithm()
			if !ok {
				continue
			}
			if in, err := signInput(c.key, alg, hsm.Digest(alg, []byte(probeDomain))); err == nil {
				requests = append(requests, in)
			}
		}
	}
	s.mu.Unlock()
	var denied, failed error
	for _, in := range requests {
		in.DryRun = aws.Bool(true)
		_, err := send(ctx, s, s.client.Sign, in, inRegionOf(*in.KeyId))
		switch code := errorCode(err); {
		case err == nil || code == codeDryRun:
			s.signDenied.Store(false)
			return nil
		case errors.Is(err, hsm.ErrDenied):
			denied = err
		case code != codeDisabled && code != codeInvalidState && code != codeNotFound: // those concern one key
			failed = err
		}
	}
	if failed != nil { // the permission is unknown, so the next check repeats the dry runs
		return failed
	}
	s.signDenied.Store(denied != nil)
	return denied
}
