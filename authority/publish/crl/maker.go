package crl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Config of a Maker.
type Config struct {
	Ledger ledger.Ledger
	Store  *Store
	Clock  func() time.Time
	Logger *slog.Logger

	// Sign announces a list in the log and then has this node's instance sign it. A list under a
	// former name is not announced: it follows from one that was. Nor is one that the log has already.
	Sign func(ctx context.Context, ca *lifecycle.CACert, announce *command.AllocateCRL, tbs []byte) (signature []byte, err error)
	// Fetch asks another node for the list of its instance.
	Fetch func(ctx context.Context, node lifecycle.NodeID, kid string, shard uint64) ([]byte, error)
	// SyncTime returns how long a sync of this node's disk currently takes. It may be nil.
	SyncTime func() time.Duration
}

// Maker keeps the CRLs of all instances current on one node. It signs those of the node's
// own instances, on schedule and as soon as the log has added or removed a certificate. It
// fetches those of other nodes when the log has a new one. It belongs to one goroutine.
//
// The log reserves a number for each list before it is signed, together with the hash of
// the list. If this node stops after that, the next list gets the next number, and nobody
// needs the missing one.
type Maker struct {
	Config
	made    map[listID]time.Time   // when this process signed an own list
	former  map[string]formerNames // by kid
	standby map[listID]*standby
	pending map[listID]*pendingCRL
	failed  map[listID]failure

	// forTests has the number of the last list that this process signed only to add test certificates.
	forTests map[listID]uint64
}

// NewMaker makes one.
func NewMaker(c Config) *Maker {
	if c.SyncTime == nil {
		c.SyncTime = func() time.Duration { return 0 }
	}
	return &Maker{Config: c, made: map[listID]time.Time{}, former: map[string]formerNames{}, standby: map[listID]*standby{},
		pending: map[listID]*pendingCRL{}, failed: map[listID]failure{}, forTests: map[listID]uint64{}}
}

const (
	// gather is the shortest time between two lists of an instance. Revocations in between
	// share the next list. Each megabyte of the list adds as much, up to gatherMost, because
	// every node signs, copies and syncs its lists whole.
	gather     = time.Second
	gatherMost = 10 * time.Second
	// signed is how long a node usually needs to sign a list after its number was reserved.
	// An earlier request would return the previous list.
	signed = 100 * time.Millisecond
	// maxDateWait is the longest wait for the next list's thisUpdate. A longer one could delay
	// a revocation beyond gatherMost.
	maxDateWait = gatherMost / 2
	// retry is the pause after an error.
	retry = 2 * time.Second
	// pace is the shortest time between two looks at the state, which may change often.
	pace = 20 * time.Millisecond
	// rest is the longest time between them.
	rest = 30 * time.Second
)

// Run keeps the lists current until ctx ends.
func (m *Maker) Run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := m.Ledger.Changed(m.Ledger.View().Position().Index)
		wait := m.RunDue(ctx)
		if wait > pace && wait < gather {
			changed = nil // something waits for its time, which no log entry changes
		}
		background.Wait(ctx, pace)
		background.Wait(ctx, wait-pace, changed)
	}
}

// RunDue does what is due and returns the time until the next step. The node's own lists
// come first, so that they do not wait for other nodes.
func (m *Maker) RunDue(ctx context.Context) (next time.Duration) {
	next = rest
	v := m.Ledger.View()
	m.dropOutdatedPending(v)
	var cas []*lifecycle.CACert
	now := lifecycle.Instant(m.Clock().UnixMilli())
	for _, ca := range v.CACerts("") {
		if !Obsolete(v, ca, now) {
			cas = append(cas, ca)
		}
	}
	for _, own := range []bool{true, false} {
		for _, ca := range cas {
			is := v.Issuer(ca.Issuer)
			if is == nil || own != (v.InstanceByKID(ca.KID, m.Ledger.NodeID()) != nil) {
				continue
			}
			for _, shard := range shardsOf(is) {
				next = min(next, m.update(ctx, v, is, ca, shard))
			}
		}
	}
	return next
}

