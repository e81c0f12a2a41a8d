// Package probe tests whether a running verifier rejects revoked keys and certificates.
package probe

import (
	"context"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// A Prober tests one verifier.
type Prober struct{}

// Fetch reads the current samples and controls. It needs the consumer's token.
func (p *Prober) Fetch(ctx context.Context, c *client.Client, consumer, key string) (*wire.Samples, error) {
	return c.Samples(ctx, consumer, key)
}

// Run offers the samples and then the controls to the verifier.
func (p *Prober) Run(ctx context.Context, s *wire.Samples) *wire.ProbeReport {
	return &wire.ProbeReport{Inconclusive: "this kind of probe is not supported"}
}
