package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// Limits of the hook.
const (
	hookWait      = 5 * time.Second // for its output, after its end
	maxHookFiles  = 100             // in one run, so that the arguments always fit
	maxHookOutput = 200             // bytes of the last line, for the message
)

// runHook runs a program, without a shell, with the files as its last arguments.
func runHook(ctx context.Context, argv, files []string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out := new(lastLine)
	cmd := exec.CommandContext(ctx, argv[0], append(argv[1:len(argv):len(argv)], files...)...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, hookWait
	ownGroup(cmd)
	err := cmd.Run()
	switch {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("%s did not end within %s and was stopped", argv[0], limit)
	case out.String() != "":
		return fmt.Errorf("%s: %w: %s", argv[0], err, out)
	}
	return fmt.Errorf("%s: %w", argv[0], err)
}

// lastLine keeps the last line of a program's output.
type lastLine struct{ text []byte }

func (l *lastLine) Write(b []byte) (int, error) {
	l.text = append(l.text, b...)
	if over := len(l.text) - 16*maxHookOutput; over > 0 {
		l.text = append(l.text[:0], l.text[over:]...)
	}
	return len(b), nil
}

func (l *lastLine) String() string {
	text := strings.TrimSpace(string(l.text))
	text = text[strings.LastIndexByte(text, '\n')+1:]
	return strings.ToValidUTF8(text[:min(len(text), maxHookOutput)], "")
}

// announce hands a new file to the hook. If too many are waiting, the oldest is dropped here
// and stays in the directory.
func (s *Service) announce(path string) {
	if len(s.Hook) == 0 {
		return
	}
	for {
		select {
		case s.files <- path:
			return
		default:
		}
		select {
		case <-s.files:
		default:
		}
	}
}

// hookRetry is how long a failed hook rests.
const hookRetry = time.Minute

// runHooks runs the hook for new files until ctx ends. Files whose run failed are handed over
// again.
func (s *Service) runHooks(ctx context.Context) {
	for _, f := range s.memory.get().FailedUploads {
		s.announce(f)
	}
	var files []string
	for {
		var again <-chan time.Time
		if len(files) > 0 {
			again = time.After(hookRetry)
		}
		select {
		case <-ctx.Done():
			return
		case f := <-s.files:
			files = append(files, f)
			for more := true; more && len(files) < maxHookFiles; {
				select {
				case f := <-s.files:
					files = append(files, f)
				default:
					more = false
				}
			}
		case <-again:
		}
		files = present(files)
		if len(files) == 0 {
			continue
		}
		err := runHook(ctx, s.Hook, files, s.HookTime)
		if ctx.Err() != nil {
			return
		}
		s.troubles.set(&s.troubles.upload, err)
		if err == nil {
			files = nil
		} else {
			s.Log.Warn("the hook for backups failed; it is run again", "files", len(files), "err", err)
		}
		if !slices.Equal(files, s.memory.get().FailedUploads) {
			if err := s.memory.change(func(m *memory) { m.FailedUploads = slices.Clone(files) }); err != nil {
				s.Log.Warn("cannot save the list of failed uploads", "err", err)
			}
		}
	}
}

// present returns each file once, the newest last, without those that were removed meanwhile.
func present(files []string) (out []string) {
	for i, f := range files {
		if _, err := os.Stat(f); err == nil && !slices.Contains(files[i+1:], f) {
			out = append(out, f)
		}
	}
	return out[max(0, len(out)-maxHookFiles):]
}
