package state

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	entries[command.KindRegisterTransportKey] = &entry[*command.RegisterTransportKey]{
		apply: (*tx).registerTransportKey,
		authors: func(x *tx, c *command.RegisterTransportKey) ([]lifecycle.NodeID, Outcome) {
			return x.onlyMember(c.Node)
		},
		nodeBase: func(_ rows, c *command.RegisterTransportKey) rowID { return rowID{TableTransportKeys, string(c.Node)} },
	}
}

// TransportKey returns what a node has last registered, or nil.
func (r rows) TransportKey(node lifecycle.NodeID) *lifecycle.ReusableTransportKey {
	return get[lifecycle.ReusableTransportKey](r.hot, TableTransportKeys, string(node))
}

// UsableTransportKey returns the key for which a new shared version is wrapped without the node's
// help, or nil. A key from an earlier epoch is not usable, because the node may have destroyed it, and
// because it could open the envelopes of versions that the recovery has lost.
func (r rows) UsableTransportKey(node lifecycle.NodeID) *lifecycle.ReusableTransportKey {
	key := r.TransportKey(node)
	if key == nil || len(key.SPKI) == 0 || key.Epoch != r.Cluster().Epoch {
		return nil
	}
	return key
}

func (x *tx) registerTransportKey(c *command.RegisterTransportKey) Outcome {
	n, o := x.findMember(c.Node)
	if !o.OK() {
		return o
	}
	row := lifecycle.ReusableTransportKey{Node: n.ID, Epoch: x.Cluster().Epoch, ID: c.ID, SPKI: c.SPKI, Obstacle: c.Obstacle}
	if old := x.UsableTransportKey(n.ID); old != nil && old.ID == c.ID {
		row.FirstUsedAt = old.FirstUsedAt
	}
	put(x, TableTransportKeys, string(n.ID), &row)
	for _, t := range x.Transfers() {
		if t.Node == n.ID && t.Open() {
			x.assignTransportKey(t)
		}
	}
	return Outcome{Subject: n.Name}
}

// assignTransportKey gives an open transfer its node's reusable transport key, if a node has yet to
// generate the version's key. A client wraps only for a key that the node has signed for that transfer.
func (x *tx) assignTransportKey(old *lifecycle.Transfer) {
	key := x.UsableTransportKey(old.Node)
	if key == nil || old.TransportKey != nil || x.Version(old.Key, old.Version).Shared.SPKI != nil {
		return
	}
	t, hash := *old, sha256.Sum256(key.SPKI)
	t.TransportKey, t.TransportKeyID = key.SPKI, new(key.ID)
	x.putTransfer(t)
	x.record(Leaf{Kind: EventTransferAnnounced, Key: t.Key, Version: t.Version, Node: t.Node, Digest: hex.EncodeToString(hash[:])})
	if key.FirstUsedAt == 0 {
		used := *key
		used.FirstUsedAt = x.now()
		put(x, TableTransportKeys, string(used.Node), &used)
	}
}

// drainedHolders returns intents for the drained signers that can receive a new shared version. Unlike
// a key pair of their own, they could not get it after the drain.
func (x *tx) drainedHolders(key lifecycle.KeyID, s *command.Sharing) (intents []command.Intent) {
	if s.Provenance != lifecycle.Dealt {
		return nil
	}
	for _, n := range x.view().Nodes() {
		drained := n.Signer && n.Trusted() && !n.Signs()
		if !drained || !s.Includes(n.ID) || x.UsableTransportKey(n.ID) == nil {
			continue
		}
		intent := command.Intent{Node: n.ID}
		id := sha256.Sum256([]byte("chancery-drained-holder/1" + string(n.ID) + number(x.Cluster().Epoch) + number(x.index) + string(key)))
		copy(intent.CKAID[:], id[:])
		intents = append(intents, intent)
	}
	return intents
}

// SharingObstacle returns why the signers cannot share a new key of an algorithm, or "". It assumes that
// a node can until the node has reported otherwise. HSMs commonly lack the means to wrap or unwrap
// Ed25519 and ML-DSA keys, so only the software key store counts as able to.
func (v *View) SharingObstacle(alg lifecycle.Algorithm) string {
	for _, n := range v.Nodes() {
		if !n.Signer || !n.Trusted() {
			continue
		}
		needsSoftware := alg == lifecycle.EdDSA || alg.IsMLDSA()
		if needsSoftware && n.Driver != lifecycle.DriverSoft {
			return "the key store of " + n.Name + " cannot share " + string(alg) + " keys"
		}
		if key := v.TransportKey(n.ID); key != nil && key.Obstacle != "" {
			return "the key store of " + n.Name + " cannot share keys: " + key.Obstacle
		}
	}
	return ""
}
