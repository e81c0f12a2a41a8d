package signing

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/batch"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Record records the signatures of a node's requests in the log, through the leader, and
// returns the outcome of each group.
type Record func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error)

// Limits of one entry, which must fit into a message between nodes.
const (
	entryGroups = 128
	entryItems  = MaxItems
)

// maxInFlight is how many entries of one node are being recorded at the same time. While
// the first is written to the disk, the second collects signatures. With one, the disk
// would be idle while an answer travels.
const maxInFlight = 2

// SignatureRecorder records signatures of strict keys in the log before they are released.
// Requests that arrive at the same time share an entry. Each request is accepted or refused
// as a whole.
//
// A recorded signature may never be released: the release check fails, the process stops, or
// the answer is lost. The record means that a signature may exist, not that somebody
// received it.
type SignatureRecorder struct {
	record Record
	groups batch.Batcher[command.SignatureGroup, recordResult]
}

// recordResult is the outcome for the group of one request.
type recordResult struct {
	index uint64
	err   error
}

// NewSignatureRecorder makes a SignatureRecorder that uses record.
func NewSignatureRecorder(record Record) *SignatureRecorder {
	r := &SignatureRecorder{record: record}
	r.groups = batch.Batcher[command.SignatureGroup, recordResult]{Process: r.recordBatch, InFlight: maxInFlight, MaxItems: entryGroups,
		MaxWeight: entryItems, Weigh: func(g command.SignatureGroup) int { return len(g.Items) }}
	return r
}

// Record records a group and returns the index of its entry. After an error, nothing of the
// group may be released.
func (r *SignatureRecorder) Record(ctx context.Context, g command.SignatureGroup) (uint64, error) {
	defer requesttime.Begin(ctx, requesttime.Commit).End()
	d, err := r.groups.Do(ctx, g)
	if err != nil {
		return 0, notRecorded("it was not in the log in time: %v", err)
	}
	return d.index, d.err
}

// recordBatch records one entry and returns the outcome of each group.
func (r *SignatureRecorder) recordBatch(ctx context.Context, groups []command.SignatureGroup) ([]recordResult, error) {
	o, err := r.record(ctx, groups)
	switch {
	case err != nil:
		err = recordError(err)
	case !o.OK():
		err = notRecorded("%v", o.Err())
	case len(o.Groups) != len(groups):
		err = notRecorded("the leader answered for %d of %d requests", len(o.Groups), len(groups))
	}
	results := make([]recordResult, len(groups))
	for i := range results {
		results[i] = recordResult{o.Index, err}
		if err == nil && o.Groups[i].Code != "" {
			results[i].err = authority.Refuse(o.Groups[i].Code, "chancery key show "+string(groups[i].Key), "the log refuses the signature: %s: nothing was released", o.Groups[i].Detail)
		}
	}
	return results, nil
}

// recordError explains why a record may be missing. It hides the ledger's sentinel errors,
// because callers would forward or repeat the request because of them.
func recordError(err error) error {
	switch {
	case errors.Is(err, ledger.ErrNotLeader):
		return notRecorded("no leader is known to this node")
	case errors.Is(err, ledger.ErrIndeterminate):
		return notRecorded("the leader was lost before it answered")
	}
	return notRecorded("%v", err)
}

func notRecorded(format string, args ...any) error {
	return authority.Refuse(state.NotRecorded, "try again in a moment, or another node", "a strict signature is released only once it stands in the log: %s: nothing was released", fmt.Sprintf(format, args...))
}

// group returns what the log records about a request: the signatures that were made,
// without failed ones.
func (j *job) group(items []Item, tbs [][]byte) command.SignatureGroup {
	g := command.SignatureGroup{Key: j.right.Key.ID, Version: j.right.Version.Number, KID: j.right.Instance.KID, Principal: j.Caller.Principal, Person: j.Caller.Person,
		TokenID: j.Caller.TokenID, Admission: j.Caller.Admission, RequestID: j.ID, Items: make([]command.SignatureItem, 0, len(items))}
	for i := range items {
		if items[i].Err == nil {
			of, sig := sha256Of(j.alg(), tbs[i]), sha256.Sum256(items[i].Bytes)
			g.Items = append(g.Items, command.SignatureItem{TBS: of, Sig: sig[:]})
		}
	}
	return g
}
