package health

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// leakGrace is how long a verifier may take to load the revocation of a compromised certificate.
	leakGrace = 2 * lifecycle.Minute
	// neverExpires is the expiry of a certificate that verifiers may accept at any time.
	neverExpires = lifecycle.Instant(math.MaxInt64)
	// rowsPerRead limits how many certificates are in memory at once.
	rowsPerRead = 1000
	// maxNamedCertificates limits state.Revoked.Certificates. A probe tests no more of them one by one.
	maxNamedCertificates = 16
)

// RevocationLists caches what Cluster.StillAccepting needs to know about the revoked certificates of each
// CA key. It reads a list once, and then follows the log. Every use compares it with the current state,
// and it stores nothing about verifiers, so it cannot make one look safe after a revocation.
//
// The zero value is ready, and it is safe for concurrent use.
type RevocationLists struct {
	slots sync.Map // of *listSlot, by listID

	overdue atomic.Pointer[overduePosition] // earlier entries of its epoch are older than leakGrace; may be nil

	survivors survivorSearch
}

type overduePosition struct{ epoch, index uint64 }

type listID struct {
	kid        string
	classified bool // see listReader.whyUntestable; a status must not wait for that work
}

type listSlot struct {
	mu   sync.Mutex // held during an update, so that concurrent requests read the rows only once
	list revocationList
}

// A revocationList summarizes the CRL or KRL entries of one CA key. A verifier that has an entry has all
// earlier ones, so an entry is omitted if a later, permanent one of the same severity lasts as long.
type revocationList struct {
	epoch, logSize uint64
	format         uint64              // of the state that it was read from
	lasting        bool                // CertTally.Lasting, on which the expiry of the entries depends
	revokedIndex   uint64              // the last change that it includes; 0 if it was not read yet
	entries        []listedCertificate // newest first; replaced, never modified

	untestable     obstacle // for every consumer
	alsoForServers obstacle // see state.AlsoForServers

	// urlGroups is set only if the list is classified. It is replaced, never modified.
	urlGroups state.URLGroups

	// recent has the newest entries, because a status cache makes a test of one say nothing about the others.
	// The last one may have no serial number, and then stands for all older ones.
	recent []listedCertificate
}

// An obstacle is a revoked certificate that a probe cannot test.
type obstacle struct {
	why    string
	serial string // "" if it is unknown
	until  lifecycle.Instant
}

type listedCertificate struct {
	serial     lifecycle.RawSerial
	index      uint64            // the log entry that put it on the list
	at         lifecycle.Instant // of its revocation, or a later one that it stands for
	until      lifecycle.Instant // after which verifiers reject it anyway
	held       bool
	compromise bool
}

// newest merges the unexpired entries that match into the revocation that a verifier gets last.
func (l revocationList) newest(key lifecycle.KeyID, kid string, now lifecycle.Instant, match func(*listedCertificate) bool) (r state.Revoked, found bool) {
	r = listRevocation(key, kid, 0, 0)
	for n := range l.entries {
		if e := &l.entries[n]; now <= e.until && match(e) {
			r.CertIndex = max(r.CertIndex, e.index)
			r.At = max(r.At, e.at)
		}
	}
	for _, e := range l.recent {
		if now <= e.until && (e.index <= r.CertIndex || e.serial == "") {
			r.Certificates = append(r.Certificates, revokedCertificate(kid, e.serial, min(e.index, r.CertIndex), e.until))
		}
	}
	return r, r.CertIndex != 0
}

func revokedCertificate(kid string, raw lifecycle.RawSerial, index uint64, notAfter lifecycle.Instant) state.RevokedCertificate {
	c := state.RevokedCertificate{KID: kid, Index: index, NotAfter: notAfter}
	if serial, ok := lifecycle.SerialOf(raw.Bytes()); ok && raw != "" {
		c.Serial = serial.String()
	}
	return c
}

func listRevocation(key lifecycle.KeyID, kid string, index uint64, at lifecycle.Instant) state.Revoked {
	return state.Revoked{Key: key, KIDs: []string{kid}, At: at, CertIndex: index, IgnoreCAs: true}
}

// read returns the list of a CA key. lists may be nil, and so may whyUntestable.
func (lists *RevocationLists) read(c Cluster, kid string, whyUntestable func([]byte) string) (revocationList, error) {
	slot := new(listSlot)
	if lists != nil {
		stored, _ := lists.slots.LoadOrStore(listID{kid, whyUntestable != nil}, slot)
		slot = stored.(*listSlot)
	}
	slot.mu.Lock()
	defer slot.mu.Unlock()
	position, tally := c.View.Position(), c.View.CertTally(kid)
	list := slot.list
	recovered := list.epoch != position.Epoch // a recovery may have lost entries, and reuses their indexes
	// A node that catches up may replay entries from before format 7, which did not log every change.
	format := c.View.Cluster().Format
	if recovered || list.format != format || list.lasting != tally.Lasting {
		list = revocationList{epoch: position.Epoch, format: format, lasting: tally.Lasting}
	}
	if tally.LastRealChange() > list.revokedIndex {
		reader := listReader{view: c.View, tally: tally, now: min(c.Now, c.View.Clock()), whyUntestable: whyUntestable, list: list}
		if err := reader.update(); err != nil {
			return revocationList{}, err
		}
		list = reader.list
	}
	list.logSize = max(list.logSize, position.LogSize)
	slot.list = list
	return list, nil
}

