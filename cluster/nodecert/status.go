package nodecert

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Status is the status key of this node with its certificate. One goroutine uses it.
type Status struct {
	Node    lifecycle.NodeID
	Cluster string
	Store   identity.Store
	Use     func(*identity.StatusKey, *x509.Certificate) error // gets each certificate that is valid
	Now     func() time.Time

	key  *identity.StatusKey
	leaf *x509.Certificate // nil = none yet
}

// Open reads the key, or makes it, and uses the certificate from before, if there is one. An
// unusable certificate is reported and does no harm: the node asks for another.
func (s *Status) Open(bundle *identity.Bundle) (unusable, err error) {
	if s.key, err = s.Store.LoadOrCreateStatusKey(); err != nil {
		return nil, err
	}
	leaf, err := s.Store.LoadStatusLeaf(s.key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return s.use(leaf, bundle), nil
}

// Leaf returns the certificate, nil = none yet.
func (s *Status) Leaf() *x509.Certificate { return s.leaf }

// Public returns the public key.
func (s *Status) Public() crypto.PublicKey { return s.key.Signer().Public() }

// Take stores a new certificate and uses it.
func (s *Status) Take(leaf *x509.Certificate, bundle *identity.Bundle) error {
	if err := s.Store.SaveStatusLeaf(s.key, leaf); err != nil {
		return err
	}
	return s.use(leaf, bundle)
}

// use checks the certificate as a verifier does.
func (s *Status) use(leaf *x509.Certificate, bundle *identity.Bundle) error {
	id, err := bundle.VerifyStatus([]*x509.Certificate{leaf}, s.Cluster, s.Now())
	if err != nil {
		return fmt.Errorf("check the status certificate: %w", err)
	}
	if id != s.Node {
		return fmt.Errorf("check the status certificate: %w", identity.ErrMismatch)
	}
	s.leaf = leaf
	return s.Use(s.key, leaf)
}
