package provision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// inventory compares the whole partition with the log. The View is older than the listing,
// and only this goroutine changes the partition. So every key pair that the View calls
// ready must be in the listing. It ignores those of emergencies that are newer than the View.
func (r *Reconciler) inventory(ctx context.Context, view *state.View, mine []holding) {
	objects, err := r.list(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return
		}
		r.inventories = r.inventories.longer(r.Clock())
		looked := r.State().Looked || r.checkEach(ctx, view, mine)
		r.mu.Lock()
		r.state.Err, r.state.Looked = err.Error(), looked
		r.mu.Unlock()
		r.firstUse.inventoried.Store(looked)
		r.Log.Warn("inventory failed; nothing is concluded from it", "err", err, "retry_in", r.inventories.delay.String())
		return
	}
	r.unreported, r.missingPairs = false, map[lifecycle.CKAID]bool{}
	byID := map[lifecycle.CKAID][]hsm.Object{}
	adopted := adoptedVersions(view)
	for _, o := range objects {
		if !isAdopted(adopted, o) {
			byID[lifecycle.CKAID(o.ID)] = append(byID[lifecycle.CKAID(o.ID)], o)
		}
	}
	s := State{Looked: true, Objects: len(objects)}
	bound := 0
	var left []hsm.Object // not needed, according to this View
	for _, h := range mine {
		r.yieldToUrgent(ctx)
		found := byID[h.i.CKAID]
		delete(byID, h.i.CKAID)
		switch {
		case h.i.IsErased():
			s.Returned += r.countReturned(h, len(found))
			left = append(left, found...)
		case h.i.Condition == lifecycle.Pending:
			left = append(left, found...) // refused, unless it was just made
		case !h.wanted():
		case h.adopted():
			if err := r.checkAdopted(ctx, view, h); err != nil {
				r.unreported = true
				r.Log.Warn("cannot check adopted key", "key", h.i.Key, "version", h.i.Version, "err", err)
			}
		case len(found) == 0:
			bound++
			s.Missing += r.reportMissing(ctx, h)
		default:
			bound++
			r.checkPresent(ctx, view, h, found)
		}
	}
	s.NotInherited = r.bindAllInherited(ctx, view, byID)
	s.ForeignStore = r.foreignStore
	r.discoverAdopted(ctx, view, slices.DeleteFunc(adopted, func(v *lifecycle.Version) bool { return r.inherited[versionID{v.Key, v.Number}] }))
	maps.DeleteFunc(byID, func(id lifecycle.CKAID, _ []hsm.Object) bool { return inTransfer(view, id) })
	for _, o := range r.strayTransportKeys(ctx, view) {
		byID[lifecycle.CKAID(o.ID)] = append(byID[lifecycle.CKAID(o.ID)], o)
	}
	maps.DeleteFunc(byID, func(id lifecycle.CKAID, _ []hsm.Object) bool { return r.urgent.started[id] })
	s.Orphans, r.unclaimed = r.countOrphans(byID), byID
	for _, found := range byID {
		left = append(left, found...)
	}
	r.noteLeft(left)
	s.Wiped = bound > 0 && len(objects) == 0 && s.Missing > 0
	if s.Wiped {
		r.Log.Error("the partition is empty: the token was wiped or is another one; the cluster goes on with the other nodes' instances",
			"missing", s.Missing, "token", r.Store.Health().Token)
	}
	r.mu.Lock()
	r.state = s
	r.mu.Unlock()
	r.firstUse.inventoried.Store(true)
	r.forgetNotes(mine)
	r.inventoryAt = r.Clock().Add(DefaultInterval)
	refilled := s.Wiped && len(r.urgent.started) > 0
	if r.unreported || r.foreignStore || refilled { // try again soon
		r.inventories = r.inventories.longer(r.Clock())
		r.inventoryAt = r.inventories.until
	} else {
		r.inventories = pause{}
	}
}

// checkEach checks each key pair in use if the partition cannot be listed. An unreadable
// object of another program must not stop this node from signing, and a key pair that lost
// its protection must not sign. It reports whether the key store answered.
func (r *Reconciler) checkEach(ctx context.Context, view *state.View, mine []holding) bool {
	for _, h := range mine {
		if !h.wanted() {
			continue
		}
		r.yieldToUrgent(ctx)
		if h.adopted() {
			if r.checkAdopted(ctx, view, h) != nil {
				return false
			}
			continue
		}
		o, err := r.find(ctx, h.i.CKAID)
		switch {
		case err == nil:
			r.checkPresent(ctx, view, h, []hsm.Object{o})
		case ctx.Err() != nil, errors.Is(err, hsm.ErrUnavailable), errors.Is(err, hsm.ErrBusy), errors.Is(err, hsm.ErrLocked):
			return false
		}
	}
	return true
}

