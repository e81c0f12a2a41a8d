package backup

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/fsm/state"
)

// Whoever knows the recipients can encrypt a state of his own making, with himself as an
// admin. So the node signs its backups with the key of its certificate. Who restores one can
// verify that with the CA bundle that every client of the cluster has.

// origin is the text that a node signs. The digest covers all rows, but for those that follow
// from others.
func origin(n Note, at state.Position, digest [32]byte) []byte {
	return fmt.Appendf(nil, "chancery-backup/1\ncluster: %s\nat: %d\nepoch: %d\nindex: %d\nlog: %d %x\nstate: %x\n", n.Cluster, n.At, at.Epoch, at.Index, at.LogSize, at.LogRoot, digest)
}

// sign adds the signature of the node to a note.
func (s *Service) sign(n *Note, p Pinned) error {
	if s.Leaf == nil {
		return nil
	}
	sum := sha256.Sum256(origin(*n, p.Position(), p.Digest()))
	signature, err := s.Key.Sign(rand.Reader, sum[:], crypto.SHA256)
	if err != nil {
		return fmt.Errorf("sign the backup: %w", err)
	}
	n.Signer, n.Signature = s.Leaf().Raw, signature
	n.Lineage = s.Lineage
	return nil
}

var errOrigin = errors.New("the signature of the backup is not for the state in it: somebody has altered it. Choose another one")

// signer returns the certificate of the node that has signed a state, nil for one without a
// signature. The certificate itself is not verified.
func (n *Note) signer(at state.Position, digest [32]byte) (*x509.Certificate, error) {
	sum := sha256.Sum256(origin(*n, at, digest))
	return n.signerOf(sum[:])
}
