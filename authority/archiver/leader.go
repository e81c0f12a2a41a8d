package archiver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Thresholds that keep a quiet cluster from creating many tiny files.
const (
	maxCertificateDelay = lifecycle.Day // for fewer certificates than fill one entry
	minSignatures       = 1024          // among the rows that one entry examines
)

// Archive does everything that is due on the leader.
func (s *Service) Archive(ctx context.Context) error {
	if s.Ledger.View().Cluster() == nil {
		return nil
	}
	var err error
	for _, step := range []func(context.Context) error{s.finishFiles, s.archiveEvents, s.archiveSignatures, s.archiveCertificates, s.archiveImported} {
		if err = step(ctx); err != nil {
			break
		}
	}
	return errors.Join(err, s.collectTokens(ctx), s.deleteExpired(ctx)) // these also run on a full disk
}

// propose applies a command, and then pauses so that a backlog takes at most half of the time.
func (s *Service) propose(ctx context.Context, body command.Body, signatures ...[]byte) (state.Outcome, error) {
	start := time.Now()
	o, err := s.Ledger.Propose(ctx, &command.Command{Body: body, Header: command.Header{At: s.now(), Actor: "system", Node: s.Ledger.NodeID(), Signatures: signatures}})
	if err == nil {
		err = o.Err()
	}
	if err != nil {
		return o, fmt.Errorf("propose %s: %w", body.Kind(), err)
	}
	background.Wait(ctx, time.Since(start))
	return o, nil
}

// maxBackupFailures ends a pass early when backups are broken, but not because of one lost file.
const maxBackupFailures = 8

var errDiskFull = errors.New("the leader's disk is full")

// step moves one batch of rows, and releases the file if that has sealed it. So the state never
// holds more than one file of each kind.
func (s *Service) step(ctx context.Context, c *command.ArchiveHistory) error {
	if s.Full() {
		return errDiskFull
	}
	o, err := s.propose(ctx, c)
	if o.Code == state.AlreadyExists {
		return nil // the rows have changed since they were chosen
	}
	if err != nil {
		return err
	}
	a, err := s.Ledger.View().NewestArchive(c.Of)
	if err != nil || a == nil || a.Stage != lifecycle.ArchiveSealed {
		return err
	}
	return s.release(ctx, a)
}

// finishFiles seals and releases the files that an interrupted pass left in the state.
func (s *Service) finishFiles(ctx context.Context) error {
	files, err := s.Ledger.View().Archives()
	for _, a := range files {
		switch {
		case err != nil:
		case a.Stage == lifecycle.ArchiveOpen:
			err = s.step(ctx, &command.ArchiveHistory{Of: a.ID.Kind, Seal: true})
		case a.Stage == lifecycle.ArchiveSealed:
			err = s.release(ctx, a)
		}
	}
	return err
}

func (s *Service) release(ctx context.Context, a *lifecycle.Archive) error {
	c, voters := &command.ReleaseArchive{ID: a.ID}, 0
	var failures []error
	var signatures [][]byte
	replies := s.requestWrites(ctx, a)
	cluster := s.Ledger.View().Cluster()
	for _, r := range replies {
		if !r.node.Voter {
			continue
		}
		if r.err == nil && r.signed(command.ArchiveStatement(cluster, a)) {
			signatures = append(signatures, r.Signature)
		} else if r.err == nil && cluster.Settings.RequiresSignatures() {
			r.err = fmt.Errorf("node %s sent an invalid signature", r.node.Name)
		}
		if voters++; r.err == nil {
			c.Voters = append(c.Voters, r.node.ID)
		}
		failures = append(failures, r.err)
	}
	if 2*len(c.Voters) <= voters {
		return errors.Join(fmt.Errorf("only %d of %d voters have written %s", len(c.Voters), voters, a.FileName()), errors.Join(failures...))
	}
	_, err := s.propose(ctx, c, signatures...)
	return err
}

func (s *Service) archiveEvents(ctx context.Context) error {
	now := s.now()
	for first := true; ; first = false {
		start, step, end, err := s.Ledger.View().ArchivableEvents(now)
		if err != nil || first && end-start < command.MaxArchiveEvents {
			return err
		}
		if err := s.step(ctx, &command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: step, Seal: step == end}); err != nil || step == end {
			return err
		}
	}
}

func (s *Service) archiveSignatures(ctx context.Context) error {
	for from := []byte(nil); ; {
		n, next, err := s.Ledger.View().ArchivableSignatures(from)
		if err != nil || from == nil && n < minSignatures {
			return err
		}
		last := len(next) == 0
		if err := s.step(ctx, &command.ArchiveHistory{Of: lifecycle.SignatureArchive, From: from, Seal: last}); err != nil || last {
			return err
		}
		from = next
	}
}

func (s *Service) archiveCertificates(ctx context.Context) error {
	now, started := s.now(), false
	var batch []*lifecycle.Certificate
	for from := new(lifecycle.CertMark); from != nil; {
		found, next, err := s.Ledger.View().ArchivableCertificates(now, *from, command.MaxArchiveCertificates-len(batch))
		if err != nil {
			return err
		}
		if batch, from = append(batch, found...), next; next != nil && len(batch) < command.MaxArchiveCertificates {
			continue
		}
		if !started && next == nil && (len(batch) == 0 || now < batch[0].NotAfter.Add(state.CertificateGrace+maxCertificateDelay)) {
			return nil
		}
		c := &command.ArchiveHistory{Of: lifecycle.CertificateArchive, Seal: next == nil}
		for _, cert := range batch {
			c.Serials = append(c.Serials, cert.Serial)
		}
		slices.SortFunc(c.Serials, func(a, b lifecycle.Serial) int { return bytes.Compare(a[:], b[:]) })
		if err := s.step(ctx, c); err != nil {
			return err
		}
		batch, started = nil, true
	}
	return nil
}

// archiveImported moves the imported certificates that are past retention to a file, which
// deleteExpired then backs up and deletes.
func (s *Service) archiveImported(ctx context.Context) error {
	ids, err := s.Ledger.View().ImportedPastRetention(s.now())
	for err == nil && len(ids) > 0 {
		n := min(len(ids), command.MaxArchiveCertificates)
		err = s.step(ctx, &command.ArchiveHistory{Of: lifecycle.CertificateArchive, Imported: ids[:n], Seal: n == len(ids)})
		ids = ids[n:]
	}
	return err
}

// deleteExpired deletes the files that are past retention, each after a node has backed it up.
func (s *Service) deleteExpired(ctx context.Context) error {
	v := s.Ledger.View()
	if v.Cluster().Settings.CertificateRetention == 0 {
		return nil
	}
	files, err := v.Archives()
	if err != nil {
		return err
	}
	failures := 0
	for _, a := range files {
		if !v.PastRetention(a, s.now()) || failures == maxBackupFailures {
			continue
		}
		node, err := s.requestBackup(ctx, a)
		if err != nil {
			s.Log.Warn("an archive file is past retention but is kept, because no node could back it up", "file", a.FileName(), "err", err)
			failures++
			continue
		}
		if _, err := s.propose(ctx, &command.DeleteArchive{Number: a.ID.Number, BackedUpBy: node}); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) collectTokens(ctx context.Context) error {
	ids, err := s.Ledger.View().CollectableTokens(s.now())
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(ids, command.MaxCollectedTokens) {
		if _, err := s.propose(ctx, &command.CollectTokens{IDs: batch}); err != nil {
			return err
		}
	}
	return nil
}
