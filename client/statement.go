package client

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// Expect says what a statement must contain. Only Roots and Subject are required; other empty
// fields are not checked.
type Expect struct {
	Roots   *x509.CertPool // the cluster's CA bundle
	Cluster string         // the id; "" = the cluster that the CA certificate names
	Subject string         // wire.KeySubject, KIDSubject or TrustSetSubject of the object
	Nonce   string         // as it was sent; "" = none
	Now     time.Time      // zero = time.Now
	Skew    time.Duration  // accepted difference of the clocks; 0 = a minute

	// Epoch and Index are the highest position seen. A statement from an older state is
	// refused with ErrWentBack, one from another epoch with *EpochChanged. Epoch 0 = none.
	Epoch, Index uint64

	view       *memberView                      // of the client that sent the request; nil = only Roots is known
	lastSigner *atomic.Pointer[statementSigner] // that client's cache; set with view
}

// VerifyStatus verifies a signed status answer and returns its claims. It asks no server: the
// key may have been revoked since, so do not use the answer after its expires_at.
//
// It fails closed: after an error, nothing is known about the key.
func VerifyStatus(jws string, e Expect) (*wire.StatusClaims, error) {
	claims := new(wire.StatusClaims)
	if err := e.verify(jws, wire.TypStatus, maxStatement, claims, &claims.Statement); err != nil {
		return nil, fmt.Errorf("verify a status answer: %w", err)
	}
	if err := claimed(claims.Status, &claims.Statement, wire.Good, wire.Unknown, wire.OnHold); err != nil {
		return nil, err
	}
	return claims, nil
}

// claimed checks a status. Whoever says one of fresh must know a fresh state.
func claimed(status string, s *wire.Statement, fresh ...string) error {
	switch {
	case status == wire.Revoked, status == wire.Indeterminate:
		return nil
	case !slices.Contains(fresh, status):
		return fmt.Errorf("verify a status answer: %w: status %.20q", ErrForged, status)
	case s.Freshness != wire.Bounded || s.AsOf.IsZero():
		return fmt.Errorf("verify a status answer: %w: %q is said out of a state that is not fresh", ErrForged, status)
	}
	return nil
}

// VerifyTrustSet verifies a signed trust set. The Subject is wire.TrustSetSubject.
func VerifyTrustSet(jws string, e Expect) (*KeySet, *wire.TrustSetClaims, error) {
	claims := new(wire.TrustSetClaims)
	if err := e.verify(jws, wire.TypTrustSet, 2*maxKeySet, claims, &claims.Statement); err != nil {
		return nil, nil, fmt.Errorf("verify a trust set: %w", err)
	}
	sum := sha256.Sum256(claims.JWKS)
	if claims.Digest != fmt.Sprintf("sha256:%x", sum) || claims.Freshness != wire.Bounded {
		return nil, nil, fmt.Errorf("verify a trust set: %w: it contradicts itself", ErrForged)
	}
	set, err := ParseKeySet(claims.JWKS)
	return set, claims, err
}

// maxStatement bounds a status answer in bytes: certificates of 2 KiB, and a key with
// tens of thousands of key pairs.
const maxStatement = 8 << 20

// verify goes from the cheapest check to the dearest but looks at no claim before the
// signature is known to be good.
func (e *Expect) verify(jws, typ string, limit int, claims any, about *wire.Statement) error {
	return e.authentic(jws, typ, limit, func(payload []byte) (*wire.Statement, error) {
		return about, wire.DecodeClaims(payload, claims)
	})
}

