package signing

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// LogStatus says whether the log has a signature.
type LogStatus struct {
	Leaf *state.Leaf // the record; nil = there is none in this state

	// MustBeRecorded is set if the log must have the signature if this cluster released it:
	// the key has been strict since the version was made.
	MustBeRecorded bool
	Why            string // explains Leaf or MustBeRecorded

	CompromisedSince lifecycle.Instant // of the version or instance that signed; 0 = not compromised, or unknown since when
}

// FindRecord looks up the record of a signature that Verify found valid. sig is the input
// of Verify. A newer state may have a record that v does not have.
func FindRecord(v *state.View, d Verdict, sig []byte) (LogStatus, error) {
	k, ver := v.Key(d.Key), v.Version(d.Key, d.Version)
	if !d.Valid || k == nil || ver == nil {
		return LogStatus{}, fmt.Errorf("a signature by nobody has no place in the log")
	}
	s := LogStatus{MustBeRecorded: k.Policy.Strict && state.AllRecorded(k, ver)}
	if r := d.Revocation; r != nil && r.Reason.IsCompromise() {
		s.CompromisedSince = r.CompromisedSince
	}
	since := ver.Created.Index
	if !k.Policy.Strict { // the record is optional, and not worth a search of the archive
		since = math.MaxUint64
	}
	leaf, err := v.RecordedSince(sha256.Sum256(sig), since)
	if err == nil && leaf == nil {
		if other, ok := otherForm(k.ForVersion(d.Version).Alg, sig); ok {
			if leaf, err = v.RecordedSince(sha256.Sum256(other), since); leaf != nil {
				s.Why = "the log has it with the other of the two values that s may take: somebody rewrote it, which takes no key"
			}
		}
	}
	if errors.Is(err, state.ErrArchiveUnavailable) && !k.Policy.Strict {
		err = nil
	}
	switch {
	case err != nil:
		return LogStatus{}, fmt.Errorf("look up the record of a signature of %s: %w", d.Key, err)
	case leaf != nil && (leaf.Key != d.Key || leaf.Version != d.Version || leaf.KID != d.KID):
		return LogStatus{}, fmt.Errorf("entry %d records a signature of %s version %d, %s, and it verifies with %s version %d, %s: %w",
			leaf.Index, leaf.Key, leaf.Version, leaf.KID, d.Key, d.Version, d.KID, state.ErrRecordMissing)
	case leaf == nil && !k.Purpose.SignsBytes() && !k.Purpose.SignsTokens():
		s.MustBeRecorded, s.Why = false, "what a "+string(k.Purpose)+" key signs is recorded as what it is: chancery cert list"
	case leaf == nil && !s.MustBeRecorded:
		s.Why = strictSince(k, ver)
	}
	s.Leaf = leaf
	return s, nil
}

// otherForm returns the other valid encoding of an ECDSA signature, with -s instead of s.
func otherForm(alg lifecycle.Algorithm, sig []byte) ([]byte, bool) {
	if alg != lifecycle.ES256 && alg != lifecycle.ES384 {
		return nil, false
	}
	other, err := hsm.OtherECDSA(alg, sig)
	return other, err == nil
}

// strictSince explains why a version may have made signatures that the log does not have.
func strictSince(k *lifecycle.Key, v *lifecycle.Version) string {
	if k.StrictAt == 0 {
		return "nobody noted since when the policy of " + string(k.ID) + " asks for records"
	}
	return fmt.Sprintf("version %d was made at %s, and the policy of %s asks for records since %s", v.Number, v.Created.At, k.ID, k.StrictAt)
}

// BeforeCompromise reports whether the signature was recorded before the compromise.
func (s *LogStatus) BeforeCompromise() bool { return s.Leaf != nil && s.Leaf.At < s.CompromisedSince }
