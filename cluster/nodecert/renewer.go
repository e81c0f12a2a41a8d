package nodecert

import (
	"context"
	"crypto/x509"
	"log/slog"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/cluster/identity"
)

const (
	checkEvery = 2 * time.Second
	firstWait  = 500 * time.Millisecond // until there is a certificate at all
	warnEvery  = time.Minute
)

// Renewer keeps one certificate of this node valid. It renews it at half of its lifetime, so
// that the other half is left for failures, and at once if it is orphaned.
type Renewer struct {
	Name     string                                // in messages, such as "node certificate"
	Current  func() *x509.Certificate              // nil = there is none yet
	Orphaned func(*x509.Certificate) bool          // see Issuer
	Ask      func(context.Context) (Issued, error) // this node's Issuer, or the leader's
	Take     func(*x509.Certificate, *identity.Bundle) error
	Now      func() time.Time
	Log      *slog.Logger
}

// Run renews until ctx ends.
func (r *Renewer) Run(ctx context.Context) {
	var warned time.Time
	for {
		err := r.Renew(ctx)
		wait := clock.UntilTick(checkEvery)
		switch leaf := r.Current(); {
		case leaf == nil:
			wait = firstWait
		case err != nil && time.Since(warned) >= warnEvery:
			warned = time.Now()
			r.Log.Warn("renew the "+r.Name, "err", err, "expires_at", leaf.NotAfter)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// Renew asks for another certificate if one is due.
func (r *Renewer) Renew(ctx context.Context) error {
	if leaf := r.Current(); leaf != nil && !identity.RenewalDue(leaf, r.Now()) && !r.Orphaned(leaf) {
		return nil
	}
	answer, err := r.Ask(ctx)
	if err != nil {
		return err
	}
	leaf, bundle, err := answer.parse()
	if err != nil {
		return err
	}
	if err := r.Take(leaf, bundle); err != nil {
		return err
	}
	r.Log.Info("renewed the "+r.Name, "expires_at", leaf.NotAfter)
	return nil
}
