package bootstrap

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrNeedsToken is returned by Decide when the cluster exists and will not admit this node with the
// shared secret.
var ErrNeedsToken = errors.New("the cluster already exists")

// Step is what a blank node does next: it creates the cluster, or joins it with an invitation.
type Step struct {
	Create     bool
	Invitation string
}

// Decide returns the next step of a blank node, given its own status and the responses of all
// peers. An error says why the node must wait.
func Decide(self Status, responses []Response) (Step, error) {
	others, err := withoutSelf(self, responses)
	if err != nil {
		return Step{}, err
	}
	members := inState(others, Member)
	if err := checkOneCluster(members); err != nil {
		return Step{}, err
	}
	if slices.ContainsFunc(members, func(r Response) bool { return r.Status.Invitation == "" }) {
		return Step{}, ErrNeedsToken
	}
	if err := checkEach(others, checkResponded); err != nil {
		return Step{}, err
	}
	first := self.Config.Peers[0]
	if len(members) > 0 {
		// Only the first peer creates a cluster, so no other can lead the blank nodes into its own.
		i := slices.IndexFunc(members, func(r Response) bool { return r.Peer == first })
		if i < 0 {
			return Step{}, fmt.Errorf("%w, but %s is not a member of it", ErrNeedsToken, first)
		}
		return Step{Invitation: members[i].Status.Invitation}, nil
	}
	names := map[string]Address{self.NodeName: self.Address}
	if err := checkEach(others, func(r Response) error { return checkBlank(self.Config, r, names) }); err != nil {
		return Step{}, err
	}
	if first != self.Address {
		return Step{}, fmt.Errorf("waiting for %s to create the cluster", first)
	}
	return Step{Create: true}, nil
}

// withoutSelf drops the response from the node's own address. It fails if another process sent it,
// because two machines could otherwise both act as the first peer. No response is fine: behind NAT,
// a node may be unable to reach itself.
func withoutSelf(self Status, responses []Response) (others []Response, err error) {
	for _, r := range responses {
		switch {
		case r.Peer != self.Address:
			others = append(others, r)
		case errors.Is(r.Err, ErrWrongSecret), r.Err == nil && r.Status.Process != self.Process:
			return nil, fmt.Errorf("another node responds at this node's address %s: correct advertise.node, or stop the other node", self.Address)
		}
	}
	return others, nil
}

func inState(responses []Response, s State) []Response {
	return slices.DeleteFunc(slices.Clone(responses), func(r Response) bool { return r.Err != nil || r.Status.State != s })
}

func checkOneCluster(members []Response) error {
	for _, r := range members {
		if r.Status.ClusterID != members[0].Status.ClusterID {
			return fmt.Errorf("%s and %s belong to different clusters: correct cluster.peers", members[0].Peer, r.Peer)
		}
	}
	return nil
}

// checkEach returns one error for all the peers that fail a check.
func checkEach(responses []Response, check func(Response) error) error {
	var problems []string
	for _, r := range responses {
		if err := check(r); err != nil {
			problems = append(problems, fmt.Sprintf("%s (%v)", r.Peer, err))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New("waiting for " + strings.Join(problems, " and "))
}

func checkResponded(r Response) error {
	if r.Err == nil && r.Status.Address != r.Peer {
		return fmt.Errorf("its advertise.node is %s, which must be the same as in cluster.peers", r.Status.Address)
	}
	return r.Err
}

// checkBlank checks that a peer can be part of a new cluster, and adds it to names.
func checkBlank(want Config, r Response, names map[string]Address) error {
	got := r.Status.Config
	other, duplicate := names[r.Status.NodeName]
	names[r.Status.NodeName] = r.Peer
	switch {
	case r.Status.State == Used:
		return errors.New("it has keys or data of an earlier cluster; see its log")
	case r.Status.State != Blank:
		return errors.New("it is joining a cluster")
	case !slices.Equal(got.Peers, want.Peers):
		return fmt.Errorf("its cluster.peers is %s; the list and its order must be the same on all nodes", got.Peers)
	case got.Name != want.Name:
		return fmt.Errorf("its cluster.name is %q, not %q", got.Name, want.Name)
	case got.AdminKey == "":
		return errors.New("it has no usable cluster.admin_cert, or an invalid kit.pub; see its log")
	case got.AdminKey != want.AdminKey:
		return errors.New("its cluster.admin_cert contains a different key")
	case got.Kit != want.Kit:
		return errors.New("its kit.pub differs from this node's, or only one of them has that file: install the same node directory on all nodes")
	case duplicate:
		return fmt.Errorf("its node_name %q is also the name of %s", r.Status.NodeName, other)
	}
	return nil
}

// Formed returns the status of the cluster once every peer is a voter or has been demoted, and all of
// them report the same CA bundle. An error says what is missing.
func Formed(responses []Response) (Status, error) {
	err := checkEach(responses, func(r Response) error {
		switch err := checkResponded(r); {
		case err != nil:
			return err
		case r.Status.State == Used:
			return errors.New(r.Status.Reason)
		}
		return nil
	})
	if err != nil {
		return Status{}, err
	}
	for _, r := range responses {
		if r.Status.State != Member && r.Status.Reason != "" {
			return Status{}, fmt.Errorf("%s reports: %s", r.Peer, r.Status.Reason)
		}
	}
	if err := checkOneCluster(inState(responses, Member)); err != nil {
		return Status{}, err
	}
	first := responses[0].Status
	err = checkEach(responses, func(r Response) error {
		votes := slices.ContainsFunc(first.Voters, func(v Voter) bool { return v.Address == r.Peer })
		if !votes && !slices.Contains(first.Nonvoters, r.Peer) {
			return errors.New("it is not a voter yet")
		}
		if r.Status.State != Member || r.Status.CABundle != first.CABundle || !slices.Equal(r.Status.Voters, first.Voters) {
			return errors.New("it is catching up")
		}
		return nil
	})
	if err != nil {
		return Status{}, err
	}
	return first, nil
}
