package state

import (
	"bytes"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TableSamples has the signature of each kid's sample; see lifecycle.SampleMessage. Rows never change.
// They are separate from the instances, whose revisions fences and node statements depend on.
const TableSamples Table = "samples"

func init() {
	entries[command.KindRecordSamples] = &entry[*command.RecordSamples]{
		apply:   (*tx).recordSamples,
		class:   classifySamples,
		authors: func(x *tx, c *command.RecordSamples) ([]lifecycle.NodeID, Outcome) { return x.onlyMember(c.Node) },
		nodeBase: func(r rows, c *command.RecordSamples) rowID {
			if r.Cluster().Format < command.Format8 {
				return rowID{}
			}
			return rowID{TableNodes, string(c.Node)}
		},
	}
}

// classifySamples requires the holder's signature, because a false sample would block the real one
// forever. Entries from before format 8 have none.
func classifySamples(x *tx, _ *command.RecordSamples) Class {
	if x.Cluster().Format < command.Format8 {
		return ClassFree
	}
	return ClassNode
}

// MaySignSample reports whether an instance may sign the sample of its kid. It must be published, but
// need not be active. i may be nil.
func (r rows) MaySignSample(i *lifecycle.Instance) bool {
	if i == nil || r.Cluster().Format < command.Format7 || !r.Key(i.Key).Purpose.HasSamples() {
		return false
	}
	v := r.Version(i.Key, i.Version)
	return provable(v, i, r.Node(i.Node)) && v.Revocation == nil && i.Revocation == nil
}

// SameSigners reports in constant time that MaySignSample has the same results in both Views. It can
// return false although it has.
func (v *View) SameSigners(other *View) bool {
	for _, t := range []Table{TableCluster, TableNodes, TableVersions, TableInstances} {
		if !v.hot.table(t).Same(other.hot.table(t)) {
			return false
		}
	}
	return true
}

// SampleMessage returns the message of an instance's sample, and the algorithm that signs it.
func (r rows) SampleMessage(i *lifecycle.Instance) (message []byte, alg lifecycle.Algorithm) {
	k := r.Key(i.Key).ForVersion(i.Version)
	return lifecycle.SampleMessage(k.Purpose, k.Alg, r.VerifierKID(i.KID)), k.Alg
}

// recordSamples skips a kid that has a sample, because the holders of a shared key race, and one that
// has been revoked since it signed. Apply cannot verify ML-DSA, so the leader and the probe verify
// the signatures.
func (x *tx) recordSamples(c *command.RecordSamples) Outcome {
	for _, s := range c.Samples {
		if x.MaySignSample(x.InstanceByKID(s.KID, c.Node)) && x.coldGet(TableSamples, s.KID) == nil {
			x.coldPut(TableSamples, s.KID, s.Signature)
		}
	}
	return Outcome{}
}

// Sample returns the signature of a kid's sample, or nil if it has none.
func (v *View) Sample(kid string) (signature []byte, err error) {
	err = v.cold(func(r Reader) error {
		signature = bytes.Clone(r.Get(TableSamples, kid))
		return nil
	})
	return signature, err
}