// authentic is verify for claims that read decodes, and says in a Statement's words.
func (e *Expect) authentic(jws, typ string, limit int, read func(payload []byte) (*wire.Statement, error)) error {
	if e.Roots == nil || e.Subject == "" {
		return fmt.Errorf("%w: nobody said which cluster or which key it should be about", ErrForged)
	}
	now := e.Now
	if now.IsZero() {
		now = time.Now()
	}
	s, err := parseStatement(jws, typ, limit)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrForged, err)
	}
	signer, err := e.signerOf(s, now)
	if err != nil {
		return err
	}
	node, cluster := signer.node, signer.cluster
	if err := s.checkSignature(); err != nil {
		return err
	}
	about, err := read(s.payload)
	if err != nil {
		return fmt.Errorf("%w: read its claims: %w", ErrForged, err)
	}
	if about.Cluster != cluster || e.Cluster != "" && e.Cluster != cluster || about.NodeID != node {
		return fmt.Errorf("%w: it is of cluster %.40q and node %.16q", ErrForged, about.Cluster, about.NodeID)
	}
	return e.judge(about, now)
}

// judge compares a verified statement with what was asked.
func (e *Expect) judge(s *wire.Statement, now time.Time) error {
	skew := e.Skew
	if skew <= 0 {
		skew = maxSkew
	}
	switch {
	case s.Subject != e.Subject:
		return fmt.Errorf("%w: it is about %.80q, not %q", ErrOtherQuestion, s.Subject, e.Subject)
	case s.Nonce != e.Nonce:
		return fmt.Errorf("%w: its nonce is another one", ErrOtherQuestion)
	case s.ExpiresAt.IsZero() || now.After(s.ExpiresAt.Time().Add(skew)):
		return fmt.Errorf("%w: it expired at %s, and it is %s here", ErrExpired, s.ExpiresAt, wire.AsTime(now))
	case s.AsOf.Time().After(now.Add(skew)):
		return fmt.Errorf("%w: it speaks of %s, which is in the future: check the clocks", ErrExpired, s.AsOf)
	case s.Position.Epoch == 0:
		return fmt.Errorf("%w: it names no position", ErrForged)
	case e.Epoch != 0 && s.Position.Epoch != e.Epoch:
		return &EpochChanged{Was: e.Epoch, Now: s.Position.Epoch}
	case e.Epoch != 0 && s.Position.Index < e.Index:
		return fmt.Errorf("%w: at %d, and %d was seen", ErrWentBack, s.Position.Index, e.Index)
	}
	return nil
}

// signedStatement is the parts of a compact JWS.
type signedStatement struct {
	chain     []*x509.Certificate
	input     string // the signed text
	payload   []byte
	signature []byte
}

// statementHeader has all allowed header fields: no kid, jwk, crit or b64.
type statementHeader struct {
	Alg string   `json:"alg"`
	Typ string   `json:"typ"`
	X5C [][]byte `json:"x5c"`
}

// maxChain limits x5c: the status certificate, the CA instance, and one more.
const maxChain = 3

func parseStatement(jws, typ string, limit int) (s signedStatement, err error) {
	if len(jws) > limit {
		return s, fmt.Errorf("it has %d bytes: at most %d are read", len(jws), limit)
	}
	parts := strings.Split(jws, ".")
	if len(parts) != 3 {
		return s, errors.New("it is no compact JWS")
	}
	decode := base64.RawURLEncoding.Strict().DecodeString
	head, err := decode(parts[0])
	if err != nil || strings.ContainsAny(jws, "\r\n") { // encoding/base64 ignores line breaks
		return s, errors.New("its header is not base64url")
	}
	var h statementHeader
	if err := wire.Decode(strings.NewReader(string(head)), int64(limit), &h); err != nil {
		return s, fmt.Errorf("read its header: %w", err)
	}
	switch {
	case h.Alg != "ES256":
		return s, fmt.Errorf("its alg is %.20q, and statements have ES256", h.Alg)
	case h.Typ != typ:
		return s, fmt.Errorf("its typ is %.40q, not %s", h.Typ, typ)
	case len(h.X5C) == 0 || len(h.X5C) > maxChain:
		return s, fmt.Errorf("its x5c has %d certificates", len(h.X5C))
	}
	for _, der := range h.X5C {
		c, err := userinput.ParseCertificate(der)
		if err != nil {
			return s, fmt.Errorf("read its x5c: %w", err)
		}
		s.chain = append(s.chain, c)
	}
	if s.payload, err = decode(parts[1]); err != nil {
		return s, errors.New("its payload is not base64url")
	}
	if s.signature, err = decode(parts[2]); err != nil {
		return s, errors.New("its signature is not base64url")
	}
	s.input = parts[0] + "." + parts[1]
	return s, nil
}