// update brings one list up to date.
func (m *Maker) update(ctx context.Context, v *state.View, is *lifecycle.Issuer, ca *lifecycle.CACert, shard uint64) time.Duration {
	id := listID{ca.KID, shard}
	if pause := m.failed[id].pause(m.Clock()); pause > 0 {
		return pause
	}
	own := v.InstanceByKID(ca.KID, m.Ledger.NodeID()) != nil
	row := v.CRLState(ca.KID, shard)
	m.Store.RecordIndex(row)       // for a CRL that this node has signed or loaded from disk
	defer m.Store.RecordIndex(row) // for one that it fetches now
	wait, err := rest, error(nil)
	switch {
	case ca.Shared():
		wait, err = m.updateShared(ctx, v, is, ca, shard)
	case own:
		wait, err = m.signOwn(ctx, v, is, ca, shard)
	default:
		wait, err = m.fetchOther(ctx, v, ca, shard)
	}
	if err == nil && shard == 0 && !ca.Shared() { // shared keys were never renamed
		var next time.Duration
		next, err = m.keepFormer(ctx, v, ca)
		wait = min(wait, next)
	}
	if err == nil {
		delete(m.failed, id)
		return wait
	}
	level := slog.LevelWarn
	if have := m.Store.Get(ca.KID, shard); !own && have != nil && m.Clock().Before(have.NextUpdate) {
		level = slog.LevelDebug // the present list is still valid, and the other node reports the problem
	}
	if m.noteFailure(id, level, err) {
		m.Logger.Log(ctx, level, "keep a CRL current", "key", ca.Issuer, "kid", ca.KID, "err", err)
	}
	return retry
}

// shardsOf returns the lists of an instance: the full one, and the shards if the issuer has
// them.
func shardsOf(is *lifecycle.Issuer) []uint64 {
	list := []uint64{0}
	for n := uint64(1); is.ShardCRL && n <= Shards; n++ {
		list = append(list, n)
	}
	return list
}

// due returns how long a list of this node's own instance can wait, 0 = it is due.
func (m *Maker) due(v *state.View, is *lifecycle.Issuer, ca *lifecycle.CACert, shard uint64) time.Duration {
	row := v.CRLState(ca.KID, shard)
	if row == nil {
		return 0
	}
	age, have := m.age(listID{ca.KID, shard}, row), m.Store.Get(ca.KID, shard)
	lost := have == nil || have.Number != row.Number || !bytes.Equal(have.TBSHash[:], row.TBSHash)
	superseded := v.NextCRLNumber(row) > row.Number+1 // by a CRL whose log entry was lost
	if lost || superseded || v.CRLPredatesRecovery(ca.KID, shard, row.Number) {
		return max(gather-age, 0)
	}
	tally := v.CertTally(ca.KID)
	if tally.LastRealChange() > row.AtIndex && m.forTests[listID{ca.KID, shard}] == row.Number {
		return 0 // a test must not delay a real revocation
	}
	if tally.RevokedIndex > row.AtIndex {
		return max(have.gather()-age, 0)
	}
	return max(time.Duration(is.CRLEvery)*time.Millisecond-age, 0)
}

// gather returns the time until the next list.
func (p *Published) gather() time.Duration {
	return min(gather+time.Duration(p.SizeBytes>>20)*gather, gatherMost)
}

// age returns how long ago a list was made. thisUpdate does not tell, because it is in the
// past. This process remembers the time, or else the log has the time when the number was
// reserved. If neither is usable because the clock was set back, the list counts as old
// enough for the next one.
func (m *Maker) age(p listID, row *lifecycle.CRLState) time.Duration {
	now := m.Clock()
	if made, ok := m.made[p]; ok && !now.Before(made) && (row.Signer == "" || row.Signer == m.Ledger.NodeID()) {
		// The monotonic clock stops while a machine is suspended, but the CRL keeps aging.
		return max(now.Sub(made), now.Sub(made.Round(0)))
	}
	if age := now.Sub(time.UnixMilli(int64(row.AllocatedAt))); age >= 0 {
		return age
	}
	return gather
}

