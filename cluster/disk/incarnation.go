package disk

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

const incarnationBytes = 8

func isIncarnation(text string) bool {
	b, err := hex.DecodeString(text)
	return err == nil && len(b) == incarnationBytes && hex.EncodeToString(b) == text
}

// Incarnation returns 16 random hexadecimal digits, drawn when the directory is created and
// again by SetAside. They are half of the Raft server id. A voter that lost its log and its
// vote therefore gets another id, and cannot be taken for the old one.
func (d *Dir) Incarnation() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.incarnation
}

func (d *Dir) loadIncarnation() error {
	raw, err := os.ReadFile(d.path("incarnation"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// Directly after the layout file was written, the first Open is being completed. If
		// there is a Raft log, the incarnation was lost, and a new one would hide whose log
		// this is.
		if _, err := os.Stat(d.RaftLog()); err == nil {
			return fmt.Errorf("open %s: %w: it has a raft log but no incarnation file; restore the file or rejoin in an empty directory", d.root, ErrDamaged)
		}
		return d.drawIncarnation()
	case err != nil:
		return fmt.Errorf("read incarnation: %w", err)
	}
	text := strings.TrimSuffix(string(raw), "\n")
	if !isIncarnation(text) {
		return fmt.Errorf("read %s: %w: restore the file or rejoin in an empty directory", d.path("incarnation"), ErrDamaged)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.incarnation = text
	return nil
}

// NewIncarnation draws the name for the memory of a data directory.
func NewIncarnation() string {
	var b [incarnationBytes]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return hex.EncodeToString(b[:])
}

func (d *Dir) drawIncarnation() error { return d.setIncarnation(NewIncarnation()) }

func (d *Dir) setIncarnation(text string) error {
	if err := d.write("incarnation", []byte(text+"\n")); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.incarnation = text
	return nil
}

// guardedFile exists if a rollback guard was written for this data directory.
const guardedFile = "guarded"

// Guarded reports whether a rollback guard was ever written for this data directory.
func (d *Dir) Guarded() bool {
	_, err := os.Stat(d.path(guardedFile))
	return err == nil
}

// ForgetGuard undoes NoteGuard. The caller makes that durable with its next write to the directory.
func (d *Dir) ForgetGuard() error {
	if err := os.Remove(d.path(guardedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("forget the rollback guard: %w", err)
	}
	return nil
}

// NoteGuard records durably that there is a rollback guard.
func (d *Dir) NoteGuard() error {
	if d.Guarded() {
		return nil
	}
	return d.write(guardedFile, nil)
}
