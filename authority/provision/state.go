package provision

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Problem is an instance of this node that needs an operator's attention.
type Problem struct {
	Key     lifecycle.KeyID
	Version uint64
	CKAID   lifecycle.CKAID
	Why     string
}

// State describes the partition.
type State struct {
	Looked      bool      // every key pair in use was checked since the start
	Objects     int       // key pairs in the partition
	Missing     int       // instances whose key pair is missing
	Orphans     int       // key pairs that no row of the state needs
	Returned    int       // key pairs that were erased and exist again
	Wiped       bool      // the partition is empty, though it should not be
	Err         string    // why the last inventory failed, "" = it worked
	Waiting     []Problem // pending instances that could not be made yet
	Quarantined []Problem // not used for signing
	Unconfirmed []Problem // erasures for which there is no evidence

	// NotInherited has the predecessor's key pairs that the node no longer expects to adopt.
	// The map is never modified.
	NotInherited map[lifecycle.CKAID]bool
	// ForeignStore is true if the node joined to adopt a key store, but found none of its key pairs.
	ForeignStore bool
}

// State returns the state of the partition at the last pass.
func (r *Reconciler) State() State {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.state
	s.Waiting, s.Unconfirmed = listed(r.waiting), listed(r.unconfirmed)
	s.Quarantined = listed(*r.quarantine.Load())
	return s
}

// versionID names this node's instance of a version.
type versionID struct {
	key     lifecycle.KeyID
	version uint64
}

type problems map[versionID]Problem

func listed(m problems) []Problem {
	return slices.SortedFunc(maps.Values(m), func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Version, b.Version))
	})
}

// Usable reports whether this node may sign with its instance of the version, as far as the
// Reconciler knows. It is one atomic load, because every signature asks.
func (r *Reconciler) Usable(key lifecycle.KeyID, version uint64) bool {
	_, quarantined := (*r.quarantine.Load())[versionID{key, version}]
	return !quarantined
}

// setQuarantine quarantines an instance, or releases it if why is "". Only the goroutine of
// the Reconciler calls it.
func (r *Reconciler) setQuarantine(i *lifecycle.Instance, why string) {
	old := *r.quarantine.Load()
	at := versionID{i.Key, i.Version}
	if old[at].Why == why {
		return
	}
	fresh := make(problems, len(old)+1)
	maps.Copy(fresh, old)
	if why == "" {
		delete(fresh, at)
		r.Log.Info("instance taken out of quarantine", "key", i.Key, "version", i.Version, "cka_id", i.CKAID.String())
	} else {
		fresh[at] = Problem{i.Key, i.Version, i.CKAID, why}
		r.Log.Error("instance quarantined: it signs nothing here until an operator has looked at the key store",
			"key", i.Key, "version", i.Version, "cka_id", i.CKAID.String(), "reason", why)
	}
	r.quarantine.Store(&fresh)
}

// setProblem adds a problem to one of the lists that mu owns, and logs it if the reason is
// new. why "" removes the entry.
func (r *Reconciler) setProblem(list *problems, what string, i *lifecycle.Instance, why string) {
	at := versionID{i.Key, i.Version}
	r.mu.Lock()
	old := (*list)[at].Why
	if why == "" {
		delete(*list, at)
	} else {
		(*list)[at] = Problem{i.Key, i.Version, i.CKAID, why}
	}
	r.mu.Unlock()
	if why != "" && why != old {
		r.Log.Warn(what, "key", i.Key, "version", i.Version, "cka_id", i.CKAID.String(), "reason", why)
	}
}

// pruneProblems removes the problems of instances that are no longer being made or erased.
func (r *Reconciler) pruneProblems(mine []holding) {
	waiting, erasing := map[versionID]bool{}, map[versionID]bool{}
	for _, h := range mine {
		at := versionID{h.i.Key, h.i.Version}
		if h.toMake() {
			waiting[at] = true
		}
		if h.toErase() {
			erasing[at] = true
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.waiting, func(at versionID, _ Problem) bool { return !waiting[at] })
	maps.DeleteFunc(r.unconfirmed, func(at versionID, _ Problem) bool { return !erasing[at] })
}
