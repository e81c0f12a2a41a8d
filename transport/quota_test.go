package transport

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestQuota(t *testing.T) {
	now := time.Unix(1e9, 0)
	q := NewQuota("requests", Rate{PerSecond: 0.1, Burst: 2}, func() time.Time { return now })
	take := func(remote, want string) {
		t.Helper()
		switch err := q.Take(remote); {
		case (err == nil) != (want == ""):
			t.Fatalf("%s: got %v, want %q", remote, err, want)
		case err != nil && (!strings.Contains(err.Error(), want) || RetryAfter(Failure(err)) != 10):
			t.Fatalf("%s: got %v after %d s, want %q after 10 s", remote, err, RetryAfter(Failure(err)), want)
		}
	}
	take("[2001:db8::1]:1", "")
	take("[2001:db8::2]:2", "")
	for range 100 {
		take("[2001:db8::3]:3", "this address")
	}
	for i := range 6 {
		take(fmt.Sprintf("192.0.2.%d:1", i), "")
	}
	take("192.0.2.100:1", "all clients")
	now = now.Add(10 * time.Second)
	take("[2001:db8::1]:1", "")

	q = NewQuota("requests", Rate{}, nil)
	take("192.0.2.1:1", "")
}

func TestQuotaMemoryIsBounded(t *testing.T) {
	q := NewQuota("requests", Rate{PerSecond: 0.001, Burst: 1000}, func() time.Time { return time.Unix(1e9, 0) })
	allowed := 0
	for i := range 2 * maxBuckets {
		if q.Take(fmt.Sprintf("10.%d.%d.%d:1", i>>16, i>>8&255, i&255)) == nil {
			allowed++
		}
	}
	if n := q.addresses.count.Load(); n > maxBuckets || allowed != quotaAddresses*1000 {
		t.Errorf("%d addresses are tracked, and %d requests were allowed", n, allowed)
	}
}