// A listReader brings a revocationList up to date.
type listReader struct {
	view  *state.View
	tally *lifecycle.CertTally
	now   lifecycle.Instant
	list  revocationList

	whyUntestable func(raw []byte) string // nil if the certificates need not be parsed
}

func (r *listReader) update() error {
	read := r.readAll
	if tracked, untracked, complete := r.changesInLog(); complete {
		read = func() error { return r.readChanges(tracked, untracked) }
	}
	if err := read(); err != nil {
		return err
	}
	r.list.revokedIndex = r.tally.LastRealChange()
	r.prune()
	return nil
}

// changesInLog returns the certificates that were revoked or released since the last update. Some tracked
// ones may belong to other CA keys. complete is false if the whole list must be read, or that is cheaper.
func (r *listReader) changesInLog() (tracked []lifecycle.Serial, untracked []lifecycle.RawSerial, complete bool) {
	if r.list.revokedIndex == 0 || r.view.Position().LogSize > r.list.logSize+r.tally.OnCRL {
		return nil, nil, false
	}
	err := r.view.Leaves(r.list.logSize, func(_ uint64, l *state.Leaf, _ []byte) bool {
		changesList := l.Kind == state.EventCertRevoked || l.Kind == state.EventCertReleased
		if changesList && (l.KID == "" || l.KID == r.tally.KID) {
			if l.Kind == state.EventCertReleased && len(r.list.urlGroups) > 0 {
				complete = false // a certificate cannot be removed from its group
				return false
			}
			tracked = append(tracked, l.Serials...)
			untracked = append(untracked, l.Untracked...)
			complete = complete || l.Index == r.tally.LastRealChange()
		}
		return l.Index <= r.tally.LastRealChange()
	})
	return tracked, untracked, complete && err == nil // the events may be archived
}

func (r *listReader) readChanges(tracked []lifecycle.Serial, untracked []lifecycle.RawSerial) error {
	changed := map[lifecycle.RawSerial]bool{}
	for _, serial := range tracked {
		changed[lifecycle.NewRawSerial(serial[:])] = true
	}
	for _, serial := range untracked {
		changed[serial] = true
	}
	isChangedHold := func(e listedCertificate) bool { return e.held && changed[e.serial] }
	r.list.entries = slices.DeleteFunc(slices.Clone(r.list.entries), isChangedHold)
	r.list.recent = slices.DeleteFunc(slices.Clone(r.list.recent), isChangedHold)
	for _, serial := range untracked {
		row, err := r.view.Untracked(lifecycle.UntrackedID{KID: r.tally.KID, Serial: serial})
		if err != nil {
			return err
		}
		if row != nil {
			r.addUntracked(serial, row)
		}
	}
	return r.addTracked(tracked)
}

func (r *listReader) readAll() error {
	r.list = revocationList{epoch: r.list.epoch, format: r.list.format, lasting: r.list.lasting}
	var tracked []lifecycle.Serial
	_, err := r.view.EachRevoked(r.tally.KID, func(e state.RevokedEntry) bool {
		if r.now <= max(e.NotAfter, r.banMattersUntil()) || r.tally.Lasting {
			tracked = append(tracked, e.Serial)
		}
		return true
	})
	if err != nil {
		return err
	}
	if err := r.view.EachUntracked(r.tally.KID, r.addUntracked); err != nil {
		return err
	}
	return r.addTracked(tracked)
}

func (r *listReader) addUntracked(serial lifecycle.RawSerial, row *lifecycle.UntrackedRevocation) {
	until := row.NotAfter
	if until == 0 || r.tally.Lasting {
		until = neverExpires
	}
	r.add(serial, &row.CertRevocation, until)
	if r.needsClassifying(until) {
		r.classify(nil, string(serial), until)
	}
}