// list lists the key store, which can take minutes, and serves emergencies meanwhile.
func (r *Reconciler) list(ctx context.Context) (objects []hsm.Object, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, listTimeout)
		defer cancel()
		objects, err = r.Store.Inventory(ctx)
	}()
	r.serveUrgent(ctx, done)
	<-done
	if err != nil {
		return nil, fmt.Errorf("take inventory: %w", err)
	}
	return objects, nil
}

// wanted reports whether the log has a public key for the instance and needs the key pair.
func (h holding) wanted() bool {
	return h.i.KID != "" && !h.v.ErasesKeys() && (h.i.Revocation == nil || h.i.IsRetained()) &&
		(h.i.Condition == lifecycle.Ready || h.i.Condition == lifecycle.Lost)
}

// reportMissing reports an instance as lost if neither the listing nor a look-up finds it.
func (r *Reconciler) reportMissing(ctx context.Context, h holding) int {
	_, err := r.find(ctx, h.i.CKAID)
	if !errors.Is(err, hsm.ErrNotFound) {
		r.unreported = r.unreported || errors.Is(err, hsm.ErrNotVisible) || errors.Is(err, hsm.ErrDenied)
		r.Log.Warn("the listing lacks a key pair, but its look-up does not say that it is absent", "key", h.i.Key, "version", h.i.Version, "err", err)
		return 0
	}
	r.missingPairs[h.i.CKAID] = true
	why := "the key store holds no key pair with this CKA_ID: two look-ups found nothing"
	if pending, ok := errors.AsType[*hsm.PendingDeletion](err); ok {
		why = printable(pending.Error() + "; to keep the key pair, cancel the deletion and enable the key")
	}
	// An admin responds to the report with a rotation, which must not use a transport key that is lost too.
	if h.i.StoreCondition() != lifecycle.Lost {
		if err := r.withdrawLostReusableKey(ctx); err != nil {
			r.unreported = true
			r.Log.Warn("condition not reported", "key", h.i.Key, "version", h.i.Version, "reason", why, "err", err)
			return 1
		}
	}
	r.report(ctx, h, lifecycle.Lost, why)
	return 1
}

// defect returns why the objects with an instance's CKA_ID must not sign, or "". said has the
// attributes of the first.
func (r *Reconciler) defect(h holding, found []hsm.Object, said []string) string {
	switch {
	case len(found) > 1:
		return fmt.Sprintf("%d key pairs share its CKA_ID", len(found))
	case found[0].Disabled != "":
		return printable(found[0].Disabled)
	case !bytes.Equal(found[0].SPKI, h.i.SPKI):
		return "the key pair under its CKA_ID has another public key"
	case r.Store.Driver() == hsm.DriverSoft:
		return ""
	}
	if err := checkStillProtected(h.i, found[0].Attributes, said); err != nil {
		return "the token does not protect the private key: " + err.Error()
	}
	return ""
}

// checkPresent checks the key pair with the CKA_ID of an instance.
func (r *Reconciler) checkPresent(ctx context.Context, view *state.View, h holding, found []hsm.Object) {
	said := attributes(r.Store.Driver(), found[0].Attributes)
	if why := r.defect(h, found, said); why != "" {
		r.setQuarantine(h.i, why)
		r.report(ctx, h, lifecycle.Lost, why)
		return
	}
	if h.i.StoreCondition() == lifecycle.Ready && r.Usable(h.i.Key, h.i.Version) {
		if !h.i.IsRetained() {
			r.recordWrappable(ctx, h.i, said)
		}
		return
	}
	// It was lost or quarantined and has returned: it needs a new proof.
	bind := command.BindInstance{Key: h.i.Key, Version: h.i.Version, Node: h.i.Node, CKAID: h.i.CKAID, SPKI: h.i.SPKI, KID: h.i.KID}
	if _, err := r.prove(ctx, view, h, &bind); err != nil {
		r.Log.Warn("key pair found again, but it does not prove itself", "key", h.i.Key, "version", h.i.Version, "err", err)
		return
	}
	r.setQuarantine(h.i, "")
	r.report(ctx, h, lifecycle.Ready, "found again with the same public key and proven", said...)
}

