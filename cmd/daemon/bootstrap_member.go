package daemon

import (
	"encoding/pem"
	"net/http"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// serveBootstrap tells a peer with an empty data directory that the cluster exists.
func (d *joinHandler) serveBootstrap(w http.ResponseWriter, r *http.Request) {
	bootstrap.Handler{Secret: d.config.Cluster.readSecret, Status: d.bootstrapStatus, Log: d.log}.ServeHTTP(w, r)
}

func (d *joinHandler) bootstrapStatus(req bootstrap.Request) bootstrap.Status {
	status := bootstrap.Status{State: bootstrap.Joining, NodeName: d.config.NodeName, Address: canonical(d.config.Advertise.Node)}
	v := d.node.View()
	if v.Cluster() == nil || v.Node(d.node.NodeID()) == nil {
		return status // the state may not contain the join tokens yet
	}
	status.State, status.ClusterID = bootstrap.Member, v.Cluster().ID
	status.Invitation = invitation(v, req, d.service.Now())
	for _, n := range v.Nodes() {
		if n.Voter && n.Signs() {
			status.Voters = append(status.Voters, bootstrap.Voter{Address: canonical(n.Addrs.Node), API: n.Addrs.API})
		}
		if !n.Voter && n.Vote == "" && n.Status == lifecycle.Member {
			status.Nonvoters = append(status.Nonvoters, canonical(n.Addrs.Node))
		}
	}
	for _, der := range v.NodeCAs(d.service.Now()) {
		status.CABundle += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	return status
}

// invitation returns the join token that was stored for a peer when the cluster was created, without
// its secret. It returns "" if the peer cannot use that token.
func invitation(v *state.View, req bootstrap.Request, now lifecycle.Instant) string {
	t := v.JoinToken(bootstrap.JoinTokenID(v.Cluster().ID, req.From))
	if t == nil || now > t.ExpiresAt || t.UsedBy != "" && req.Resume != t.ID {
		return ""
	}
	return authority.NewJoinToken(v, authority.JoinSecret{ID: t.ID, ExpiresAt: t.ExpiresAt}).Encode()
}

// canonical returns an advertised address in the form that cluster.peers is compared with.
func canonical(addr string) bootstrap.Address {
	if a, err := bootstrap.ParseAddress(addr); err == nil {
		return a
	}
	return bootstrap.Address(addr) // matches no peer
}
