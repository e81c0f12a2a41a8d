//go:build linux && cgo

package main

import (
	"errors"
	"fmt"
	"math"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	fleetKey            = "followed"
	fleetConsumer       = "fleet"
	verifiersPerProcess = 2500 // each may have a connection to all six listeners
	settleTime          = 3 * time.Second
)

// followers are the child processes that run the verifiers.
type followers []*child

// tell sends a command to all processes at once, and merges their reports.
func (fs followers) tell(command followerCommand) (sum followerReport, err error) {
	reports := make([]followerReport, len(fs))
	var group errgroup.Group
	for n, c := range fs {
		group.Go(func() error { return c.askJSON(command, &reports[n]) })
	}
	err = group.Wait()
	for _, r := range reports {
		sum.Distrusted, sum.Dropped = append(sum.Distrusted, r.Distrusted...), sum.Dropped+r.Dropped
		sum.CPU += r.CPU
		sum.Confirmed += r.Confirmed
		sum.Reconnected += r.Reconnected
	}
	return sum, err
}

// followKey starts verifiers that follow one key, measures them while they wait, and calls next.
func (f *fleet) followKey(next func(followers) error) error {
	spec, err := f.registerFleet()
	if err != nil {
		return err
	}
	var fs followers
	for ; spec.First < f.verifiers; spec.First += verifiersPerProcess {
		spec.Count = min(verifiersPerProcess, f.verifiers-spec.First)
		c, err := startJSONChild("followers", spec)
		if err != nil {
			return err
		}
		defer c.stop() //nolint:errcheck // tell reports its failures
		fs = append(fs, c)
	}
	if err := f.waitingMemory(fs); err != nil {
		return err
	}
	return next(fs)
}

// replaceFollowedKey makes every verifier prove a new key.
func (f *fleet) replaceFollowedKey(fs followers) error {
	return f.propagate(fs, "replaced", 1, func() error {
		_, err := f.client.Replace(f.ctx, fleetKey, wire.Replace{Emergency: true, Reason: lifecycle.KeyCompromise})
		return err
	})
}

// revokeFollowedKey measures a revocation, and then makes all verifiers reconnect.
func (f *fleet) revokeFollowedKey(fs followers) error {
	if err := f.propagate(fs, "revoked", 0, func() error {
		_, err := f.client.Revoke(f.ctx, fleetKey, wire.Revoke{Reason: lifecycle.KeyCompromise})
		return err
	}); err != nil {
		return err
	}
	return f.watch(fmt.Sprintf("%d verifiers reconnect", f.verifiers), func() (string, error) {
		start := time.Now()
		r, err := fs.tell(reconnectFollowers)
		return fmt.Sprintf("%d back in %.1f s, %d connections dropped", r.Reconnected, time.Since(start).Seconds(), r.Dropped), err
	})
}

func (f *fleet) registerFleet() (spec followerSpec, err error) {
	// A key on one node has one public key. Proving one for each node would triple the verifiers' work.
	key := wire.CreateKey{Name: fleetKey, Purpose: "artifact", Alg: "ES256", Owner: "bench@example.com", BusinessReason: "measure"}
	key.Custody, key.Node = lifecycle.Singleton, "n2"
	if _, err := f.client.CreateKey(f.ctx, key, client.Wait("active", 30*time.Second)); err != nil {
		return spec, err
	}
	r, err := f.client.RegisterConsumer(f.ctx, wire.RegisterConsumer{Name: fleetConsumer, Owner: "bench@example.com", Expect: f.verifiers, Keys: []string{fleetKey}})
	if err != nil {
		return spec, fmt.Errorf("register the consumer: %w", err)
	}
	e, err := f.client.EnrolConsumer(f.ctx, fleetConsumer, wire.Enrol{EnrolmentToken: r.EnrolmentToken})
	if err != nil {
		return spec, fmt.Errorf("enrol the consumer: %w", err)
	}
	spec = followerSpec{CAFile: f.file("ca.pem"), CacheDir: f.file(""), Token: e.Token, Poll: f.poll}
	for _, c := range f.configs {
		spec.API, spec.Public = append(spec.API, c.Advertise.API), append(spec.Public, c.Advertise.Public)
	}
	return spec, nil
}

