package wire

import (
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
)

const (
	// PathMembers returns MemberStatements. It requires QueryNonce and no credentials.
	PathMembers = "/v1/members"
	// HeaderMembers is the Digest of the responding node's MemberList.
	HeaderMembers = "Chancery-Members"
	// MaxMemberNonce is the longest nonce for PathMembers, in bytes.
	MaxMemberNonce = 64
)

// MemberList has what a client needs to reach and verify every node.
type MemberList struct {
	Members []Member `json:"members"`
	// RetiredCAs are the DER CA certificates of recently removed nodes. Members may still
	// present certificates that they issued.
	RetiredCAs [][]byte `json:"retired_cas,omitempty"`
}

// Member is an entry of a MemberList.
type Member struct {
	Name   string `json:"name"`
	API    string `json:"api"`    // host:port
	Public string `json:"public"` // host:port
	Voter  bool   `json:"voter"`
	CA     []byte `json:"ca"` // DER
}

// Digest identifies the list. Fields that are added later must not change it, because older
// clients compare it with HeaderMembers.
func (l *MemberList) Digest() string {
	var b []byte
	for _, m := range l.Members {
		b = fmt.Appendf(b, "member %q %q %q %t %x\n", m.Name, m.API, m.Public, m.Voter, m.CA)
	}
	for _, ca := range l.RetiredCAs {
		b = fmt.Appendf(b, "retired %x\n", ca)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}

// MemberClaims is the content of a MemberStatement.
type MemberClaims struct {
	IssuedAt Time `json:"issued_at"`
	// KnownCAs are the CAFingerprints of current and former members, except compromised ones.
	KnownCAs []string `json:"known_cas"`
	// Nonce and List are empty in stored statements, which only link old CAs to newer ones.
	Nonce string      `json:"nonce,omitempty"`
	List  *MemberList `json:"list,omitempty"`
}

// CAFingerprint identifies a DER certificate in MemberClaims.
func CAFingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// MemberStatement is one node's view of the membership, signed with the key of its CA.
type MemberStatement struct {
	CA        []byte `json:"ca"`        // DER
	Claims    []byte `json:"claims"`    // MemberClaims as JSON
	Signature []byte `json:"signature"` // ASN.1 ECDSA over the SHA-256 of SignedBytes
}

// MemberStatements is the response of PathMembers.
type MemberStatements struct {
	Statements []MemberStatement `json:"statements"`
}

// SignedBytes returns the message that Signature covers. Its prefix cannot start a certificate.
func (s *MemberStatement) SignedBytes() []byte {
	return append([]byte("chancery-member-statement-v1\n"), s.Claims...)
}

// Verify checks the signature and returns the signer and the claims. The caller must decide
// whether it trusts that signer.
func (s *MemberStatement) Verify() (*x509.Certificate, *MemberClaims, error) {
	ca, err := x509.ParseCertificate(s.CA)
	if err != nil {
		return nil, nil, fmt.Errorf("parse the CA certificate of a member statement: %w", err)
	}
	digest := sha256.Sum256(s.SignedBytes())
	if key, ok := ca.PublicKey.(*ecdsa.PublicKey); !ok || !ecdsa.VerifyASN1(key, digest[:], s.Signature) {
		return nil, nil, errors.New("invalid signature on a member statement")
	}
	claims := new(MemberClaims)
	if err := json.Unmarshal(s.Claims, claims); err != nil {
		return nil, nil, fmt.Errorf("decode a member statement: %w", err)
	}
	return ca, claims, nil
}
