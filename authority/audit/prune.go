package audit

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// PruneOptions select the segments that Journal.Prune deletes.
type PruneOptions struct {
	// SealedBefore is the start of the retention period. The times in the records are ignored,
	// because the node's clock may have been wrong when it wrote them.
	SealedBefore time.Time
	// KeepFrom is the sequence number of the oldest record that the caller still needs.
	KeepFrom uint64
	// Limit is the maximum number of segments to delete.
	Limit int
	// BackUp must copy the named segments to a safe place. If it fails, nothing is deleted.
	BackUp func(ctx context.Context, names []string) error
	// Reason is added to the Pruned record.
	Reason string
}

// expiredSegments is a prefix of the journal.
type expiredSegments struct {
	list    []segment
	last    Head
	through time.Time // of the newest record
}

// Prune deletes the oldest sealed segments, and returns how many. It first appends a Pruned record
// and then deletes from the start, so the chain verifies after a crash at any point. It does not
// delete across a lost segment, which would hide the loss. It must not be called concurrently.
func (j *Journal) Prune(ctx context.Context, o PruneOptions) (int, error) {
	expired, err := j.expired(o)
	if err != nil || len(expired.list) == 0 {
		return 0, err
	}
	names := make([]string, len(expired.list))
	for i, s := range expired.list {
		names[i] = s.name
	}
	if err := o.BackUp(ctx, names); err != nil {
		return 0, err
	}

	j.maintenance.Lock()
	defer j.maintenance.Unlock()
	start, err := readStart(j.dir)
	if err != nil {
		return 0, err
	}
	detail := fmt.Sprintf("deleted records %d to %d: %s", expired.list[0].firstSeq, expired.last.Seq, o.Reason)
	if _, err := j.Append(ctx, Record{Kind: Pruned, Allowed: true, Index: expired.last.Seq, Digest: expired.last.Hash, Detail: detail}); err != nil {
		return 0, fmt.Errorf("record the deletion of audit segments: %w", err)
	}
	start.FirstSeq = max(start.FirstSeq, expired.last.Seq+1)
	if expired.through.After(start.PrunedThrough) {
		start.PrunedThrough = expired.through
	}
	if err := j.writeStart(start); err != nil {
		return 0, err
	}
	for i, s := range expired.list {
		if err := j.disk.remove(filepath.Join(j.dir, s.fileName())); err != nil {
			return i, fmt.Errorf("delete audit segment: %w", err)
		}
		j.catalog.remove(s.firstSeq)
	}
	return len(expired.list), nil
}

func (j *Journal) expired(o PruneOptions) (out expiredSegments, err error) {
	list, err := listSegments(j.dir)
	if err != nil || len(list) == 0 {
		return out, err
	}
	if err := checkStart(j.dir, list[0]); err != nil {
		return out, err
	}
	settled := uint64(0)
	for _, s := range list[:min(o.Limit, len(list)-1)] {
		if s.plain || len(out.list) > 0 && s.firstSeq != out.last.Seq+1 {
			break
		}
		file, err := openSegment(j.dir, s)
		if err != nil {
			return out, err
		}
		f := file.sealed
		if err := file.Close(); err != nil {
			return out, err
		}
		if f.SealedAt >= o.SealedBefore.UnixMilli() || f.lastSeq() >= o.KeepFrom {
			break
		}
		if f.Certificates != 0 && settled < f.lastCertificateSeq() {
			if settled, err = settledUpTo(j.dir, j.Head().Seq); err != nil {
				return out, err
			}
			if settled < f.lastCertificateSeq() {
				if len(out.list) == 0 {
					return out, ErrUnsettled
				}
				break
			}
		}
		end := f.end()
		out.list, out.last = append(out.list, s), Head{Seq: f.lastSeq(), Hash: string(end.prev[:])}
		if at := time.UnixMilli(min(f.maxAt, f.SealedAt)).UTC(); at.After(out.through) {
			out.through = at
		}
	}
	return out, nil
}

// ErrUnsettled is returned by Prune if the oldest segment announces a certificate that no Settled
// record covers. After a crash, the node would need that record to revoke the certificate.
var ErrUnsettled = errors.New("the oldest audit segment has certificates that are not known to be in the Raft log")

// lastCertificateSeq returns an upper bound for the last record that announces a certificate.
func (f *sealedFile) lastCertificateSeq() (seq uint64) {
	for i := range f.Blocks {
		if f.Certificates.has(i) {
			seq = f.starts[i+1].seq - 1
		}
	}
	return seq
}

// RotateIfOlder makes the next record start a new segment if the current one was created before t.
// Without it, a quiet node would never close a segment, and so never delete one.
func (j *Journal) RotateIfOlder(t time.Time) error {
	j.mu.Lock()
	open := j.segment
	j.mu.Unlock()
	if open == nil {
		return nil
	}
	created, err := SegmentCreated(j.dir, open.Name())
	if err == nil && created.Before(t) {
		j.rotateNext.Store(true)
	}
	return err
}
