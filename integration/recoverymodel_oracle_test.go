//go:build extended

package integration

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/chancery-project/chancery/transport/wire"
)

// errUndone marks a response that contradicts an acknowledged withdrawal. After a recovery it
// fails the test at once. Any other error may be temporary and is retried.
var errUndone = errors.New("a withdrawal does not hold")

func expect[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, want %v", what, got, want)
	}
	return nil
}

func undoneIf(withdrawn bool, err error) error {
	if withdrawn && err != nil {
		return fmt.Errorf("%w: %w", errUndone, err)
	}
	return err
}

// expectTrusted requires that something is trusted unless it was withdrawn.
func expectTrusted(what string, trusted, withdrawn bool) error {
	return undoneIf(withdrawn, expect(what, trusted, !withdrawn))
}

// expectAllowed requires that a request succeeds, or fails with one of the codes if withdrawn.
func expectAllowed(what string, result error, withdrawn bool, codes ...wire.Code) error {
	if result != nil && (!withdrawn || !slices.Contains(codes, wire.CodeOf(result))) {
		return fmt.Errorf("%s: %s: %w", what, wire.CodeOf(result), result)
	}
	return expectTrusted(what, result == nil, withdrawn)
}

func (s *trustSubject) check(n *node, quorum bool) (err error) {
	if s.checkLocal != nil {
		err = s.checkLocal(n)
	}
	if s.checkLive != nil && quorum {
		err = errors.Join(err, s.checkLive(n))
	}
	return err
}

func (s *trustSubject) on(n *node) string {
	return fmt.Sprintf("%s (%s, steps at %v) on %s", s.name, s.createdBy, s.taken, n.name)
}

// awaitEffects waits until n shows every step. The subjects record their original dates here.
func (m *recoveryModel) awaitEffects(n *node) {
	m.t.Helper()
	m.catchUp(n)
	for _, s := range m.subjects {
		m.retry("the effect of "+s.on(n), func() error { return s.check(n, true) })
	}
}

func (m *recoveryModel) failIfUndone(s *trustSubject, n *node, err error) error {
	if errors.Is(err, errUndone) {
		m.t.Errorf("%s: %v", s.on(n), err)
		return nil
	}
	return err
}

func (m *recoveryModel) verify(n *node) {
	for _, s := range m.subjects {
		m.retry(s.on(n), func() error { return m.failIfUndone(s, n, s.check(n, !m.withoutQuorum)) })
	}
	if m.t.Failed() {
		m.t.FailNow()
	}
}

// verifyUnconfirmed allows a recovered node to be unavailable, but not to be wrong.
func (m *recoveryModel) verifyUnconfirmed(n *node) {
	for _, s := range m.subjects {
		if err := s.check(n, false); errors.Is(err, errUndone) {
			m.t.Errorf("before confirm-recovery, %s: %v", s.on(n), err)
		}
	}
}

// request sends one API request. Unlike the SDK, it does not retry refusals.
func (m *recoveryModel) request(n *node, token, method, path, body string) error {
	req, err := http.NewRequest(method, "https://"+n.api+path, bytes.NewBufferString(body))
	m.noError(err)
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodGet {
		req.Header.Set(wire.HeaderConsistency, wire.Stale)
	}
	resp, err := m.https.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode == http.StatusOK {
		return err
	}
	var refusal wire.Error
	if err := json.Unmarshal(b, &refusal); err != nil {
		return err
	}
	return &refusal
}

func (m *recoveryModel) trySign(n *node, token, key string) error {
	return m.request(n, token, http.MethodPost, wire.Path(wire.PathSign, key), `{"message": "bW9kZWw="}`)
}

func (m *recoveryModel) fetchPublic(n *node, path string) ([]byte, error) {
	req, err := http.NewRequest(http.MethodGet, "https://"+n.public+path, nil)
	m.noError(err)
	if m.withoutQuorum { // a restarted node does not know the age of its JWKS and KRL
		req.Header.Set(wire.HeaderConsistency, wire.Stale)
	}
	resp, err := m.https.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s %s", path, resp.Status, body)
	}
	return body, err
}

// crlHistory is every CRL of one CA that the test has seen.
type crlHistory struct {
	byNumber map[uint64]*x509.RevocationList
	served   map[*node]uint64 // the latest number, since the node last lost its disk
	highest  uint64
}

func (m *recoveryModel) crlHistory(ca *x509.Certificate) *crlHistory {
	id := string(ca.RawSubjectPublicKeyInfo)
	if m.crls[id] == nil {
		m.crls[id] = &crlHistory{byNumber: map[uint64]*x509.RevocationList{}, served: map[*node]uint64{}}
	}
	return m.crls[id]
}

// fetchCRL fails the test if a CRL number decreases or is reused. It returns an error while n
// has yet to receive the newest CRL.
func (m *recoveryModel) fetchCRL(n *node, path string, ca *x509.Certificate) (*x509.RevocationList, error) {
	der, err := m.fetchPublic(n, path)
	if err != nil {
		return nil, err
	}
	list, err := x509.ParseRevocationList(der)
	m.noError(err)
	m.noError(list.CheckSignatureFrom(ca))
	h, number := m.crlHistory(ca), list.Number.Uint64()
	if number < h.served[n] {
		m.t.Fatalf("%s: %s served CRL %d after CRL %d", path, n.name, number, h.served[n])
	}
	for seen, other := range h.byNumber {
		if seen == number && !bytes.Equal(other.RawTBSRevocationList, list.RawTBSRevocationList) || seen > number && other.ThisUpdate.Before(list.ThisUpdate) {
			m.t.Fatalf("%s: CRL %d of %s follows a different CRL %d of %s", path, number, list.ThisUpdate, seen, other.ThisUpdate)
		}
	}
	h.byNumber[number], h.served[n], h.highest = list, number, max(h.highest, number)
	return list, expect("number of "+path, number, h.highest)
}
