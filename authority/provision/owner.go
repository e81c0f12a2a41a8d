package provision

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// The leader chooses every CKA_ID. A faulty one could choose that of another object, to have this
// node bind it to the wrong key or erase it. So while changes must be signed, a node uses an object
// whose public key it has not bound only if the label, which the node wrote itself, matches.

func distrustsLeader(view *state.View) bool { return view.Cluster().Settings.RequiresSignatures() }

// labelOf returns the label of a version's key pairs.
func labelOf(key lifecycle.KeyID, version uint64) string { return fmt.Sprintf("%s/%d", key, version) }

// checkOwner returns an error that wraps hsm.ErrExists if an object was created for another version.
func checkOwner(view *state.View, o hsm.Object, key lifecycle.KeyID, version uint64) error {
	if distrustsLeader(view) && o.Label != labelOf(key, version) {
		return fmt.Errorf("CKA_ID %s belongs to the key pair %q, not to %s: %w", o.ID, o.Label, labelOf(key, version), hsm.ErrExists)
	}
	return nil
}

// generationNote records the epoch in which this node generated a key pair. It is written only if
// the label is ambiguous: after a restore, a new version can have the number of a revoked one.
type generationNote struct {
	Epoch uint64 `json:"epoch"`
}

func generationNoteName(id lifecycle.CKAID) string { return id.String() + ".generated" }

func labelAmbiguous(view *state.View, i *lifecycle.Instance) (bool, error) {
	if !distrustsLeader(view) {
		return false, nil
	}
	return view.LostVersion(i.Key, i.Version)
}

// noteGeneration must succeed before the key pair of an instance is generated.
func (r *Reconciler) noteGeneration(view *state.View, i *lifecycle.Instance) error {
	if ambiguous, err := labelAmbiguous(view, i); err != nil || !ambiguous {
		return err
	}
	return r.notes.store(generationNoteName(i.CKAID), generationNote{view.Cluster().Epoch})
}

// checkGeneratedFor returns an error unless an existing key pair may be bound to a pending instance.
func (r *Reconciler) checkGeneratedFor(view *state.View, o hsm.Object, i *lifecycle.Instance) error {
	if err := checkOwner(view, o, i.Key, i.Version); err != nil {
		return err
	}
	if ambiguous, err := labelAmbiguous(view, i); err != nil || !ambiguous {
		return err
	}
	var generated generationNote
	if _, err := r.notes.load(generationNoteName(i.CKAID), &generated); err != nil {
		return err
	}
	if generated.Epoch != view.Cluster().Epoch {
		return fmt.Errorf("CKA_ID %s belongs to a version that was revoked or suspended before the cluster was restored: %w", o.ID, hsm.ErrExists)
	}
	return nil
}

// checkTransferID rejects a transfer that would share its transport key with that of another
// version. The leader could otherwise deliver one key's envelope as the other key.
func checkTransferID(view *state.View, t *lifecycle.Transfer) error {
	if distrustsLeader(view) && slices.ContainsFunc(view.Transfers(), func(other *lifecycle.Transfer) bool {
		return other.CKAID == t.CKAID && !other.Cleaned && (other.Key != t.Key || other.Version != t.Version)
	}) {
		return unacceptable{errors.New("the transfer of another key has the same CKA_ID")}
	}
	return nil
}
