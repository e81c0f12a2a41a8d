package lifecycle

import "fmt"

// Purpose says what a key signs. A key has one purpose, so a key for tokens, whose claims are
// checked, never signs bytes that a caller chose.
type Purpose string

const (
	ForCode        Purpose = "code"
	ForArtifact    Purpose = "artifact"
	ForToken       Purpose = "token"
	ForAssertion   Purpose = "assertion"
	ForCertificate Purpose = "certificate"
	ForStatus      Purpose = "status"
	ForSSH         Purpose = "ssh"
	ForTimestamp   Purpose = "timestamp" // from Format 4 on
)

// Purposes lists every purpose.
var Purposes = []Purpose{ForCode, ForToken, ForAssertion, ForArtifact, ForCertificate, ForStatus, ForSSH, ForTimestamp}

// ParsePurpose accepts exactly the names in Purposes.
func ParsePurpose(s string) (Purpose, error) { return oneOf("purpose", s, Purposes) }

// SignsBytes reports whether `sign` may use the key. With the other purposes, Chancery signs
// only structures that it has built and checked itself.
func (p Purpose) SignsBytes() bool { return p == ForCode || p == ForArtifact }

// SignsTokens reports whether `jwt sign` may use the key.
func (p Purpose) SignsTokens() bool { return p == ForToken || p == ForAssertion }

// CertificateProfile is the profile of the certificates that an issuer gives the key's
// instances, "" if they can have none.
func (p Purpose) CertificateProfile() string {
	switch p {
	case ForTimestamp:
		return "timestamp"
	case ForCode, ForArtifact:
		return "code"
	}
	return ""
}

// IsPinned reports whether verifiers of such a key pin its public key or need its CRL, so that another
// key pair cannot stand in for a lost one. issuer is the CA that certifies the key, or "".
func (p Purpose) IsPinned(issuer KeyID) bool {
	switch p {
	case ForCertificate, ForSSH, ForArtifact:
		return true
	case ForCode:
		return issuer == ""
	}
	return false
}

// Custody says which nodes have instances of a key.
type Custody string

const (
	Distributed Custody = "distributed" // one instance per signing node
	Singleton   Custody = "singleton"   // one named node
	Shared      Custody = "shared"      // one key pair, copied to several nodes; from Format 5 on
)

// ParseCustody accepts "distributed", "singleton" and "shared".
func ParseCustody(s string) (Custody, error) {
	switch Custody(s) {
	case Distributed, Singleton, Shared:
		return Custody(s), nil
	}
	return "", fmt.Errorf("unknown custody %q: choose distributed, singleton or shared", s)
}
