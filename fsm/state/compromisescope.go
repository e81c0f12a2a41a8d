package state

import (
	"crypto/sha256"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// scopedKeyHash returns the hash under which a key is marked as compromised within a scope.
// The prefixes cannot start a DER or SSH public key, so it never collides with a key's hash.
func scopedKeyHash(scope lifecycle.CompromiseScope, keyHash []byte, requester lifecycle.Owner, issuer lifecycle.KeyID) []byte {
	if !scope.Limited() {
		return keyHash
	}
	prefix := "requester\x00" + requester.String()
	if requester.PersonSub != "" {
		prefix = "requester\x00" + requester.Principal + ":" + string(requester.PersonSub)
	}
	if scope == lifecycle.ScopeIssuer {
		prefix = "issuer\x00" + string(issuer)
	}
	sum := sha256.Sum256(append([]byte(prefix+"\x00"), keyHash...))
	return sum[:]
}

// checkScopedCompromise rejects a public key that is blocked for this CA or, for SSH, for this
// requester. No such marks exist before format 5.
func (x *tx) checkScopedCompromise(it *command.IssueItem) Outcome {
	for _, hash := range scopedKeyHashes(it.SPKIHash, it.Owner(), it.Issuer, it.SSH()) {
		if x.coldGet(TableCertKeys, keyMark(hash)) != nil {
			return refuse(KeyCompromised, it.Serial.String(), "the public key was reported as compromised: generate a new key pair")
		}
	}
	return Outcome{}
}

// scopedKeyHashes returns the hash for each limited scope that covers a certificate.
func scopedKeyHashes(keyHash []byte, requester lifecycle.Owner, issuer lifecycle.KeyID, ssh bool) [][]byte {
	hashes := [][]byte{scopedKeyHash(lifecycle.ScopeIssuer, keyHash, requester, issuer)}
	if ssh {
		hashes = append(hashes, scopedKeyHash(lifecycle.ScopeRequester, keyHash, lifecycle.Owner{Principal: requester.Principal}, issuer))
	}
	if ssh && requester.Person != "" {
		hashes = append(hashes, scopedKeyHash(lifecycle.ScopeRequester, keyHash, lifecycle.Owner{Principal: requester.Principal, Person: requester.Person}, issuer))
	}
	if ssh && requester.PersonSub != "" {
		hashes = append(hashes, scopedKeyHash(lifecycle.ScopeRequester, keyHash, requester, issuer))
	}
	return hashes
}
