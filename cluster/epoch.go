package cluster

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/epoch"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// A recovery splits the history of a cluster. The nodes that were given up may come back with
// the former epoch, and two sides must never sign.
//
// A starting node votes only after it has asked the members that it knows for a newer epoch.
// If one shows a record that an admin of the former epoch has signed, the node stops. Later
// the leader of the new epoch looks for the nodes that were given up. If they have a quorum
// among themselves, the recovery was a mistake, and the new side stops.

// EpochReport is what a node says about its epoch. Only Recovery is a proof.
type EpochReport struct {
	Epoch    uint64              `json:"epoch,omitempty"`
	Quorum   bool                `json:"quorum,omitempty"`   // the node follows a leader that a majority confirms
	Recovery *lifecycle.Recovery `json:"recovery,omitempty"` // for a node that it gave up
}

var (
	errFormerEpoch = errors.New("the cluster was recovered without this node")
	errOldMajority = errors.New("the nodes that this recovery gave up are running, and have a quorum of their own")
)

const (
	epochTimeout = time.Second // of the questions before the first vote
	epochEvery   = 20          // renewals of the read point between two looks for the nodes that were given up
)

// EpochStatement is the text that an admin signs to begin an epoch. It does not describe the whole
// entry, so signed_changes=required does not accept it; see Survivor.Sign.
func EpochStatement(v *state.View, last uint64, gone []lifecycle.NodeID, at time.Time) string {
	begin := &command.BeginEpoch{Epoch: v.Cluster().Epoch + 1, Base: last, Gone: gone}
	return begin.StatementFor(v.Cluster().ID, "", at.UTC().Format(time.RFC3339))
}

// Sign adds the statement and an admin's signature to begin, and returns the name of that admin.
// It must be called again after begin has changed.
func (s *Survivor) Sign(begin *command.BeginEpoch, key crypto.Signer, now time.Time) (admin string, err error) {
	begin.Statement = begin.StatementFor(s.View.Cluster().ID, s.ID, now.UTC().Format(time.RFC3339))
	admin, begin.SPKI, begin.Signature, err = SignEpoch(s.View, key, begin.Statement)
	return admin, err
}

func goneLine(id lifecycle.NodeID) string { return "gone: " + string(id) }

// SignEpoch signs the statement with the private key of an admin's client certificate. It
// returns the name of that admin.
func SignEpoch(v *state.View, key crypto.Signer, statement string) (admin string, spki, signature []byte, err error) {
	if spki, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
		return "", nil, nil, fmt.Errorf("encode the public key: %w", err)
	}
	if v.Cluster().Settings.RequiresSignatures() {
		if signature, err = sshsign.SignWith(key, command.EpochNamespace, []byte(statement)); err == nil {
			admin, err = v.EpochSigner(statement, spki, signature)
		}
		if err != nil {
			return "", nil, nil, fmt.Errorf("signed_changes=required needs an admin's ECDSA P-256 or Ed25519 key: %w", err)
		}
		return admin, spki, signature, nil
	}
	if admin, err = epoch.Admin(v, spki); err != nil {
		return "", nil, nil, err
	}
	input, hash := sha256.Sum256([]byte(statement)), crypto.SHA256
	message := input[:]
	if _, is := key.Public().(ed25519.PublicKey); is {
		message, hash = []byte(statement), 0
	}
	signature, err = key.Sign(rand.Reader, message, hash)
	if err != nil {
		return "", nil, nil, fmt.Errorf("sign the statement of the new epoch: %w", err)
	}
	return admin, spki, signature, nil
}

// checkEpoch verifies by this node's state that a newer epoch began without it.
func (n *Node) checkEpoch(v *state.View, r *lifecycle.Recovery) error {
	c := v.Cluster()
	if c == nil || r == nil || r.Epoch <= c.Epoch {
		return errors.New("no newer epoch")
	}
	if !slices.Contains(strings.Split(r.Statement, "\n"), goneLine(n.ID)) {
		return errors.New("the statement is about something else")
	}
	return epoch.Verify(v, r.Epoch, r)
}

