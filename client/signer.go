package client

import (
	"context"
	"crypto"
	"crypto/rsa"
	"fmt"
	"io"
	"net/http"
	"sync"

	"filippo.io/mldsa"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// Signer is a crypto.Signer that uses one instance of a key.
//
// A key has a public key for each of its instances, but a crypto.Signer can have only one. So
// a Signer is bound to one version and one node's instance, which are chosen when it is made.
// It finds the node that has this instance. It fails while that node cannot sign, and for
// good once the version is not active any more. If the node has no lease, it waits up to
// Config.Timeout. For availability use a RoamingSigner or Client.Sign, which return the kid,
// and let verifiers use the trust set. Use a Signer where an API needs a crypto.Signer, and
// make a new one when it starts to fail.
//
// A shared key has the same public key on every holder, so its Signer fails over between them.
type Signer struct {
	client *Client
	ctx    context.Context
	key    string
	alg    lifecycle.Algorithm
	kid    string
	node   string
	public crypto.PublicKey
	shared bool

	mu   sync.Mutex
	addr string // the node that has the instance, "" = unknown
}

// Signer makes a Signer for an instance of the key's active version: that of node, or with ""
// the first that may sign. ctx is used for all later signatures, because crypto.Signer has no
// parameter for one.
func (c *Client) Signer(ctx context.Context, key, node string) (*Signer, error) {
	k, err := c.Key(ctx, key)
	if err != nil {
		return nil, err
	}
	for _, v := range k.Versions {
		if v.Version != k.ActiveVersion {
			continue
		}
		for _, i := range v.Instances {
			if !i.MaySign || node != "" && i.Node != node {
				continue
			}
			public, err := userinput.PublicKey("what the server sent", []byte(i.PEM))
			if err != nil {
				return nil, fmt.Errorf("read the public key of %s on %s: %w", key, i.Node, err)
			}
			return &Signer{client: c, ctx: ctx, key: key, alg: k.Alg, kid: string(i.KID), node: i.Node, public: public, shared: v.Shared != nil}, nil
		}
	}
	where := "on any node"
	if node != "" {
		where = "on " + node
	}
	return nil, fmt.Errorf("key %s has no instance %s that may sign: see chancery key show %s", key, where, key)
}

// Public returns the public key of the instance.
func (s *Signer) Public() crypto.PublicKey { return s.public }

// KID returns the kid of the instance, and Node the node that has it.
func (s *Signer) KID() string  { return s.kid }
func (s *Signer) Node() string { return s.node }

// Sign implements crypto.Signer. digest is hashed with opts.HashFunc(), or is the message
// itself for Ed25519 and ML-DSA. rand is ignored. ECDSA signatures are ASN.1 DER.
func (s *Signer) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if err := checkInput(s.key, s.alg, digest, opts); err != nil {
		return nil, err
	}
	sig, err := s.SignDetailed(digest)
	if err != nil {
		return nil, err
	}
	return sig.Signature, nil
}

// SignDetailed signs a digest, or a message for Ed25519 and ML-DSA, and also returns the kid.
func (s *Signer) SignDetailed(digest []byte) (*wire.Signature, error) {
	sig, err := s.locate(signRequest(s.alg, digest, s.kid))
	if err != nil {
		return nil, err
	}
	if sig.KID != s.kid {
		return nil, fmt.Errorf("sign with %s: the server used instance %s instead of %s; the signature was discarded", s.key, sig.KID, s.kid)
	}
	return sig, nil
}

// signRequest builds the request for one signature over a digest, or over a message for
// Ed25519 and ML-DSA.
func signRequest(alg lifecycle.Algorithm, digest []byte, kid string) wire.SignRequest {
	if alg.SignsMessages() {
		if digest == nil {
			digest = []byte{} // nil would mean that there is no message
		}
		return wire.SignRequest{Message: digest, Hash: alg.Hash(), KID: kid}
	}
	return wire.SignRequest{Digest: digest, Hash: alg.Hash(), KID: kid}
}

// locate signs on the node where the instance was last found. If it is not there, it asks all
// nodes, because the node's address may have changed.
func (s *Signer) locate(req wire.SignRequest) (*wire.Signature, error) {
	if s.shared {
		return s.client.Sign(s.ctx, s.key, req)
	}
	s.mu.Lock()
	addr := s.addr
	s.mu.Unlock()
	if addr != "" {
		sig, err := s.client.Sign(s.ctx, s.key, req, At(addr))
		if wire.CodeOf(err) != wire.InstanceNotHere {
			return sig, err
		}
	}
	return s.client.Sign(s.ctx, s.key, req, OnAnswer(func(addr string, _ http.Header) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.addr = addr
	}))
}

// checkInput refuses what the key's algorithm cannot sign, before a request is sent.
func checkInput(key string, alg lifecycle.Algorithm, digest []byte, opts crypto.SignerOpts) error {
	var want crypto.Hash
	switch alg {
	case lifecycle.ES256, lifecycle.RS256, lifecycle.PS256:
		want = crypto.SHA256
	case lifecycle.ES384:
		want = crypto.SHA384
	}
	if opts == nil && alg.IsMLDSA() { // as mldsa.PrivateKey accepts
		return nil
	}
	if opts.HashFunc() != want {
		return fmt.Errorf("sign with %s: %s signs %v, not %v", key, alg, want, opts.HashFunc())
	}
	if want != 0 && len(digest) != want.Size() {
		return fmt.Errorf("sign with %s: a digest of %d bytes, not %d", key, len(digest), want.Size())
	}
	if o, ok := opts.(*mldsa.Options); ok && o != nil && o.Context != "" {
		return fmt.Errorf("sign with %s: ML-DSA context strings are not supported", key)
	}
	pss, isPSS := opts.(*rsa.PSSOptions)
	if isPSS != (alg == lifecycle.PS256) {
		return fmt.Errorf("sign with %s: the key's algorithm is %s; PSS options go with PS256 only", key, alg)
	}
	if isPSS && pss.SaltLength != rsa.PSSSaltLengthEqualsHash && pss.SaltLength != want.Size() {
		return fmt.Errorf("sign with %s: PS256 has a salt as long as its hash", key)
	}
	return nil
}
