package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// passingProbes responds with 200 to the listed values of "for", and with 503 to all others.
// Like the API, it rejects a parameter with an empty value.
type passingProbes []string

func (p passingProbes) RoundTrip(r *http.Request) (*http.Response, error) {
	if q := r.URL.Query(); q.Has("for") && q.Get("for") == "" {
		return &http.Response{StatusCode: http.StatusBadRequest, Body: http.NoBody}, nil
	}
	if slices.Contains(p, r.URL.Query().Get("for")) {
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
	}
	return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: http.NoBody}, nil
}

func TestTrafficCheckFailsOnlyIfAnotherNodeIsBetter(t *testing.T) {
	l := ledgertest.New(t)
	nodes := ledgertest.GenesisIn(t, l, command.MaxFormat, "n1", "node2")
	signer, limited := nodes[0], nodes[1]
	l.Must(t, &command.SetNodeStatus{ID: limited, Status: lifecycle.Quarantined, Reason: "test"})
	for _, c := range []struct {
		name  string
		self  lifecycle.NodeID
		peers passingProbes
		fails bool
	}{
		{"signer", signer, passingProbes{"", "sign"}, false},
		{"the signer is ready", limited, passingProbes{"", "sign"}, true},
		{"the signer has no lease", limited, passingProbes{""}, false},
		{"the signer is not ready", limited, passingProbes{"sign"}, false},
	} {
		check := trafficCheck{self: c.self, view: l.View, peers: c.peers}
		if err := check.check(); (err != nil) != c.fails {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}

// peerProbes responds to /readyz with the status that it returns for the values of "for".
type peerProbes func(values []string) int

func (p peerProbes) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: p(r.URL.Query()["for"]), Body: http.NoBody}, nil
}

func TestImpairedNodeStepsBackOnlyForAHealthyOne(t *testing.T) {
	l := ledgertest.New(t)
	self := ledgertest.GenesisIn(t, l, command.MaxFormat, "n1", "node2")[0]
	statusIf := func(value string, status int) peerProbes {
		return func(values []string) int {
			if slices.Contains(values, value) {
				return status
			}
			return http.StatusOK
		}
	}
	healthy, slow := statusIf("healthy", http.StatusOK), errors.New("slow")
	for _, c := range []struct {
		name  string
		own   error
		peer  peerProbes
		fails bool
	}{
		{"both are healthy", nil, healthy, false},
		{"the peer is healthy", slow, healthy, true},
		{"the peer is slow too", slow, statusIf("healthy", http.StatusServiceUnavailable), false},
		{"the peer has no lease", slow, statusIf("sign", http.StatusServiceUnavailable), false},
	} {
		check := trafficCheck{self: self, view: l.View, peers: c.peer, impaired: func() error { return c.own }}
		if err := check.check(); (err != nil) != c.fails {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}

func TestNodeThatMayNotSignStepsBackForASlowSigner(t *testing.T) {
	l := ledgertest.New(t)
	self := ledgertest.GenesisIn(t, l, command.MaxFormat, "n1", "node2")[1]
	l.Must(t, &command.SetNodeStatus{ID: self, Status: lifecycle.Quarantined, Reason: "test"})
	check := trafficCheck{self: self, view: l.View, peers: peerProbes(func(values []string) int {
		if slices.Contains(values, "healthy") {
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	})}
	if check.check() == nil {
		t.Error("the node stays in the pool")
	}
}

func TestNodesNeverStepBackForEachOther(t *testing.T) {
	l := ledgertest.New(t)
	self := ledgertest.GenesisIn(t, l, command.MaxFormat, "n1", "node2")[0]
	var peerStatus atomic.Int64
	peerStatus.Store(http.StatusOK)
	check := trafficCheck{self: self, view: l.View, impaired: func() error { return errors.New("slow") },
		peers: peerProbes(func([]string) int { return int(peerStatus.Load()) })}
	if check.check() == nil {
		t.Fatal("the node does not step back for a healthy peer")
	}
	// The peer becomes slow, and its probe finds this node healthy for a moment.
	peerStatus.Store(http.StatusServiceUnavailable)
	check.discardSearch()
	if err := check.check(); err != nil {
		t.Errorf("the node still steps back: %v", err)
	}
}

// nodeCondition is what decides the readiness of one node.
type nodeCondition struct {
	name     string
	keyStore signing.Speed
	disk     cluster.DiskReport
	leader   lifecycle.NodeID
	noLease  error
	works    bool
}

func (c nodeCondition) unhealthy() error { return whyUnhealthy(c.keyStore, c.disk, c.leader) }

// conditionProbes responds to /readyz for the node at each API address.
type conditionProbes map[string]nodeCondition

func (p conditionProbes) RoundTrip(r *http.Request) (*http.Response, error) {
	c, values, status := p[r.URL.Host], r.URL.Query()["for"], http.StatusOK
	if (slices.Contains(values, "sign") && c.noLease != nil) || (slices.Contains(values, "healthy") && c.unhealthy() != nil) {
		status = http.StatusServiceUnavailable
	}
	return &http.Response{StatusCode: status, Body: http.NoBody}, nil
}

func TestTrafficPoolInEveryMixOfFaults(t *testing.T) {
	l := ledgertest.New(t)
	ids := ledgertest.GenesisIn(t, l, command.MaxFormat, "n1", "node2", "node3")
	for i, id := range ids {
		addrs := l.View().Node(id).Addrs
		addrs.API = fmt.Sprintf("127.0.0.%d:7401", i+1)
		l.Must(t, &command.UpdateNode{ID: id, Addrs: addrs, MaxFormat: command.MaxFormat})
	}
	leader := ids[0]
	conditions := []nodeCondition{
		{name: "healthy", leader: leader, works: true},
		{name: "merely slow", leader: leader, keyStore: signing.Speed{Slow: true}, disk: cluster.DiskReport{Slow: true}, works: true},
		{name: "failing key store", leader: leader, keyStore: signing.Speed{Slow: true, Failing: true}},
		{name: "failing disk", leader: leader, disk: cluster.DiskReport{Slow: true, Failing: true}},
		{name: "no leader"},
		{name: "no lease", leader: leader, noLease: errors.New("no lease")},
	}
	n := len(conditions)
	for i := range n * n * n {
		mix := []nodeCondition{conditions[i%n], conditions[i/n%n], conditions[i/n/n]}
		peers := conditionProbes{}
		for at, id := range ids {
			peers[l.View().Node(id).Addrs.API] = mix[at]
		}
		anyWorks := slices.ContainsFunc(mix, func(c nodeCondition) bool { return c.works })
		for at, own := range mix {
			check := trafficCheck{self: ids[at], view: l.View, peers: peers, impaired: func() error { return cmp.Or(own.unhealthy(), own.noLease) }}
			if err := check.check(); (err != nil) != (anyWorks && !own.works) {
				t.Errorf("node %d of %s, %s, %s: got %v", at+1, mix[0].name, mix[1].name, mix[2].name, err)
			}
		}
	}
}
