package daemon

import (
	"context"
	"net/http"
	"time"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/authority/acme/prove"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	acmehttp "github.com/chancery-project/chancery/transport/acme"
	"github.com/chancery-project/chancery/transport/peer"
)

// startACME makes the ACME service and its HTTP handler.
func (d *Daemon) startACME() {
	d.acme = acme.New(acme.Config{Ledger: d.node, Authority: d.service, Issuing: d.issuing, Secrets: d.acmeSecrets, Clock: time.Now, Elapsed: elapsed,
		LimitAccounts: quota("new ACME accounts", d.config.Limits.ACMEAccountsPerHour, time.Hour).Take})
	d.acmeHTTP = acmehttp.New(acmehttp.Config{Service: d.acme, Leading: d.leading, Relay: d.relayACME, PerAddress: rate(d.config.Limits.AnonymousPerSecond), Logger: d.log})
}

// acmeSecrets returns the secrets that the newest state of this node accepts.
func (d *Daemon) acmeSecrets() ([][]byte, error) {
	c := d.node.View().Cluster()
	if c == nil {
		return nil, ledger.ErrStale // a new node that has no state yet
	}
	return d.acmeRing.Accepted(c.ACMESecret, lifecycle.Instant(time.Now().UnixMilli()))
}

func (d *Daemon) leading() bool {
	l := d.node.Leadership()
	return l.Self && l.Ready
}

// relayACME forwards a request unchanged to another node, "" = the leader.
func (d *Daemon) relayACME(ctx context.Context, to lifecycle.NodeID, q acmehttp.Request) (acmehttp.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, prove.Timeout+reportTimeout) // the leader may have to check a name
	defer cancel()
	if to == "" {
		lead := d.node.Leadership()
		if lead.Self || lead.Leader == "" {
			return acmehttp.Answer{}, ledger.ErrNotLeader
		}
		to = lead.Leader
	}
	transport.EnsureRequestID(ctx) // peer.Call sends it
	a, err := peer.Call[acmehttp.Request, acmehttp.Answer](ctx, d.client, to, verbACME, q)
	transport.NoteRelayed(ctx, a.Header, 0)
	return a, err
}

// serveACME registers the handlers for requests that followers forward, and for members that
// ask for the secrets.
func serveACME(s *peer.Server, h *acmehttp.Handler, secrets *keyring.Ring, view func() *state.View) {
	peer.Handle(s, verbACMESecret, func(_ context.Context, from peer.From, _ empty) ([][]byte, error) {
		return secrets.Share(view(), from.Node)
	})
	slow := transport.NewSlowLog(h.Logger)
	peer.Handle(s, verbACME, func(ctx context.Context, from peer.From, q acmehttp.Request) (a acmehttp.Answer, _ error) {
		slow.ServeRelayed(ctx, from.RequestID, func(ctx context.Context) (int, http.Header) {
			a = h.Answer(ctx, q)
			return a.Status, a.Header
		})
		return a, nil
	})
}
