package daemon

import (
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/state"
)

// waitForReleases runs after this node has applied an entry that ends a right, and before it
// confirms that to the leader. It drops cached answers and waits for release checks that use
// an older state.
func (d *Daemon) waitForReleases(v *state.View) {
	d.caches.Drop()
	if s := d.releasing.Load(); s != nil {
		s.WaitForReleases(v)
	}
}

// whyNoLease returns why this node must not hold a lease, as far as the cluster does not
// know it.
func (d *Daemon) whyNoLease() string {
	if d.releasing.Load() == nil {
		return "it is starting"
	}
	if why := sealedWhole(d.seals); why != "" {
		return why
	}
	checked := d.provision.StoreChecked() // first, so that State includes the result of that check
	switch s := d.provision.State(); {
	case s.Wiped:
		return "its partition of the key store is empty, and should not be: put the device back that holds its keys"
	case !checked:
		return strings.TrimSuffix("it has not checked its key pairs since it started: "+s.Err, ": ")
	}
	if leaf := d.cert.Leaf(); time.Now().After(leaf.NotAfter) {
		return fmt.Sprintf("its node certificate expired at %s", leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	return ""
}

// token identifies the partition and device of a key store.
type token struct{ label, serial string }

// keyStoreHolds reports whether the key store works and is still the same device. Keys with
// the same names in another device are other keys.
func (d *Daemon) keyStoreHolds() (ok bool, why string) {
	h := d.store.Health()
	if !h.OK {
		return false, h.Why
	}
	now := token{h.Token, h.Serial}
	if !d.token.CompareAndSwap(nil, &now) {
		if was := *d.token.Load(); was != now {
			return false, fmt.Sprintf("it is token %q %s now and was %q %s; put that one back, or start the node again", now.label, now.serial, was.label, was.serial)
		}
	}
	return true, ""
}
