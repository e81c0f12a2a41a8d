package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// write is the change of one row; nil means that the row does not exist. A hot row is
// encoded only when the entry takes effect. So a dry run or a refusal encodes nothing, and
// a row that changes several times is encoded once.
type write struct {
	table    Table
	key      string
	old, new []byte // of a cold row
	was, is  any    // of a hot row
}

// encode encodes a hot row.
func (w *write) encode() {
	if w.was != nil {
		w.old = command.Marshal(w.was)
	}
	if w.is != nil {
		w.new = command.Marshal(w.is)
	}
}

// rowID names a row.
type rowID struct {
	table Table
	key   string
}

// changes are the rows that an entry changes, and the leaves that it adds to the lifecycle
// log.
type changes struct {
	writes []write
	slot   map[rowID]int // position in writes
	leaves []Leaf
}

// roomyEntry is a number of changes that few entries exceed.
const roomyEntry = 64

// empty returns the same memory for the next entry, except after a very large one.
func (c changes) empty() changes {
	if cap(c.writes) > roomyEntry || cap(c.leaves) > roomyEntry {
		return changes{}
	}
	clear(c.writes)
	clear(c.slot)
	clear(c.leaves)
	return changes{c.writes[:0], c.slot, c.leaves[:0]}
}

// tx holds the changes of one entry. Hot rows are in persistent trees, so dropping the tx
// undoes everything. That is how a refused entry leaves no trace, and how a dry run works
// on a View that others read.
type tx struct {
	hotTx
	cold  Reader // the tables that are not in memory
	clock lifecycle.Instant
	index uint64
	term  uint64 // term of the log entry, 0 = unknown
	head  *command.Header
	hash  string // hex digest of the entry
	changes

	requested  lifecycle.Instant  // time of the oldest request that this entry remembers
	remembered *lifecycle.Instant // see Machine; nil in a dry run

	lastRead rowID  // the last row read from a cold table, without this entry's changes
	lastRow  []byte // its content

	owners      map[string]lifecycle.Owner // by public key: the requester of the certificates that this entry, or one part of it, has announced
	heldKeys    map[string]keyHolder       // by public key: the first certificate that earlier parts of this entry have announced
	openIntents []byte                     // announced by this entry, in the encoding of their row
	tallies     []*lifecycle.CertTally     // changed and not written yet
	proposalID  string                     // the proposal that this entry executes

	along         []*lifecycle.Certificate // revoked because of their public key, and not by name
	alongSeen     int                      // certificates read to find them
	alongRecorded int                      // how many of along have a leaf
	reportedKeys  []*lifecycle.Certificate // compromised; recordSameKey revokes the imported certificates of their keys
	silenced      lifecycle.KeyID          // a timestamp key of which an instance has just lost its certificate; "" = none

	reapplied []lifecycle.Withdrawal // records of lost entries that this entry carries

	statement []byte // the caller's statement, once its signature is verified
	preview   bool   // a dry run that does not check signatures

	dryRun bool // the result is discarded, so other nodes need not agree with it
}

// put writes a row. It must be a new copy, because rows returned by get are shared.
func put(x *tx, t Table, key string, row any) {
	*rowTypes[t].revision(row) = x.index
	key = x.share(key, row)
	old, existed := x.hotTx.put(t, key, row)
	x.note(t, key, old, existed, row)
}

// drop deletes a hot row.
func (x *tx) drop(t Table, key string) {
	if old, existed := x.hotTx.drop(t, key); existed {
		x.note(t, key, old, true, nil)
	}
}

// note records the new content of a hot row, nil if it was deleted.
func (x *tx) note(t Table, key string, old any, existed bool, row any) {
	w := x.touch(t, key)
	if w == nil {
		w = x.begin(write{table: t, key: key})
		if existed {
			w.was = old
		}
	}
	w.is = row
}

// touch returns the earlier change of a row by this entry, nil if there is none. So a row
// that changes twice is hashed and stored once. The result is valid until begin is called.
func (x *tx) touch(t Table, key string) *write {
	if i, ok := x.slot[rowID{t, key}]; ok {
		return &x.writes[i]
	}
	return nil
}

// expect reserves memory for a number of changed rows.
func (x *tx) expect(rows int) {
	x.writes = slices.Grow(x.writes, rows)
	if x.slot == nil {
		x.slot = make(map[rowID]int, rows)
	}
}

// begin adds the first change of a row.
func (x *tx) begin(w write) *write {
	if x.slot == nil {
		x.expect(8)
	}
	x.slot[rowID{w.table, w.key}] = len(x.writes)
	x.writes = append(x.writes, w)
	return &x.writes[len(x.writes)-1]
}

func (x *tx) putKey(k lifecycle.Key) { put(x, TableKeys, string(k.ID), &k) }
func (x *tx) putVersion(v lifecycle.Version) {
	put(x, TableVersions, versionKey(v.Key, v.Number), &v)
}
func (x *tx) putInstance(i lifecycle.Instance) {
	put(x, TableInstances, instanceKey(i.Key, i.Version, i.Node), &i)
}
func (x *tx) putNode(n lifecycle.Node) { put(x, TableNodes, string(n.ID), &n) }

// now is the time for rows: Clock after this entry, and not the proposer's time. Leads and
// waiting periods are the difference of such times, so a slow clock of one proposer cannot
// shorten them.
func (x *tx) now() lifecycle.Instant { return x.clock }

// origin returns the origin of a row that this entry creates.
func (x *tx) origin() lifecycle.Origin {
	o := lifecycle.Origin{At: x.now(), By: x.head.Actor, RequestID: x.head.RequestID, Index: x.index}
	if x.proposalID == "" {
		return o
	}
	p := x.Proposal(x.proposalID)
	for i := range p.Approvals {
		if a := &p.Approvals[i]; x.counts(p, a) {
			o.Approvals = append(o.Approvals, lifecycle.Consent{By: a.Principal, At: a.At})
		}
	}
	return o
}

// caller returns the actor of the entry, with the person who acted as it.
func (x *tx) caller() lifecycle.Owner {
	return lifecycle.Owner{Principal: x.head.Actor, Person: x.head.Person, PersonSub: x.head.PersonSub}
}

// record appends a leaf with the facts of the entry. A leaf has the proposer's time,
// because it is evidence. Rows have Clock.
func (x *tx) record(l Leaf) {
	l.At, l.Index, l.Sub = x.head.At, x.index, len(x.leaves)
	l.Command = x.hash
	if l.Proposal == "" {
		l.Proposal = x.proposalID
	}
	if l.Actor == "" { // the actor of a signature is its caller, not the node that records it
		l.Actor, l.Person, l.RequestID = x.head.Actor, cmp.Or(l.Person, x.head.Person), x.head.RequestID
	}
	x.leaves = append(x.leaves, l)
}

// conflicts compares the revisions that the plan was based on with the current ones.
func (x *tx) conflicts(reads []command.RowRef) (string, bool) {
	for _, r := range reads {
		if x.revision(Table(r.Table), r.Key) != r.Rev {
			return r.Table + "/" + strings.ReplaceAll(r.Key, "\x00", "/"), true
		}
	}
	return "", false
}

// revision returns the revision of a hot row, or 0 if it does not exist.
func (x *tx) revision(t Table, key string) uint64 {
	if row, ok := x.hot.get(t, key); ok {
		return *rowTypes[t].revision(row)
	}
	return 0
}
