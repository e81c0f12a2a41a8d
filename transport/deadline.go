package transport

import (
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// ChainDeadline converts d, which may be nil, to its wire form.
func ChainDeadline(d *health.Deadline, now lifecycle.Instant) *wire.ChainDeadline {
	if d == nil {
		return nil
	}
	return &wire.ChainDeadline{At: wire.Time(d.At), Passed: now >= d.At, Cause: string(d.Cause), Detail: d.String(), OriginalChain: d.Original}
}
