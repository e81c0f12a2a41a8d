package bootstrap

import (
	"errors"
	"strings"
	"testing"
)

var (
	testPeers  = Peers{"a:1", "b:1", "c:1"}
	errNoRoute = errors.New("no route")
)

func blankResponses() []Response {
	var out []Response
	for _, p := range testPeers {
		out = append(out, Response{Peer: p, Status: Status{State: Blank, NodeName: p.Host(), Address: p, Process: p.Host(),
			Config: Config{Name: "prod", Peers: testPeers, AdminKey: "key"}}})
	}
	return out
}

func setMember(r *Response, cluster, invitation string) {
	r.Status = Status{State: Member, Address: r.Peer, ClusterID: cluster, Invitation: invitation}
}

func TestDecide(t *testing.T) {
	for _, c := range []struct {
		name string
		self int
		edit func(r []Response)
		want Step
		err  string
	}{
		{name: "all blank", want: Step{Create: true}},
		{name: "not the first peer", self: 1, err: "waiting for a:1 to create"},
		{name: "cannot reach itself", edit: func(r []Response) { r[0].Err = errNoRoute }, want: Step{Create: true}},
		{name: "silent peer", edit: func(r []Response) { r[2].Err = errNoRoute }, err: "c:1 (no route)"},
		{name: "two first peers", edit: func(r []Response) { r[0].Status.Process = "other" }, err: "another node responds"},
		{name: "alias of another peer", edit: func(r []Response) { r[2].Status = r[1].Status }, err: "its advertise.node is b:1"},
		{name: "used peer", edit: func(r []Response) { r[1].Status.State = Used }, err: "earlier cluster"},
		{name: "joining peer", edit: func(r []Response) { r[1].Status.State = Joining }, err: "joining"},
		{name: "unknown state", edit: func(r []Response) { r[1].Status.State = "new" }, err: "waiting for b:1"},
		{name: "other order", edit: func(r []Response) { r[1].Status.Config.Peers = Peers{"b:1", "a:1", "c:1"} }, err: "its cluster.peers is b:1,a:1,c:1"},
		{name: "other name", edit: func(r []Response) { r[1].Status.Config.Name = "test" }, err: "cluster.name"},
		{name: "other admin", edit: func(r []Response) { r[1].Status.Config.AdminKey = "other" }, err: "different key"},
		{name: "other kit", edit: func(r []Response) { r[1].Status.Config.Kit = "other" }, err: "its kit.pub differs"},
		{name: "no admin", edit: func(r []Response) { r[1].Status.Config.AdminKey = "" }, err: "no usable cluster.admin_cert"},
		{name: "same node name", edit: func(r []Response) { r[2].Status.NodeName = "a" }, err: `"a" is also the name of a:1`},
		{name: "invited", self: 1, edit: func(r []Response) { setMember(&r[0], "x", "token") }, want: Step{Invitation: "token"}},
		{name: "invited while a peer is silent", self: 1, edit: func(r []Response) { setMember(&r[0], "x", "token"); r[2].Err = errNoRoute }, err: "c:1 (no route)"},
		{name: "lost volume", edit: func(r []Response) { setMember(&r[1], "x", ""); r[2].Err = errNoRoute }, err: ErrNeedsToken.Error()},
		{name: "one member lies", edit: func(r []Response) { setMember(&r[1], "x", "token"); setMember(&r[2], "x", "") }, err: ErrNeedsToken.Error()},
		{name: "invited by another peer than the first", self: 1, edit: func(r []Response) { setMember(&r[2], "x", "token") }, err: "a:1 is not a member"},
		{name: "two clusters", edit: func(r []Response) { setMember(&r[1], "x", "token"); setMember(&r[2], "y", "token") }, err: "different clusters"},
	} {
		t.Run(c.name, func(t *testing.T) {
			responses := blankResponses()
			self := responses[c.self].Status
			if c.edit != nil {
				c.edit(responses)
			}
			got, err := Decide(self, responses)
			if got != c.want || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("got %+v, %v; want %+v, %q", got, err, c.want, c.err)
			}
		})
	}
}

func TestFormedWithDemotedPeer(t *testing.T) {
	responses := blankResponses()
	for i := range responses {
		setMember(&responses[i], "x", "")
		responses[i].Status.Voters = []Voter{{"a:1", "a:2"}, {"b:1", "b:2"}}
		responses[i].Status.Nonvoters = []Address{"c:1"}
	}
	if _, err := Formed(responses); err != nil {
		t.Error(err)
	}
}

func TestFormed(t *testing.T) {
	for want, edit := range map[string]func(r []Response){
		"":                    func([]Response) {},
		"c:1 (no route)":      func(r []Response) { r[2].Err = errNoRoute },
		"c:1 (it is not a":    func(r []Response) { r[0].Status.Voters = r[0].Status.Voters[:2] },
		"b:1 (it is catching": func(r []Response) { r[1].Status.CABundle = "forged" },
		"different clusters":  func(r []Response) { r[1].Status.ClusterID = "y" },
		"b:1 reports: why":    func(r []Response) { r[1].Status = Status{State: Blank, Address: "b:1", Reason: "why"} },
	} {
		responses := blankResponses()
		for i := range responses {
			setMember(&responses[i], "x", "")
			responses[i].Status.CABundle, responses[i].Status.Voters = "bundle", []Voter{{"a:1", "a:2"}, {"b:1", "b:2"}, {"c:1", "c:2"}}
		}
		edit(responses)
		got, err := Formed(responses)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) || (got.CABundle == "bundle") != (want == "") {
			t.Errorf("got %+v, %v; want %q", got, err, want)
		}
	}
}