// waitingMemory starts the verifiers, and reports how much the nodes have grown.
func (f *fleet) waitingMemory(fs followers) error {
	before, err := f.nodeUsage()
	if err != nil {
		return err
	}
	if _, err := fs.tell(startFollowers); err != nil {
		return err
	}
	time.Sleep(settleTime)
	after, err := f.nodeUsage()
	if err != nil {
		return err
	}
	f.table.atMost("node memory per waiting verifier", (after.megabytes-before.megabytes)*1000/float64(f.verifiers), 64, "KB",
		fmt.Sprintf("all nodes grew from %.0f to %.0f MB", before.megabytes, after.megabytes))
	return nil
}

// nodeUsage is the sum over all nodes.
type nodeUsage struct {
	megabytes float64 // resident and anonymous
	cpu       time.Duration
}

func (f *fleet) nodeUsage() (u nodeUsage, err error) {
	for node := 1; node <= nodes; node++ {
		pid, err := f.pid(node)
		if err != nil {
			return u, err
		}
		_, mib, err := residentMiB(pid)
		if err != nil {
			return u, err
		}
		u.megabytes += mib * (1 << 20) / 1e6
	}
	u.cpu, err = f.cpu()
	return u, err
}

// propagate measures from the start of revoke until the verifiers have removed the old keys, and until
// all have confirmed and proven a trust set with newKIDs keys.
func (f *fleet) propagate(fs followers, what string, newKIDs int, revoke func() error) error {
	time.Sleep(settleTime)
	if _, err := fs.tell(closeAPI); err != nil {
		return err
	}
	time.Sleep(settleTime)
	before, usageErr := f.nodeUsage()
	idle, err := fs.tell(reportOnly)
	if err := errors.Join(usageErr, err); err != nil {
		return err
	}
	var took time.Duration
	var unconfirmed error
	var start time.Time
	confirm := func() error {
		start = time.Now()
		if err := revoke(); err != nil {
			return fmt.Errorf("revoke the key: %w", err)
		}
		unconfirmed = eventually(f.ctx, func() error { return f.checkConfirmed(newKIDs) })
		took = time.Since(start)
		return nil
	}
	reportsBefore, err := f.countReports()
	if err != nil {
		return err
	}
	if err := f.watch("key "+what, func() (string, error) {
		return "while the fleet confirms", f.profileNodes(f.pkiCluster.cluster, what, confirm)
	}); err != nil {
		return err
	}
	after, usageErr := f.nodeUsage()
	r, err := fs.tell(reportOnly)
	if err := errors.Join(usageErr, err); err != nil {
		return err
	}
	delays := make([]float64, len(r.Distrusted))
	for n, at := range r.Distrusted {
		if delays[n] = at.Sub(start).Seconds(); at.Before(start) {
			delays[n] = math.Inf(1)
		}
	}
	f.table.atMost(fmt.Sprintf("key %s: %d verifiers have the trust set, p99", what, f.verifiers), percentile(delays, 99), 3, "s", fmt.Sprintf("median %.2f s; they poll every %v", median(delays), f.poll))
	each := func(cpu time.Duration) float64 { return cpu.Seconds() * 1000 / float64(f.verifiers) }
	note := fmt.Sprintf("CPU per verifier: nodes %.1f ms, its own %.1f ms; %d connections closed; nodes use %.0f MB", each(after.cpu-before.cpu), each(r.CPU-idle.CPU), r.Dropped, after.megabytes)
	if unconfirmed != nil {
		note += "; timed out: " + unconfirmed.Error()
	}
	f.table.atMost(fmt.Sprintf("key %s: all have confirmed", what), took.Seconds(), 30, "s", note)
	return f.repeatedReports(what, reportsBefore, r.Confirmed)
}

// checkConfirmed fails until every verifier has confirmed the current trust set and proven kids keys.
func (f *fleet) checkConfirmed(kids int) error {
	list, err := f.client.Consumers(f.ctx) // omits the instances, so polling it is cheap
	if err != nil {
		return err
	}
	if k := list.Items[0].Keys[0]; k.Confirmed < k.Expect {
		return fmt.Errorf("%d of %d verifiers have confirmed", k.Confirmed, k.Expect)
	}
	con, err := f.client.Consumer(f.ctx, fleetConsumer)
	if err != nil {
		return err
	}
	for _, i := range con.Keys[0].Instances {
		if len(i.Proven) != kids {
			return fmt.Errorf("%s has proven %d of %d keys", i.Instance, len(i.Proven), kids)
		}
	}
	return nil
}
