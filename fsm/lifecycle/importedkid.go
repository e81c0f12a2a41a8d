package lifecycle

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
)

// A key pair is identified by its RFC 7638 thumbprint, which is normally its kid too. An imported JWT
// key can keep the kid that it had before. Verifiers then see that kid in key sets and JWTs, while
// rows, events and the audit journal still use the thumbprint.

// MaxKIDBytes bounds an imported kid.
const MaxKIDBytes = 255

// kidPunctuation covers UUIDs, base64, URLs and DIDs, and needs no escapes in JSON.
const kidPunctuation = "-._~:/@#+="

// CheckImportedKID validates a kid that is not the thumbprint of its public key, which spki contains
// as a DER SubjectPublicKeyInfo.
func CheckImportedKID(kid string, spki []byte) error {
	invalid := func(r rune) bool {
		return (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z') && !strings.ContainsRune(kidPunctuation+" ", r)
	}
	// A URL cannot have "." or ".." as a path segment.
	if strings.Trim(kid, ".") == "" || len(kid) > MaxKIDBytes || strings.ContainsFunc(kid, invalid) || strings.TrimSpace(kid) != kid {
		return fmt.Errorf("kid %q must consist of 1 to %d letters, digits, inner spaces and %s", short(kid), MaxKIDBytes, kidPunctuation)
	}
	// Any other SHA-256 hash could be the thumbprint of a key that is imported later. Kubernetes and
	// Keycloak hash the SubjectPublicKeyInfo, which is never the input of a thumbprint.
	hash, err := base64.RawURLEncoding.Strict().DecodeString(kid)
	if err == nil && len(hash) == sha256.Size && [sha256.Size]byte(hash) != sha256.Sum256(spki) {
		return fmt.Errorf("kid %q has the form of a thumbprint, but is not a hash of this public key", kid)
	}
	return nil
}

// VerifierKID returns the kid by which verifiers know a key pair of the version.
func (v *Version) VerifierKID(thumbprint string) string {
	if v.Shared != nil && v.Shared.ImportedKID != "" {
		return v.Shared.ImportedKID
	}
	return thumbprint
}
