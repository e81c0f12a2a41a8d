package transport

import (
	"cmp"
	"time"

	"golang.org/x/time/rate"

	"github.com/chancery-project/chancery/transport/wire"
)

// quotaAddresses is how many addresses can use their whole Quota at the same time.
const quotaAddresses = 4

// Quota limits anonymous requests that consume disk space, per client address and in total. A nil
// Quota allows everything. It is safe for concurrent use.
type Quota struct {
	what      string
	addresses *Buckets
	total     *rate.Limiter
}

// NewQuota returns a quota with a rate per address, or nil if that rate is zero. what is a plural
// for error messages, such as "timestamp requests". now = nil means the wall clock.
func NewQuota(what string, perAddress Rate, now func() time.Time) *Quota {
	if perAddress.PerSecond <= 0 {
		return nil
	}
	perAddress.Burst = cmp.Or(perAddress.Burst, 1)
	return &Quota{what: what, addresses: NewBuckets(perAddress, now),
		total: rate.NewLimiter(rate.Limit(quotaAddresses*perAddress.PerSecond), quotaAddresses*perAddress.Burst)}
}

// Take counts one request from a remote host:port, or returns a RateLimited error. An address that
// is over its own limit does not use up the total.
func (q *Quota) Take(remote string) error {
	var from string
	switch {
	case q == nil:
		return nil
	case q.addresses.Take(AddressOf(remote)) != nil:
		from = "this address"
	case !q.total.AllowN(q.addresses.now(), 1):
		from = "all clients"
	default:
		return nil
	}
	wait := q.addresses.Wait()
	err := wire.Errorf(wire.RateLimited, "too many %s from %s", q.what, from).WithHint("retry in %d s, or raise the limit in the [limits] section of chancery.toml", wait)
	err.After = time.Duration(wait) * time.Second
	return err
}