// setValidity sets the validity period of a list. It begins a little in the past, for
// verifiers with slow clocks, but not before that of the CA certificate, and always after
// that of the previous list, because some verifiers choose by it.
func (l *List) setValidity(now lifecycle.Instant, ca *lifecycle.CACert, before *lifecycle.CRLState, valid lifecycle.Milliseconds) {
	now -= now % lifecycle.Instant(lifecycle.Second)
	l.ThisUpdate = max(now.Add(-lifecycle.Backdate), min(ca.NotBefore, now))
	if before != nil {
		l.ThisUpdate = max(l.ThisUpdate, nextSecond(before.ThisUpdate))
	}
	l.NextUpdate = max(now, l.ThisUpdate).Add(valid)
}

// nextSecond returns the first whole second after t.
func nextSecond(t lifecycle.Instant) lifecycle.Instant {
	const second = lifecycle.Instant(lifecycle.Second)
	return t - t%second + second
}

// signOwn signs the list of an instance of this node if it is due.
func (m *Maker) signOwn(ctx context.Context, v *state.View, is *lifecycle.Issuer, ca *lifecycle.CACert, shard uint64) (time.Duration, error) {
	if wait := m.due(v, is, ca, shard); wait > 0 {
		return wait, nil
	}
	return m.signNow(ctx, v, is, ca, shard)
}

// signNow signs the next CRL with this node's instance.
func (m *Maker) signNow(ctx context.Context, v *state.View, is *lifecycle.Issuer, ca *lifecycle.CACert, shard uint64) (time.Duration, error) {
	if v.KeyAwaitsConfirmation(ca.Issuer) {
		return rest, nil
	}
	version := v.Version(ca.Issuer, ca.Version)
	i := v.Instance(ca.Issuer, ca.Version, m.Ledger.NodeID())
	if version == nil || i == nil || !v.MayUphold(i, version) || m.Clock().After(time.UnixMilli(int64(v.RevocationDataUntil(ca)))) {
		return m.refetchOwn(ctx, v, ca, shard), nil // it signs nothing any more; its last list is served until it expires
	}
	// An imported CRL is not backdated. Verifiers would reject a successor that is dated in the future.
	earliest := time.UnixMilli(int64(nextSecond(v.PreviousCRL(ca.KID, shard).ThisUpdate)))
	if wait := earliest.Sub(m.Clock()); wait > 0 && wait <= maxDateWait {
		return wait, nil
	}
	d, signature, err := m.signPending(ctx, v, is, ca, shard)
	if err != nil {
		return 0, err
	}
	der := d.Finish(signature)
	f, err := Read(der)
	if err != nil {
		return 0, err
	}
	if err := m.Store.Put(ca.KID, shard, f, der); err != nil {
		return 0, err
	}
	fault.Reached(fault.CRLKept)
	m.made[listID{ca.KID, shard}] = m.Clock()
	if row, tally := v.CRLState(ca.KID, shard), v.CertTally(ca.KID); row != nil && tally.LastRealChange() <= row.AtIndex && row.AtIndex < tally.RevokedIndex {
		m.forTests[listID{ca.KID, shard}] = f.Number
	}
	m.Logger.Info("signed a CRL", "key", ca.Issuer, "kid", ca.KID, "number", f.Number, "entries", d.Entries, "size_bytes", len(der))
	return gather, nil
}

