package health_test

import (
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
)

func TestSlowKeyStoreIsANoticeWhileRequestsSucceed(t *testing.T) {
	for speed, want := range map[health.KeyStoreSpeed]bool{
		{}:                                   false,
		{Signature: time.Second, Slow: true}: true,
		{Signature: 3 * time.Second, Slow: true, Failing: true}: false,
	} {
		w := newWorld(t)
		w.node2.KeyStoreSpeed = speed
		got := slices.ContainsFunc(w.input().Notices(), func(f health.Finding) bool { return f.Code == "keystore_slow" })
		if got != want {
			t.Errorf("%+v: got a notice %v, want %v", speed, got, want)
		}
	}
}
