package identity

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// StatusKey signs what a node says about keys, for verifiers who only know the cluster's CA.
// It is separate from the identity key, and its certificate has its own usage: it cannot
// serve TLS or stand for a node or a principal. It is an ECDSA P-256 key in a file, like the
// identity key. That is enough for answers that are valid for seconds and give no rights.
type StatusKey struct{ private *ecdsa.PrivateKey }

// NewStatusKey creates a random key pair.
func NewStatusKey() (*StatusKey, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate status key: %w", err)
	}
	return &StatusKey{private}, nil
}

// Signer returns the private key, which signs status answers.
func (k *StatusKey) Signer() *ecdsa.PrivateKey { return k.private }

func statusUsage() asn1.ObjectIdentifier { return lifecycle.StatusUsage() }

// IssueStatus issues the certificate of a node's status key, for the URI
// chancery://<cluster>/status/<node id>.
func (a *Authority) IssueStatus(node lifecycle.NodeID, public crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	t := &x509.Certificate{UnknownExtKeyUsage: []asn1.ObjectIdentifier{statusUsage()}}
	return a.issue(t, Subject{a.cluster, Status, string(node)}, public, LeafLifetime, now)
}

// VerifyStatus checks the certificate of a status key and returns the node that it belongs
// to.
func (b *Bundle) VerifyStatus(chain []*x509.Certificate, cluster string, now time.Time) (lifecycle.NodeID, error) {
	s, err := b.verify(chain, cluster, Status, x509.ExtKeyUsageAny, now)
	if err != nil {
		return "", err
	}
	if leaf := chain[0]; len(leaf.ExtKeyUsage) > 0 || !slices.EqualFunc(leaf.UnknownExtKeyUsage, []asn1.ObjectIdentifier{statusUsage()}, asn1.ObjectIdentifier.Equal) {
		return "", fmt.Errorf("%w: it is not made for status answers", ErrUntrusted)
	}
	return lifecycle.NodeID(s.Name), nil
}

// LoadOrCreateStatusKey reads the status key, or creates it if the node has none. It does not
// replace a file that it cannot read, because somebody may have put it there.
func (s Store) LoadOrCreateStatusKey() (*StatusKey, error) {
	private, err := s.readPrivate(statusKeyFile)
	if err == nil {
		return &StatusKey{private}, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("load status key: %w; or remove status.key and status.crt, and the node makes new ones", err)
	}
	key, err := NewStatusKey()
	if err != nil {
		return nil, err
	}
	if err := s.writePrivate(statusKeyFile, key.private); err != nil {
		return nil, fmt.Errorf("save status key: %w", err)
	}
	return key, nil
}

// SaveStatusLeaf replaces the certificate of the status key, after checking that it is for
// key.
func (s Store) SaveStatusLeaf(key *StatusKey, leaf *x509.Certificate) error {
	if !key.private.PublicKey.Equal(leaf.PublicKey) {
		return fmt.Errorf("save status certificate: %w", ErrMismatch)
	}
	if err := disk.WriteFileAtomic(s.path(statusLeafFile), encodeCertificates(leaf), disk.FileMode); err != nil {
		return fmt.Errorf("save status certificate: %w", err)
	}
	return nil
}

// LoadStatusLeaf reads the certificate, even if it has expired. It returns fs.ErrNotExist if
// there is none.
func (s Store) LoadStatusLeaf(key *StatusKey) (*x509.Certificate, error) {
	leaf, err := readCertificate(s.path(statusLeafFile))
	if err != nil {
		return nil, fmt.Errorf("load status certificate: %w", err)
	}
	if !key.private.PublicKey.Equal(leaf.PublicKey) {
		return nil, fmt.Errorf("load status certificate: %w: remove status.crt, the node asks for another", ErrMismatch)
	}
	return leaf, nil
}
