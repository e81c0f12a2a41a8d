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
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/transport/wire"
)

// Commands store the highest log position that they have seen. So if `key create` runs on one
// node and `sign` on another a moment later, the second node answers once it has caught up.
// There is one small file per cluster, named by a hash of its CA.

type seenPosition struct {
	Epoch uint64 `json:"epoch"`
	Index uint64 `json:"index"`

	Members []string `json:"members,omitempty"` // fingerprints of the CAs of the nodes that may have reported it
}

func memberCAs(c *client.Client) (fingerprints []string) {
	for _, m := range c.Members() {
		fingerprints = append(fingerprints, wire.CAFingerprint(m.CA))
	}
	return fingerprints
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

// readPosition also reports whether to discard the position. A node that has since been removed may have
// forged it, in order to block all later responses.
func readPosition(file string, members []string) (p seenPosition, discard bool) {
	b, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(b, &p) != nil {
		return seenPosition{}, true // without a readable file there is nothing to wait for
	}
	removed := len(members) > 0 && slices.ContainsFunc(p.Members, func(ca string) bool { return !slices.Contains(members, ca) })
	info, err := os.Stat(file)
	return p, removed && err == nil && time.Since(info.ModTime()) > client.SuspectGrace
}

// anchor makes the client ask for a state at least as new as the last command has seen.
func anchor(c *client.Client, p config.Context) {
	if seen, discard := readPosition(positionFile(p), memberCAs(c)); !discard && seen.Epoch > 0 {
		c.Anchor(seen.Epoch, seen.Index)
	}
}

// keepPosition stores the position that this command has seen. An error is only shown with
// --verbose, because the position is a convenience.
func keepPosition(c *client.Client, p config.Context) error {
	file := positionFile(p)
	epoch, index := c.Seen()
	members := memberCAs(c)
	old, discard := readPosition(file, members)
	order := cmp.Or(cmp.Compare(epoch, old.Epoch), cmp.Compare(index, old.Index))
	if file == "" || epoch == 0 || c.SeenIsSuspect() || order == 0 || order < 0 && !discard {
		return nil
	}
	b, err := json.Marshal(seenPosition{epoch, index, members})
	if err != nil {
		return fmt.Errorf("encode the position: %w", err)
	}
	return ReplacePrivateFile(file, b, osfile.SyncNone) // it may be lost in a power failure
}

// SavePosition stores the position that the command has seen. Every command does that when it ends.
// A service also calls it after a change, so that a lagging node cannot undo that after a crash.
func (s *Session) SavePosition() {
	if err := keepPosition(s.Conn, s.Profile); err != nil && s.Bool("verbose") {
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
