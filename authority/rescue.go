package authority

import (
	"context"
	"crypto"
	"crypto/sha256"
	"encoding/base32"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// A rescue makes a new admin for a cluster whose last admin has lost the credential. Root
// on one voter requests it, and root on enough other voters to form a majority must confirm
// it, so that one stolen machine cannot make an admin. If a rule requires approvals for
// principals, it applies here too.

const (
	rescueWithin = command.RescueTTL // from the request to the last confirmation
	maxRescues   = 16                // open at the same time
)

// RescueAsk requests a rescue, with Name and Cert, or confirms one, with Code only.
type RescueAsk struct {
	Code string `json:"code"`
	Name string `json:"name,omitempty"`
	Cert string `json:"cert,omitempty"` // hex SHA-256 of the new admin's public key

	// Signature is the node's signature over the statement of RescueState.Unsigned. From Format 5 on.
	Signature []byte `json:"signature,omitempty"`
}

// RescueState says how far a rescue has come.
type RescueState struct {
	Name  string   `json:"name"`
	By    []string `json:"by"`    // names of the nodes that have confirmed
	Needs int      `json:"needs"` // number of confirmations needed
	Done  bool     `json:"done"`

	// Unsigned is set under signed_changes=required until the node has signed this rescue. Its
	// confirmation counts only then; see SignRescue.
	Unsigned *command.Rescue `json:"unsigned,omitempty"`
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
	command.Rescue
	by map[lifecycle.NodeID][]byte // the nodes that confirmed, with their signatures if any
}

// SignRescue signs the rescue that the leader described, if it is the one whose code root entered
// on this node.
func SignRescue(key crypto.Signer, v *state.View, code string, r command.Rescue, now lifecycle.Instant) ([]byte, error) {
	if code != RescueCode(v.Cluster().ID, r.Name, r.Cert) {
		return nil, Refuse(state.Invalid, "chancery status", "the leader sent an admin or key that does not match the code, so it may be compromised")
	}
	if r.At > max(now, v.Clock()).Add(rescueWithin) {
		return nil, Refuse(state.Invalid, "check the clocks: chancery status", "the leader says that the rescue started at %s, which is in the future", r.At)
	}
	return sshsign.SignWith(key, command.NodeNamespace, r.Statement(v.Cluster()))
}

// Rescue handles the request or confirmation of a node on which root asked for it.
func (p *Peer) Rescue(ctx context.Context, ask RescueAsk) (out RescueState, err error) {
	for range maxPlans {
		if out, err = p.tryRescue(ctx, ask); CodeOf(err) != state.Conflict {
			break
		}
	}
	return out, err
}

// tryRescue counts the confirmations once. It fails with a Conflict if a node or the
// settings change before the admin is created.
func (p *Peer) tryRescue(ctx context.Context, ask RescueAsk) (RescueState, error) {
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
	open, ok := p.s.rescues.confirm(v.Cluster(), ask, n.ID, max(p.s.Now(), v.Clock()))
	if !ok {
		return RescueState{}, Refuse(state.NotFound, "chancery principal rescue --out DIR on another voter says the code, and has to go on running",
			"nobody asks for an admin by the code %.40q", ask.Code)
	}
	out := RescueState{Name: open.Name, Needs: len(v.Voters())/2 + 1}
	agreed, signatures := open.confirmations(v)
	if out.By = agreed; !slices.Contains(agreed, n.Name) {
		out.Unsigned = &open.Rescue
	}
	if len(agreed) < out.Needs {
		return out, nil
	}
	cmd := p.s.commandOf("node:"+n.Name, open.Command())
	if len(signatures) > 0 {
		cmd.Header.At, cmd.Header.Signatures = open.At, signatures
	}
	err = p.s.proposeForVoters(ctx, v, cmd)
	if CodeOf(err) == state.ApprovalRequired {
		return out, Refuse(state.ApprovalRequired, "ask the approvers that the rule names, chancery cluster show, or who may break the glass",
			"a rule asks approvals for principals, and a rescue does not pass it by")
	}
	if err != nil {
		return out, err
	}
	p.s.log.Warn("an admin was made by a rescue", "principal", open.Name, "agreed", strings.Join(agreed, ", "))
	out.Done = true
	return out, nil
}

// confirm adds a node's confirmation and returns a copy of the rescue. It returns false if no node
// has requested a rescue with this code.
func (r *rescues) confirm(c *lifecycle.Cluster, ask RescueAsk, node lifecycle.NodeID, now lifecycle.Instant) (rescue, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.open, func(_ string, old *rescue) bool { return now > old.At.Add(rescueWithin) })
	one := r.open[ask.Code]
	if one == nil {
		if ask.Cert == "" || len(r.open) >= maxRescues {
			return rescue{}, false
		}
		if r.open == nil {
			r.open = map[string]*rescue{}
		}
		one = &rescue{Rescue: command.Rescue{Name: ask.Name, Cert: ask.Cert, At: now}, by: map[lifecycle.NodeID][]byte{}}
		r.open[ask.Code] = one
	}
	if key, err := sshsig.Signer(command.NodeNamespace, one.Statement(c), ask.Signature); err == nil && lifecycle.NodeID(key.SPKIHash()) == node {
		one.by[node] = ask.Signature
	} else if _, confirmed := one.by[node]; !confirmed {
		one.by[node] = nil
	}
	return rescue{Rescue: one.Rescue, by: maps.Clone(one.by)}, true
}

// confirmations returns the names and signatures of the nodes that have confirmed and are still
// voters outside quarantine. Under signed_changes=required only signed confirmations count.
func (r *rescue) confirmations(v *state.View) (names []string, signatures [][]byte) {
	required := v.Cluster().Settings.RequiresSignatures()
	for _, n := range v.Voters() {
		signature, confirmed := r.by[n.ID]
		if !confirmed || n.Status != lifecycle.Member || required && signature == nil {
			continue
		}
		names = append(names, n.Name)
		if required {
			signatures = append(signatures, signature)
		}
	}
	slices.Sort(names)
	return names, signatures
}
