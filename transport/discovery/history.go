package discovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxStoredBytes limits the claims of a stored statement, so that one node cannot push the history
// past the size of a peer response.
const maxStoredBytes = 6 << 10

// stored is the last known statement of another node.
type stored struct {
	statement wire.MemberStatement
	claims    *wire.MemberClaims
}

// SyncHistory fetches and stores the statement of every member whose stored statement lacks a
// current member, or whose last request timed out. Otherwise it sends nothing. Calls must not overlap.
func (s *Service) SyncHistory(ctx context.Context) error {
	current, former := knownNodes(s.Ledger.View())
	known := map[string]bool{}
	for _, n := range slices.Concat(current, former) {
		known[wire.CAFingerprint(n.CACert)] = true
	}
	outdated := slices.DeleteFunc(slices.Clone(current), func(n *lifecycle.Node) bool { return s.vouchesFor(n, current) && !s.isSilent(n) })
	changed := false
	for _, got := range s.askPeers(ctx, outdated, "") {
		for _, statement := range got[:min(len(got), maxFormer+1)] {
			if known[wire.CAFingerprint(statement.CA)] && s.store(statement) {
				changed = true
			}
		}
	}
	if !changed {
		return nil
	}
	s.mu.Lock()
	maps.DeleteFunc(s.history, func(signer string, _ stored) bool { return !known[signer] })
	s.mu.Unlock()
	return s.save(s.storedBy(slices.Concat(current, former)))
}

// vouchesFor reports whether the stored statement of signer lists all the nodes.
func (s *Service) vouchesFor(signer *lifecycle.Node, nodes []*lifecycle.Node) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, ok := s.history[wire.CAFingerprint(signer.CACert)]
	return ok && !slices.ContainsFunc(nodes, func(n *lifecycle.Node) bool {
		return !slices.Contains(last.claims.KnownCAs, wire.CAFingerprint(n.CACert))
	})
}

// store reports whether the statement was valid and replaced an older one with other content.
func (s *Service) store(statement wire.MemberStatement) bool {
	if len(statement.Claims) > maxStoredBytes {
		return false
	}
	_, claims, err := statement.Verify()
	if err != nil {
		s.Logger.Debug("ignore a member statement", "err", err)
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	signer := wire.CAFingerprint(statement.CA)
	if old, ok := s.history[signer]; ok && (claims.IssuedAt < old.claims.IssuedAt || slices.Equal(claims.KnownCAs, old.claims.KnownCAs)) {
		return false
	}
	s.history[signer] = stored{statement, claims}
	return true
}

func (s *Service) storedBy(nodes []*lifecycle.Node) (out []wire.MemberStatement) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range nodes {
		if last, ok := s.history[wire.CAFingerprint(n.CACert)]; ok {
			out = append(out, last.statement)
		}
	}
	return out
}

func (s *Service) save(statements []wire.MemberStatement) error {
	b, err := json.Marshal(wire.MemberStatements{Statements: statements})
	if err != nil {
		return fmt.Errorf("encode the member history: %w", err)
	}
	return osfile.AtomicWriter{Perm: 0o600}.WriteFile(s.File, b)
}

func (s *Service) load() error {
	b, err := os.ReadFile(s.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var saved wire.MemberStatements
	if err := json.Unmarshal(b, &saved); err != nil {
		return fmt.Errorf("decode %s: %w", s.File, err)
	}
	for _, statement := range saved.Statements {
		s.store(statement)
	}
	return nil
}
