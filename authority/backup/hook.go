package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/hook"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Limits of the hook.
const (
	maxHookFiles  = 100 // in one run, so that the arguments always fit
	maxHookOutput = 200 // bytes of the last line, for the message
)

// runHook runs a program, without a shell, with the files as its last arguments.
func runHook(ctx context.Context, argv, files []string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], append(argv[1:len(argv):len(argv)], files...)...)
	hook.UseOwnGroup(cmd)
	out, err := hook.Run(cmd)
	switch {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("%s did not end within %s and was stopped", argv[0], limit)
	case out != "":
		return fmt.Errorf("%s: %w: %s", argv[0], err, lastLine(out))
	}
	return fmt.Errorf("%s: %w", argv[0], err)
}

// lastLine returns the start of the last line of a program's output.
func lastLine(text string) string {
	text = text[strings.LastIndexByte(text, '\n')+1:]
	return strings.ToValidUTF8(text[:min(len(text), maxHookOutput)], "")
}

// announce queues a new or changed file for the hook. The queue survives a restart.
func (s *Service) announce(path string) {
	if len(s.Hook) == 0 {
		return
	}
	s.updateUploads(func(queue []string) []string { return append(queue, path) })
	select {
	case s.queued <- struct{}{}:
	default:
	}
}

func (s *Service) updateUploads(update func(queue []string) []string) {
	if err := s.memory.change(func(m *memory) { m.PendingUploads = update(m.PendingUploads) }); err != nil {
		s.Log.Warn("cannot save the list of pending uploads", "err", err)
	}
}

// hookRetry is how long a failed hook rests.
const hookRetry = time.Minute

// runHooks runs the hook for new files until ctx ends. Files whose run failed are handed over
// again.
func (s *Service) runHooks(ctx context.Context) {
	if m := s.memory.get(); m.File != "" && !s.Uploaded() { // a new hook need not wait for the next backup
		if newest := filepath.Join(s.Dir, m.File); !slices.Contains(m.PendingUploads, newest) {
			s.announce(newest)
		}
	}
	for len(s.Hook) > 0 && ctx.Err() == nil {
		s.uploadPending(ctx)
		select {
		case <-ctx.Done():
		case <-s.queued:
		case <-time.After(hookRetry):
		}
	}
}

// uploadPending passes all queued files to the hook in batches. Failed batches stay in the queue.
func (s *Service) uploadPending(ctx context.Context) {
	taken := s.memory.get().PendingUploads
	if len(taken) == 0 {
		return
	}
	var failed []string
	for batch := range slices.Chunk(present(taken), maxHookFiles) {
		err := s.upload(ctx, batch)
		if ctx.Err() != nil {
			return
		}
		if len(failed) == 0 { // a later success must not hide a failure
			s.troubles.set(&s.troubles.upload, err)
		}
		if err != nil {
			s.Log.Warn("the hook for backups failed; it is run again", "files", len(batch), "err", err)
			failed = append(failed, batch...)
		}
	}
	s.updateUploads(func(queue []string) []string { return append(failed, queue[len(taken):]...) })
}

// upload runs the hook. Runs never overlap.
func (s *Service) upload(ctx context.Context, files []string) error {
	s.uploading.Lock()
	defer s.uploading.Unlock()
	if err := runHook(ctx, s.Hook, files, s.HookTime); err != nil {
		return err
	}
	isSnapshot := func(path string) bool { return strings.HasPrefix(filepath.Base(path), statePrefix) }
	if !slices.ContainsFunc(files, isSnapshot) {
		return nil
	}
	err := s.memory.change(func(m *memory) {
		m.UploadedBy = s.hookID()
		if slices.Contains(files, filepath.Join(s.Dir, m.File)) {
			m.UploadedAsOf = m.AsOf
		}
	})
	if err != nil {
		s.Log.Warn("cannot record that the hook has succeeded", "err", err)
	}
	return nil
}

// hookID identifies the hook without its arguments, which may be secret.
func (s *Service) hookID() string {
	sum := sha256.Sum256([]byte(strings.Join(s.Hook, "\x00")))
	return hex.EncodeToString(sum[:8])
}

// Uploaded reports whether the configured hook has succeeded for a snapshot.
func (s *Service) Uploaded() bool {
	return len(s.Hook) > 0 && s.memory.get().UploadedBy == s.hookID()
}

// StoredAsOf returns the cluster's clock in the newest snapshot, or 0 if there is none. With a hook, a
// snapshot counts only once it is uploaded.
func (s *Service) StoredAsOf() lifecycle.Instant {
	if len(s.Hook) > 0 {
		return s.memory.get().UploadedAsOf
	}
	return s.memory.get().AsOf
}

// present returns each file once, the newest last, without those that were removed meanwhile.
func present(files []string) (out []string) {
	for i, f := range files {
		if _, err := os.Stat(f); !errors.Is(err, os.ErrNotExist) && !slices.Contains(files[i+1:], f) {
			out = append(out, f)
		}
	}
	return out
}