func (r *listReader) addTracked(serials []lifecycle.Serial) error {
	for batch := range slices.Chunk(serials, rowsPerRead) {
		rows, err := r.view.CertificatesOf(batch)
		if err != nil {
			return err
		}
		for _, row := range rows {
			if row == nil || row.Revocation == nil || row.IsRoutineRevocation() || row.IssuerKID != r.tally.KID { // only expired ones are archived
				continue
			}
			if err := r.addCertificate(row); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *listReader) addCertificate(row *lifecycle.Certificate) (err error) {
	var der []byte
	until := row.NotAfter
	if r.tally.Lasting || r.whyUntestable != nil {
		if der, err = r.view.CertificateDER(row.Serial); err != nil {
			return err
		}
	}
	if r.tally.Lasting && lifecycle.SignsForLater(der) {
		until = neverExpires
	}
	r.add(lifecycle.NewRawSerial(row.Serial[:]), row.Revocation, until)
	if r.whyUntestable != nil {
		r.list.urlGroups = state.URLGroupsWith(r.list.urlGroups, der, row.IssuerKID, row.Revocation.ListedIndex())
	}
	if r.needsClassifying(until) {
		r.classify(der, row.Serial.String(), until)
	}
	return nil
}

func (r *listReader) add(serial lifecycle.RawSerial, revocation *lifecycle.CertRevocation, until lifecycle.Instant) {
	if revocation.Reason.IsCompromise() {
		until = max(until, r.banMattersUntil())
	}
	r.list.entries = append(r.list.entries, listedCertificate{serial: serial, index: revocation.ListedIndex(), at: revocation.At, until: until,
		held: revocation.Reason == lifecycle.CertificateHold, compromise: revocation.Reason.IsCompromise()})
}

// banMattersUntil returns the last expiry of an SSH CA's unstored certificates, or 0. The compromise of an
// SSH certificate bans its key, and only that ban revokes the unstored certificates for the same key.
func (r *listReader) banMattersUntil() lifecycle.Instant {
	if r.tally.UnstoredUntil == 0 || r.view.SSHKeyOf(r.tally.KID) == nil {
		return 0
	}
	return r.tally.UnstoredUntil
}

func (r *listReader) needsClassifying(until lifecycle.Instant) bool {
	return r.whyUntestable != nil && until > r.list.untestable.until
}

func (r *listReader) classify(raw []byte, serial string, until lifecycle.Instant) {
	found := obstacle{why: r.whyUntestable(raw), serial: serial, until: until}
	switch {
	case found.why == "":
	case found.why != state.AlsoForServers:
		r.list.untestable = found
	case until > r.list.alsoForServers.until:
		r.list.alsoForServers = found
	}
}

// prune drops the entries that have expired, or that a later one stands for. A recent compromise stands for
// no other, because that would restart the grace period.
func (r *listReader) prune() {
	slices.SortFunc(r.list.entries, func(a, b listedCertificate) int {
		return cmp.Or(cmp.Compare(b.index, a.index), cmp.Compare(b.until, a.until))
	})
	r.updateRecent()
	var kept []listedCertificate
	longest, longestLeak := -1, -1 // positions in kept
	overdueBefore := firstIndexInGrace(r.view, r.now)
	for _, e := range r.list.entries {
		if e.until < r.now {
			continue
		}
		standIn := longest
		if e.compromise {
			standIn = longestLeak
		}
		if standIn >= 0 && e.until <= kept[standIn].until {
			kept[standIn].at = max(kept[standIn].at, e.at)
			continue
		}
		if !e.held && (longest < 0 || e.until > kept[longest].until) {
			longest = len(kept)
		}
		if e.compromise && e.index < overdueBefore {
			longestLeak = len(kept)
		}
		kept = append(kept, e)
	}
	r.list.entries = kept
}

// updateRecent adds the entries that were just read to the recent ones.
func (r *listReader) updateRecent() {
	all := slices.Concat(r.list.entries, r.list.recent)
	slices.SortStableFunc(all, func(a, b listedCertificate) int { return cmp.Compare(b.index, a.index) })
	var recent []listedCertificate
	var older listedCertificate
	for _, e := range all {
		switch {
		case e.until < r.now, slices.ContainsFunc(recent, func(have listedCertificate) bool { return have.serial == e.serial }):
		case len(recent) < maxNamedCertificates && e.serial != "":
			recent = append(recent, e)
		default:
			older.index = max(older.index, e.index)
			older.until = max(older.until, e.until)
		}
	}
	if older.index != 0 {
		recent = append(recent, older)
	}
	r.list.recent = recent
}

// isOverdue reports whether a log entry is older than leakGrace. An overdue entry stays so, which saves a search
// of the events in each status while a leak is open.
func (a *Acceptance) isOverdue(index uint64) bool {
	lists, epoch := a.cluster.Lists, a.cluster.View.Position().Epoch
	if lists == nil {
		return index < a.overdueBefore()
	}
	if known := lists.overdue.Load(); known != nil && known.epoch == epoch && index < known.index {
		return true
	}
	before := a.overdueBefore()
	if before != math.MaxUint64 { // not the result of a read error
		lists.overdue.Store(&overduePosition{epoch, before})
	}
	return index < before
}

// firstIndexInGrace returns the first log entry that is younger than leakGrace. The date of a revocation
// does not tell its age, because an import keeps the original date. After a read error, no entry is young.
func firstIndexInGrace(v *state.View, now lifecycle.Instant) uint64 {
	first, err := v.EventSince(now.Add(-leakGrace) + 1)
	if err != nil {
		return math.MaxUint64
	}
	index := v.Position().Index + 1 // cold rows and cached lists can be newer than v
	err = v.Leaves(first, func(_ uint64, l *state.Leaf, _ []byte) bool {
		index = l.Index
		return false
	})
	if err != nil {
		return math.MaxUint64
	}
	return index
}