// A statementSigner is a verified status certificate.
type statementSigner struct {
	view          *memberView // that accepted it
	leaf, root    *x509.Certificate
	node, cluster string
}

// signerOf caches the last certificate with the member list that accepted it, which halves the cost of
// a poll.
func (e *Expect) signerOf(s signedStatement, now time.Time) (*statementSigner, error) {
	if e.view == nil {
		return s.signer(e.Roots, nil, now)
	}
	valid := func(c *x509.Certificate) bool { return !now.Before(c.NotBefore) && !now.After(c.NotAfter) }
	if last := e.lastSigner.Load(); last != nil && last.view == e.view && last.leaf.Equal(s.chain[0]) && valid(last.leaf) && valid(last.root) {
		return last, nil
	}
	signer, err := s.signer(e.Roots, e.view.memberCAs, now)
	if err == nil {
		signer.view = e.view
		e.lastSigner.Store(signer)
	}
	return signer, err
}

// signer verifies that the statement's certificate is for a member's status key, by a CA
// instance among the roots. It uses only the first certificate of x5c; the others are for
// other libraries.
func (s *signedStatement) signer(roots *x509.CertPool, memberCAs []*x509.Certificate, now time.Time) (*statementSigner, error) {
	leaf := s.chain[0]
	root, err := nodetrust.Verify(leaf, x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}, memberCAs)
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return nil, fmt.Errorf("%w: its certificate is valid from %s to %s, and it is %s here", ErrExpired, wire.AsTime(leaf.NotBefore), wire.AsTime(leaf.NotAfter), wire.AsTime(now))
	case err != nil:
		return nil, fmt.Errorf("%w: its certificate: %w", ErrForged, err)
	}
	usage := []asn1.ObjectIdentifier{lifecycle.StatusUsage()}
	if leaf.IsCA || len(leaf.ExtKeyUsage) > 0 || !slices.EqualFunc(leaf.UnknownExtKeyUsage, usage, asn1.ObjectIdentifier.Equal) || leaf.KeyUsage&x509.KeyUsageDigitalSignature == 0 {
		return nil, fmt.Errorf("%w: its certificate is not one for status answers", ErrForged)
	}
	if len(leaf.URIs) != 1 {
		return nil, fmt.Errorf("%w: its certificate names %d subjects", ErrForged, len(leaf.URIs))
	}
	rest, ok := strings.CutPrefix(leaf.URIs[0].String(), "chancery://")
	parts := strings.Split(rest, "/")
	if !ok || len(parts) != 3 || parts[1] != "status" || lifecycle.CheckNodeID(lifecycle.NodeID(parts[2])) != nil {
		return nil, fmt.Errorf("%w: its certificate names no node's status key", ErrForged)
	}
	// A CA instance belongs to one cluster, which its certificate names. Without this check,
	// a bundle with the CAs of two clusters would let one cluster make statements for the
	// other.
	if org := root.Subject.Organization; len(org) != 1 || org[0] != "chancery "+parts[0] {
		return nil, fmt.Errorf("%w: its certificate is of cluster %.40q, its CA is not", ErrForged, parts[0])
	}
	return &statementSigner{leaf: leaf, root: root, node: parts[2], cluster: parts[0]}, nil
}

func (s *signedStatement) checkSignature() error {
	key, ok := s.chain[0].PublicKey.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() || len(s.signature) != 64 {
		return fmt.Errorf("%w: its key and signature are not of ES256", ErrForged)
	}
	digest := sha256.Sum256([]byte(s.input))
	if !ecdsa.Verify(key, digest[:], new(big.Int).SetBytes(s.signature[:32]), new(big.Int).SetBytes(s.signature[32:])) {
		return fmt.Errorf("%w: its signature does not verify", ErrForged)
	}
	return nil
}