// draft makes the next list from one state.
func (m *Maker) draft(v *state.View, is *lifecycle.Issuer, ca *lifecycle.CACert, cert *x509.Certificate, alg lifecycle.Algorithm, shard uint64) (*Draft, *command.AllocateCRL, error) {
	before := new(v.PreviousCRL(ca.KID, shard))
	before.KID = ca.KID // unset before the first CRL
	l := &List{Issuer: Issuer{Subject: cert.RawSubject, KeyID: cert.SubjectKeyId, Alg: alg}, Number: v.NextCRLNumber(before)}
	l.setValidity(lifecycle.Instant(m.Clock().UnixMilli()), ca, before, is.CRLValid)
	l.ExpiredSince = expiredSince(ca, v.CertTally(ca.KID))
	if shard > 0 {
		if l.Shard = ShardURL(v, ca, shard); l.Shard == "" {
			return nil, nil, errors.New("shards need a base URL: run chancery cluster set public_url=URL")
		}
	}
	var index uint64
	var read error
	size := int(v.CertTally(ca.KID).OnCRL) * entryBytes
	d, err := l.Draft(size, func(yield func([]byte, error) bool) {
		index, read = v.EachCRLEntry(ca.KID, func(serial, entry []byte) bool {
			return shard > 0 && shardOf(serial) != shard || yield(entry, nil)
		})
	})
	if err = errors.Join(err, read); err != nil {
		return nil, nil, err
	}
	hash := sha256.Sum256(d.TBS())
	return d, &command.AllocateCRL{Node: m.Ledger.NodeID(), KID: ca.KID, Shard: shard, Number: l.Number, TBSHash: hash[:], ThisUpdate: l.ThisUpdate, NextUpdate: l.NextUpdate,
		Entries: uint64(d.Entries), AtIndex: index}, nil
}

// expiredSince returns the value of List.ExpiredSince, if some certificates are for
// signatures that are verified after their expiry.
func expiredSince(ca *lifecycle.CACert, t *lifecycle.CertTally) lifecycle.Instant {
	if !t.Lasting {
		return 0
	}
	return max(ca.NotBefore, t.PrunedUntil)
}

// entryBytes is the size of most entries, which have a serial number, a time and a reason.
const entryBytes = 53

// fetchOther fetches the list of another node's instance if the log knows a newer one.
func (m *Maker) fetchOther(ctx context.Context, v *state.View, ca *lifecycle.CACert, shard uint64) (time.Duration, error) {
	row := v.CRLState(ca.KID, shard)
	if row == nil {
		return rest, nil
	}
	if have := m.Store.Get(ca.KID, shard); have != nil && have.Number >= row.Number {
		return rest, nil
	}
	// If the clock is far behind, the age of the list is unknown.
	if age := m.Clock().Sub(time.UnixMilli(int64(row.AllocatedAt))); age > -gather && age < signed {
		return min(signed-age, signed), nil
	}
	cert, alg, err := issuerOf(v, ca)
	if err != nil {
		return 0, err
	}
	signer := cmp.Or(row.Signer, ca.Node)
	der, err := m.Fetch(ctx, signer, ca.KID, shard)
	if err != nil {
		if isAbandoned(v, ca, signer) {
			return rest, nil
		}
		return 0, fmt.Errorf("fetch CRL %d from node %s: %w", row.Number, signer.Short(), err)
	}
	f, err := Read(der)
	if err != nil {
		return 0, err
	}
	if f.Number != row.Number {
		return gather, nil // not signed yet, or newer than the state of this node
	}
	if err := f.Verify(row, cert, alg); err != nil {
		return 0, err
	}
	return rest, m.Store.Put(ca.KID, shard, f, der)
}

// isAbandoned reports whether a CA key is revoked and the signer of its last CRL is removed or
// quarantined. No node can replace that CRL, so a warning would never end.
func isAbandoned(v *state.View, ca *lifecycle.CACert, signer lifecycle.NodeID) bool {
	version, n := v.Version(ca.Issuer, ca.Version), v.Node(signer)
	return version != nil && version.Distrusts() && (n == nil || !n.Trusted())
}

func issuerOf(v *state.View, ca *lifecycle.CACert) (*x509.Certificate, lifecycle.Algorithm, error) {
	key := v.Key(ca.Issuer)
	if key == nil {
		return nil, "", fmt.Errorf("%s has a CA certificate and no key", ca.Issuer)
	}
	cert, err := pki.ParseCA(ca.DER)
	if err != nil {
		return nil, "", fmt.Errorf("read the CA certificate of %s: %w", ca.KID, err)
	}
	return cert, key.Alg, nil
}
