package state

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

// checkEpochSignature verifies the admin's signature over a recovery. The statement fixes the
// entry's index, so a leader cannot use it later or in a history that has moved on.
func (x *tx) checkEpochSignature(c *command.BeginEpoch) Outcome {
	admin, err := x.view().EpochSigner(c.Statement, c.SPKI, c.Signature)
	switch {
	case err != nil:
		return refuse(SignatureRequired, "", "no admin signed the recovery: %v", err)
	case admin != x.head.Actor:
		return refuse(SignatureRequired, "", "the recovery is signed by %s, not by %s", admin, x.head.Actor)
	case !c.MatchesStatement(x.Cluster().ID, x.head.Node):
		return refuse(SignatureRequired, "", "the signed statement describes another recovery, cluster or epoch")
	case x.index != c.Base+2: // Raft's new configuration is in between
		return refuse(SignatureRequired, "", "the recovery was signed for a log that ends at entry %d", c.Base)
	}
	if !slices.ContainsFunc(x.view().Principals(), x.isUsableSigningAdmin) {
		return Outcome{} // no other key could restore this state
	}
	key, _ := sshsig.ClaimedSigner(c.Signature) // EpochSigner has verified it
	return x.checkKeyNotBlocked(x.principal(admin), key)
}

// EpochSigner verifies an SSH signature over an epoch statement, and returns the name of the admin
// of all keys whose client certificate or SSH key made it. spki is that key.
func (v *View) EpochSigner(statement string, spki, signature []byte) (string, error) {
	key, err := sshsig.Signer(command.EpochNamespace, []byte(statement), signature)
	if err != nil {
		return "", fmt.Errorf("verify the statement: %w", err)
	}
	if hash := sha256.Sum256(spki); hex.EncodeToString(hash[:]) != key.SPKIHash() {
		return "", errors.New("the statement is signed with another key than the recovery records")
	}
	for _, p := range v.Principals() {
		if p.RevokedAt == 0 && administers(p.Grants) && (slices.Contains(p.Certs, key.SPKIHash()) || slices.Contains(sshKeys(p), key)) {
			return p.Name, nil
		}
	}
	return "", fmt.Errorf("%s is not the key of an admin's client certificate, or an admin's SSH key", key.Fingerprint())
}

// checkRecoveryTime accepts the wall time of a recovery only in the entry that follows BeginEpoch,
// because it limits the dates of reapplied withdrawals.
func (x *tx) checkRecoveryTime(at lifecycle.Instant) Outcome {
	if r := x.Cluster().Recovery; at != 0 && x.requiresSignatures() && (r == nil || x.index != r.Began.Index+1) {
		return refuse(SignatureRequired, "", "only a recovery can record its time")
	}
	return Outcome{}
}
