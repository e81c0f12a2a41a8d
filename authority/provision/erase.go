package provision

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// errNoEvidence is returned for a key pair that is missing although this node has not
// started to destroy it.
var errNoEvidence = errors.New("the key pair is not in the key store, and no destruction of it was begun here: that it was erased cannot be confirmed; if the token is gone for good, remove the node")

// erase destroys one key pair and sends the evidence. It has handled the error that it
// returns.
func (r *Reconciler) erase(ctx context.Context, h holding) error {
	evidence, err := r.destroy(ctx, h)
	if err == nil {
		err = r.confirm(ctx, h, evidence)
	}
	switch {
	case ctx.Err() != nil:
	case err == nil:
		r.setProblem(&r.unconfirmed, "", h.i, "")
	default:
		r.setProblem(&r.unconfirmed, "erasure not confirmed", h.i, err.Error())
	}
	return err
}

// destroy destroys the key pair and returns the evidence.
func (r *Reconciler) destroy(ctx context.Context, h holding) (string, error) {
	if h.adopted() {
		return "not erased: the object was adopted, and stays in the key store", nil
	}
	begun, err := r.notes.read(h.i.CKAID)
	if err != nil {
		return "", err
	}
	o, err := r.find(ctx, h.i.CKAID)
	if evidence, ok := evidenceOfScheduledDeletion(err); ok {
		return evidence, nil
	}
	switch {
	case errors.Is(err, hsm.ErrNotFound):
		return r.evidenceOfAbsence(ctx, h, begun)
	case err != nil:
		return "", err
	case h.i.KID == "" && checkOwner(r.Ledger.View(), o, h.i.Key, h.i.Version) != nil:
		return "never generated here: its CKA_ID belongs to another key pair, which is left alone", nil
	case o.Disabled != "" && o.SPKI == nil:
		return "", fmt.Errorf("cannot check the public key, because %s: enable the key or schedule its deletion in the key store", o.Disabled)
	case h.i.KID != "" && !bytes.Equal(o.SPKI, h.i.SPKI):
		return "", fmt.Errorf("the key pair under its CKA_ID has another public key and is left alone: %w", hsm.ErrMismatch)
	}
	if begun == nil {
		if err := r.notes.write(h.i.CKAID, note{h.i.Key, h.i.Version, h.i.KID, lifecycle.Instant(r.Clock().UnixMilli())}); err != nil {
			return "", err
		}
	}
	// If the process stops from here on, the note shows that this node destroyed the key
	// pair.
	if err := r.destroyObject(ctx, h.i.CKAID, o.SPKI); err != nil {
		return "", err
	}
	_, err = r.find(ctx, h.i.CKAID)
	if evidence, ok := evidenceOfScheduledDeletion(err); ok {
		return evidence, nil
	}
	if err := r.confirmAbsent(ctx, h.i.CKAID, err); err != nil {
		return "", err
	}
	return fmt.Sprintf("destroyed by CKA_ID %s and public key; then a look-up by id and a listing found nothing", h.i.CKAID), nil
}

// evidenceOfScheduledDeletion returns the evidence if a look-up failed because the key store is
// about to delete the key pair. Unlike absence, that needs no note: the key store states it.
func evidenceOfScheduledDeletion(lookupErr error) (string, bool) {
	pending, ok := errors.AsType[*hsm.PendingDeletion](lookupErr)
	if !ok {
		return "", false
	}
	return printable(pending.Error() + "; until then, an administrator of the key store can cancel it"), true
}

func (r *Reconciler) destroyObject(ctx context.Context, id lifecycle.CKAID, spki []byte) error {
	ctx, cancel := withDeviceTimeout(ctx)
	defer cancel()
	if err := r.Store.Destroy(ctx, hsm.ObjectID(id), spki); err != nil {
		return fmt.Errorf("destroy key pair: %w", err)
	}
	return nil
}

// evidenceOfAbsence returns the evidence for a key pair that a look-up did not find.
func (r *Reconciler) evidenceOfAbsence(ctx context.Context, h holding, begun *note) (string, error) {
	if err := r.confirmGone(ctx, h.i.CKAID); err != nil {
		return "", err
	}
	switch {
	case begun != nil:
		return fmt.Sprintf("its destruction by CKA_ID %s was begun here at %s; after an interruption a look-up by id and a listing found nothing", h.i.CKAID, begun.BegunAt), nil
	case h.i.KID == "":
		return "never generated here: two look-ups found nothing", nil
	}
	return "", errNoEvidence
}

// confirmGone returns nil only if a look-up by id and a listing both succeed and do not
// find the key pair.
func (r *Reconciler) confirmGone(ctx context.Context, id lifecycle.CKAID) error {
	_, err := r.find(ctx, id)
	return r.confirmAbsent(ctx, id, err)
}

// confirmAbsent is confirmGone after a look-up that returned err.
func (r *Reconciler) confirmAbsent(ctx context.Context, id lifecycle.CKAID, err error) error {
	if !errors.Is(err, hsm.ErrNotFound) {
		if err == nil {
			err = errors.New("it is still found by its CKA_ID")
		}
		return fmt.Errorf("make sure that the key pair is gone: %w", err)
	}
	objects, err := r.list(ctx)
	if err != nil {
		return fmt.Errorf("make sure that the key pair is gone: %w", err)
	}
	for _, o := range objects {
		if o.ID == hsm.ObjectID(id) {
			return errors.New("make sure that the key pair is gone: the listing still has it")
		}
	}
	return nil
}

func (r *Reconciler) confirm(ctx context.Context, h holding, evidence string) error {
	_, err := r.Reporter.Propose(ctx, &command.ConfirmErased{Key: h.i.Key, Version: h.i.Version, Node: h.i.Node, Evidence: evidence})
	if err != nil {
		return fmt.Errorf("confirm the erasure: %w", err)
	}
	// The note stays until the log says "erased", because this report may have been lost.
	r.sent[h.i.CKAID] = h.i.Condition
	r.Log.Info("key pair erased", "key", h.i.Key, "version", h.i.Version, "cka_id", h.i.CKAID.String(), "reason", evidence)
	return nil
}