// checkStillProtected returns an error if the private key can leave its token, or could at
// any time since it was bound. A token reports that a key was always protected, and this
// can only change if the key was unprotected for a while.
func checkStillProtected(i *lifecycle.Instance, a hsm.Attributes, said []string) error {
	if err := a.Exposed(); err != nil {
		return err
	}
	for _, name := range []string{"CKA_ALWAYS_SENSITIVE", "CKA_NEVER_EXTRACTABLE"} {
		if slices.Contains(i.Attributes, name+"=true") && slices.Contains(said, name+"=false") {
			return fmt.Errorf("it could leave the token for a while (%s is false and was true)", name)
		}
	}
	return nil
}

// report reports a changed condition to the log, with the attributes of a key pair that
// exists.
func (r *Reconciler) report(ctx context.Context, h holding, c lifecycle.Condition, detail string, said ...string) {
	if h.i.StoreCondition() == c {
		return
	}
	report := command.ReportCondition{Key: h.i.Key, Version: h.i.Version, Node: h.i.Node, Condition: c, Detail: detail, Attributes: said}
	_, err := r.Reporter.Propose(ctx, &report)
	if err != nil {
		r.unreported = true
		r.Log.Warn("condition not reported", "key", h.i.Key, "version", h.i.Version, "reason", detail, "err", err)
		return
	}
	r.sent[h.i.CKAID] = h.i.Condition
	r.Log.Warn("instance reported "+c.String(), "key", h.i.Key, "version", h.i.Version, "cka_id", h.i.CKAID.String(), "reason", detail)
}

// countReturned counts a key pair that was erased and exists again, for example because the
// token was restored from a backup. It is never used and never removed.
func (r *Reconciler) countReturned(h holding, found int) int {
	if found == 0 {
		return 0
	}
	if id := hsm.ObjectID(h.i.CKAID); !r.orphans[id] {
		r.orphans[id] = true
		r.Log.Error("a key pair that was erased is in the key store again", "key", h.i.Key, "version", h.i.Version, "cka_id", h.i.CKAID.String())
	}
	return 1
}

// countOrphans counts the objects that no intent of this node names.
func (r *Reconciler) countOrphans(rest map[lifecycle.CKAID][]hsm.Object) (n int) {
	for id, objects := range rest {
		n += len(objects)
		if !r.orphans[hsm.ObjectID(id)] {
			r.orphans[hsm.ObjectID(id)] = true
			r.Log.Warn("the key store holds a key pair that no intent names: it is left alone", "cka_id", id.String(), "label", printable(objects[0].Label))
		}
	}
	return n
}

// noteUnused adds a refused key pair to those without a use.
func (r *Reconciler) noteUnused(o hsm.Object) {
	r.unused.Lock() // several key pairs may be made at once
	defer r.unused.Unlock()
	r.mu.Lock()
	left := r.left
	r.mu.Unlock()
	if !slices.ContainsFunc(left, func(old hsm.Object) bool { return old.ID == o.ID }) {
		r.noteLeft(append(slices.Clone(left), o))
	}
}

// noteLeft remembers the key pairs without a use, and when each was first seen.
func (r *Reconciler) noteLeft(left []hsm.Object) {
	slices.SortFunc(left, func(a, b hsm.Object) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	r.mu.Lock()
	old := r.firstSeen
	r.mu.Unlock()
	seen := make(map[string]lifecycle.Instant, len(left))
	for _, o := range left {
		at, known := old[o.ID.String()]
		if !known {
			at = lifecycle.Instant(r.Clock().UnixMilli())
		}
		seen[o.ID.String()] = at
	}
	if !maps.Equal(seen, old) {
		if err := r.notes.keepSightings(seen); err != nil {
			r.Log.Warn("since when orphans are known is forgotten at the next start", "err", err)
		}
	}
	r.mu.Lock()
	r.left, r.firstSeen = left, seen
	r.mu.Unlock()
}

// forgetNotes removes the notes of destructions that the log has recorded.
func (r *Reconciler) forgetNotes(mine []holding) {
	noted, err := r.notes.list()
	for _, h := range mine {
		if err == nil && h.i.IsErased() && noted[h.i.CKAID.String()] {
			err = r.notes.remove(h.i.CKAID)
		}
	}
	if err != nil {
		r.Log.Warn("destruction notes not tidied", "err", err)
	}
}
