package probe

import (
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

// A SessionStore has the TLS sessions that each endpoint has issued to the probe. A service issues none for a
// certificate that it rejects, so they must be obtained before the revocation, and outlast a restart.
type SessionStore struct {
	log *slog.Logger

	// mu guards the fields below, and orders the calls of save.
	mu        sync.Mutex
	endpoints map[string]map[string]storedSessions // by target and serial number
	isChanged bool                                 // since the last call of save
	save      func([]byte) error                   // may be nil
	saveFails bool
}

// storedSessions are the sessions of one certificate at one endpoint.
type storedSessions struct {
	Sessions map[sessionKind]*session `json:"sessions"`
	At       time.Time                `json:"at"` // when the service last issued or resumed them
	// Refused means that the service refused the sessions after the revocation, while they were recent.
	Refused bool `json:"refused,omitempty"`
}

// NewSessionStore returns an empty store, which the probers then use in their rounds.
func NewSessionStore(probers ...*Prober) *SessionStore {
	s := &SessionStore{log: slog.Default(), endpoints: map[string]map[string]storedSessions{}}
	for _, p := range probers {
		p.sessions, s.log = s, p.config.Log
		s.endpoints[p.Target()] = map[string]storedSessions{}
	}
	return s
}

// Persist loads what an earlier store has saved, and calls save after changes. The data contains credentials.
// It is nil once there is nothing to store.
func (s *SessionStore) Persist(data []byte, save func([]byte) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.save = save
	var saved map[string]map[string]storedSessions
	if len(data) > 0 && json.Unmarshal(data, &saved) != nil { // the error could quote a secret
		s.log.Warn("the saved TLS sessions are damaged; starting without them")
		return
	}
	for target, bySerial := range s.endpoints {
		maps.Copy(bySerial, saved[target])
	}
}

// get returns a copy, which is zero if the certificate has no sessions.
func (s *SessionStore) get(target, serial string) storedSessions {
	s.mu.Lock()
	defer s.mu.Unlock()
	stored := s.endpoints[target][serial]
	stored.Sessions = maps.Clone(stored.Sessions)
	return stored
}

func (s *SessionStore) put(target, serial string, stored storedSessions) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(stored.Sessions) > 0 {
		s.endpoints[target][serial] = stored
		s.isChanged = true
	} else if _, exists := s.endpoints[target][serial]; exists {
		delete(s.endpoints[target], serial)
		s.isChanged = true
	}
}

// evict removes the old sessions of the certificates that the cluster no longer offers.
func (s *SessionStore) evict(target string, offered []*item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for serial, stored := range s.endpoints[target] {
		isOffered := slices.ContainsFunc(offered, func(it *item) bool { return it.Serial == serial })
		if !isOffered && time.Since(stored.At) >= maxSessionAge {
			delete(s.endpoints[target], serial)
			s.isChanged = true
		}
	}
}

// flush saves the store if it has changed. After an error, the sessions are still in memory.
func (s *SessionStore) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.save == nil || !s.isChanged {
		return
	}
	data, err := s.encode()
	if err == nil {
		err = s.save(data)
	}
	if err != nil && !s.saveFails {
		s.log.Warn("cannot save the probe's TLS sessions; after a restart, a service that resumes sessions is untested until the next test", "err", err)
	}
	s.isChanged, s.saveFails = err != nil, err != nil
}

// encode returns nil if the store is empty. The caller holds s.mu.
func (s *SessionStore) encode() ([]byte, error) {
	for _, bySerial := range s.endpoints {
		if len(bySerial) > 0 {
			return json.Marshal(s.endpoints)
		}
	}
	return nil, nil
}