// epochReport is the answer to a node that knows itself as a member.
func (n *Node) epochReport(about lifecycle.NodeID) EpochReport {
	v := n.View()
	c := v.Cluster()
	if c == nil || v.Node(about) == nil {
		return EpochReport{}
	}
	p := n.freshest.Load()
	r := EpochReport{Epoch: c.Epoch, Quorum: p != nil && n.Elapsed()-p.begun < statusWithin}
	if c.Recovery != nil && slices.Contains(c.Recovery.Gone, about) {
		r.Recovery = c.Recovery
	}
	return r
}

// epochs knows whether the question for a newer epoch was asked.
type epochs struct{ asked atomic.Bool }

// keepEpoch asks for a newer epoch before this node votes. In a recovered cluster its leader
// then looks for the other side again and again.
func (n *Node) keepEpoch(ctx context.Context) {
	n.askEpochs(ctx, n.knownVoters(), n.stopIfFormer)
	n.epochs.asked.Store(true)
	for range clock.Every(ctx, epochEvery*n.RefreshEvery) {
		c := n.View().Cluster()
		if c == nil || c.Recovery == nil || !n.Leadership().Self {
			continue
		}
		gone := map[lifecycle.NodeID]string{}
		for _, id := range c.Recovery.Gone {
			if row := n.View().Node(id); row != nil && row.Status != lifecycle.Removed {
				gone[id] = row.Name
			}
		}
		n.stopIfOldMajority(ctx, c, gone)
	}
}

// stopIfOldMajority stops this node if the nodes that were given up have a quorum. At least
// two must say so, because the leader of a quorum has a follower, and a single node may be
// compromised.
func (n *Node) stopIfOldMajority(ctx context.Context, c *lifecycle.Cluster, gone map[lifecycle.NodeID]string) {
	var (
		mu   sync.Mutex // protects said
		said []string
	)
	n.askEpochs(ctx, gone, func(name string, r EpochReport) {
		if r.Epoch != 0 && r.Epoch < c.Epoch && r.Quorum {
			mu.Lock()
			defer mu.Unlock()
			said = append(said, name)
		}
	})
	if len(said) < 2 {
		return
	}
	slices.Sort(said)
	n.Fatal(fmt.Errorf("%w: %s follow a leader of an earlier epoch. This node stops, because two sides must not sign. Decide which one is right: "+
		"stop the others for good and start this node again, or give up what this node did since and run here: chancery node rebuild", errOldMajority, strings.Join(said, " and ")))
}

// stopIfFormer stops this node if a newer epoch began without it.
func (n *Node) stopIfFormer(name string, r EpochReport) {
	if r.Recovery == nil {
		return
	}
	v := n.View()
	if c := v.Cluster(); c == nil || r.Recovery.Epoch <= c.Epoch {
		return
	}
	if err := n.checkEpoch(v, r.Recovery); err != nil {
		n.Logger.Warn("a node speaks of a newer epoch and does not prove it", "node", name, "err", err)
		return
	}
	n.Fatal(fmt.Errorf("%w: epoch %d began at %s, says %s. Run here: chancery node rebuild; then, as an admin: chancery node quarantine NAME --release, and chancery node promote NAME",
		errFormerEpoch, r.Recovery.Epoch, r.Recovery.Began.At, name))
}

// askEpochs asks nodes for their epoch at the same time.
func (n *Node) askEpochs(ctx context.Context, ask map[lifecycle.NodeID]string, handle func(name string, r EpochReport)) {
	ctx, cancel := context.WithTimeout(ctx, epochTimeout)
	defer cancel()
	var asked sync.WaitGroup
	for id, name := range ask {
		asked.Go(func() {
			if s, err := n.removalStatus(ctx, id); err == nil { // else it is down
				handle(name, s.EpochReport)
			}
		})
	}
	asked.Wait()
}
