package authority

import (
	"context"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

// RecordSamples commits the samples that a node has signed. It verifies them first, because every
// verifier rejects an invalid one, whether or not it trusts the key.
func (p *Peer) RecordSamples(ctx context.Context, c *command.RecordSamples) (state.Outcome, error) {
	n, err := p.identify(ctx, "sample.record", c.Node)
	if err != nil {
		return state.Outcome{}, err
	}
	if err := c.Check(); err != nil {
		return state.Outcome{}, Refuse(state.Invalid, "", "%v", err)
	}
	v, missing := p.s.View(), false
	for _, s := range c.Samples {
		i := v.InstanceByKID(s.KID, c.Node)
		if i == nil || !v.Key(i.Key).Purpose.HasSamples() {
			continue
		}
		message, alg := v.SampleMessage(i)
		if err := hsm.VerifySignature(alg, i.SPKI, hsm.Digest(alg, message), s.Signature); err != nil {
			return state.Outcome{}, Refuse(state.Invalid, "", "the sample of kid %s: %v", s.KID, err)
		}
		stored, err := v.Sample(s.KID)
		if err != nil {
			return state.Outcome{}, err
		}
		if stored == nil && v.MaySignSample(i) { // it may have been revoked since it signed
			missing = true
		}
	}
	switch {
	case !missing:
		return state.Outcome{}, nil
	case p.s.full():
		return state.Outcome{}, ErrFull
	}
	cmd, o, err := p.s.prepareStatement(n, c, p.signature)
	if err != nil {
		return o, err
	}
	return p.s.commitStatement(ctx, cmd)
}
