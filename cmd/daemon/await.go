package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/remote"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Limits of the pause between two attempts to start.
const (
	firstStartPause = 250 * time.Millisecond
	maxStartPause   = 10 * time.Second
)

// awaitDependency calls try until it succeeds or fails permanently. try returns a reason if the
// failure may pass. The reason goes to the log, the service manager and the health checks. wake ends
// the pause between two calls.
//
// The node waits inside the process, because a service manager gives up after a few failed
// starts, and a network HSM can boot more slowly than all nodes.
func (c *Config) awaitDependency(ctx context.Context, log *slog.Logger, try func() (reason string, err error), wake ...<-chan struct{}) error {
	reason, err := try()
	if reason == "" {
		return err
	}
	var shown atomic.Pointer[string]
	shown.Store(new(reason))
	listeners, err := c.listenWhileWaiting(ctx, log, nil, func() string { return *shown.Load() })
	if err != nil {
		return err
	}
	defer listeners.closeOrWarn()
	notify(log, "READY=1") // ends systemd's start timeout
	defer notify(log, "STATUS=")
	for pause := firstStartPause; reason != ""; pause = min(2*pause, maxStartPause) {
		if last := shown.Swap(new(reason)); *last != reason || pause == firstStartPause {
			log.Warn("this node cannot start yet", "reason", reason)
			notify(log, "STATUS="+userinput.Line(reason))
		}
		if background.Wait(ctx, pause, wake...); ctx.Err() != nil {
			return ctx.Err()
		}
		reason, err = try()
	}
	return err
}

// awaitKeyStore opens the key store and calls use, and repeats whichever finds it unavailable. It
// opens the store only once, because the store limits how often a token is offered the PIN.
func (c *Config) awaitKeyStore(ctx context.Context, log *slog.Logger, open func(openRemote) (hsm.KeyStore, error), use func(hsm.KeyStore) error) (ks hsm.KeyStore, err error) {
	err = c.awaitDependency(ctx, log, func() (reason string, err error) {
		if ks == nil {
			opened, err := open(remote.OpenLater)
			if err != nil {
				return keyStoreReason(err), fmt.Errorf("open the key store: %w", err)
			}
			ks = opened
		}
		err = use(ks)
		return keyStoreReason(err), err
	})
	if err != nil && ks != nil {
		return nil, errors.Join(err, ks.Close())
	}
	return ks, err
}

// keyStoreReason describes an error that waiting can fix, and returns "" for any other.
func keyStoreReason(err error) string {
	if errors.Is(err, hsm.ErrLocked) || !errors.Is(err, hsm.ErrUnavailable) && !errors.Is(err, hsm.ErrBusy) {
		return ""
	}
	if e, ok := errors.AsType[*identityError](err); ok {
		err = e.cause // the advice is for a node that has given up
	}
	return "waiting for the key store: " + err.Error()
}

// showStatus keeps the service manager's status line up to date while the node runs.
func (d *Daemon) showStatus(ctx context.Context) {
	for shown := ""; ctx.Err() == nil; background.Wait(ctx, time.Second) {
		status := ""
		if h := d.store.Health(); !h.OK {
			status = "not signing, because the key store fails: " + h.Why
		} else if why := d.node.Probation(); why != "" {
			status = "not voting: " + why
		}
		if status != shown {
			shown = status
			notify(d.log, "STATUS="+userinput.Line(status))
		}
	}
}
