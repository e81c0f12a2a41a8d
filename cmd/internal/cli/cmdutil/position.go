package cmdutil

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/fsm/osfile"
)

// Commands store the highest log position that they have seen. So if `key create` runs on one
// node and `sign` on another a moment later, the second node answers once it has caught up.
// There is one small file per cluster, named by a hash of its CA.

type seenPosition struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`
}

// positionFile returns "" if the cluster or the directory is not known.
func positionFile(p config.Context) string {
	ca, err := os.ReadFile(p.CA)
	if err != nil {
		return ""
	}
	dir, err := config.Dir()
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(ca)
	return filepath.Join(dir, "seen-"+hex.EncodeToString(sum[:8])+".json")
}

func readPosition(file string) (p seenPosition) {
	b, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(b, &p) != nil {
		return seenPosition{} // without a readable file there is nothing to wait for
	}
	return p
}

func (p seenPosition) before(other seenPosition) bool {
	return cmp.Or(cmp.Compare(p.Epoch, other.Epoch), cmp.Compare(p.Index, other.Index)) < 0
}

// anchor makes the client ask for a state at least as new as the last command has seen.
func (s *Session) anchor(c *client.Client) {
	if s.position = readPosition(positionFile(s.Profile)); s.position.Epoch > 0 {
		c.Anchor(s.position.Epoch, s.position.Index)
	}
}

// keepPosition stores the position that this command has seen. An error is only shown with
// --verbose, because the position is a convenience.
func (s *Session) keepPosition() error {
	file := positionFile(s.Profile)
	epoch, index := s.Conn.Seen()
	if file == "" || epoch == 0 {
		return nil
	}
	seen := seenPosition{epoch, index}
	dropped := seen.before(s.position) // a majority of the voters has contradicted it
	s.position = seen
	if !dropped && !readPosition(file).before(seen) {
		return nil
	}
	b, err := json.Marshal(seen)
	if err != nil {
		return fmt.Errorf("encode the position: %w", err)
	}
	return ReplacePrivateFile(file, b, osfile.SyncNone) // it may be lost in a power failure
}

// SavePosition stores the position that the command has seen. Every command does that when it ends.
// A service also calls it after a change, so that a lagging node cannot undo that after a crash.
func (s *Session) SavePosition() {
	if err := s.keepPosition(); err != nil && s.Bool("verbose") {
		s.Notef("chancery: %v", err)
	}
}

// onRecovery warns that the cluster was recovered, and lets the command continue. A command that
// has already received a response stops instead, so that it does not mix two histories, unless it
// runs until it is stopped. The warning is printed in every output format, because it comes once.
func (s *Session) onRecovery(e client.EpochChanged) bool {
	if s.responded.Load() && !s.longRunning {
		return false
	}
	_, _ = fmt.Fprintf(s.ErrOut, "warning: the cluster was recovered or restored and is now in epoch %d. "+
		"Changes that this client has seen may be lost. Check recent revocations: chancery log list\n", e.Now)
	return true
}

func (s *Session) onResponse(addr string, h http.Header) {
	s.responded.Store(true)
	s.tellAge(addr, h)
}
