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

func TestSlowKeyStoreIsNamedBehindBrokenLink(t *testing.T) {
	w := newSite(t)
	w.sever([]int{w.leader}, []int{2})
	s := w.status(2)
	leader := s.Known.Nodes[w.ids[w.leader]]
	leader.KeyStoreSpeed = health.KeyStoreSpeed{Signature: time.Second, Slow: true}
	s.Known.Nodes[w.ids[w.leader]] = leader
	if got := lines(s); !matches(got, `^keystore_slow node1`) {
		t.Errorf("got %q", got)
	}
}
