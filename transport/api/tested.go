package api

import (
	"context"
	"encoding/pem"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// testedPollInterval limits how often a held request visits every machine.
const testedPollInterval = 200 * time.Millisecond

// showTested holds the request until every machine of the required consumers is tested, its time is up or
// the node stops. It fails if a machine cannot be tested.
func (c *call) showTested(kind command.Kind, stored *state.Operation) (*wire.Operation, error) {
	t := &crlTracker{call: c, kind: kind, outcome: stored.Outcome, requestID: stored.RequestID, at: stored.At}
	if p := authority.ProposalOf(c.snap.View, t.outcome); p != nil {
		if p.Status != lifecycle.ProposalExecuted {
			return c.rememberedOperation(c.snap.View, stored)
		}
		t.outcome, t.at = authority.Executed(p), p.EndedAt
	}
	revoked, known := descriptions[kind].revokes(t, c.snap.View)
	if !known {
		return nil, errUntestable("the request revoked nothing new, or its events are archived")
	}
	if skips := withdrawCommands(c.snap.View, revoked); len(skips) > 0 {
		return nil, errUntestable(stillPublished).WithHint("%s", skips[0])
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), c.hold)
	defer cancel()
	c.counters.Held.Inc()
	defer c.counters.Held.Dec()
	for {
		c.snap.View = c.Service.View()
		waiting, lastAt, err := c.untested(revoked)
		if err != nil {
			return nil, err
		}
		if len(waiting) > 0 {
			select {
			case <-time.After(testedPollInterval):
				continue
			case <-ctx.Done():
			case <-c.stopping:
			}
		}
		op, err := c.rememberedOperation(c.snap.View, stored)
		if err != nil {
			return nil, err
		}
		op.Tested = &wire.Reached{At: wire.Time(max(lastAt, t.at)), MS: max(0, int64(lastAt-t.at))}
		if len(waiting) > 0 {
			c.status = accepted
			op.Tested = &wire.Reached{}
			op.WaitsFor = slices.DeleteFunc(op.WaitsFor, func(b wire.Blocker) bool { return b.Kind == "consumer" })
			op.WaitsFor = append(op.WaitsFor, c.testBlockers(waiting)...)
		}
		return op, nil
	}
}

func errUntestable(why string) *wire.Error {
	return wire.Errorf(wire.IllegalTransition, "the revocation is in force, but cannot be tested: %s", why).
		WithHint("wait --for confirmed instead, and see docs/operations/key-compromise.md#if-a-revocation-cannot-be-tested")
}

// untested returns one untested machine for each revocation, required consumer and key, and the time of
// the last test or excusal.
func (c *call) untested(revoked []state.Revoked) (waiting []state.Verifier, lastAt lifecycle.Instant, _ error) {
	v, required := c.snap.View, false
	for _, r := range revoked {
		var last state.Verifier
		for _, m := range v.Verifiers(r, v.Clock()) {
			if m.Consumer.Class != lifecycle.Required {
				continue
			}
			lastAt = max(lastAt, v.ExcusedAt(m))
			if m.Consumer.RetiredAt != 0 || isRetired(v, m) {
				continue
			}
			required = true
			lastAt = max(lastAt, m.TestedAt)
			if m.State == lifecycle.VerifierTested || (m.Consumer == last.Consumer && m.Key == last.Key) {
				continue
			}
			why, err := c.Consumers.WhyUntestable(c.r.Context(), v, r, m)
			if err != nil {
				return nil, 0, err
			}
			if why != "" {
				return nil, 0, errUntestable(why)
			}
			last = m
			waiting = append(waiting, m)
		}
	}
	if !required {
		return nil, 0, errUntestable("it concerns no machine of a required consumer")
	}
	return waiting, lastAt, nil
}

// isRetired also covers a machine that is loaded, because it dropped the key before its retirement.
func isRetired(v *state.View, m state.Verifier) bool {
	row := v.Confirmation(m.Consumer.Name, m.Key, m.Instance)
	return m.State == lifecycle.VerifierExcused || (row != nil && row.RetiredAt != 0)
}

func (c *call) testBlockers(waiting []state.Verifier) (out []wire.Blocker) {
	for _, m := range waiting {
		b := c.consumerBlockers([]state.ConsumerStatus{{Consumer: m.Consumer, LastAt: m.At}})[0]
		if b.Name != hiddenConsumer && c.readsConsumers() {
			b.Hint = m.Detail + ": " + b.Hint
		}
		out = append(out, b)
	}
	return out
}

// whyCertificatesUntestable returns a value for state.Revoked.Untestable that covers all certificates
// that the selected events of a log entry revoked.
func whyCertificatesUntestable(v *state.View, index uint64, selected func(*state.Leaf) bool) (why string) {
	var serials []lifecycle.Serial
	err := eachLeafOf(v, index, func(l *state.Leaf) {
		if l.Kind != state.EventCertRevoked || !selected(l) {
			return
		}
		serials = append(serials, l.Serials...)
		if len(l.Untracked) > 0 {
			why = sample.WhyUntestable(nil)
		}
	})
	if err != nil || len(serials) == 0 { // the events may be archived
		return sample.WhyUntestable(nil)
	}
	for _, serial := range serials {
		if why == "" {
			why = whyUntestable(v, serial.String())
		}
	}
	return why
}

// whyUntestable is sample.WhyUntestable for a serial number, or an X.509 or SSH certificate as text.
func whyUntestable(v *state.View, text string) string {
	var raw []byte
	if serial, err := lifecycle.ParseSerial(text); err == nil {
		raw, _ = v.CertificateDER(serial) // a certificate that cannot be read counts as untestable
	} else if block, _ := pem.Decode([]byte(text)); block != nil {
		raw = block.Bytes
	} else if key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(text)); err == nil {
		raw = key.Marshal()
	}
	return sample.WhyUntestable(raw)
}
