package authority

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A rescue makes a new admin for a cluster whose last admin has lost the credential. Root
// on one voter requests it, and root on enough other voters to form a majority must confirm
// it, so that one stolen machine cannot make an admin. If a rule requires approvals for
// principals, it applies here too.

const (
	rescueWithin = 15 * lifecycle.Minute // from the request to the last confirmation
	maxRescues   = 16                    // open at the same time
)

// RescueAsk requests a rescue, with Name and Cert, or confirms one, with Code only.
type RescueAsk struct {
	Code string `json:"code"`
	Name string `json:"name,omitempty"`
	Cert string `json:"cert,omitempty"` // hex SHA-256 of the new admin's public key
}

// RescueState says how far a rescue has come.
type RescueState struct {
	Name  string   `json:"name"`
	By    []string `json:"by"`    // names of the nodes that have confirmed
	Needs int      `json:"needs"` // number of confirmations needed
	Done  bool     `json:"done"`
}

// RescueCode returns the code that people carry from one machine to the next. It depends on
// the new key, so that nobody confirms another key by mistake.
func RescueCode(clusterID, name, cert string) string {
	sum := sha256.Sum256([]byte("chancery-rescue/1\x00" + clusterID + "\x00" + name + "\x00" + cert))
	text := strings.ToLower(base32.StdEncoding.EncodeToString(sum[:10]))
	return text[:4] + "-" + text[4:8] + "-" + text[8:12] + "-" + text[12:]
}

// rescues are the open rescues of this leader. After a change of the leader they must be
// requested again.
type rescues struct {
	mu   sync.Mutex
	open map[string]*rescue
}

type rescue struct {
	ask RescueAsk
	by  map[lifecycle.NodeID]string // names of the nodes
	at  lifecycle.Instant
}

// Rescue handles the request or confirmation of a node on which root asked for it.
func (p *Peer) Rescue(ctx context.Context, ask RescueAsk) (RescueState, error) {
	n, err := p.admit(ctx, "principal.rescue", p.id)
	if err != nil {
		return RescueState{}, err
	}
	v := p.s.View()
	if !n.Voter || n.Status != lifecycle.Member {
		return RescueState{}, Refuse(state.NotAVoter, "run it on a voter: chancery status", "node %s has no say in this: it does not vote, or is %s", n.Name, n.Status)
	}
	if ask.Cert != "" && ask.Code != RescueCode(v.Cluster().ID, ask.Name, ask.Cert) {
		return RescueState{}, Refuse(state.Invalid, "", "the code is not that of the key")
	}
	if made := v.PrincipalByCert(ask.Cert); ask.Cert != "" && made != nil && made.Name == ask.Name {
		return RescueState{Name: ask.Name, Done: true}, nil
	}
	now, ok := p.s.rescues.confirm(ask, n, p.s.Now())
	if !ok {
		return RescueState{}, Refuse(state.NotFound, "chancery principal rescue --out DIR on another voter says the code, and has to go on running",
			"nobody asks for an admin by the code %.40q", ask.Code)
	}
	out := RescueState{Name: now.Name, Needs: countVoters(v)/2 + 1}
	agreed := p.s.rescues.names(v, ask.Code)
	if out.By = agreed; len(agreed) < out.Needs {
		return out, nil
	}
	_, err = p.s.proposeAs(ctx, "node:"+n.Name, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: now.Name, Kind: lifecycle.Person, Certs: []string{now.Cert},
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	if CodeOf(err) == state.ApprovalRequired {
		return out, Refuse(state.ApprovalRequired, "ask the approvers that the rule names, chancery cluster show, or who may break the glass",
			"a rule asks approvals for principals, and a rescue does not pass it by")
	}
	if err != nil {
		return out, err
	}
	p.s.log.Warn("an admin was made by a rescue", "principal", now.Name, "agreed", strings.Join(agreed, ", "))
	out.Done = true
	return out, nil
}

func countVoters(v *state.View) (n int) {
	for _, m := range v.Nodes() {
		if m.Voter && m.Status != lifecycle.Removed {
			n++
		}
	}
	return n
}

// confirm adds a node's confirmation. It returns false if nobody has requested a rescue
// with this code.
func (r *rescues) confirm(ask RescueAsk, n *lifecycle.Node, now lifecycle.Instant) (RescueAsk, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.open, func(_ string, old *rescue) bool { return now > old.at.Add(rescueWithin) })
	one := r.open[ask.Code]
	if one == nil {
		if ask.Cert == "" || len(r.open) >= maxRescues {
			return ask, false
		}
		if r.open == nil {
			r.open = map[string]*rescue{}
		}
		one = &rescue{ask: ask, by: map[lifecycle.NodeID]string{}, at: now}
		r.open[ask.Code] = one
	}
	one.by[n.ID] = n.Name
	return one.ask, true
}

// names returns the nodes that have confirmed and are still voters outside quarantine.
func (r *rescues) names(v *state.View, code string) (out []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if one := r.open[code]; one != nil {
		for id, name := range one.by {
			if n := v.Node(id); n != nil && n.Voter && n.Status == lifecycle.Member {
				out = append(out, name)
			}
		}
	}
	slices.Sort(out)
	return out
}
